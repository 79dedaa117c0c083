//! The namespaces of this process, and the network namespaces of hosts.
//!
//! Inside a user namespace, an ordinary user can create all other kinds of namespace. Entering one is
//! irreversible, and some machines allow it but reject a later step. So a helper process tries all the steps
//! first.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{io, panic, thread};

use nemesis::NodeId;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::{getegid, geteuid};

use crate::addresses::{address, mac, number};
use crate::netlink::{self, LOOPBACK, Peer};
use crate::{cannot, host, sys};

/// The `argv[0]` of the helper that tests whether this machine allows a private network.
pub(crate) const TRIAL: &str = "private-net-trial";

/// The interface index of each host's `eth0`. Switch ports use higher indexes. Some kernels use low ones for
/// tunnels.
pub(crate) const ETH0: u16 = 100;

/// The sysctls that can disable namespaces, as (name, disabling value, enabling value).
const SETTINGS: [(&str, &str, &str); 6] = [
    ("user.max_user_namespaces", "0", "10000"),
    ("user.max_net_namespaces", "0", "10000"),
    ("user.max_mnt_namespaces", "0", "10000"),
    ("user.max_pid_namespaces", "0", "10000"),
    ("kernel.unprivileged_userns_clone", "0", "1"),
    ("kernel.apparmor_restrict_unprivileged_userns", "1", "0"),
];

static HAS_ENTERED: AtomicBool = AtomicBool::new(false);

/// Permanently moves this process into a new network namespace. Its user, process ID and files don't change.
/// Call this before spawning any threads.
///
/// # Errors
/// Returns [`io::ErrorKind::Unsupported`] if this machine doesn't allow it. The process is then unchanged,
/// and the error says how to enable namespaces.
pub fn enter() -> io::Result<()> {
    sys::needs_one_thread()?;
    let trial = Command::new("/proc/self/exe").arg0(TRIAL).output()?;
    if !trial.status.success() {
        let message = String::from_utf8_lossy(&trial.stderr);
        let message = message.lines().next().map_or_else(|| trial.status.to_string(), str::to_owned);
        let why = format!(
            "this machine does not allow one ({message}); {}",
            namespace_hint("user namespaces and the module veth")
        );
        return Err(io::Error::new(io::ErrorKind::Unsupported, why));
    }
    leave_machine_network()?;
    // Unset the proxy variables. Otherwise programs would send their requests to a proxy that is unreachable
    // from the private network.
    for name in ["http_proxy", "https_proxy", "all_proxy"] {
        sys::remove_variable(name)?;
        sys::remove_variable(&name.to_uppercase())?;
    }
    HAS_ENTERED.store(true, Ordering::Relaxed);
    Ok(())
}

pub(crate) fn has_entered() -> bool {
    HAS_ENTERED.load(Ordering::Relaxed)
}

/// Tries every step that needs a permission or a kernel feature.
pub(crate) fn trial() -> io::Result<()> {
    leave_machine_network()?;
    let _port =
        Namespace::current()?.connect(NodeId::CLIENTS, address(NodeId::CLIENTS), &Namespace::current()?)?;
    host::trial()
}

/// Explains how to allow namespaces on this machine. If no setting forbids them, names the required
/// `kernel_features`.
pub fn namespace_hint(kernel_features: &str) -> String {
    let value = |name: &str| fs::read_to_string(Path::new("/proc/sys").join(name.replace('.', "/")));
    let in_container = ["/.dockerenv", "/run/.containerenv"].iter().any(|mark| Path::new(mark).exists());
    let container = "a container needs `--privileged`, or `--security-opt X=unconfined` for each of seccomp, \
                     apparmor and systempaths";
    match SETTINGS.iter().find(|(name, forbids, _)| value(name).is_ok_and(|value| value.trim() == *forbids)) {
        Some((name, _, allows)) if in_container => {
            format!("allow it with `sudo sysctl {name}={allows}`; {container}")
        }
        Some((name, _, allows)) => format!("allow it with `sudo sysctl {name}={allows}`"),
        None => format!("the kernel needs {kernel_features}, and {container}"),
    }
}

