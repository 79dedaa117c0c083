//! Injects disk faults, such as power failures, full disks and failed syncs.
//!
//! The harness can inject them into any program by mounting [a FUSE file system](mounted) over its data
//! directory. The bundled servers can also [simulate some of them](cooperative), which works without FUSE. In
//! virtual time, [the tracer](traced) provides power failures instead.

mod backing;
pub(super) mod cooperative;
pub(crate) mod damage;
pub(super) mod mounted;
mod power;
mod recovery;
mod startup;
pub(crate) mod traced;
mod usage;

use std::collections::BTreeMap;
use std::io;
use std::sync::OnceLock;

use nemesis::{Activity, Capability, DiskCounts, DiskFault, Kind, NodeId, Nodes};

pub(crate) use self::power::PowerLoss;
pub(crate) use self::recovery::{FailedRecovery, Repair};
pub(crate) use self::usage::DiskUse;
use super::Cluster;
use crate::cluster::interface::system::System;
use crate::cluster::plan::Plan;

/// Names the fault or option that requires the FUSE file system, if there is one.
pub(crate) fn needs_mounts(plan: &Plan) -> Option<String> {
    let faults = &plan.faults;
    if let Some(kind) = faults.kinds().iter().find(|kind| is_caused_by_mount(&*plan.system, **kind)) {
        Some(format!("fault `{kind}`"))
    } else if faults.moments().any(|moment| moment.activity != Activity::Output && !moment.is_at_request()) {
        Some("--schedule: the field `on`".to_owned())
    } else {
        plan.disks.always_mounts.then(|| "--disk faulty".to_owned())
    }
}

/// Returns an error message if the run needs FUSE and this machine doesn't provide it.
pub(crate) fn obstacle(plan: &Plan) -> Option<String> {
    static OF_MACHINE: OnceLock<Option<String>> = OnceLock::new();
    if plan.capabilities.has_own_machine() {
        return None;
    }
    let part = needs_mounts(plan)?;
    let why = OF_MACHINE.get_or_init(|| faulty_disk::check_machine().err().map(|error| error.to_string()));
    Some(format!("{part} needs a FUSE file system, which is not available here: {}", why.as_ref()?))
}

fn is_caused_by_mount(system: &dyn System, kind: Kind) -> bool {
    kind.needs(Capability::Disks) && system.spec().faults_by_name.contains(&kind)
}

fn kind_of(disk_fault: DiskFault) -> Kind {
    match disk_fault {
        DiskFault::Slow(_) => Kind::SlowDisk,
        DiskFault::Full => Kind::FullDisk,
        DiskFault::FailedSync => Kind::FailedSync,
    }
}

impl Cluster {
    pub(super) fn begin_disk_fault(&mut self, nodes: &Nodes, disk_fault: DiskFault) -> io::Result<()> {
        if !is_caused_by_mount(&*self.system, kind_of(disk_fault)) {
            return self.begin_cooperative_disk_fault(nodes, disk_fault);
        }
        for node in nodes {
            self.mounted.of(*node)?.begin(disk_fault);
        }
        Ok(())
    }

    pub(super) fn end_disk_fault(
        &mut self,
        nodes: &Nodes,
        disk_fault: DiskFault,
    ) -> io::Result<BTreeMap<NodeId, DiskCounts>> {
        if !is_caused_by_mount(&*self.system, kind_of(disk_fault)) {
            return self.end_cooperative_disk_fault(nodes, disk_fault);
        }
        nodes.iter().map(|node| Ok((*node, self.mounted.of(*node)?.end(disk_fault)))).collect()
    }
}
