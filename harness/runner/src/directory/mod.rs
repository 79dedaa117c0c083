//! The run directory, which holds everything needed to examine a run's verdict and to repeat the run.
//!
//! `OUT/<system>-<workload>-<nemesis>/<time>-<seed>/` holds
//!
//! * `run.json`: the settings, the builds and the machine;
//! * `system.toml`: the user's system file, without secrets;
//! * `history.jsonl`: all ops and faults;
//! * `schedule.toml`: every fault as it was injected, to repeat it;
//! * `results.json`: the verdict, its evidence, and statistics;
//! * `report.html`: the HTML report;
//! * `certificate.json`: an order of the ops that explains a valid history;
//! * `cleanup.json`: the faults and resources that still need to be healed or removed, if any;
//! * `hosts`, `traffic.pcapng`: the addresses in a private network, and with `--capture` its packets;
//! * `nodes.log`: the output of all nodes on the clock of the history, with marks for starts, kills and
//!   faults;
//! * `nodes/<node>/`: the output of each node, and if the run was not valid, its data and what power failures
//!   left.
//!
//! `OUT/latest` links to the newest run.

mod optional;
mod privacy;
mod setup;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use nemesis::NodeId;
use report::stamp;
use serde::{Deserialize, Serialize, Serializer};

use self::optional::Unwritten;
pub(crate) use self::privacy::{PrivacyGuard, create_private, protect_files};
pub use self::setup::RunSetup;
use crate::error::Error;

/// The directory that has a subdirectory for each node.
const NODES: &str = "nodes";
const ONE_SHOT: &str = "one-shot";
/// The subdirectory that holds a node's state after each power failure.
pub(crate) const AFTER_POWER: &str = "after-power";

/// Node data that was kept after the run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeptData {
    /// The parent of the nodes' directories.
    #[serde(serialize_with = "lossy_path")]
    pub path: PathBuf,
    /// The total size in bytes.
    pub bytes: u64,
}

/// Serializes a path lossily, so that a non-UTF-8 path doesn't prevent a run from saving its results.
fn lossy_path<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&path.to_string_lossy())
}

/// The directory of one run.
#[derive(Clone, Debug)]
pub struct RealRunDirectory {
    inner: report::RunDirectory,
    /// The directory that this one was copied from, if any. It still holds the nodes' data.
    origin: Option<PathBuf>,
    unwritten: Unwritten,
}

impl RealRunDirectory {
    /// Creates a directory for a run in `out/group`, and links `latest` to it.
    pub(crate) fn create(
        out: &Path,
        group: &str,
        started: SystemTime,
        seed: u64,
    ) -> Result<RealRunDirectory, Error> {
        let name = format!("{}-{seed}", stamp(started));
        Ok(RealRunDirectory {
            inner: report::RunDirectory::begin_run(out, group, &name)?,
            origin: None,
            unwritten: Unwritten::default(),
        })
    }

    /// Creates `out/group/name`, or `name.2` and so on if that exists, and links `latest` to it.
    pub(crate) fn named(out: &Path, group: &str, name: &str) -> Result<RealRunDirectory, Error> {
        Ok(RealRunDirectory {
            inner: report::RunDirectory::of_run(out, group, name)?,
            origin: None,
            unwritten: Unwritten::default(),
        })
    }

    /// Opens the directory of an earlier run.
    pub(crate) fn open(path: &Path) -> Result<RealRunDirectory, Error> {
        let inner = report::RunDirectory::open(path)?;
        if !inner.file(RunSetup::FILE).exists() {
            return Err(Error::Plan(format!(
                "{}: this is not a run directory, because it has no run.json",
                inner.path().display()
            )));
        }
        Ok(RealRunDirectory { inner, origin: None, unwritten: Unwritten::default() })
    }

    /// Returns the path of the directory.
    pub(crate) fn path(&self) -> &Path {
        self.inner.path()
    }

