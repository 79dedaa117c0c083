//! What a run must undo outside its own processes: faults of the user, and its data in a system that already runs.
//!
//! Each item is written to `cleanup.json` in the run's folder before it exists, and is deleted there after it has been
//! undone. The end of a run and [`heal`], which is for a run that was killed, work through the same list in the same way.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use nemesis::NodeId;
use nemesis_net::Launch;
use serde::{Deserialize, Serialize};

use crate::again::{program, quote};
use crate::cluster::programs::Programs;
use crate::error::Error;
use crate::folder::Folder;
use crate::login::Password;
use crate::running::{Running, is_prefix};

const FILE: &str = "cleanup.json";
const FORMAT: u32 = 1;
/// How long the end of a run tries to remove its data. The system may still be recovering from the last fault.
const RECOVERY: Duration = Duration::from_secs(20);
/// A node that was healed may still carry out writes that it got during the fault, and no request tells when it is done.
/// So data is removed once more after this time.
const LATE_WRITES: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Serialize, Deserialize)]
struct Record {
    format: u32,
    items: Vec<Item>,
}

/// One thing to undo.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Item {
    /// A fault of the user on one node, with the command that heals it.
    Fault {
        name: String,
        command: Vec<String>,
        folder: Option<PathBuf>,
        environment: BTreeMap<String, String>,
        timeout: Duration,
    },
    /// Tables or keys.
    Data {
        url: String,
        prefix: String,
        #[serde(skip)]
        password: Option<Password>,
    },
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
            folder: heal.folder.clone(),
            environment: variables.collect(),
            timeout,
        }
    }

    /// Returns what was undone, or else what is left and why.
    async fn undo(&self, run_folder: &Path, retry_for: Duration) -> Result<String, String> {
        match self {
            Item::Fault { name, command, folder, environment, timeout } => {
                let output = run_folder.join("heal");
                let launch = Launch {
                    program: command.first().cloned().unwrap_or_default().into(),
                    arguments: command.iter().skip(1).map(Into::into).collect(),
                    folder: folder.clone(),
                    environment: environment
                        .iter()
                        .map(|(name, value)| (name.into(), Some(value.into())))
                        .collect(),
                    stdout: output.clone(),
                    stderr: output,
                    ..Launch::default()
                };
                let what = format!("the fault `{name}`");
                match Programs::default().run_for_user(&launch, *timeout).await {
                    Ok(_) => Ok(format!("healed {what}")),
                    Err(why) => Err(format!("{what} ({why})")),
                }
            }
            Item::Data { url, prefix, password } => {
                // The file may have been edited, and an empty prefix would match all keys.
                if !is_prefix(prefix) {
                    return Err(format!("data whose prefix in {FILE} is damaged"));
                }
                let running = Running::of_record(url, prefix, password.clone());
                let running =
                    running.map_err(|why| format!("data whose URL in {FILE} cannot be used ({why})"))?;
                match remove_data(&running, run_folder, retry_for).await {
                    Ok(()) => Ok(format!("removed {}", running.data())),
                    Err(why) => Err(format!("{} ({})", running.data(), running.explain(&why))),
                }
            }
        }
    }
}

