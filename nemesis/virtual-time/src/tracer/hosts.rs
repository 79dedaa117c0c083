//! The tracer's state for a cluster of virtual hosts: their names, network, disks, clocks and random number
//! generators.
#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "the kernel gives files real times")]

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::SystemTime;
use std::{io, str};

use nix::errno::Errno;
use nix::libc::{self, c_long};
use nix::sys::stat::stat;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use super::Tracer;
use super::call::{Call, CallResult};
use super::calls::Handler;
use super::returns::Return;
use super::sockets::Interface;
use super::stalls::Stalls;
use super::storage::Statistics;
use super::unsupported::MissingFeature;
use super::wall_clocks::WallClock;
use crate::cluster::{Cluster, FILES, HOST_VARIABLE};
use crate::disks::Disks;
use crate::network::Network;
use crate::scheduler::{ThreadId, Time};

/// The calls that are traced only in a cluster. The filter traces a few of them only for certain arguments.
pub(super) const CLUSTER_CALLS: &[(c_long, Handler)] = &[
    (libc::SYS_sendto, Tracer::write_file),
    (libc::SYS_sendmsg, Tracer::write_file),
    (libc::SYS_statx, Tracer::stat),
    (libc::SYS_newfstatat, Tracer::stat),
    (libc::SYS_fstat, Tracer::stat),
    (libc::SYS_stat, Tracer::stat),
    (libc::SYS_lstat, Tracer::stat),
    (libc::SYS_pwrite64, Tracer::write_file),
    (libc::SYS_pwritev, Tracer::write_file),
    (libc::SYS_pwritev2, Tracer::write_file),
    (libc::SYS_sendfile, Tracer::write_file),
    (libc::SYS_open, Tracer::change_file),
    (libc::SYS_openat, Tracer::change_file),
    (libc::SYS_creat, Tracer::change_file),
    (libc::SYS_mkdir, Tracer::change_file),
    (libc::SYS_mkdirat, Tracer::change_file),
    (libc::SYS_mknod, Tracer::change_file),
    (libc::SYS_mknodat, Tracer::change_file),
    (libc::SYS_link, Tracer::change_file),
    (libc::SYS_linkat, Tracer::change_file),
    (libc::SYS_symlink, Tracer::change_file),
    (libc::SYS_symlinkat, Tracer::change_file),
    (libc::SYS_unlink, Tracer::change_file),
    (libc::SYS_unlinkat, Tracer::change_file),
    (libc::SYS_rmdir, Tracer::change_file),
    (libc::SYS_rename, Tracer::change_file),
    (libc::SYS_renameat, Tracer::change_file),
    (libc::SYS_renameat2, Tracer::change_file),
    (libc::SYS_truncate, Tracer::change_file),
    (libc::SYS_ftruncate, Tracer::change_file),
    (libc::SYS_fallocate, Tracer::change_file),
    (libc::SYS_utimensat, Tracer::change_file),
    (libc::SYS_mmap, Tracer::map_file),
    (libc::SYS_msync, Tracer::sync),
    (libc::SYS_sync, Tracer::sync),
    (libc::SYS_syncfs, Tracer::sync),
    (libc::SYS_fsync, Tracer::sync),
    (libc::SYS_fdatasync, Tracer::sync),
    (libc::SYS_flock, Tracer::lock),
    (libc::SYS_fcntl, Tracer::lock),
    (libc::SYS_bind, Tracer::bind),
    (libc::SYS_listen, Tracer::listen),
    (libc::SYS_connect, Tracer::connect),
    (libc::SYS_getsockname, Tracer::socket_address),
    (libc::SYS_getpeername, Tracer::socket_address),
    (libc::SYS_getsockopt, Tracer::get_option),
    (libc::SYS_setsockopt, Tracer::set_option),
    (libc::SYS_ioctl, Tracer::query_interfaces),
    (libc::SYS_uname, Tracer::uname),
];

/// The offset of the host's name in a `utsname`.
const NAME_OFFSET: u64 = 65;

