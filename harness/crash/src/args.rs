//! The flags of `harness crash`, and the settings that they lead to.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use faulty_disk::model::Rules;
use frontend::Output;
use frontend::crash_model::CrashModelArgs;
use frontend::exit::Refusal;
use frontend::flags::{LONGEST, did_you_mean, in_seconds, program, quote, seconds, writable_folder};
use frontend::threads::use_threads;
use itertools::Itertools;

/// Stands for the data folder in all commands.
pub(crate) const DATA: &str = "{data}";
/// Stands for the file with the program's output in the check.
pub(crate) const OUTPUT: &str = "{output}";

/// The greatest value of `--max-states`. The result of each state is kept in memory.
const MAX_STATES: usize = 1_000_000;
/// How many letters of the program's name go into the name of a folder.
const MAX_NAME: usize = 40;

/// Check every state in which a power failure can leave a program's files.
///
/// Runs the program and records what it does in {data}, a new directory. Then builds the states that a power
/// failure could have left, and runs your check on each of them.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness crash --check './check.sh {data} {output}' -- ./save.py {data}"
)]
pub struct CrashArgs {
    /// Shell command that exits with 0 if the files in {data} are acceptable; {output} is a file with what
    /// the program had printed to standard output before the power failed
    #[arg(long, value_name = "COMMAND")]
    check: String,

    /// Shell command that fills {data} before the program starts; everything that it writes is durable
    #[arg(long, value_name = "COMMAND")]
    setup: Option<String>,

    #[command(flatten)]
    model: CrashModelArgs,

    /// Maximum number of states to check; if there are more, a sample is checked
    #[arg(long, value_name = "N", default_value_t = 2000)]
    max_states: usize,

    /// Random seed for the sample [default: chosen at random and printed]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,

    /// Time limit for the setup and for the program; if the program takes longer, only its beginning is
    /// checked
    #[arg(long, value_name = "SECONDS", default_value = "60", allow_negative_numbers = true, value_parser = in_seconds)]
    time_limit: f64,

    /// Time limit for each check; the verdict is unknown if a check takes longer
    #[arg(long, value_name = "SECONDS", default_value = "30", allow_negative_numbers = true, value_parser = in_seconds)]
    check_timeout: f64,

    /// Report failures without reducing them, looking for missing fsyncs, or running the program again
    #[arg(long)]
    no_shrink: bool,

    /// Time limit for reducing each failure and finding its missing fsyncs
    #[arg(long, value_name = "TIME", default_value = "60", value_parser = in_seconds, conflicts_with = "no_shrink")]
    reduce_for: f64,

    /// Number of checks to run in parallel [default: one per core]
    #[arg(long, value_name = "N")]
    threads: Option<usize>,

    /// Output directory; each run gets its own subdirectory
    #[arg(long, value_name = "DIR", default_value = "histories/runs")]
    out: PathBuf,

    #[command(flatten)]
    output: Output,

    /// The program and its arguments, in which {data} is replaced by the directory
    #[arg(value_name = "PROGRAM", last = true, required = true)]
    program: Vec<OsString>,
}

/// The flags, checked.
#[derive(Clone)]
pub(crate) struct Settings {
    /// Not empty.
    pub(crate) program: Vec<OsString>,
    pub(crate) setup: Option<String>,
    pub(crate) check: String,
    pub(crate) rules: Rules,
    pub(crate) max_states: usize,
    pub(crate) seed: u64,
    pub(crate) time_limit: Duration,
    pub(crate) check_timeout: Duration,
    /// None if failures are not to be explained.
    pub(crate) reduce_for: Option<Duration>,
    pub(crate) out: PathBuf,
    pub(crate) output: Output,
    /// The command line, without `--seed`.
    pub(crate) argv: Vec<String>,
}

