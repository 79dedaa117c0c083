//! The flags of `harness crash`, and their validation.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use faulty_disk::model::Rules;
use itertools::Itertools;
use report::Output;
use report::exit::CliError;
use report::flag_words::changed_flags;
use report::flags::{MAX_TIME_LIMIT, did_you_mean, seconds, writable_directory};
use report::words::{program, quote};

use crate::case::CrashCase;
use crate::work::Work;

/// The placeholder for the data directory in the setup, the program's arguments and the check.
pub(crate) const DATA: &str = "{data}";
/// The placeholder in `--check` for the file that holds the program's output.
pub(crate) const OUTPUT: &str = "{output}";

const DEFAULT_OUT: &str = "histories/runs";
/// The greatest value of `--max-states`. The result of each state is kept in memory.
const MAX_STATES: usize = 1_000_000;
/// The maximum number of characters of the program's name to use in a directory name.
const MAX_NAME: usize = 40;

/// Check the states in which a power failure can leave a program's files.
///
/// Runs the program and records what it does in {data}, a new directory. Then builds the states that a power
/// failure could have left, and runs your check on each of them.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness crash --check './check.sh {data} {output}' -- ./save.py {data}"
)]
pub struct CrashArgs {
    #[command(flatten)]
    pub(crate) case: CrashCase,

    /// Output directory; each run gets its own subdirectory
    #[arg(long, value_name = "DIR", default_value = DEFAULT_OUT)]
    pub(crate) out: PathBuf,

    #[command(flatten)]
    pub(crate) output: Output,
}

/// The validated flags of a run, including its output options.
#[derive(Clone)]
pub(crate) struct CrashSettings {
    /// The flags as given, except that the seed has been moved to `seed`.
    pub(crate) case: CrashCase,
    pub(crate) seed: u64,
    pub(crate) rules: Rules,
    pub(crate) time_limit: Duration,
    pub(crate) check_timeout: Duration,
    /// The time limit for reducing each failure and finding its fix. `None` skips both.
    pub(crate) reduce_for: Option<Duration>,
    pub(crate) out: PathBuf,
    pub(crate) output: Output,
    /// How much the originally failed run wrote and acknowledged. Only set when rerunning a finding.
    pub(crate) expected_work: Option<Work>,
}

impl CrashSettings {
    pub(crate) fn new(mut case: CrashCase, out: PathBuf, output: Output) -> Result<CrashSettings, CliError> {
        if !case.check.contains(DATA) {
            return Err(CliError::usage(
                "--check: the command must contain {data}, the directory with the files to check",
            ));
        }
        reject_misspelled_output(&case.check)?;
        if !(1..=MAX_STATES).contains(&case.max_states) {
            let states = case.max_states;
            return Err(CliError::usage(format_args!(
                "--max-states {states}: must be between 1 and {MAX_STATES}"
            )));
        }
        writable_directory("--out", &out)?;
        output.reports.check()?;

        let reduce_for = seconds("--reduce-for", case.reduce_for, MAX_TIME_LIMIT)?;
        Ok(CrashSettings {
            seed: case.seed.take().unwrap_or_else(|| u64::from(rand::random::<u32>())),
            reduce_for: (!case.no_shrink).then_some(reduce_for),
            rules: case.model.rules(),
            time_limit: seconds("--time-limit", case.time_limit, MAX_TIME_LIMIT)?,
            check_timeout: seconds("--check-timeout", case.check_timeout, MAX_TIME_LIMIT)?,
            case,
            out,
            output,
            expected_work: None,
        })
    }

    pub(crate) fn with_seed(&self, seed: u64) -> CrashSettings {
        CrashSettings { seed, ..self.clone() }
    }

    pub(crate) fn saved_case(&self) -> CrashCase {
        CrashCase { seed: Some(self.seed), ..self.case.clone() }
    }

    /// Returns the command line that repeats this run, starting with `harness`.
    pub(crate) fn words(&self) -> Vec<String> {
        let mut words = ["harness", "crash", "--seed", &self.seed.to_string()].map(str::to_owned).to_vec();
        words.extend(changed_flags(&self.output));
        words.extend(changed_flags(&self.case));
        if self.out != Path::new(DEFAULT_OUT) {
            words.push(format!("--out={}", self.out.display()));
        }
        words.push("--".to_owned());
        words.extend(self.case.program.iter().map(|word| word.to_string_lossy().into_owned()));
        words
    }

    /// Returns the shell command that repeats this run.
    pub(crate) fn repeat(&self) -> String {
        format!("{} {}", program(), self.words()[1..].iter().map(|word| shell_word(word)).join(" "))
    }

    /// The program and its arguments, as a user would type them.
    pub(crate) fn program_line(&self) -> String {
        self.case.program.iter().map(|word| shell_word(&word.to_string_lossy())).join(" ")
    }

    /// Returns the name of the directory that holds all runs of this program, such as `crash-save.py`.
    pub(crate) fn group(&self) -> String {
        let name = Path::new(&self.case.program[0]).file_name().unwrap_or_default().to_string_lossy();
        let plain = name.chars().filter(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(*letter));
        format!("crash-{}", plain.take(MAX_NAME).collect::<String>())
    }
}

/// Rejects a misspelled `{output}`, such as `{ouput}`. The typo would hide the program's output from the
/// check, which could then pass every state. Other braces are allowed, since they may be shell or program
/// syntax.
fn reject_misspelled_output(check: &str) -> Result<(), CliError> {
    for (start, _) in check.match_indices('{') {
        let Some((name, _)) = check[start + 1..].split_once('}') else { continue };
        let word = format!("{{{name}}}");
        // Allow variables: `${name}`, or a name that also appears outside braces, as in Python's
        // `out = 1; f'{out}'`.
        let is_variable = check[..start].ends_with('$') || names(&check.replace(&word, " ")).contains(&name);
        if word != OUTPUT && !is_variable && resembles_output(name) {
            return Err(CliError::usage(format_args!(
                "--check: unknown placeholder {word}; did you mean {OUTPUT}?"
            )));
        }
    }
    Ok(())
}

/// Splits a command into identifier-like words. A flag keeps its dashes, so that `--out {out}` isn't mistaken
/// for a variable named `out`.
fn names(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && !"_-".contains(letter))
}

fn resembles_output(name: &str) -> bool {
    let is_shuffled = name.chars().sorted().eq("output".chars().sorted());
    let is_similar = !did_you_mean(&format!("{{{name}}}"), &[OUTPUT]).is_empty();
    let is_one_name = names(name).count() == 1;
    is_one_name && (name == "stdout" || name.contains("output") || is_shuffled || is_similar)
}

/// Quotes a word for a shell, unless its only special characters are the braces of `{data}`.
fn shell_word(word: &str) -> String {
    let without_placeholder = word.replace(DATA, "data");
    if quote(&without_placeholder) == without_placeholder { word.to_owned() } else { quote(word) }
}
