//! The constant properties of a system under test.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::Kind;
use nemesis_net::Launch;
use system_file::{NetworkKind, Variation};

use crate::cluster::addresses::Links;

/// The properties of a [system](super::system::System) that are the same in every run. Those that depend on
/// the run's nodes and settings are in its [`Layout`](crate::settings::layout::Layout).
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent properties of a system")]
pub struct SystemSpec {
    /// The system's short name, such as `postgres`.
    pub name: String,
    /// The name, file or URL with which the user has chosen the system. A URL has no password.
    pub(crate) source: String,
    /// A one-line description.
    pub description: String,
    pub(crate) origin: Origin,
    /// The Cargo feature that the system's clients need, if the current build lacks it.
    pub missing_feature: Option<&'static str>,
    /// True for a bundled server that only the full build of the `harness` binary contains.
    pub needs_full_build: bool,

    /// The faults that `--nemesis all` selects.
    pub faults: Vec<Kind>,
    /// The supported faults that `--nemesis all` leaves out, so that the user has to request them by name.
    pub faults_by_name: Vec<Kind>,
    /// The unsupported faults for which there is a specific reason, with that reason.
    pub unsupported_faults: BTreeMap<Kind, String>,
    /// The time that the system needs to replace a cluster member. After starting a replacement, the fault
    /// schedule waits at least this long before the next fault.
    pub(crate) replacement_time: Duration,
    /// The additional arguments that make a replacement join the running cluster instead of creating a new
    /// cluster.
    pub(crate) join_arguments: Vec<String>,

    /// The settings that make the system easier to test. They override the system's own defaults, and the
    /// user's settings override them.
    pub(crate) settings: BTreeMap<String, String>,
    /// The settings that `harness search` varies between runs to exercise rarely used code paths.
    pub variations: Vec<Variation>,
    /// The names of the options whose values are secrets, which must not be recorded.
    pub(crate) secret_options: BTreeSet<String>,

    /// The only network in which the system works. With `None`, a run chooses the network that suits its
    /// faults.
    pub(crate) network: Option<NetworkKind>,
    /// The addressing scheme that nodes use to reach each other.
    pub(crate) links: Links,
    /// True if some nodes belong to an external cluster. Such nodes aren't reachable from a private network.
    pub(crate) has_running_nodes: bool,
    /// True if the nodes should run in a private network where possible, so that other local users can't
    /// connect to them.
    pub(crate) hides_from_local_users: bool,
    /// True if a node uses the same port for clients and for peers.
    pub(crate) has_one_port: bool,
    /// True if nodes also connect to each other's metrics port. All nodes must then use the same address to
    /// reach that port.
    pub(crate) has_second_port: bool,

    /// True if a killed node leaks shared memory. The runner then gives each node its own shared memory,
    /// which is freed when the node exits. This only works on machines that allow user namespaces.
    pub(crate) leaves_shared_memory: bool,
    /// True if a node reports the version of its own software. False for the bundled servers, some of which
    /// report the version of the API that they implement.
    pub(crate) reports_own_version: bool,
}

/// The place where a system is defined.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// One of the servers that are built into this binary.
    Bundled,
    /// A system file in the built-in catalog.
    Catalog,
    /// A user's system file, Compose file or URL.
    User,
}

impl SystemSpec {
    /// Returns every fault that the system supports.
    pub fn allowed_faults(&self) -> Vec<Kind> {
        self.faults.iter().chain(&self.faults_by_name).copied().unique().collect()
    }

    /// True if the value of this `--set` is a secret. The name may have a role or a node as its prefix.
    pub fn is_secret_setting(&self, setting: &str) -> bool {
        self.secret_options.contains(setting.rsplit(':').next().unwrap_or(setting))
    }

    /// True if each node needs its own IP address, which requires a private network.
    pub fn needs_private_network(&self) -> bool {
        self.network == Some(NetworkKind::Private)
    }

    /// True if the nodes have built-in fault injection, which the harness controls through the files in
    /// their fault directories.
    pub(crate) fn reads_fault_dir(&self) -> bool {
        self.origin == Origin::Bundled
    }

    /// True if the user has defined the system. A failure to start is then reported as a usage error.
    pub(crate) fn is_user_defined(&self) -> bool {
        self.origin == Origin::User
    }

    /// Turns the command of a removed member into the command that starts its replacement.
    pub(crate) fn joining(&self, mut launch: Launch) -> Launch {
        launch.arguments.extend(self.join_arguments.iter().map(OsString::from));
        launch
    }
}
