//! Tracks and undoes side effects that could outlive a run: custom faults, containers, and test data in an
//! external cluster.
//!
//! Each item is written to `cleanup.json` in the run directory before the change is made, and removed once it
//! is undone. A run processes this list when it ends. If the run was killed, [`heal`](crate::heal()) does so
//! instead.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use nemesis::NodeId;
use nemesis_net::Launch;
use report::words::{program, quote};
use serde::{Deserialize, Serialize};
use system_file::url::{Password, UrlError, WrittenUrl};

use crate::capture::Capture;
use crate::classifier::Classifier;
use crate::cluster::foreign_data::{ForeignData, is_prefix};
use crate::cluster::interface::client_entry::FindClient;
use crate::cluster::programs::Programs;
use crate::connection::{Remote, process_environment};
use crate::containers::{Engine, removal};
use crate::directory::{RealRunDirectory, create_private};
use crate::error::Error;
use crate::settings::secrets::Secrets;

const FILE: &str = "cleanup.json";
const FORMAT: u32 = 1;
/// How long a finished run retries removing its data. The system may still be recovering from the last fault.
const RECOVERY: Duration = Duration::from_secs(20);
/// The delay before data is removed a second time. A healed node may still execute writes that it received
/// during the fault, and there is no way to ask when it has finished.
const LATE_WRITES: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Serialize, Deserialize)]
struct Record {
    format: u32,
    items: Vec<Item>,
}

/// A change that must be undone when the run ends.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Item {
    /// A custom fault on one node, with the command that heals it.
    Fault {
        name: String,
        command: Vec<String>,
        #[serde(rename = "folder")]
        directory: Option<PathBuf>,
        environment: BTreeMap<String, String>,
        timeout: Duration,
    },
    /// The tables or keys whose names start with `prefix`, in the external cluster at `url`.
    Data {
        url: String,
        prefix: String,
        #[serde(skip)]
        password: Option<Password>,
    },
    /// The containers, volumes and other objects that have `label`, in the container engine at `socket`.
    Containers { socket: PathBuf, label: String },
}

/// An item that could not be undone, with the reason.
#[derive(Debug, thiserror::Error)]
enum UndoError {
    #[error("{what} ({why})")]
    Because { what: String, why: String },
    #[error("data whose prefix in {FILE} is damaged")]
    DamagedPrefix,
    #[error("data whose URL in {FILE} cannot be used ({0})")]
    DamagedUrl(#[from] UrlError),
    #[error("data whose URL in {FILE} cannot be used (its protocol has no built-in client)")]
    NoClient,
}

impl Item {
    pub(crate) fn fault(name: &str, node: NodeId, heal: &Launch, timeout: Duration) -> Item {
        let text = |word: &OsString| word.to_string_lossy().into_owned();
        let program = heal.program.to_string_lossy().into_owned();
        let variables =
            heal.environment.iter().filter_map(|(name, value)| Some((text(name), text(value.as_ref()?))));
        Item::Fault {
            name: format!("{name} {node}"),
            command: [program].into_iter().chain(heal.arguments.iter().map(text)).collect(),
            directory: heal.directory.clone(),
            environment: variables.collect(),
            timeout,
        }
    }

