//! The faulty disks that replace the nodes' data directories.
//!
//! The harness holds their files in memory. A disk loads the data directory before its node first starts, and
//! writes it back when the run ends.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use faulty_disk::{Counts, Disk, DiskSettings, Flip, Guard, HELPER};
use itertools::Itertools as _;
use nemesis::{DiskCounts, DiskFault, FlippedBit, NodeId, Nodes, Pace};
use nemesis_net::Launch;
use private_net::address;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use super::backing::Backing;
use super::power::PowerLoss;
use super::recovery::{Recovery, Repair};
use super::traced::{DiskRequest, TracedDisk};
use super::usage::UsageCounts;
use crate::cluster::addresses::Endpoints;

/// The ID of the random number stream for disk faults. It differs from the streams that generate the fault
/// schedule.
const STREAM: u64 = 1 << 50;

/// The maximum number of losses that the report lists for each power failure.
pub(super) const MAX_LISTED: usize = 3;

/// A recursive directory listing. A file maps to its length and modification time, and a directory to `None`.
type Listing = BTreeMap<PathBuf, Option<(u64, SystemTime)>>;

/// The faulty disks of a cluster's nodes. Empty unless the run needs them.
pub(crate) struct MountedDisks {
    settings: Option<DiskSettings>,
    /// True in virtual time, where the tracer tracks writes to the real directories and nothing is mounted.
    is_traced: bool,
    pub(super) nodes: BTreeMap<NodeId, NodeDisk>,
    pub(super) rng: ChaCha8Rng,
    pub(crate) losses: Vec<PowerLoss>,
    pub(crate) repairs: Vec<Repair>,
}

/// One node's faulty disk, and the state of the faults that were injected into it.
pub(crate) struct NodeDisk {
    pub(crate) disk: Backing,
    data: PathBuf,
    /// A listing of the real data directory when the faulty disk loaded it. Used to detect later changes to
    /// that directory, which the node can't see.
    taken_over: Listing,
    /// The active disk faults, each with the counters at its start.
    faults: Vec<(DiskFault, Counts)>,
    /// The counters at the start of the node's current process.
    pub(super) at_start: Counts,
    /// The sync count at the end of the latest fault that caused errors.
    syncs_at_last_error: u64,
    /// The location of the most recent injected bit flip.
    flip: Option<Flip>,
    /// The sync count at the end of startup, or 0 with `--lose-startup-writes`.
    pub(super) startup_syncs: u64,
    /// The sync count at the first power failure, minus `startup_syncs`.
    pub(super) syncs_before_power_failure: Option<u64>,
    pub(super) usage: UsageCounts,
    pub(super) power_failures: u32,
    /// The files that lost bytes in the latest power failure, largest loss first. Cleared once reported.
    pub(super) damaged_files: Vec<String>,
    /// The files that survived the node's first power failure although they were written at startup and never
    /// synced.
    pub(super) spared_files: Vec<String>,
    /// The state of the node's recovery from its latest power failure.
    pub(super) recovery: Option<Recovery>,
}

impl MountedDisks {
    pub(crate) fn new(settings: Option<DiskSettings>, is_traced: bool, seed: u64) -> MountedDisks {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(STREAM);
        MountedDisks {
            settings,
            is_traced,
            nodes: BTreeMap::new(),
            rng,
            losses: Vec::new(),
            repairs: Vec::new(),
        }
    }