    /// Returns the path of a file in the directory.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.inner.file(name)
    }

    /// Creates a new file in the directory.
    pub(crate) fn create_file(&self, name: &str) -> Result<File, Error> {
        Ok(self.inner.create_file(name)?)
    }

    /// Replaces a file atomically: a reader finds the old or the new content, never a part.
    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<(), Error> {
        Ok(self.inner.write(name, content)?)
    }

    /// Returns a node's directory, and creates it if necessary.
    pub(crate) fn node(&self, node: NodeId) -> Result<PathBuf, Error> {
        let path = self.path_of(node);
        fs::create_dir_all(&path).map_err(Error::file(&path))?;
        Ok(path)
    }

    /// Creates the directory for the output of a one-shot service.
    pub(crate) fn one_shot(&self, name: &str) -> Result<PathBuf, Error> {
        let path = self.file(ONE_SHOT).join(name);
        fs::create_dir_all(&path).map_err(Error::file(&path))?;
        Ok(path)
    }

    /// Returns the paths of a node's stdout and stderr files.
    pub(crate) fn output_of(&self, node: NodeId) -> [PathBuf; 2] {
        ["stdout", "stderr"].map(|name| self.path_of(node).join(name))
    }

    fn path_of(&self, node: NodeId) -> PathBuf {
        self.file(NODES).join(node.to_string())
    }

    /// Returns the run directory that contains this node directory (see [`RealRunDirectory::node`]), or
    /// `None` if the path is not a node directory.
    pub(crate) fn containing(node: &Path) -> Option<&Path> {
        node.parent().filter(|nodes| nodes.ends_with(NODES))?.parent()
    }

    /// Returns the location and size of the nodes' data, or `None` if there is no data.
    pub(crate) fn data(&self) -> Option<KeptData> {
        let path = self.file(NODES);
        let nodes = fs::read_dir(&path).ok()?.flatten();
        let bytes =
            nodes.flat_map(|node| ["data", AFTER_POWER].map(|name| size(&node.path().join(name)))).sum();
        (bytes > 0).then_some(KeptData { path, bytes })
    }

    /// Copies the files of another run directory into this one. Node data is large and usually discarded, so
    /// it is only copied by [`RealRunDirectory::fetch_data`].
    pub(crate) fn filled_from(self, other: &RealRunDirectory) -> Result<RealRunDirectory, Error> {
        copy_without_data(other.path(), self.path()).map_err(Error::file(self.path()))?;
        Ok(RealRunDirectory { origin: Some(other.path().to_owned()), ..self })
    }

    /// Copies the nodes' data from the original directory, if this directory is a copy.
    pub(crate) fn fetch_data(&self) -> Result<(), Error> {
        let Some(origin) = &self.origin else { return Ok(()) };
        copy_files(&origin.join(NODES), &self.file(NODES), &|_| true).map_err(Error::file(self.path()))
    }

    /// Deletes the data of all nodes.
    pub(crate) fn drop_data(&self) -> Result<(), Error> {
        self.drop_from_nodes(&["data", "tmp", AFTER_POWER])
    }

    /// Deletes the data of all nodes, but keeps their `after-power` directories. These describe what each
    /// power failure lost, and a finding's explanation refers to them.
    pub(crate) fn drop_data_except_power_failures(&self) -> Result<(), Error> {
        self.drop_from_nodes(&["data", "tmp"])
    }

    fn drop_from_nodes(&self, names: &[&str]) -> Result<(), Error> {
        let nodes = self.file(NODES);
        for node in fs::read_dir(&nodes).map_err(Error::file(&nodes))? {
            let node = node.map_err(Error::file(&nodes))?.path();
            for data in names.iter().map(|name| node.join(name)) {
                match fs::remove_dir_all(&data) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    other => other.map_err(Error::file(&data))?,
                }
            }
        }
        Ok(())
    }
}

/// Returns the disk usage of all files under `path`. Counts blocks, because log files can be longer than the
/// data written to them. Unreadable files count as 0, since the result is only displayed.
fn size(path: &Path) -> u64 {
    let Ok(about) = fs::symlink_metadata(path) else { return 0 };
    if !about.is_dir() {
        return about.blocks() * 512;
    }
    fs::read_dir(path).into_iter().flatten().flatten().map(|entry| size(&entry.path())).sum()
}

