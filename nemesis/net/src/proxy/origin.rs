//! Determines which node opened a connection.
//!
//! When all links to a node share one proxy address, the source address doesn't identify the sender, because
//! it is always loopback. However, the client's socket is on this machine. `/proc/net/tcp` maps its port to
//! an inode, and `/proc/PID/fd` lists the inodes that a process has open. This works for any protocol. A
//! node's child processes count as that node.
//!
//! Special cases:
//!
//! * *The process is not registered yet.* A node may connect before the harness knows its PID, so the lookup
//!   is retried for a while. After that, the client counts as a *stranger*, such as a user's command-line
//!   tool. Strangers bypass partitions, and are counted in
//!   [`LinkCounts::strangers`](nemesis::LinkCounts::strangers).
//! * *The client closed the connection before it was identified.* The connection is reset, because its data
//!   might otherwise cross a partition.
//! * *A node's open files can't be read.* The connection might belong to that node, so it is reset too.
//! * *The node was restarted.* Each start registers a new PID, which replaces the old PID.
//!
//! Clients on other machines or in other network namespaces are not supported.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use nemesis::NodeId;
use tokio::net::TcpStream;

use crate::group;
use crate::proxy::engine::LinkEntry;

/// How long to wait for an unknown client process to be registered as a node, before treating it as unrelated
/// to the cluster.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(1);

/// How long to retry if a socket is missing from `/proc/net/tcp`. The table isn't read atomically, so one
/// read can miss a socket.
const TABLE_TIMEOUT: Duration = Duration::from_millis(50);

/// The interval between attempts to find the process that owns a connection.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The mount point of procfs.
const PROC: &str = "/proc";

/// The process id of each node. Clones share one table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Owners(Arc<Mutex<BTreeMap<NodeId, u32>>>);

impl Owners {
    /// Sets a node's PID, replacing any previous PID.
    pub(crate) fn insert(&self, node: NodeId, pid: u32) {
        self.lock().insert(node, pid);
    }

    /// Locks the table. Poisoning is ignored, because a panic can't leave an entry half-updated.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, u32>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The client of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Origin {
    /// A process of the given node.
    Node(NodeId),
    /// A process that is not known as a node.
    Stranger,
    /// The client has closed the connection.
    Gone,
}

/// Chooses the link for each connection that arrives at a shared proxy address.
#[derive(Clone, Debug)]
pub struct Dispatcher {
    owners: Owners,
    entries: Arc<BTreeMap<NodeId, LinkEntry>>,
    strangers: LinkEntry,
}

impl Dispatcher {
    /// Creates a dispatcher. Connections from a node use that node's link in `entries`, and connections from
    /// unknown processes use `strangers`.
    pub(crate) fn new(
        owners: Owners,
        entries: BTreeMap<NodeId, LinkEntry>,
        strangers: LinkEntry,
    ) -> Dispatcher {
        Dispatcher { owners, entries: Arc::new(entries), strangers }
    }

    /// Returns the number of links, including the link for unknown processes.
    pub(crate) fn links(&self) -> u64 {
        self.entries.len() as u64 + 1
    }