impl CrashArgs {
    pub(crate) fn into_settings(self, argv: &[String]) -> Result<Settings, Refusal> {
        if !self.check.contains(DATA) {
            return Err(Refusal::wrong(
                "--check: the command must contain {data}, the directory with the files to check",
            ));
        }
        refuse_misspelled_output(&self.check)?;
        if !(1..=MAX_STATES).contains(&self.max_states) {
            let states = self.max_states;
            return Err(Refusal::wrong(format_args!(
                "--max-states {states}: must be between 1 and {MAX_STATES}"
            )));
        }
        use_threads(self.threads)?;
        writable_folder("--out", &self.out)?;
        self.output.reports.check()?;

        let seed = self.seed.unwrap_or_else(|| u64::from(rand::random::<u32>()));
        let reduce_for = seconds("--reduce-for", self.reduce_for, LONGEST)?;
        Ok(Settings {
            reduce_for: (!self.no_shrink).then_some(reduce_for),
            rules: self.model.rules(),
            time_limit: seconds("--time-limit", self.time_limit, LONGEST)?,
            check_timeout: seconds("--check-timeout", self.check_timeout, LONGEST)?,
            program: self.program,
            setup: self.setup,
            check: self.check,
            max_states: self.max_states,
            seed,
            out: self.out,
            output: self.output,
            argv: without_seed(argv),
        })
    }
}

/// Removes `--seed` and its value from the words before the program.
fn without_seed(argv: &[String]) -> Vec<String> {
    let mut words = argv.to_vec();
    let mut flags = argv.iter().take_while(|word| *word != "--");
    if let Some(position) = flags.position(|word| word == "--seed" || word.starts_with("--seed=")) {
        let length = if argv[position] == "--seed" { 2 } else { 1 };
        words.drain(position..position + length);
    }
    words
}

impl Settings {
    pub(crate) fn with_seed(&self, seed: u64) -> Settings {
        Settings { seed, ..self.clone() }
    }

    /// The command that repeats this run. The seed comes first, because the last words belong to the program.
    pub(crate) fn repeat(&self) -> String {
        let words = self.argv.iter().skip(2).map(|word| shell_word(word)).join(" ");
        format!("{} crash --seed {} {words}", program(), self.seed)
    }

    /// The program and its arguments, as a user would type them.
    pub(crate) fn program_line(&self) -> String {
        let words: Vec<String> =
            self.program.iter().map(|word| shell_word(&word.to_string_lossy())).collect();
        words.join(" ")
    }

    /// The name of the folder for all runs of this program.
    pub(crate) fn group(&self) -> String {
        let name = Path::new(&self.program[0]).file_name().unwrap_or_default().to_string_lossy();
        let plain = name.chars().filter(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(*letter));
        format!("crash-{}", plain.take(MAX_NAME).collect::<String>())
    }
}

/// Refuses a word that is meant as `{output}`. The check would find no such file, and pass every state. Other braces
/// belong to the shell or to a program.
fn refuse_misspelled_output(check: &str) -> Result<(), Refusal> {
    for (start, _) in check.match_indices('{') {
        let Some((name, _)) = check[start + 1..].split_once('}') else { continue };
        let word = format!("{{{name}}}");
        // A variable of an inline program, such as Python's `f'{out}'`, is also named outside of braces.
        let is_variable = check[..start].ends_with('$') || names(&check.replace(&word, " ")).contains(&name);
        if word != OUTPUT && !is_variable && resembles_output(name) {
            return Err(Refusal::wrong(format_args!(
                "--check: unknown placeholder {word}; did you mean {OUTPUT}?"
            )));
        }
    }
    Ok(())
}

/// The names in a command. A flag keeps its dashes, so that `--out {out}` is not mistaken for a variable.
fn names(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && !"_-".contains(letter))
}

fn resembles_output(name: &str) -> bool {
    let is_shuffled = name.chars().sorted().eq("output".chars().sorted());
    let is_similar = !did_you_mean(&format!("{{{name}}}"), &[OUTPUT]).is_empty();
    let is_one_name = names(name).count() == 1;
    is_one_name && (name == "stdout" || name.contains("output") || is_shuffled || is_similar)
}

/// Quotes a word for a shell. The placeholder alone needs no quotes.
fn shell_word(word: &str) -> String {
    let without_placeholder = word.replace(DATA, "data");
    if quote(&without_placeholder) == without_placeholder { word.to_owned() } else { quote(word) }
}
