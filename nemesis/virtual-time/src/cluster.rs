//! Sets up a cluster of simulated hosts that share a virtual clock. One program starts first, and launches
//! the processes of the other hosts.
//!
//! A run is reproducible only if programs see the same process IDs, files and ports each time. A cluster
//! therefore has its own namespaces, in which the tracer is PID 1. If the tracer exits for any reason, the
//! kernel kills all other processes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{getegid, geteuid};

/// The environment variable that assigns a program to a virtual host. Its value is the host's IP address, and
/// it also applies to the program's descendants.
pub const HOST_VARIABLE: &str = "VIRTUAL_TIME_HOST";
/// An initially empty tmpfs that lasts as long as the cluster. Only files in it have virtual timestamps.
pub const FILES: &str = "/dev/shm";

/// The user and group ID that root is mapped to, because some servers won't run as root.
const UNPRIVILEGED: u32 = 65_534;
const HOSTS: &str = "/etc/hosts";

/// The configuration of a simulated cluster: its hosts, and the latency of its network and disks.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The name of each host, by address. The program passed to `Process::start_cluster` runs on the host
    /// with the highest address.
    pub(crate) names: BTreeMap<Ipv4Addr, String>,
    /// The extra latency between hosts, on top of a base of about 0.1 ms. It doesn't apply to the host with
    /// the highest address, which runs the test's clients.
    pub delay: Duration,
    /// The duration of an `fsync`.
    pub sync_time: Duration,
}

impl Cluster {
    /// Creates a cluster of these hosts, with fast links and disks.
    pub fn new(names: impl IntoIterator<Item = (Ipv4Addr, String)>) -> Cluster {
        Cluster {
            names: names.into_iter().collect(),
            delay: Duration::ZERO,
            sync_time: Duration::from_millis(1),
        }
    }

    /// Creates new namespaces and forks. Returns only in the child, which is PID 1 there and can call
    /// [`Process::start_cluster`](crate::Process::start_cluster) once. The parent waits for the child and
    /// exits with the same code.
    ///
    /// The calling process must be single-threaded.
    pub fn enter(&self) -> io::Result<()> {
        self.try_to_enter().map_err(|error| {
            io::Error::new(io::ErrorKind::Unsupported, format!("cannot create namespaces ({error})"))
        })
    }

    fn try_to_enter(&self) -> io::Result<()> {
        let map = |id: u32| format!("{} {id} 1", if id == 0 { UNPRIVILEGED } else { id });
        let users = map(geteuid().as_raw());
        let groups = map(getegid().as_raw());
        let of_files = CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC;
        unshare(CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWNET | of_files)?;
        // The kernel rejects a write to `gid_map` unless `setgroups` is denied first.
        for (file, content) in [("uid_map", &*users), ("setgroups", "deny"), ("gid_map", &groups)] {
            fs::write(Path::new("/proc/self").join(file), content)?;
        }
        crate::tracer::continue_in_child()?;

        let none = None::<&str>;
        mount(
            Some("proc"),
            "/proc",
            Some("proc"),
            MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC,
            none,
        )?;
        mount(Some("tmpfs"), FILES, Some("tmpfs"), MsFlags::empty(), none)?;
        if Path::new(HOSTS).exists() {
            let mut text = "127.0.0.1 localhost\n".to_owned();
            for (address, name) in &self.names {
                let _ = writeln!(text, "{address} {name}");
            }
            let file = Path::new(FILES).join("hosts");
            fs::write(&file, text)?;
            mount(Some(&file), HOSTS, none, MsFlags::MS_BIND, none)?;
        }
        Ok(())
    }
}
