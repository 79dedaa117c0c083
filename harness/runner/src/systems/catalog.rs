//! The catalog of third-party and example systems, such as etcd and Redis.
//!
//! Each entry is an ordinary system file with its scripts, embedded in the binary. Entries only use features
//! that are available to any system file, so a user can unpack one and adapt it. The servers themselves must
//! be installed separately.
//!
//! To add a system, create a directory in `harness/runner/catalogue`, and add a line to `ENTRIES`.

use std::path::Path;
use std::{fs, io};

use system_file::{Description, Files};

use super::load;
use crate::registry::bundled;

/// A system in the catalog: its `system.toml`, and the files that go with it.
#[derive(Debug)]
pub struct Entry {
    name: &'static str,
    /// The name and the contents of each file.
    files: &'static [(&'static str, &'static str)],
}

/// Creates an entry that embeds files from a directory. The path is relative to the crate root.
macro_rules! entry {
    ($name:literal in $directory:literal: $($file:literal),+) => {
        Entry {
            name: $name,
            files: &[$(($file, include_str!(concat!("../../", $directory, "/", $file)))),+],
        }
    };
}

/// Embeds files from the Python package. Each path starts with the package's directory,
/// `distributed_harness/`.
macro_rules! python_files {
    ($($file:literal),+) => {
        &[$((
            concat!("distributed_harness/", $file),
            include_str!(concat!("../../../python/distributed_harness/", $file)),
        )),+]
    };
}

/// The path and the contents of each file in the Python package `distributed_harness`.
pub const PYTHON_PACKAGE: &[(&str, &str)] = python_files!(
    "__init__.py",
    "commands.py",
    "flags.py",
    "history.py",
    "programs.py",
    "pytest_plugin.py",
    "_states.py",
    "py.typed"
);

static ENTRIES: &[Entry] = &[
    entry!("etcd" in "catalogue/etcd": "system.toml"),
    entry!("redis" in "catalogue/redis": "system.toml", "redis.conf", "replication.conf", "sentinel.conf", "start.sh"),
    entry!("postgres" in "catalogue/postgres": "system.toml", "start.sh", "maintain.sh"),
    entry!("mariadb" in "catalogue/mariadb": "system.toml", "init.sql", "start.sh", "maintain.sh"),
    entry!("galera" in "catalogue/galera": "system.toml", "start.sh", "maintain.sh"),
    entry!("patroni" in "catalogue/patroni": "system.toml", "patroni.yml", "haproxy.cfg", "agree.py"),
    entry!("mongodb" in "catalogue/mongodb": "system.toml", "client.py", "admin.py", "leads.py"),
    entry!("zookeeper" in "catalogue/zookeeper": "system.toml", "zoo.cfg", "client.py", "status.sh", "agree.sh"),
    entry!("mysql" in "catalogue/mysql": "system.toml", "init.sql", "start.sh", "maintain.sh"),
    entry!("valkey" in "catalogue/valkey": "system.toml", "valkey.conf", "sentinel.conf", "start.sh"),
    entry!("valkey-cluster" in "catalogue/valkey-cluster": "system.toml", "setup.sh"),
    entry!("rabbitmq" in "catalogue/rabbitmq": "system.toml", "rabbitmq.conf", "enabled_plugins", "start.sh", "ask.sh", "roll-wal.sh", "client.py"),
    entry!("nats" in "catalogue/nats": "system.toml", "start.sh", "client.py", "leads.py"),
    entry!("redis-streams" in "catalogue/redis-streams": "system.toml", "client.py"),
    entry!("redis-cluster" in "../../docs/examples/redis-cluster": "system.toml"),
    entry!("redis-sentinel" in "../../docs/examples/redis-sentinel": "system.toml", "start.sh"),
    entry!("postgres-replicas" in "../../docs/examples/postgres-replicas": "system.toml", "start.sh"),
    entry!("booking" in "../../docs/examples/booking": "system.toml", "service.py", "confirmed.py", "test_booking.py"),
    entry!("example" in "../../docs/examples/own-system": "system.toml", "server.py", "client.py"),
];

