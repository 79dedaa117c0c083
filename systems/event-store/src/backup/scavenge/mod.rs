//! `event-store scavenge`: copies a backup without the content of its deleted events.
//!
//! [`events::Scavenge`] decides what to erase, and [`ScavengeImpact`] works out what that means for each
//! projection. This module feeds the events to both in a single pass, with one event file in memory at a
//! time. A dry run makes the same pass and discards the output, so it reports exactly what a real run would
//! do.

mod error;
mod output;
mod report;

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use events::Store;
use events::audit::{Audit, Fault};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use projections::{Codes, Registry, ScavengeImpact};
use raft::Wall;
use raft::machine::Content;
use wal::Identity;

use self::error::Error;
use self::output::Output;
use self::report::{Allowed, Report};
use super::state;
use crate::client::print;
use crate::files::EventFiles;
use crate::projections::StateFiles;

const AFTER_HELP: &str = "\
Stop all writers before you take the backup. Afterwards, restore every node from NEW, and delete
the old data directories and backups. Stream names, event types and event IDs are not erased.

Examples:
  event-store scavenge backups/old --dry-run
  event-store scavenge backups/old backups/new

Exit codes:
  0    success
  3    the backup is damaged or incomplete
  4    the disk is full
  254  wrong arguments, or one of the --allow flags is needed
  1    anything else";

#[derive(Args, Clone, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Scavenge {
    /// Backup directory to read, which is never modified
    old: PathBuf,

    /// Directory for the new backup, which must be missing or empty
    #[arg(required_unless_present = "dry_run")]
    new: Option<PathBuf>,

    /// Show what would be erased and which projections would change, without writing anything
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    allowed: Allowed,
}

impl Scavenge {
    pub(crate) fn run(self, codes: &Codes) -> Result<String, Error> {
        let _lock = self.lock_input()?;
        if let Some(new) = &self.new {
            output::check_path(new, &self.old)?;
        }
        let output = match &self.new {
            Some(new) if !self.dry_run => Some(Output::create(new)?),
            _ => None,
        };
        // Limit a projection's state to a third of the memory, because it may be held twice: with and without
        // the erased events.
        let registry = Registry::new(codes.clone()).with_max_memory(node::memory() / 3);
        let (store, report) = self.rewrite(registry.clone(), output.as_ref())?;

        let Some(output) = output else { return Ok(report.dry_run(self.allowed)) };
        let obstacles = report.obstacles(self.allowed);
        if !obstacles.is_empty() {
            // Ignore a failure to print the affected projections, so that the error below is still returned.
            let _ = print(&report.projection_lines().join("\n"));
            return Err(Error::NotAllowed(obstacles));
        }
        let summary = report.completed(output.path());
        let draft = output.write_state(&store)?;
        drop((store, report));

        // Read the new backup from disk and verify it, because the operator is about to delete all other
        // copies of the data.
        let written = state::read(&draft).map_err(Error::State)?;
        verify(&written, output.path(), registry)?;
        output.commit()?;
        Ok(summary)
    }

    /// Checks that the input is a backup, and keeps `event-store backup` from updating it.
    fn lock_input(&self) -> Result<File, Error> {
        let old = &self.old;
        if !old.is_dir() {
            return Err(Error::NoDirectory(old.clone()));
        }
        // Reject a node's data directory. Opening its log could trigger a repair, and the input must never be
        // modified.
        if old.join(Identity::FILE).exists() {
            return Err(Error::DataDirectory(old.clone()));
        }
        let lock = lock_directory(old, File::try_lock_shared)?;
        if !old.join(state::FILE).exists() {
            return Err(Error::NoBackup(old.clone()));
        }
        Ok(lock)
    }

    /// Writes the scavenged event files to `output` (`None` for a dry run). Returns the new store state, and
    /// a report of what was erased.
    fn rewrite(&self, mut registry: Registry, output: Option<&Output>) -> Result<(Store, Report), Error> {
        let store = state::read(&self.old.join(state::FILE)).map_err(Error::State)?;
        let view = store.view();
        let event_files = EventFiles::new(&self.old);
        let archive = event_files.archive();
        let damaged = |fault| Error::Check(self.old.clone(), fault);

        // Verify the old files first. The rewritten files get new hashes, which would hide existing
        // corruption forever.
        let mut audit = Audit::new(view.clone());
        let files = store.files() as u64;
        for number in progress_bar("checking", files).wrap_iter(1..=files) {
            audit.check_file(archive.files(), number).map_err(damaged)?;
        }

        registry.update(&view, archive).map_err(|why| damaged(Fault::unread(1, &why)))?;
        let projections =
            registry.versions().map(|version| ScavengeImpact::new(&registry, version)).collect();
        let mut report = Report::new(&view, projections);
        let write_file = |number: u64, content: Content| match output {
            Some(output) => output.write_event_file(number, content),
            None => Ok(wal::attachment::write(content, &mut io::sink()).expect("a sink accepts everything")),
        };
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut scavenge = events::Scavenge::new(store, Wall(now.as_secs().saturating_mul(1_000_000_000)));
        let progress = progress_bar("scavenging", view.event_count());
        loop {
            let events = audit.next(archive).map_err(damaged)?;
            if events.is_empty() {
                break;
            }
            for event in &events {
                let copy = scavenge.copy(event, write_file)?;
                report.add(&view, event, copy.as_ref());
            }
            progress.inc(events.len() as u64);
        }
        audit.finish().map_err(damaged)?;

        let mut appended = Vec::new();
        for projection in &report.projections {
            appended.extend(projection.finish(&view)?);
        }
        appended.push(("$scavenges", "$scavenged", report.to_json(now.as_secs())));
        Ok((scavenge.finish(appended), report))
    }
}

/// Runs the checks of `event-store verify` on a backup.
fn verify(store: &Store, directory: &Path, registry: Registry) -> Result<(), Error> {
    let view = store.view();
    let progress = progress_bar("verifying", view.event_count());
    let result = projections::verify::check(
        view.clone(),
        EventFiles::new(directory).archive(),
        &StateFiles::new(directory),
        (registry, &BTreeMap::new()),
        |position| {
            progress.set_position(view.count_events_up_to(position));
            true
        },
    );
    result.map(drop).map_err(|fault| Error::Check(directory.to_owned(), fault))
}

fn lock_directory(path: &Path, try_lock: fn(&File) -> Result<(), TryLockError>) -> Result<File, Error> {
    let directory = File::open(path).map_err(Error::io(path))?;
    match try_lock(&directory) {
        Ok(()) => Ok(directory),
        Err(TryLockError::WouldBlock) => Err(Error::InUse(path.to_owned())),
        Err(TryLockError::Error(why)) => Err(Error::io(path)(why)),
    }
}

/// Shows a progress bar until the result is dropped, if standard error is a terminal.
fn progress_bar(phase: &'static str, total: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{msg:10} {wide_bar} {percent:>3}%, {eta:>3} left");
    let bar = ProgressBar::new(total)
        .with_style(style.expect("the template is valid"))
        .with_message(phase)
        .with_finish(ProgressFinish::AndClear);
    bar.tick();
    bar
}
