//! The folder of a run: all that is needed to examine its verdict and to repeat it.
//!
//! `OUT/<system>-<workload>-<nemesis>/<time>-<seed>/` holds
//!
//! * `run.json`: the settings, the builds and the machine;
//! * `history.jsonl`: all ops and faults;
//! * `schedule.toml`: every fault as it was injected, to repeat it;
//! * `results.json`: the verdict, its evidence, and figures;
//! * `report.html`: the same as a page for a browser;
//! * `certificate.json`: an order of the ops that explains a valid history;
//! * `cleanup.json`: what must still be healed or removed, while there is any;
//! * `hosts`, `traffic.pcapng`: the addresses in a private network, and with `--capture` its packets;
//! * `nodes/<node>/`: the output of each node, and if the run was not valid, its data and what power failures left.
//!
//! `OUT/latest` links to the newest.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use nemesis::NodeId;
use serde::Serialize;

use crate::error::Error;
use crate::plan::{Plan, title};
use crate::report::KeptData;
use crate::system::interface::System;

/// The folder of a node that has the state after each power failure.
pub(crate) const AFTER_POWER: &str = "after-power";

/// The folder of one run.
#[derive(Clone, Debug)]
pub struct Folder {
    path: PathBuf,
}

impl Folder {
    /// Creates a new folder for this plan, and links `latest` to it.
    pub fn create(plan: &Plan, system: &dyn System, started: SystemTime) -> Result<Folder, Error> {
        Folder::create_for(plan, system, plan.workload.entry(), &plan.faults().to_string(), started)
    }

    /// The same for any workload of the registry, and for faults with any names.
    pub(crate) fn create_for(
        plan: &Plan,
        system: &dyn System,
        workload: &workload::registry::Entry,
        faults: &str,
        started: SystemTime,
    ) -> Result<Folder, Error> {
        let group = title(system.name(), workload, faults);
        Folder::named(&plan.out, &group, &format!("{}-{}", stamp(started), plan.seed))
    }

    /// Creates `out/group/name`, or `name.2` and so on if that exists, and links `latest` to it.
    pub fn named(out: &Path, group: &str, name: &str) -> Result<Folder, Error> {
        let group = out.join(group);
        fs::create_dir_all(&group).map_err(Error::out(&group))?;
        let path = (1..)
            .map(|attempt| if attempt == 1 { name.to_owned() } else { format!("{name}.{attempt}") })
            .map(|name| group.join(name))
            .find_map(|path| match fs::create_dir(&path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => None,
                Err(source) => Some(Err(Error::Out { path, source })),
                Ok(()) => Some(Ok(path)),
            })
            .expect("there is always another name")?;
        let path = fs::canonicalize(&path).map_err(Error::out(&path))?;
        link(out, &path)?;
        Ok(Folder { path })
    }

    /// The folder of an earlier run.
    pub(crate) fn open(path: &Path) -> Result<Folder, Error> {
        let path = fs::canonicalize(path).map_err(Error::out(path))?;
        if !path.join("run.json").exists() {
            return Err(Error::Plan(format!(
                "{}: this is not the folder of a run; it has no run.json",
                path.display()
            )));
        }
        Ok(Folder { path })
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The path of a file in it.
    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Creates a new file in it.
    pub fn create_file(&self, name: &str) -> Result<File, Error> {
        let path = self.file(name);
        File::create_new(&path).map_err(Error::file(&path))
    }

    /// Replaces a file atomically: a reader finds the old or the new content, never a part.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<(), Error> {
        let (path, beside) = (self.file(name), self.file(&format!("{name}.new")));
        fs::write(&beside, content).map_err(Error::file(&beside))?;
        fs::rename(&beside, &path).map_err(Error::file(&path))
    }

    /// Writes a file as indented JSON.
    pub fn write_json(&self, name: &str, content: &impl Serialize) -> Result<(), Error> {
        let json = serde_json::to_string_pretty(content).map_err(io::Error::from);
        self.write(name, json.map_err(Error::file(&self.file(name)))? + "\n")
    }

    /// The folder of a node.
    pub fn node(&self, node: NodeId) -> Result<PathBuf, Error> {
        let path = self.path.join("nodes").join(node.to_string());
        fs::create_dir_all(&path).map_err(Error::file(&path))?;
        Ok(path)
    }

    /// The data of all nodes, unless there is none.
    pub fn data(&self) -> Option<KeptData> {
        let path = self.path.join("nodes");
        let nodes = fs::read_dir(&path).ok()?.flatten();
        let bytes =
            nodes.flat_map(|node| ["data", AFTER_POWER].map(|name| size(&node.path().join(name)))).sum();
        (bytes > 0).then_some(KeptData { path, bytes })
    }

    /// Deletes the data of all nodes.
    pub fn drop_data(&self) -> Result<(), Error> {
        let nodes = self.path.join("nodes");
        for node in fs::read_dir(&nodes).map_err(Error::file(&nodes))? {
            let node = node.map_err(Error::file(&nodes))?.path();
            for data in ["data", "tmp", AFTER_POWER].map(|name| node.join(name)) {
                match fs::remove_dir_all(&data) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    other => other.map_err(Error::file(&data))?,
                }
            }
        }
        Ok(())
    }
}