pub(super) struct Hosts {
    pub(super) cluster: Cluster,
    pub(super) network: Network,
    /// The emulated `eth0`, or `None` if this machine doesn't allow creating it.
    pub(super) interface: Option<Interface>,
    pub(super) disks: Disks,
    pub(super) clocks: BTreeMap<Ipv4Addr, WallClock>,
    pub(super) stalls: Stalls,
    /// A separate generator for each host, so that one host's use of random bytes doesn't affect the others.
    pub(super) random: BTreeMap<Ipv4Addr, ChaCha8Rng>,
    /// The device number of the cluster's tmpfs. `file_times` holds the virtual modification times of its
    /// files.
    pub(super) device: libc::dev_t,
    pub(super) file_times: BTreeMap<libc::ino_t, Time>,
    pub(super) proc_device: libc::dev_t,
    pub(super) statistics: Statistics,
    /// The unsupported features, such as IPv6, that a process on each host requested but kept running
    /// without. They aren't blamed for later failures.
    pub(super) optional_features: BTreeSet<(Ipv4Addr, &'static str)>,
    /// For each host, the last unsupported feature that a process requested right before it failed.
    pub(super) fatal_features: BTreeMap<Ipv4Addr, MissingFeature>,
    /// The first host that was stopped while it seemed to hang, and the feature that it had requested.
    pub(super) stopped_hang: Option<(Ipv4Addr, MissingFeature)>,
    /// The last time at which each host wrote to a TCP socket.
    pub(super) last_sent: BTreeMap<Ipv4Addr, Time>,
    /// The real time at which the cluster was started.
    pub(super) started: SystemTime,
}

impl Hosts {
    pub(super) fn new(cluster: &Cluster, seed: u64) -> io::Result<Hosts> {
        let mut hosts = Hosts {
            cluster: cluster.clone(),
            network: Network::new(cluster.names.keys().copied().collect(), cluster.delay, seed)?,
            interface: Interface::create().ok(),
            disks: Disks::default(),
            clocks: BTreeMap::new(),
            stalls: Stalls::new(seed),
            random: BTreeMap::new(),
            device: stat(FILES)?.st_dev,
            file_times: BTreeMap::new(),
            proc_device: stat("/proc")?.st_dev,
            statistics: Statistics::default(),
            optional_features: BTreeSet::new(),
            fatal_features: BTreeMap::new(),
            stopped_hang: None,
            last_sent: BTreeMap::new(),
            started: SystemTime::now(),
        };
        hosts.reseed(seed);
        Ok(hosts)
    }

    pub(super) fn reseed(&mut self, seed: u64) {
        self.stalls = Stalls::new(seed);
        for address in self.cluster.names.keys() {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            random.set_stream(address.to_bits().into());
            self.random.insert(*address, random);
        }
    }

    pub(super) fn first(&self) -> Ipv4Addr {
        self.cluster.names.keys().next_back().copied().unwrap_or(Ipv4Addr::LOCALHOST)
    }
}

impl Tracer {
    pub(super) fn hosts(&mut self) -> &mut Hosts {
        self.hosts.as_mut().expect("only a cluster traces this call")
    }

    /// True if a process belongs to a node under test. Every host of a cluster is a node, except the host
    /// that runs the test harness.
    pub(super) fn is_on_node(&self, process: ThreadId) -> bool {
        self.hosts.as_ref().is_some_and(|hosts| hosts.first() != self.member(process).host)
    }

    pub(super) fn name_of_host(&self, process: ThreadId) -> &str {
        let name = self.hosts.as_ref().and_then(|hosts| hosts.cluster.names.get(&self.member(process).host));
        name.map_or("", String::as_str)
    }

    /// If the environment entry at address `entry` sets `HOST_VARIABLE`, assigns the process to that host.
    pub(super) fn read_host(&mut self, stopped: &Call, entry: u64) {
        let mut bytes = [0; HOST_VARIABLE.len() + "=255.255.255.255".len()];
        // This fixed-size read fails if a short entry lies at the very end of the stack. Skip that entry.
        if stopped.read(entry, &mut bytes).is_err() {
            return;
        }
        let text = bytes.split(|byte| *byte == 0).next().and_then(|text| str::from_utf8(text).ok());
        let value = text.and_then(|text| text.strip_prefix(HOST_VARIABLE)?.strip_prefix('='));
        if let Some(host) = value.and_then(|value| value.parse().ok())
            && self.hosts().cluster.names.contains_key(&host)
        {
            self.member_mut(stopped.process).host = host;
        }
    }

    fn uname(&mut self, call: &Call) -> CallResult {
        self.follow(call, call.registers(), Return::HostName)
    }

    pub(super) fn write_host_name(&self, call: &Call) -> Result<(), Errno> {
        let name = format!("{:\0<64}", self.name_of_host(call.process));
        call.write(call.arguments()[0] + NAME_OFFSET, name.as_bytes())
    }
}
