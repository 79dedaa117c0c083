//! The flags that define a run. They are saved with its results, so that `harness recheck` can repeat it.
//!
//! A new flag needs `#[serde(default)]`, because saved cases lack it.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use report::crash_model::CrashModelArgs;
use report::flags::in_seconds;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The flags that decide a run of `harness crash`.
#[derive(Args, Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct CrashCase {
    /// Shell command that fills {data} before the program starts; everything that it writes is durable
    #[arg(long, value_name = "COMMAND")]
    pub(crate) setup: Option<String>,

    /// Shell command that exits with 0 if the files in {data} are acceptable; {output} is a file with what
    /// the program had printed to standard output before the power failed
    #[arg(long, value_name = "COMMAND", display_order = 0)]
    pub(crate) check: String,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) model: CrashModelArgs,

    /// Maximum number of states to check; if there are more, a sample is checked
    #[arg(long, value_name = "N", default_value_t = 2000)]
    pub(crate) max_states: usize,

    /// Random seed for the sample [default: chosen at random and printed]
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,

    /// Time limit for the setup and for the program; if the program takes longer, only its beginning is
    /// checked
    #[arg(long, value_name = "SECONDS", default_value = "60", allow_negative_numbers = true, value_parser = in_seconds)]
    pub(crate) time_limit: f64,

    /// Time limit for each check; the verdict is unknown if a check takes longer
    #[arg(long, value_name = "SECONDS", default_value = "30", allow_negative_numbers = true, value_parser = in_seconds)]
    pub(crate) check_timeout: f64,

    /// Report failures without reducing them, looking for missing fsyncs, or running the program again
    #[arg(long)]
    pub(crate) no_shrink: bool,

    /// Time limit for reducing each failure and finding its missing fsyncs
    #[arg(long, value_name = "TIME", default_value = "60", value_parser = in_seconds, conflicts_with = "no_shrink")]
    pub(crate) reduce_for: f64,

    /// Number of checks to run in parallel [default: one per core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,

    /// The program and its arguments, in which {data} is replaced by the directory
    #[arg(value_name = "PROGRAM", last = true, required = true)]
    #[serde(serialize_with = "to_strings", deserialize_with = "from_strings")]
    pub(crate) program: Vec<OsString>,
}

impl CrashCase {
    /// Replaces the program's command line if `words` isn't empty, and its executable if `bin` is given.
    pub fn change_program(&mut self, bin: Option<PathBuf>, words: &[String]) {
        if !words.is_empty() {
            self.program = words.iter().map(OsString::from).collect();
        }
        if let Some(bin) = bin {
            self.program[0] = bin.into();
        }
    }
}

/// Serializes arguments as strings, replacing invalid UTF-8, which JSON can't hold.
fn to_strings<S: Serializer>(words: &[OsString], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(words.iter().map(|word| word.to_string_lossy()))
}

fn from_strings<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<OsString>, D::Error> {
    let words = Vec::<String>::deserialize(deserializer)?;
    if words.is_empty() {
        return Err(de::Error::custom("`program` is empty"));
    }
    Ok(words.into_iter().map(OsString::from).collect())
}