async fn remove_data(running: &Running, run_folder: &Path, retry_for: Duration) -> Result<(), String> {
    let protocol = running.protocol().ok_or("its protocol has no built-in client")?;
    let nodes = (1..).map(NodeId).zip(running.open().await?).collect();
    let deadline = Instant::now() + retry_for;
    loop {
        let removed = protocol.clean_up(&nodes, run_folder).await;
        if removed.is_ok() || Instant::now() >= deadline {
            return removed;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// The list of one run. Clones share it.
#[derive(Clone)]
pub(crate) struct Cleanup {
    folder: Folder,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    items: Vec<Item>,
    /// Whether a fault of the user has ever begun.
    had_fault: bool,
    /// Keeps [`heal`] away while the run goes on.
    lock: Option<File>,
    /// Each item that could not be undone, with the reason. None until that was tried.
    left: Option<Vec<String>>,
}

impl Cleanup {
    pub(crate) fn new(folder: Folder) -> Cleanup {
        Cleanup { folder, state: Arc::default() }
    }

    /// The command that undoes what is left.
    pub(crate) fn command(&self) -> String {
        command(self.folder.path())
    }

    /// Records an item that is about to be created.
    pub(crate) fn add(&self, item: Item) -> Result<(), Error> {
        let mut state = self.state();
        if state.lock.is_none() {
            state.lock = Some(lock(self.folder.path())?);
        }
        state.had_fault |= matches!(item, Item::Fault { .. });
        state.items.push(item);
        self.write(&state.items).inspect_err(|_| drop(state.items.pop()))
    }

    /// Records data that is about to be created, if an attempt shows that it can be removed again.
    pub(crate) async fn add_data(&self, running: &Running) -> Result<(), Error> {
        let password = Some(running.login.password.clone());
        let item = Item::Data { url: running.url.to_string(), prefix: running.prefix.clone(), password };
        let tried = item.undo(self.folder.path(), Duration::ZERO).await;
        tried.map_err(|what| {
            Error::Plan(format!("the run would not be able to remove {}", history::printable(&what)))
        })?;
        self.add(item)
    }

    /// A line for each other run in the same output folder that has ended and left something.
    pub(crate) fn of_other_runs(&self) -> Vec<String> {
        let within =
            |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        let groups = self.folder.path().ancestors().nth(2).into_iter().flat_map(within);
        let runs = groups.filter(|group| !group.is_symlink()).flat_map(|group| within(&group));
        let others =
            runs.filter(|run| run != self.folder.path() && run.join(FILE).exists() && lock(run).is_ok());
        others
            .sorted()
            .map(|run| format!("another run has left something behind; clean up with: {}", command(&run)))
            .collect()
    }

    /// Deletes an item that has been undone.
    pub(crate) fn remove(&self, item: &Item) -> Result<(), Error> {
        let mut state = self.state();
        state.items.retain(|other| other != item);
        self.write(&state.items)
    }

    /// Whether a fault is not known to be healed.
    pub(crate) fn has_faults(&self) -> bool {
        self.state().items.iter().any(|item| matches!(item, Item::Fault { .. }))
    }

    /// Undoes all items, unless that was tried before. Returns a line that says what is left.
    pub(crate) async fn finish(&self) -> Option<String> {
        if self.state().left.is_none() {
            self.undo_all(RECOVERY, &|_| {}).await;
        }
        self.left()
    }

    /// The newest item comes first, so faults are healed before data is removed.
    async fn undo_all(&self, retry_for: Duration, tell: &(dyn Fn(&str) + Sync)) {
        let items = self.state().items.clone();
        let mut left = Vec::new();
        for item in items.iter().rev() {
            let mut undone = item.undo(self.folder.path(), retry_for).await;
            if undone.is_ok() && matches!(item, Item::Data { .. }) && self.state().had_fault {
                tokio::time::sleep(LATE_WRITES).await;
                undone = item.undo(self.folder.path(), retry_for).await;
            }
            match undone {
                Ok(done) => {
                    tell(&done);
                    // A list that is too long does no harm: each item can be undone twice.
                    if let Err(error) = self.remove(item) {
                        tracing::warn!("{error}");
                    }
                }
                Err(what) => left.push(what),
            }
        }
        self.state().left = Some(left);
    }

    fn left(&self) -> Option<String> {
        let left = self.state().left.clone().filter(|left| !left.is_empty())?;
        let left = left.iter().map(|what| history::printable(what)).join(", and ");
        Some(format!("left to heal or remove: {left}; to try again: {}", self.command()))
    }

    fn write(&self, items: &[Item]) -> Result<(), Error> {
        if !items.is_empty() {
            return self.folder.write_json(FILE, &Record { format: FORMAT, items: items.to_vec() });
        }
        let path = self.folder.file(FILE);
        fs::remove_file(&path).map_err(Error::file(&path))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn command(folder: &Path) -> String {
    format!("{} heal {}", program(), quote(&folder.to_string_lossy()))
}

fn lock(folder: &Path) -> Result<File, Error> {
    let file = File::open(folder).map_err(Error::file(folder))?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => {
            Err(Error::Plan(format!("{}: this run is still going on; end it with Ctrl-C", folder.display())))
        }
        // Some network file systems have no locks.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

/// Heals the faults and removes the data that the run with this folder has left. `tell` gets a line for each, and
/// for each run beside it that has left something, too.
///
/// It runs the commands that are recorded in the folder.
///
/// # Errors
/// The folder is not that of a run that has ended, or something is still left.
pub async fn heal(run_folder: &Path, tell: &(dyn Fn(&str) + Sync)) -> Result<(), Error> {
    let folder = Folder::open(run_folder)?;
    let lock = Some(lock(folder.path())?);
    let path = folder.file(FILE);
    let items = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        content => match serde_json::from_slice(&content.map_err(Error::file(&path))?) {
            Ok(Record { format: FORMAT, items }) => items,
            Ok(Record { format, .. }) => {
                return Err(Error::Plan(format!(
                    "{}: format {format} needs a later version",
                    path.display()
                )));
            }
            Err(error) => return Err(Error::Plan(format!("{}: {error}", path.display()))),
        },
    };
    let had_fault = items.iter().any(|item| matches!(item, Item::Fault { .. }));
    let cleanup =
        Cleanup { folder, state: Arc::new(Mutex::new(State { items, had_fault, lock, left: None })) };
    if cleanup.state().items.is_empty() {
        tell("this run has left nothing to heal or remove");
    }
    cleanup.undo_all(Duration::ZERO, tell).await;
    // `latest` may have moved on since the run that was killed.
    for line in cleanup.of_other_runs() {
        tell(&line);
    }
    cleanup
        .left()
        .map_or(Ok(()), |left| Err(Error::Machine { what: "healing", source: io::Error::other(left) }))
}