fn leave_machine_network() -> io::Result<()> {
    let kinds = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS;
    // Only enter a user namespace if we lack the capabilities, because root would lose access to other users'
    // files there.
    if !is_administrator() {
        become_user(geteuid().as_raw(), getegid().as_raw())?;
    }
    unshare(kinds).map_err(cannot("create a network namespace"))?;
    // Keep our mounts from propagating to the rest of the machine.
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_SLAVE, None::<&str>)
        .map_err(cannot("create a mount namespace"))?;
    prepare_network()
}

/// True if the process has `CAP_NET_ADMIN`, `CAP_NET_RAW` and `CAP_SYS_ADMIN`. Root in a container often
/// lacks them.
fn is_administrator() -> bool {
    const NEEDED: u64 = 1 << 12 | 1 << 13 | 1 << 21;
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let has =
        status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
    has.is_some_and(|has| has & NEEDED == NEEDED)
}

/// Enters a new user namespace as this user and group, with all capabilities until the next `exec`. Files are
/// still accessed as the original user.
pub(crate) fn become_user(user: u32, group: u32) -> io::Result<()> {
    let (users, groups) = (format!("{user} {} 1", geteuid()), format!("{group} {} 1", getegid()));
    unshare(CloneFlags::CLONE_NEWUSER).map_err(cannot("create a user namespace"))?;
    // The kernel rejects a write to `gid_map` unless `setgroups` is denied first.
    for (file, content) in [("uid_map", &*users), ("setgroups", "deny"), ("gid_map", &groups)] {
        fs::write(Path::new("/proc/self").join(file), content).map_err(cannot("use a user namespace"))?;
    }
    Ok(())
}

/// Prepares the new network namespace of this thread.
fn prepare_network() -> io::Result<()> {
    // Ignore errors, because few programs need these settings and some kernels lack them.
    let _ = fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1");
    let _ = fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
    netlink::set_up(LOOPBACK).map_err(cannot("configure a network namespace"))
}

/// A handle to a network namespace. The namespace exists as long as this handle does, or any socket or thread
/// uses it.
pub(crate) struct Namespace(OwnedFd);

impl Namespace {
    pub(crate) fn current() -> io::Result<Namespace> {
        Ok(Namespace(File::open("/proc/thread-self/ns/net")?.into()))
    }

    pub(crate) fn new() -> io::Result<Namespace> {
        on_new_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET).map_err(cannot("create a network namespace"))?;
            prepare_network()?;
            Namespace::current()
        })
    }

    /// Runs `work` on a new thread in this namespace.
    pub(crate) fn within<T: Send>(&self, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        on_new_thread(|| {
            setns(&self.0, CloneFlags::CLONE_NEWNET).map_err(cannot("enter a network namespace"))?;
            work()
        })
    }

    /// Connects this namespace to the switch with a veth pair, and assigns the host's address. Returns the
    /// switch's packet socket. Leaves the calling thread in this namespace.
    pub(crate) fn connect(&self, host: NodeId, address: Ipv4Addr, switch: &Namespace) -> io::Result<OwnedFd> {
        let index = ETH0 + u16::from(number(host));
        let name = c"eth0";
        setns(&switch.0, CloneFlags::CLONE_NEWNET)?;
        netlink::add_pair(index, &Peer { namespace: self.0.as_fd(), index: ETH0, name, mac: mac(host) })
            .map_err(cannot("create a virtual Ethernet interface"))?;
        let port = sys::packet_socket(index).map_err(cannot("open a packet socket"))?;
        setns(&self.0, CloneFlags::CLONE_NEWNET)?;
        sys::disable_offloads(name)
            .and_then(|()| netlink::set_up(ETH0))
            .and_then(|()| netlink::add_address(ETH0, address))
            .and_then(|()| netlink::route_multicasts(ETH0))
            .map_err(cannot("configure a virtual Ethernet interface"))?;
        Ok(port.into())
    }
}

fn on_new_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        thread::Builder::new()
            .spawn_scoped(scope, work)?
            .join()
            .unwrap_or_else(|cause| panic::resume_unwind(cause))
    })
}