    /// Returns the link that a connection belongs to, or `None` if the client has disconnected or the lookup
    /// fails.
    pub(crate) async fn entry(&self, client: &TcpStream) -> Option<LinkEntry> {
        let (peer, local_addr) = (client.peer_addr().ok()?, client.local_addr().ok()?);
        let began = Instant::now();
        loop {
            // Read the clock before the table of owners, so that the last attempt sees every process that was
            // registered before the timeout.
            let waited = began.elapsed();
            let owners = self.owners.lock().clone();
            let look = move || origin(Path::new(PROC), peer, local_addr, &owners);
            let origin = tokio::task::spawn_blocking(look).await.ok()?;
            let timeout = match origin {
                Ok(Origin::Node(node)) => {
                    return Some(self.entries.get(&node).unwrap_or(&self.strangers).clone());
                }
                Ok(Origin::Stranger) => ANNOUNCEMENT_TIMEOUT,
                Ok(Origin::Gone) => TABLE_TIMEOUT,
                Err(error) => {
                    tracing::warn!(%peer, %error, "resetting a connection, because its process cannot be determined");
                    return None;
                }
            };
            if waited >= timeout {
                return (origin.ok()? == Origin::Stranger).then(|| self.strangers.clone());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Finds the process that owns the socket bound to `peer` and connected to `local_addr`. `proc` is the mount
/// point of procfs.
///
/// Fails if no owner is found and some process's open files can't be read, because that process may be the
/// owner.
fn origin(
    proc: &Path,
    peer: SocketAddr,
    local_addr: SocketAddr,
    owners: &BTreeMap<NodeId, u32>,
) -> io::Result<Origin> {
    let mut inode = inode(&fs::read_to_string(proc.join("net/tcp"))?, peer, local_addr);
    if inode.is_none() {
        // Try the IPv6 table too. It doesn't exist if the kernel has no IPv6 support.
        let sockets = unless_missing(fs::read_to_string(proc.join("net/tcp6")))?.unwrap_or_default();
        inode = self::inode(&sockets, peer, local_addr);
    }
    let Some(inode) = inode else { return Ok(Origin::Gone) };
    let socket = format!("socket:[{inode}]");
    let mut read_error = None;
    // Most nodes are a single process, so their children are checked last.
    let leaders = owners.iter().map(|(node, pid)| (*node, *pid));
    let followers = owners.iter().flat_map(|(node, pid)| {
        let all = group::followers(proc, *pid);
        all.into_iter().map(|one| (*node, one.pid))
    });
    for (node, pid) in leaders.chain(followers) {
        match holds(&proc.join(pid.to_string()), &socket) {
            Ok(true) => return Ok(Origin::Node(node)),
            Ok(false) => {}
            Err(error) => read_error = Some(error),
        }
    }
    read_error.map_or(Ok(Origin::Stranger), Err)
}

/// True if the process with this `/proc` directory has `file` open. False if the process has exited.
fn holds(process: &Path, file: &str) -> io::Result<bool> {
    let open = match unless_missing(fs::read_dir(process.join("fd"))) {
        Ok(Some(open)) => open,
        Ok(None) => return Ok(false),
        // The kernel hides the files of a process that has ended and was not reaped.
        Err(_) if is_dead(process) => return Ok(false),
        Err(error) => return Err(error),
    };
    for entry in open {
        let Some(entry) = unless_missing(entry)? else { return Ok(false) };
        if unless_missing(fs::read_link(entry.path()))?.is_some_and(|link| link == Path::new(file)) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_dead(process: &Path) -> bool {
    let stat = fs::read_to_string(process.join("stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with(['Z', 'X']))
}

/// Converts a "no such file" or "no such process" error to `Ok(None)`.
fn unless_missing<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found {
        Err(error) if error.kind() == io::ErrorKind::NotFound || is_gone(&error) => Ok(None),
        other => other.map(Some),
    }
}

fn is_gone(error: &io::Error) -> bool {
    error.raw_os_error() == Some(nix::errno::Errno::ESRCH as i32)
}

/// Looks up the inode of the socket with these addresses in `table`, the contents of `/proc/net/tcp` or
/// `tcp6`. Returns `None` if there is no such socket, or no process has it open.
fn inode(table: &str, local: SocketAddr, remote: SocketAddr) -> Option<u64> {
    table.lines().find_map(|line| {
        // The columns are: slot, local address, remote address, state, queues, timer, retransmissions, user,
        // timeout, inode.
        let mut fields = line.split_ascii_whitespace().skip(1);
        let (from, to) = (fields.next()?, fields.next()?);
        if endpoint(from)? != local || endpoint(to)? != remote {
            return None;
        }
        fields.nth(6)?.parse().ok().filter(|inode| *inode != 0)
    })
}

/// Parses an address from `/proc/net/tcp`, where `0100007F:1F90` means 127.0.0.1:8080. The IP address
/// consists of 32-bit words in native byte order. IPv4-mapped IPv6 addresses are converted to IPv4.
fn endpoint(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.split_once(':')?;
    let port = u16::from_str_radix(port, 16).ok()?;
    let word = |at: usize| u32::from_str_radix(address.get(at..at + 8)?, 16).ok().map(u32::to_ne_bytes);
    let address = match address.len() {
        8 => IpAddr::V4(Ipv4Addr::from(word(0)?)),
        32 => {
            let words = [word(0)?, word(8)?, word(16)?, word(24)?];
            let bytes: [u8; 16] = words.concat().try_into().ok()?;
            Ipv6Addr::from(bytes).to_canonical()
        }
        _ => return None,
    };
    Some(SocketAddr::new(address, port))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    #[cfg(target_endian = "little")]
    fn socket_table_maps_two_ends_to_an_inode() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n   \
            0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000 0 100 1 0 100 0 0 10 0\n   \
            1: 0100007F:C350 0100007F:1F90 01 00000000:00000000 00:00000000 00000000  1000 0 4711 1 0 20 4 30 10 -1\n   \
            2: 0100007F:C351 0100007F:1F90 05 00000000:00000000 00:00000000 00000000  1000 0 0 1 0 20 4 30 10 -1\n   \
            3: 0000000000000000FFFF00000100007F:C352 0000000000000000FFFF00000100007F:1F90 01 \
               00000000:00000000 00:00000000 00000000  1000 0 4712 1 0 20 4 30 10 -1\n";
        let at = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        assert_eq!(inode(table, at(50_000), at(8080)), Some(4711));
        assert_eq!(inode(table, at(50_001), at(8080)), None, "it was closed, so no process holds it");
        assert_eq!(inode(table, at(50_002), at(8080)), Some(4712), "IPv4 through an IPv6 socket");
        assert_eq!(inode(table, at(8080), at(50_000)), None, "the other end is another socket");
    }

    #[test]
    fn origin_is_known_until_the_connection_closes() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local_addr = listener.local_addr().unwrap();
        let stream = TcpStream::connect(local_addr).unwrap();
        let peer = stream.local_addr().unwrap();
        let (_accepted, _) = listener.accept().unwrap();
        let owners = [(NodeId(2), std::process::id())].into();
        let no_owners = BTreeMap::new();
        let origin = |owners| origin(Path::new(PROC), peer, local_addr, owners).unwrap();
        assert_eq!(origin(&owners), Origin::Node(NodeId(2)));
        assert_eq!(origin(&no_owners), Origin::Stranger);
        drop(stream);
        // Poll until the socket is gone. A child that another test has just forked holds a copy of it until
        // `exec`.
        let began = Instant::now();
        while origin(&owners) != Origin::Gone {
            assert!(began.elapsed() < Duration::from_mins(2), "the connection still has an origin");
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// A fake `/proc` with one connection, whose socket has inode 4711. Tests add the files of PIDs 11 (n1)
    /// and 12 (n2).
    struct FakeProc {
        proc: tempfile::TempDir,
    }

    impl FakeProc {
        fn new() -> FakeProc {
            let proc = FakeProc { proc: tempfile::tempdir().unwrap() };
            let socket = "0: 0100007F:C350 0100007F:1F90 01 0:0 00:0 0 1000 0 4711 1";
            proc.write("net/tcp", socket);
            proc
        }

        fn write(&self, file: &str, content: &str) {
            let path = self.proc.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }

        fn open(&self, file: &str, what: &str) {
            let path = self.proc.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::os::unix::fs::symlink(what, path).unwrap();
        }

        fn origin(&self) -> io::Result<Origin> {
            let at = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            let owners = [(NodeId(1), 11), (NodeId(2), 12)].into();
            origin(self.proc.path(), at(50_000), at(8080), &owners)
        }
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn unreadable_process_is_not_a_stranger() {
        let proc = FakeProc::new();
        proc.open("12/fd/3", "pipe:[9]");
        assert_eq!(proc.origin().unwrap(), Origin::Stranger, "both are readable, and one has ended");
        proc.write("11/fd", "this cannot be listed");
        assert!(proc.origin().is_err(), "it may belong to that process");
        proc.open("12/fd/4", "socket:[4711]");
        assert_eq!(proc.origin().unwrap(), Origin::Node(NodeId(2)), "another process has it");
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn connection_of_a_child_belongs_to_its_node() {
        let proc = FakeProc::new();
        proc.write("13/stat", "13 (a child) S 12 12 12 0");
        proc.open("13/fd/3", "socket:[4711]");
        assert_eq!(proc.origin().unwrap(), Origin::Node(NodeId(2)));
        proc.write("13/stat", "13 (one that left) S 12 13 13 0");
        assert_eq!(proc.origin().unwrap(), Origin::Node(NodeId(2)));
        proc.write("13/stat", "13 (another) S 1 13 13 0");
        assert_eq!(proc.origin().unwrap(), Origin::Stranger);
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn zombie_has_no_connections() {
        let proc = FakeProc::new();
        proc.write("11/fd", "this cannot be listed");
        proc.write("11/stat", "11 (a node) Z 1 11 11 0");
        assert_eq!(proc.origin().unwrap(), Origin::Stranger);
        proc.write("11/stat", "11 (a node) S 1 11 11 0");
        assert!(proc.origin().is_err());
    }
}
