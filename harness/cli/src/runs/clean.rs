//! `harness clean`: deletes old runs.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, io};

use clap::Args;
use history::text::count;
use report::exit::{CliError, Exit};
use report::past_runs::{PastRun, RunKind, format_size};
use report::render::{self, Lines};
use report::{RunDirectory, RunVerdict};
use serde_json::{Value, json};

use super::open::{INDEX, is_own_index, write_index};
use super::{OutputDirectory, name, to_json, totals};

/// Delete valid runs and searches, and keep the failures.
///
/// It never deletes a run that is in progress, has pending cleanup, or contains a file that the harness
/// didn't create. To keep any other run, rename its own directory. It never deletes a resumable part, and
/// never follows a symbolic link.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 done, 254 wrong arguments, 255 a run could not be deleted.
Example:   harness clean --all --older-than 7d --dry-run")]
pub(crate) struct CleanArgs {
    /// Also delete invalid, unknown, interrupted and damaged runs
    #[arg(long)]
    all: bool,

    /// Only delete runs that started longer ago than this, such as 12h or 7d
    // The unit is required. If `7` meant seconds, as in other flags, a user who meant days would lose recent
    // runs.
    #[arg(long, value_name = "TIME", value_parser = nemesis::parse_duration)]
    older_than: Option<Duration>,

    /// Print what would be deleted, without deleting anything
    #[arg(long, short = 'n')]
    dry_run: bool,

    #[command(flatten)]
    directory: OutputDirectory,

    /// Print the result as one JSON object, with no other text on standard output
    #[arg(long)]
    json: bool,
}

/// The result of cleaning.
#[derive(Default)]
struct CleanOutcome<'a> {
    removed: Vec<&'a PastRun>,
    /// The runs that are damaged, protected or could not be deleted, with the reasons.
    skipped: Vec<(&'a PastRun, String)>,
    failures_kept: u64,
    has_errors: bool,
}

/// Runs `harness clean`.
pub(crate) fn clean(args: &CleanArgs) -> Result<Exit, CliError> {
    let out = &args.directory.out;
    let runs = args.directory.scan()?;
    let cutoff = args.older_than.map(|age| SystemTime::now().checked_sub(age).unwrap_or(UNIX_EPOCH));

    let mut outcome = CleanOutcome::default();
    for run in runs.iter().filter(|run| cutoff.is_none_or(|cutoff| run.started_before(cutoff))) {
        let is_selected = args.all || run.verdict == Some(RunVerdict::Valid);
        if !is_selected && !run.is_running {
            outcome.failures_kept += 1;
            if run.is_damaged {
                outcome.skipped.push((run, format!("it is damaged: {}", run.summary)));
            }
        } else if let Some(protection) = run.protection(out) {
            outcome.skipped.push((run, protection.to_string()));
        } else if !args.dry_run
            && let Err(error) = remove(out, run)
        {
            outcome.skipped.push((run, format!("cannot delete it: {error}")));
            outcome.has_errors = true;
        } else {
            outcome.removed.push(run);
        }
    }

    if args.json {
        render::json(&outcome.to_json(out, args.dry_run))?;
    } else {
        render::text(&outcome.to_text(args.dry_run))?;
    }
    if !args.dry_run && !outcome.removed.is_empty() {
        update_references(&args.directory, &outcome.removed)?;
    }
    Ok(if outcome.has_errors { Exit::Internal } else { Exit::Valid })
}

fn remove(out: &Path, run: &PastRun) -> io::Result<()> {
    match fs::remove_dir_all(out.join(&run.name)) {
        // A concurrent `harness clean` has already deleted the run.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Updates the `latest` symlinks and the HTML index after runs were deleted, and removes parent directories
/// that are now empty.
fn update_references(directory: &OutputDirectory, removed: &[&PastRun]) -> Result<(), CliError> {
    let out = &directory.out;
    let remaining = directory.scan()?;
    for (link, kind) in [(RunDirectory::LATEST, RunKind::Run), (RunDirectory::LATEST_SEARCH, RunKind::Search)]
    {
        let target = fs::read_link(out.join(link)).unwrap_or_default();
        if !removed.iter().any(|run| run.name == target) {
            continue;
        }
        match remaining.iter().rfind(|run| run.kind == kind) {
            Some(newest) => RunDirectory::open(&out.join(&newest.name))?.link_as(out, link)?,
            None => drop(fs::remove_file(out.join(link))),
        }
    }

    for run in removed {
        let group: PathBuf = out.join(run.name.parent().unwrap_or(&run.name));
        // Remove the `latest` symlink in the run's parent directory if it points to the deleted run.
        // `harness maelstrom test` creates these links.
        let link = group.join(RunDirectory::LATEST);
        if fs::read_link(&link).is_ok_and(|target| Some(target.as_os_str()) == run.name.file_name()) {
            let _ = fs::remove_file(link);
        }
        // Remove the parent directory if it is empty. `remove_dir` fails otherwise, which is fine.
        let _ = fs::remove_dir(group);
    }

    if is_own_index(&out.join(INDEX)) {
        write_index(out, &remaining)?;
    }
    Ok(())
}

impl CleanOutcome<'_> {
    fn to_text(&self, is_dry_run: bool) -> String {
        let (verb, sentence) =
            if is_dry_run { ("would delete", "Would delete") } else { ("deleted", "Deleted") };
        let mut lines = Lines::default();
        for run in &self.removed {
            lines.add(format_args!("{verb} {} ({}, {})", name(run), run.status(), format_size(run.bytes)));
        }
        for (run, reason) in &self.skipped {
            lines.add(format_args!("kept {}: {reason}", name(run)));
        }

        if self.removed.is_empty() {
            lines.add("There is nothing to delete.");
        } else {
            lines.add(format_args!("{sentence} {}.", totals(self.removed.iter().copied())));
        }
        if self.failures_kept > 0 {
            let kept = count(self.failures_kept, "run");
            lines.add(format_args!("Kept {kept} without a valid verdict; --all deletes such runs too."));
        }
        lines.to_string()
    }

    fn to_json(&self, out: &Path, is_dry_run: bool) -> Value {
        let removed: Vec<Value> = self.removed.iter().map(|run| to_json(run, out)).collect();
        let with_reason = |(run, reason): &(&PastRun, String)| {
            let mut entry = to_json(run, out);
            entry["reason"] = json!(reason);
            entry
        };
        let skipped: Vec<Value> = self.skipped.iter().map(with_reason).collect();
        json!({ "dry_run": is_dry_run, "deleted": removed, "skipped": skipped, "failures_kept": self.failures_kept })
    }
}