/// The space that all files below a path take up on disk. Files of a log are longer than what was written to
/// them. Files that cannot be read count as 0: the figure is only shown to users.
fn size(path: &Path) -> u64 {
    let Ok(about) = fs::symlink_metadata(path) else { return 0 };
    if !about.is_dir() {
        return about.blocks() * 512;
    }
    fs::read_dir(path).into_iter().flatten().flatten().map(|entry| size(&entry.path())).sum()
}

/// Links `out/latest` to the run, replacing the old link atomically.
fn link(out: &Path, run: &Path) -> Result<(), Error> {
    let out = fs::canonicalize(out).map_err(Error::out(out))?;
    let target = run.strip_prefix(&out).unwrap_or(run);
    let (latest, beside) = (out.join("latest"), out.join(format!("latest.{}", std::process::id())));
    let _ = fs::remove_file(&beside); // of a killed process: in containers, ids repeat
    symlink(target, &beside).map_err(Error::out(&beside))?;
    fs::rename(&beside, &latest).map_err(|error| {
        let _ = fs::remove_file(&beside); // the first error is the useful one
        Error::out(&latest)(error)
    })
}

/// The time in the name of a folder, such as `20261122T235803`, in UTC.
pub fn stamp(time: SystemTime) -> String {
    let seconds = time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let (days, rest) = (seconds / 86_400, seconds % 86_400);
    let (year, month, day) = civil(days);
    format!("{year:04}{month:02}{day:02}T{:02}{:02}{:02}", rest / 3600, rest / 60 % 60, rest % 60)
}

/// The Gregorian date this many days after 1970-01-01. Years are counted from March, so that a leap day is the
/// last day of its year.
fn civil(days: u64) -> (u64, u64, u64) {
    let days = days + 719_468; // since 0000-03-01
    let (era, day) = (days / 146_097, days % 146_097);
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let date = day - (153 * month + 2) / 5 + 1;
    let (month, turn) = if month < 10 { (month + 3, 0) } else { (month - 9, 1) };
    (era * 400 + year + turn, month, date)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use super::*;
    use crate::system::systems;

    #[test]
    fn stamps_are_calendar_dates() {
        let at = |seconds| stamp(UNIX_EPOCH + Duration::from_secs(seconds));
        assert_eq!(at(0), "19700101T000000");
        assert_eq!(at(951_782_400), "20000229T000000");
        assert_eq!(at(951_868_799), "20000229T235959");
        assert_eq!(at(1_795_391_883), "20261122T235803");
        assert_eq!(at(4_107_542_400), "21000301T000000");
    }

    #[test]
    fn each_run_has_its_own_folder_and_latest_links_to_the_newest() {
        let out = tempfile::tempdir().unwrap();
        let plan = Plan { out: out.path().join("runs"), seed: 7, ..Plan::default() };
        let started = UNIX_EPOCH + Duration::from_secs(1_795_391_883);
        let first = Folder::create(&plan, &*systems()[0], started).unwrap();
        let second = Folder::create(&plan, &*systems()[0], started).unwrap();
        assert!(first.path().ends_with("runs/raft-register-none/20261122T235803-7"));
        assert!(second.path().ends_with("runs/raft-register-none/20261122T235803-7.2"));
        let latest = plan.out.join("latest");
        assert_eq!(fs::canonicalize(&latest).unwrap(), second.path());
        assert!(fs::read_link(&latest).unwrap().is_relative(), "the folder of runs can be moved");
    }

    #[test]
    fn only_data_is_dropped() {
        let out = tempfile::tempdir().unwrap();
        let plan = Plan { out: out.path().to_owned(), ..Plan::default() };
        let folder = Folder::create(&plan, &*systems()[0], UNIX_EPOCH).unwrap();
        let node = folder.node(NodeId(1)).unwrap();
        folder.node(NodeId(2)).unwrap();
        fs::create_dir(node.join("data")).unwrap();
        fs::write(node.join("stderr"), "words").unwrap();
        assert_eq!(folder.data(), None, "an empty folder is not reported");
        fs::create_dir(node.join("data/wal")).unwrap();
        fs::write(node.join("data/wal/1"), [0; 1000]).unwrap();
        assert!(folder.data().is_some_and(|data| data.bytes > 0));
        folder.drop_data().unwrap();
        assert!(!node.join("data").exists() && node.join("stderr").exists());
    }

    #[test]
    fn errors_name_the_file_in_the_way() {
        let out = tempfile::tempdir().unwrap();
        let file = out.path().join("runs");
        fs::write(&file, "not a folder").unwrap();
        let plan = Plan { out: file.clone(), ..Plan::default() };
        let error = Folder::create(&plan, &*systems()[0], UNIX_EPOCH).unwrap_err();
        assert!(error.to_string().starts_with(&file.display().to_string()), "{error}");
        assert_eq!(error.exit_code(), 254, "the user can choose another folder");

        let plan = Plan { out: out.path().join("other"), ..plan };
        fs::create_dir_all(plan.out.join("latest")).unwrap();
        let error = Folder::create(&plan, &*systems()[0], UNIX_EPOCH).unwrap_err().to_string();
        assert!(error.contains("/latest: "), "{error}");
        let left = fs::read_dir(&plan.out).unwrap().map(|entry| entry.unwrap().file_name());
        let left: BTreeSet<_> = left.collect();
        assert_eq!(left, ["latest", "raft-register-none"].map(Into::into).into(), "no half of a link stays");
    }
}
