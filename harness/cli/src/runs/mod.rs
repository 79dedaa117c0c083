//! `harness runs`, `harness show`, `harness open` and `harness clean`: the commands for past runs.

mod clean;
mod open;
mod show;

use std::path::{Path, PathBuf};

use clap::Args;
use history::printable;
use history::text::count;
use report::exit::{CliError, Exit};
use report::past_runs::{self, PastRun, format_size};
use report::words::truncate;
use report::{RunDirectory, render};
use serde_json::{Value, json};

pub(crate) use self::clean::{CleanArgs, clean};
pub(crate) use self::open::{OpenArgs, open};
pub(crate) use self::show::{ShowArgs, show};

const DEFAULT_OUT: &str = "histories/runs";
/// The maximum number of characters of a run's one-line summary in the `harness runs` table.
const MAX_SUMMARY: usize = 92;

/// List past runs and searches, with their verdicts and sizes.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 done, 254 wrong arguments, 255 the harness itself failed.
Example:   harness runs")]
pub(crate) struct RunsArgs {
    #[command(flatten)]
    directory: OutputDirectory,

    /// Print the result as one JSON object, with no other text on standard output
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
struct OutputDirectory {
    /// Directory that contains the runs
    #[arg(long, value_name = "DIR", default_value = DEFAULT_OUT)]
    out: PathBuf,
}

impl OutputDirectory {
    fn scan(&self) -> Result<Vec<PastRun>, CliError> {
        let failure = |error| CliError::usage(format_args!("--out {}: {error}", self.out.display()));
        // Reject a missing `--out` directory, which is probably a typo. The default directory is exempt,
        // because it doesn't exist before the first run.
        if self.out != Path::new(DEFAULT_OUT) {
            std::fs::metadata(&self.out).map_err(failure)?;
        }
        past_runs::scan(&self.out).map_err(failure)
    }
}

/// Replaces `latest`, or a name that `harness runs` prints, with the path of that run. A path that already
/// exists is left unchanged.
pub(crate) fn resolve(path: &mut PathBuf, out: Option<&Path>) {
    let in_output = out.unwrap_or(Path::new(DEFAULT_OUT)).join(&*path);
    let is_link =
        [RunDirectory::LATEST, RunDirectory::LATEST_SEARCH].iter().any(|link| path.starts_with(link));
    if !path.exists() && (is_link || in_output.exists()) {
        *path = in_output;
    }
}

/// Runs `harness runs`.
pub(crate) fn list(args: &RunsArgs) -> Result<Exit, CliError> {
    let out = &args.directory.out;
    let runs = args.directory.scan()?;
    if args.json {
        let runs: Vec<Value> = runs.iter().map(|run| to_json(run, out)).collect();
        render::json(&json!({ "runs": runs }))?;
    } else if runs.is_empty() {
        render::text(&format!("There are no runs in {}.\n", printable(&out.to_string_lossy())))?;
    } else {
        let total = format!("{} in {}", totals(runs.iter()), printable(&out.to_string_lossy()));
        render::text(&format!("{}\n{total}. To see a report: harness open RUN\n", table(&runs)))?;
    }
    Ok(Exit::Valid)
}

/// Formats the runs as a table. The newest run comes last, next to the prompt.
fn table(runs: &[PastRun]) -> String {
    let row = |cells: [&str; 4]| format!("{:16}  {:11}  {:>6}  {}\n", cells[0], cells[1], cells[2], cells[3]);
    let mut table = row(["STARTED (UTC)", "VERDICT", "SIZE", "RUN"]);
    for run in runs {
        table += &row([&run.started_minute(), run.status(), &format_size(run.bytes), &name(run)]);
        if !run.summary.is_empty() {
            let summary = truncate(&printable(&run.summary), MAX_SUMMARY);
            table.extend(["    ", &summary, "\n"]);
        }
    }
    table
}

fn name(run: &PastRun) -> String {
    printable(&run.name.to_string_lossy()).into_owned()
}

/// Formats the number and total size of the runs, as in `3 runs (12 MB)`.
fn totals<'a>(runs: impl Iterator<Item = &'a PastRun> + Clone) -> String {
    let bytes = runs.clone().map(|run| run.bytes).sum();
    format!("{} ({})", count(runs.count(), "run"), format_size(bytes))
}

fn to_json(run: &PastRun, out: &Path) -> Value {
    let path = |relative: &Path| out.join(relative).to_string_lossy().into_owned();
    json!({
        "name": run.name.to_string_lossy(),
        "path": path(&run.name),
        "kind": run.kind.name(),
        "started": run.started,
        "verdict": run.status(),
        "summary": run.summary,
        "report": run.report.as_deref().map(path),
        "bytes": run.bytes,
    })
}