    /// Undoes the item, and returns a description of what was done.
    async fn undo(&self, cleanup: &Cleanup, retry_for: Duration) -> Result<String, UndoError> {
        let Cleanup { directory, clients, secrets, .. } = cleanup;
        let run_directory = directory.path();
        match self {
            Item::Fault { name, command, directory, environment, timeout } => {
                let output = run_directory.join("heal");
                let launch = Launch {
                    program: command.first().cloned().unwrap_or_default().into(),
                    arguments: command.iter().skip(1).map(Into::into).collect(),
                    directory: directory.clone(),
                    environment: environment
                        .iter()
                        .map(|(name, value)| (name.into(), Some(value.into())))
                        .collect(),
                    stdout: output.clone(),
                    stderr: output,
                    ..Launch::default()
                };
                let what = format!("the fault `{name}`");
                let programs = Programs::new(Capture::new(secrets.clone(), Duration::ZERO));
                match programs.run_for_user(&launch, *timeout, secrets).await {
                    Ok(_) => Ok(format!("healed {what}")),
                    Err(why) => Err(UndoError::Because { what, why }),
                }
            }
            Item::Containers { socket, label } => {
                let what = format!("the containers and volumes of {label}");
                let engine = Engine::at(socket).map_err(io::Error::other);
                match engine.and_then(|engine| removal::remove_all(&engine, label)) {
                    Ok(()) => Ok(format!("removed {what}")),
                    Err(why) => Err(UndoError::Because { what, why: why.to_string() }),
                }
            }
            Item::Data { url, prefix, password } => {
                // Validate the prefix before deleting anything. `cleanup.json` may have been edited, and an
                // empty prefix would match all keys.
                if !is_prefix(prefix) {
                    return Err(UndoError::DamagedPrefix);
                }
                let resolved =
                    WrittenUrl::parse(url)?.resolve_recorded(password.clone(), &process_environment())?;
                let client = clients(resolved.url.protocol()).ok_or(UndoError::NoClient)?;
                let data = ForeignData::new(Remote::new(resolved), prefix.clone(), client)
                    .ok_or(UndoError::NoClient)?;
                match remove_data(&data, run_directory, retry_for).await {
                    Ok(()) => Ok(format!("removed {data}")),
                    Err(why) => {
                        Err(UndoError::Because { what: data.to_string(), why: data.remote.explain(&why) })
                    }
                }
            }
        }
    }
}

/// Returns the passwords in the commands that heal faults, and in their environments.
fn secrets_of(items: &[Item]) -> Secrets {
    let mut classifier = Classifier::default();
    for item in items {
        let Item::Fault { command, environment, .. } = item else { continue };
        classifier.scan_command(command);
        for (name, value) in environment {
            classifier.scan_value(name, value);
        }
    }
    let secrets = Secrets::default();
    secrets.learn_classified(&classifier);
    secrets
}

async fn remove_data(data: &ForeignData, run_directory: &Path, retry_for: Duration) -> Result<(), String> {
    let protocol = data.protocol();
    let addresses = data.remote.open().await.map_err(|error| error.to_string())?;
    let nodes = (1..).map(NodeId).zip(addresses).collect();
    let deadline = Instant::now() + retry_for;
    loop {
        let removed = protocol.clean_up(&nodes, run_directory).await;
        if removed.is_ok() || Instant::now() >= deadline {
            return removed;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// A run's list of pending cleanup. Clones share the list.
#[derive(Clone)]
pub(crate) struct Cleanup {
    directory: RealRunDirectory,
    /// Looks up the client that deletes test data from an external cluster, by the protocol in its URL.
    clients: FindClient,
    /// The secrets to redact from output. `harness heal` knows only those in the recorded commands.
    secrets: Arc<Secrets>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    items: Vec<Item>,
    /// True if a custom fault was ever injected.
    had_fault: bool,
    /// Excludes concurrent `harness heal` commands. A run needs no lock here, because its `RealRunDirectory`
    /// holds one.
    _lock: Option<File>,
    /// The items that could not be undone, with reasons. `None` until cleanup has been attempted.
    left: Option<Vec<String>>,
}

impl Cleanup {
    pub(crate) fn new(directory: RealRunDirectory, clients: FindClient, secrets: Arc<Secrets>) -> Cleanup {
        Cleanup { directory, clients, secrets, state: Arc::default() }
    }

    /// Reads the list that an earlier run left in its directory. Fails if that run is still in progress.
    pub(crate) fn read(directory: RealRunDirectory, clients: FindClient) -> Result<Cleanup, Error> {
        let lock = Some(lock(directory.path())?);
        let items = read_items(&directory.file(FILE))?;
        let had_fault = items.iter().any(|item| matches!(item, Item::Fault { .. }));
        let secrets = Arc::new(secrets_of(&items));
        let state = State { items, had_fault, _lock: lock, left: None };
        Ok(Cleanup { directory, clients, secrets, state: Arc::new(Mutex::new(state)) })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state().items.is_empty()
    }

    /// Returns the `harness heal` command line that undoes the remaining items.
    pub(crate) fn command(&self) -> String {
        command(self.directory.path())
    }

    /// Adds an item to `cleanup.json`. Call this before making the change that the item undoes.
    pub(crate) fn add(&self, item: Item) -> Result<(), Error> {
        let mut state = self.state();
        state.had_fault |= matches!(item, Item::Fault { .. });
        state.items.push(item);
        self.write(&state.items).inspect_err(|_| drop(state.items.pop()))
    }

    /// Adds the test data in an external cluster to the cleanup list, before that data is created. Tries the
    /// removal once first, so that a run that couldn't clean up fails before it writes anything.
    pub(crate) async fn add_data(&self, data: &ForeignData) -> Result<(), Error> {
        let password = Some(data.remote.login.password.clone());
        let item = Item::Data { url: data.remote.url.to_string(), prefix: data.prefix.clone(), password };
        let tried = item.undo(self, Duration::ZERO).await;
        tried.map_err(|what| {
            Error::Plan(format!(
                "the run would not be able to remove {}",
                history::printable(&what.to_string())
            ))
        })?;
        self.add(item)
    }

    /// Returns a warning for each finished run in the same output directory that still needs cleanup.
    pub(crate) fn of_other_runs(&self) -> Vec<String> {
        let within = |directory: &Path| {
            fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
        };
        // Go up two levels to the output directory, because a run directory is `OUT/GROUP/NAME`.
        let out = self.directory.path().parent().and_then(Path::parent);
        let groups = out.into_iter().flat_map(within);
        let runs = groups.filter(|group| !group.is_symlink()).flat_map(|group| within(&group));
        let others =
            runs.filter(|run| run != self.directory.path() && run.join(FILE).exists() && lock(run).is_ok());
        others
            .sorted()
            .map(|run| format!("an earlier run was not cleaned up; clean up with: {}", command(&run)))
            .collect()
    }

    /// Removes an item from the cleanup list after it has been undone.
    pub(crate) fn remove(&self, item: &Item) -> Result<(), Error> {
        let mut state = self.state();
        state.items.retain(|other| other != item);
        self.write(&state.items)
    }

    /// True if a custom fault may still be active.
    pub(crate) fn has_faults(&self) -> bool {
        self.state().items.iter().any(|item| matches!(item, Item::Fault { .. }))
    }

    /// Undoes all items, unless that was already attempted. Returns an error message if any items remain.
    pub(crate) async fn finish(&self) -> Option<String> {
        if self.state().left.is_none() {
            self.undo_all(RECOVERY, &|_| {}).await;
        }
        self.left()
    }

    /// Undoes all items, newest first, so that faults are healed before data is removed.
    pub(crate) async fn undo_all(&self, retry_for: Duration, tell: &(dyn Fn(&str) + Sync)) {
        let items = self.state().items.clone();
        let mut left = Vec::new();
        for item in items.iter().rev() {
            let mut undone = item.undo(self, retry_for).await;
            if undone.is_ok() && matches!(item, Item::Data { .. }) && self.state().had_fault {
                tokio::time::sleep(LATE_WRITES).await;
                undone = item.undo(self, retry_for).await;
            }
            match undone {
                Ok(done) => {
                    tell(&done);
                    // Only warn if the list can't be updated. A stale entry is harmless, because undoing an
                    // item is idempotent.
                    if let Err(error) = self.remove(item) {
                        tracing::warn!("could not update the list of pending cleanup: {error}");
                    }
                }
                Err(what) => left.push(what.to_string()),
            }
        }
        self.state().left = Some(left);
    }

    /// Returns a message that lists the items that could not be undone, if there are any.
    pub(crate) fn left(&self) -> Option<String> {
        let left = self.state().left.clone().filter(|left| !left.is_empty())?;
        let left = left.iter().map(|what| history::printable(what)).join(", and ");
        Some(format!("could not heal or remove: {left}; to try again: {}", self.command()))
    }

    fn write(&self, items: &[Item]) -> Result<(), Error> {
        let path = self.directory.file(FILE);
        if items.is_empty() {
            return fs::remove_file(&path).map_err(Error::file(&path));
        }
        // Make the file readable only by its owner. It can't be redacted, because heal commands need their
        // real passwords.
        let next = path.with_added_extension("new");
        let write = || {
            let json = serde_json::to_string_pretty(&Record { format: FORMAT, items: items.to_vec() })?;
            writeln!(create_private(&next)?, "{json}")?;
            fs::rename(&next, &path)
        };
        write().map_err(Error::file(&path))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn command(directory: &Path) -> String {
    format!("{} heal {}", program(), quote(&directory.to_string_lossy()))
}

fn lock(directory: &Path) -> Result<File, Error> {
    let file = File::open(directory).map_err(Error::file(directory))?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(Error::Plan(format!(
            "{}: this run is still in progress; stop it with Ctrl-C",
            directory.display()
        ))),
        // Continue without a lock if locking fails, because some network file systems don't support it.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

/// Reads the items in a cleanup file. A missing file counts as empty.
fn read_items(path: &Path) -> Result<Vec<Item>, Error> {
    let content = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        content => content.map_err(Error::file(path))?,
    };
    match serde_json::from_slice(&content) {
        Ok(Record { format: FORMAT, items }) => Ok(items),
        Ok(Record { format, .. }) => {
            Err(Error::Plan(format!("{}: format {format} needs a newer release", path.display())))
        }
        Err(error) => Err(Error::Plan(format!("{}: {error}", path.display()))),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn only_the_owner_can_read_a_heal_command() {
        let out = tempfile::tempdir().unwrap();
        let directory = RealRunDirectory::named(out.path(), "group", "run").unwrap();
        let cleanup = Cleanup::new(directory.clone(), |_| None, Arc::default());
        cleanup.write(&[Item::fault("jam", NodeId(1), &Launch::default(), RECOVERY)]).unwrap();
        assert_eq!(fs::metadata(directory.file(FILE)).unwrap().mode() & 0o777, 0o600);
    }
}