    /// Puts a node's data directory on a faulty disk. Does nothing if the run doesn't use faulty disks.
    pub(crate) fn open(&mut self, node: NodeId, endpoints: &Endpoints) -> io::Result<()> {
        let Some(settings) = self.settings else { return Ok(()) };
        let data = endpoints.data();
        let disk = if self.is_traced {
            let disk = TracedDisk(address(node));
            disk.request::<()>(DiskRequest::Open(data.clone()))?;
            Backing::Traced(disk)
        } else {
            Backing::Mounted(Disk::open(&data, &endpoints.directory.join("disk.sock"), settings)?)
        };
        let own = NodeDisk {
            disk,
            taken_over: list(&data)?,
            data,
            faults: Vec::new(),
            at_start: Counts::default(),
            syncs_at_last_error: 0,
            flip: None,
            startup_syncs: 0,
            syncs_before_power_failure: None,
            usage: UsageCounts::default(),
            power_failures: 0,
            damaged_files: Vec::new(),
            spared_files: Vec::new(),
            recovery: None,
        };
        self.nodes.insert(node, own);
        Ok(())
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<&NodeDisk> {
        self.nodes.get(&node)
    }

    pub(crate) fn of(&mut self, node: NodeId) -> io::Result<&mut NodeDisk> {
        let missing = || {
            io::Error::new(io::ErrorKind::Unsupported, format!("{node} was started without a faulty disk"))
        };
        self.nodes.get_mut(&node).ok_or_else(missing)
    }

    /// Adapts `launch` so that the node's next process runs on its faulty disk.
    pub(crate) fn launch(&mut self, node: NodeId, mut launch: Launch) -> Launch {
        let Some(own) = self.nodes.get_mut(&node) else { return launch };
        own.at_start = own.disk.counts();
        own.note_start();
        // Tell start scripts about the faulty disk, so that they can sync the files they create only when it
        // matters.
        launch.environment.push(("HARNESS_FAULTY_DISK".into(), Some("yes".into())));
        let Some(disk) = own.disk.mounted() else { return launch };
        let name = launch.name.as_deref().unwrap_or(launch.program.as_os_str());
        Launch {
            arguments: [disk.helper_arguments(&launch.program, name), launch.arguments].concat(),
            program: "/proc/self/exe".into(),
            name: Some(HELPER.into()),
            ..launch
        }
    }

    /// Calls `guard`, such as `Disk::pass_syncs`, on each node's mounted disk. The effect lasts until the
    /// returned guards are dropped.
    pub(crate) fn guards(&self, nodes: &Nodes, guard: fn(&Disk) -> Guard) -> Vec<Guard> {
        nodes.iter().filter_map(|node| self.get(*node)?.disk.mounted()).map(guard).collect()
    }

    /// Flips a random bit on the disk of each given node that has data, and returns the bits' locations.
    pub(crate) fn flip_bits(&mut self, nodes: &Nodes) -> BTreeMap<NodeId, FlippedBit> {
        let mut flipped = BTreeMap::new();
        for (node, own) in self.nodes.iter_mut().filter(|(node, _)| nodes.contains(node)) {
            if let Some(flip) = own.disk.mounted().and_then(|disk| disk.flip_bit(&mut self.rng)) {
                flipped.insert(*node, to_flipped_bit(&flip));
                own.flip = Some(flip);
            }
        }
        flipped
    }

    /// Names the files of these nodes that lost bytes in their last power failure.
    pub(crate) fn take_damaged_files(&mut self, nodes: &Nodes) -> Option<String> {
        let mut files = Vec::new();
        for (node, own) in self.nodes.iter_mut().filter(|(node, _)| nodes.contains(node)) {
            files.extend(own.damaged_files.drain(..).map(|path| format!("`{path}` on {node}")));
        }
        let more = files.len().saturating_sub(MAX_LISTED);
        let more = if more == 0 { String::new() } else { format!(" and {more} more") };
        let listed = files.iter().take(MAX_LISTED).join(", ");
        (!files.is_empty()).then(|| format!("files that lost bytes: {listed}{more}"))
    }

    /// Returns the nodes that synced between startup and their first power failure, or `None` if no node
    /// lost power.
    pub(crate) fn synced_nodes(&self) -> Option<Nodes> {
        let has_lost_power = self.nodes.values().any(|own| own.power_failures > 0);
        let synced = self.nodes.iter().filter(|(_, own)| own.syncs_before_power_failure > Some(0));
        has_lost_power.then(|| synced.map(|(node, _)| *node).collect())
    }

    /// Reports a problem with a faulty disk itself: its file system failed, or another program changed the
    /// underlying directory, which the node can't see. In both cases the node isn't to blame for misbehaving.
    pub(crate) fn failure(&self) -> Option<String> {
        self.nodes.iter().find_map(|(node, own)| {
            if let Some(why) = own.disk.failure() {
                return Some(format!("the harness's file system for {node} failed: {why}"));
            }
            let path = own.hidden_change()?;
            Some(format!(
                "`{}` in the data directory of {node} was changed outside its faulty disk, so {node} did \
                 not see the change; only `prepare` and `start` can write there",
                path.display()
            ))
        })
    }

    /// Describes each disk that ran out of space without an injected fault.
    pub(crate) fn overflows(&self) -> impl Iterator<Item = String> {
        let megabytes = self.settings.map_or(0, |settings| settings.capacity >> 20);
        let full = self.nodes.iter().filter(|(_, own)| own.disk.has_overflowed());
        full.map(move |(node, _)| {
            format!("the disk of {node} was full at {megabytes} MiB; raise --disk-size")
        })
    }

    /// Replaces each data directory with the contents of its disk. The nodes must have exited.
    pub(crate) fn write_back(&self) -> io::Result<()> {
        for own in self.nodes.values() {
            let Some(disk) = own.disk.mounted() else { continue };
            fs::remove_dir_all(&own.data)?;
            disk.image().save(&own.data)?;
        }
        Ok(())
    }
}

impl NodeDisk {
    /// Finds a path in the underlying directory that another program has created, changed or removed.
    fn hidden_change(&self) -> Option<PathBuf> {
        self.disk.mounted()?;
        let Ok(now) = list(&self.data) else { return Some(".".into()) };
        let mut paths = now.keys().chain(self.taken_over.keys());
        paths.find(|path| now.get(*path) != self.taken_over.get(*path)).cloned()
    }