/// Returns all entries.
pub fn entries() -> &'static [Entry] {
    ENTRIES
}

/// Returns the entry with this name.
pub fn find(name: &str) -> Option<&'static Entry> {
    ENTRIES.iter().find(|entry| entry.name == name)
}

/// Returns the names of the built-in servers and of all catalog entries.
pub fn names() -> Vec<String> {
    let ours = bundled().map(|system| system.spec().name.clone());
    ours.into_iter().chain(ENTRIES.iter().map(|entry| entry.name.to_owned())).collect()
}

impl Entry {
    /// Returns the name to pass to `--system`.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the names of the files and directories that [`Entry::unpack`] writes.
    pub fn file_names(&self) -> impl Iterator<Item = &'static str> {
        let package = self.imports_python_package().then_some("distributed_harness/");
        self.files.iter().map(|(name, _)| *name).chain(package)
    }

    /// Returns the name, default value and description of each of the system's options.
    pub fn options(&'static self) -> Vec<(String, String, String)> {
        let options = self.description().options.into_iter();
        options.map(|(name, option)| (name, option.default, option.about)).collect()
    }

    /// Parses the entry's system file.
    pub(super) fn description(&self) -> Description {
        let files = self.files();
        let text = files.read("system.toml").expect("each entry has a system file");
        load::parse(&text, &files).unwrap_or_else(|why| panic!("{}: {why}", self.name))
    }

    fn files(&self) -> Files {
        Files::BuiltIn { name: self.name, contents: self.files }
    }

    /// Writes the entry's files to a directory, and creates the directory if necessary.
    pub fn unpack(&self, directory: &Path) -> io::Result<()> {
        fs::create_dir_all(directory)?;
        let mut files = self.files.to_vec();
        // Copy the Python package next to the scripts, where Python looks first. The user then doesn't have
        // to install the package, and its version always matches the scripts.
        if self.imports_python_package() {
            fs::create_dir_all(directory.join("distributed_harness"))?;
            files.extend(PYTHON_PACKAGE);
        }
        files.iter().try_for_each(|(name, text)| fs::write(directory.join(name), text))
    }

    fn imports_python_package(&self) -> bool {
        self.files.iter().any(|(_, text)| text.contains("\nfrom distributed_harness import "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_entry_is_a_system_with_a_description() {
        for entry in entries() {
            let system = crate::systems::find(entry.name, &crate::systems::Lookup::default()).unwrap();
            assert_eq!(system.spec().name, entry.name);
            assert!(!system.spec().description.contains("described by a file"), "{}", entry.name);
            for (name, _, about) in entry.options() {
                assert!(!about.is_empty(), "{}: {name}", entry.name);
            }
        }
    }

    /// MySQL's X Plugin must be disabled, because it listens on all addresses. Debian doesn't package MySQL,
    /// so this test reads the start scripts instead of running the server.
    #[test]
    fn x_plugin_is_switched_off() {
        for name in ["mariadb", "mysql"] {
            assert!(find(name).unwrap().files().read("start.sh").unwrap().contains("mysqlx=OFF"), "{name}");
        }
    }

    /// The `booking` entry doesn't use `confirmed.py` itself, but must include it because system files
    /// written for 0.1.4 run it.
    #[test]
    fn booking_includes_the_script_that_checks_confirmed_bookings() {
        let directory = tempfile::tempdir().unwrap();
        find("booking").unwrap().unpack(directory.path()).unwrap();
        assert!(directory.path().join("confirmed.py").is_file());
    }

    #[test]
    fn unpacked_entry_is_the_same_system() {
        for entry in entries() {
            let directory = tempfile::tempdir().unwrap();
            entry.unpack(directory.path()).unwrap();
            let copy = load::read(&directory.path().join("system.toml")).unwrap();
            assert_eq!(copy.about, entry.description().about);
        }
    }
}
