//! The flags of `harness check` and `harness convert`, which read histories.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use report::Output;
use report::flags::in_seconds;
use transactions::Level;
use workload::registry::Flag;

use super::registered::{Expected, WorkloadFlags};
use crate::source::{FormatArg, Model, SemanticsArg, UnitArg};

/// Check recorded histories.
///
/// Any client can record a history: write one line of JSON when an operation is sent, and another when it
/// completes. docs/testing/histories.md describes the fields and includes a Python recorder.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments or an unreadable history,
           255 the harness itself failed.
           With several histories, the worst code is returned, in this order: 255, 254, 1, 2, 0.
Example:   harness check histories/corpus/bad/stale-read.jsonl"
)]
pub(crate) struct CheckArgs {
    /// History files or run directories; `-` reads standard input. For a run directory, the verdict includes
    /// problems that the run itself found, such as diverged replicas
    #[arg(value_name = "FILE", required = true)]
    pub(crate) files: Vec<PathBuf>,

    /// Data type to check against [see: harness list models]
    #[arg(long = "model", value_name = "MODEL", value_parser = super::registered::models(), default_value = "auto")]
    model_name: String,

    /// Check linearizability against your own model, which this shell command starts [see:
    /// docs/testing/applications.md]
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["model_name", "isolation", "expect", "initial"])]
    pub(crate) model_program: Option<String>,

    /// Isolation level to check transactions against: read-uncommitted, read-committed, repeatable-read,
    /// snapshot-isolation, strong-session-snapshot-isolation, strong-snapshot-isolation, serializable,
    /// strong-session-serializable or strict-serializable [default: serializable]
    #[arg(long, value_name = "LEVEL")]
    pub(crate) isolation: Option<Level>,

    #[arg(long, value_name = "GUARANTEE", value_delimiter = ',',
        help = Expected::help("Check this guarantee"))]
    pub(crate) expect: Vec<Expected>,

    #[command(flatten)]
    pub(crate) workload_flags: WorkloadFlags<false>,

    /// Input format
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = FormatArg::Auto)]
    pub(crate) format: FormatArg,

    /// How to interpret a failed compare-and-set and a read of nil
    #[arg(long, value_name = "SEMANTICS", value_enum, default_value_t = SemanticsArg::Auto)]
    pub(crate) semantics: SemanticsArg,

    /// Unit of the timestamps [default: ns, or s if they have a fractional part]
    #[arg(long, value_name = "UNIT", value_enum)]
    pub(crate) time_unit: Option<UnitArg>,

    /// Merge the files of several clients by timestamp, and check them as one history
    #[arg(long, conflicts_with = "online")]
    pub(crate) together: bool,

    /// Initial value of every key, written as a read would return it, such as 0, or `[10,10,10]` for a bank
    /// [default: none; for a bank, the balances in the first read]
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    pub(crate) initial: Option<String>,

    /// Time limit for the search in each history; the verdict is unknown if it takes longer
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = in_seconds)]
    pub(crate) time_limit: f64,

    /// Memory limit for each history; the verdict is unknown if the search needs more
    #[arg(long, value_name = "MIB", default_value_t = 1024)]
    pub(crate) max_memory: usize,

    /// Check each line as it arrives, and stop at the first violation; ignores --time-limit
    #[arg(long, conflicts_with = "html")]
    pub(crate) online: bool,

    /// Number of threads [default: one per core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,

    /// Write an HTML report for a single history. An existing file is overwritten only if harness wrote it
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) output: Output,
}

impl CheckArgs {
    /// Returns the workload-specific flags that the user gave, including the guarantees in `--expect`.
    pub(crate) fn flags(&self) -> Vec<Flag> {
        let guarantees = self.expect.iter().filter_map(|expected| expected.guarantee());
        self.workload_flags.0.iter().copied().chain(guarantees).collect()
    }

    /// Returns the model that the user chose, or `None` for `auto`.
    pub(crate) fn model(&self) -> Option<Model> {
        Model::find(&self.model_name)
    }
}

/// Convert a history to another format, and write it to standard output.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 written, 2 written but the input seems cut off, 254 wrong arguments or an unreadable
           history, 255 the harness itself failed.
Example:   harness convert histories/corpus/bad/stale-read.jsonl --to edn"
)]
pub(crate) struct ConvertArgs {
    /// History file or run directory; `-` reads standard input
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,

    /// Output format
    #[arg(long, value_name = "FORMAT", value_enum)]
    pub(crate) to: Target,

    /// Input format
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = FormatArg::Auto)]
    pub(crate) format: FormatArg,

    /// How to interpret a failed compare-and-set and a read of nil
    #[arg(long, value_name = "SEMANTICS", value_enum, default_value_t = SemanticsArg::Auto)]
    pub(crate) semantics: SemanticsArg,

    /// Unit of the timestamps [default: ns, or s if they have a fractional part]
    #[arg(long, value_name = "UNIT", value_enum)]
    pub(crate) time_unit: Option<UnitArg>,
}

/// The formats that can be written.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Target {
    /// JSON Lines, the format that `harness run` records
    Jsonl,
    /// Jepsen's EDN, one map per line, for Knossos, Elle and Jepsen
    Edn,
    /// Porcupine's operations, for Go's `json.Unmarshal`
    PorcupineJson,
}