    pub(super) fn begin(&mut self, disk_fault: DiskFault) {
        self.faults.push((disk_fault, self.disk.counts()));
        self.set(disk_fault, true);
    }

    /// Heals a disk fault, and returns how many disk operations it affected.
    pub(super) fn end(&mut self, disk_fault: DiskFault) -> DiskCounts {
        self.set(disk_fault, false);
        let ended = self.faults.extract_if(.., |(begun, _)| *begun == disk_fault).last();
        let before = ended.map_or_default(|(_, counts)| counts);
        let now = self.disk.counts();
        if now.rejected > before.rejected || now.failed_syncs > before.failed_syncs {
            self.syncs_at_last_error = now.syncs;
        }
        match disk_fault {
            DiskFault::Slow(_) => DiskCounts { slowed: now.slowed - before.slowed, ..DiskCounts::default() },
            DiskFault::Full => DiskCounts { errors: now.rejected - before.rejected, ..DiskCounts::default() },
            DiskFault::FailedSync => DiskCounts {
                errors: now.failed_syncs - before.failed_syncs,
                lost: now.dropped - before.dropped,
                ..DiskCounts::default()
            },
        }
    }

    fn set(&self, disk_fault: DiskFault, is_on: bool) {
        let Some(disk) = self.disk.mounted() else { return };
        match disk_fault {
            DiskFault::Slow(Pace::Sync(span)) => {
                disk.set_extra_delay(if is_on { span.duration() } else { Duration::ZERO });
            }
            DiskFault::Slow(Pace::Stuck) => disk.set_stuck(is_on),
            DiskFault::Full => disk.set_full(is_on),
            DiskFault::FailedSync => disk.set_failing(is_on),
        }
    }

    /// True if the disk is neither full nor stuck, so that a process can start on it.
    pub(super) fn is_usable(&self) -> bool {
        !self
            .faults
            .iter()
            .any(|(disk_fault, _)| matches!(disk_fault, DiskFault::Full | DiskFault::Slow(Pace::Stuck)))
    }

    /// True if the node's process is allowed to exit, because it got a disk error or its data may be corrupt.
    /// Corruption can spread to other files, so a bit flip counts for the rest of the run.
    pub(crate) fn explains_exit(&self) -> bool {
        self.has_returned_errors() || self.flip.is_some() || self.disk.has_overflowed()
    }

    /// True if the node's current process got a disk error, and has not synced anything since.
    pub(super) fn has_stopped_writing(&self) -> bool {
        self.has_returned_errors() && self.disk.counts().syncs == self.syncs_at_last_error
    }

    /// True if a write or a sync of the node's current process has failed.
    fn has_returned_errors(&self) -> bool {
        let now = self.disk.counts();
        now.rejected > self.at_start.rejected || now.failed_syncs > self.at_start.failed_syncs
    }

    /// True if the disk has had a fault other than a power failure: a failed write or sync, a bit flip, or a
    /// lack of space.
    pub(super) fn is_damaged(&self) -> bool {
        let now = self.disk.counts();
        now.rejected > 0 || now.failed_syncs > 0 || self.explains_exit()
    }

    pub(super) fn had_flip(&self) -> bool {
        self.flip.is_some()
    }

    /// Returns the most recent bit flip, if the node's current process has read corrupted data.
    pub(super) fn flip_that_was_read(&self) -> Option<FlippedBit> {
        let was_read = self.disk.counts().flipped_reads > self.at_start.flipped_reads;
        self.flip.as_ref().filter(|_| was_read).map(to_flipped_bit)
    }

    /// Deletes all files, so that a replacement member starts with an empty disk.
    pub(crate) fn erase(&mut self) {
        if let Some(disk) = self.disk.mounted() {
            disk.erase();
        }
        // The new member has nothing to read back.
        self.usage.bytes_without_data = Some(self.disk.counts().written);
        self.flip = None;
        self.recovery = None;
    }
}

fn list(top: &Path) -> io::Result<Listing> {
    let mut listing = Listing::new();
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(top.join(&directory))? {
            let entry = entry?;
            let path = directory.join(entry.file_name());
            let about = entry.metadata()?;
            if about.is_dir() {
                directories.push(path.clone());
                listing.insert(path, None);
            } else {
                listing.insert(path, Some((about.len(), about.modified()?)));
            }
        }
    }
    Ok(listing)
}

fn to_flipped_bit(flip: &Flip) -> FlippedBit {
    FlippedBit { file: flip.path.clone(), byte: flip.offset, bit: flip.bit }
}