/// Copies a run directory, except for the nodes' data.
pub(crate) fn copy_without_data(from: &Path, to: &Path) -> io::Result<()> {
    let is_data = |path: &Path| {
        path.ends_with("data") && path.parent().and_then(RealRunDirectory::containing).is_some()
    };
    copy_files(from, to, &|path| !is_data(path))
}

/// True for a file with the output of a node or of its commands.
fn is_output(path: &Path) -> bool {
    path.parent().and_then(RealRunDirectory::containing).is_some()
}

/// Recursively copies the regular files under `from`, skipping the directories that `is_chosen` rejects.
fn copy_files(from: &Path, to: &Path, is_chosen: &dyn Fn(&Path) -> bool) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() && is_chosen(&entry.path()) {
            copy_files(&entry.path(), &target, is_chosen)?;
        } else if entry.file_type()?.is_file() {
            // Copy the whole file in one read and one write. In virtual time every system call is traced, so
            // many small ones would be slow.
            let content = fs::read(entry.path())?;
            if is_output(&entry.path()) {
                optional::write_end(&target, &content);
            } else {
                fs::write(target, content)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;
    use crate::testing::raft_plan;

    #[test]
    fn each_run_has_its_own_directory_and_latest_links_to_the_newest() {
        let out = tempfile::tempdir().unwrap();
        let mut plan = raft_plan();
        plan.output.directory = out.path().join("runs");
        plan.seed = 7;
        let started = UNIX_EPOCH + Duration::from_secs(1_795_391_883);
        let first = plan.create_directory(started).unwrap();
        let second = plan.create_directory(started).unwrap();
        assert!(first.path().ends_with("runs/raft-register-none/20261122T235803-7"));
        assert!(second.path().ends_with("runs/raft-register-none/20261122T235803-7.2"));
        let latest = plan.output.directory.join("latest");
        assert_eq!(fs::canonicalize(&latest).unwrap(), second.path());
        assert!(fs::read_link(&latest).unwrap().is_relative(), "the output directory can be moved");
    }

    #[test]
    fn only_data_is_dropped() {
        let out = tempfile::tempdir().unwrap();
        let directory = RealRunDirectory::create(out.path(), "group", UNIX_EPOCH, 0).unwrap();
        let node = directory.node(NodeId(1)).unwrap();
        directory.node(NodeId(2)).unwrap();
        fs::create_dir(node.join("data")).unwrap();
        fs::write(node.join("stderr"), "words").unwrap();
        assert_eq!(directory.data(), None, "an empty directory is not reported");
        fs::create_dir(node.join("data/wal")).unwrap();
        fs::write(node.join("data/wal/1"), [0; 1000]).unwrap();
        assert!(directory.data().is_some_and(|data| data.bytes > 0));
        directory.drop_data().unwrap();
        assert!(!node.join("data").exists() && node.join("stderr").exists());
    }

    #[test]
    fn errors_name_the_file_in_the_way() {
        let out = tempfile::tempdir().unwrap();
        let file = out.path().join("runs");
        fs::write(&file, "not a directory").unwrap();
        let mut plan = raft_plan();
        plan.output.directory.clone_from(&file);
        let error = plan.create_directory(UNIX_EPOCH).unwrap_err();
        assert!(error.to_string().starts_with(&file.display().to_string()), "{error}");
        assert!(error.is_users(), "the user can choose another directory");

        plan.output.directory = out.path().join("other");
        fs::create_dir_all(plan.output.directory.join("latest")).unwrap();
        let error = plan.create_directory(UNIX_EPOCH).unwrap_err().to_string();
        assert!(error.contains("/latest: "), "{error}");
        let left = fs::read_dir(&plan.output.directory).unwrap().map(|entry| entry.unwrap().file_name());
        let left: BTreeSet<_> = left.collect();
        assert_eq!(
            left,
            ["latest", "raft-register-none"].map(Into::into).into(),
            "no temporary link remains"
        );
    }
}
