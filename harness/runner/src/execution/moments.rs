//! Watches nodes for *moments*: the file operations and output lines that trigger steps of the schedule.
//!
//! For a file operation, the disk blocks the node until the fault has begun. An output line doesn't block the
//! node, and is detected a few milliseconds later.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};
use std::sync::Arc;
use std::time::Duration;

use faulty_disk::Trap;
use nemesis::{Activity, Moment, Nemesis, NodeId, Nodes, Roles};

use super::rare_operations::{CALLS, OperationCounter, RareTrap};
use crate::capture::{Reader, Transcript};
use crate::cluster::Cluster;

/// The polling interval while a schedule step waits for a file operation or an output line.
pub(super) const POLL: Duration = Duration::from_millis(2);

/// How many bytes of output are read at a time. A longer line is split.
const CHUNK: u64 = 1 << 20;

/// Tracks the file operations and output lines (*moments*) that schedule steps are waiting for.
#[derive(Default)]
pub(super) struct Moments {
    /// The active watches, by step index.
    watches: BTreeMap<usize, Watch>,
    /// The message to report for each step if its moment never occurs. Steps with `max_wait` have no entry.
    missed: BTreeMap<usize, String>,
    /// The steps without `max_wait` that have waited for a moment at least once.
    waited: BTreeSet<usize>,
    /// The schedule steps whose triggering file operation or output line occurred at least once.
    come: BTreeSet<usize>,
    operations: OperationCounter,
}

struct Watch {
    moment: Moment,
    nodes: Nodes,
    sources: Vec<(NodeId, Source)>,
    has_come: bool,
}

enum Source {
    Disk(Trap),
    Rare(RareTrap),
    Output { files: Vec<Tail>, seen: u64 },
}

/// Reads the lines that a node prints from now on, without redacting them.
struct Tail {
    reader: Reader,
    unfinished: Vec<u8>,
}

impl Moments {
    pub(super) fn new(cluster: &Cluster) -> Moments {
        let mut moments = Moments::default();
        for disk in cluster.table().filter_map(|started| cluster.mounted.get(started.node)?.disk.mounted()) {
            moments.operations.observe(disk);
        }
        moments
    }

    pub(super) fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    /// Returns the schedule steps whose trigger never occurred.
    pub(super) fn never_triggered(&self) -> impl Iterator<Item = usize> {
        self.waited.difference(&self.come).copied()
    }

    /// If the nemesis has just abandoned a waiting step, removes and returns the message about its missed
    /// moment.
    pub(super) fn take_given_up(&mut self, nemesis: &Nemesis) -> Option<String> {
        let is_awaited = |step: usize| nemesis.awaited_moments().any(|(awaited, ..)| awaited == step);
        let step = self.watches.keys().find(|step| !is_awaited(**step))?;
        self.missed.remove(step)
    }

    /// Unblocks any nodes that are held at a file operation, and returns a message for each step whose
    /// trigger didn't occur.
    pub(super) fn missed(self) -> impl Iterator<Item = String> {
        self.missed.into_values()
    }

    /// Starts watching the moments that the nemesis is waiting for, and notifies the nemesis of any that
    /// occurred. Drops the other watches, which unblocks their nodes. Returns a message for each moment that
    /// occurred.
    pub(super) fn update(&mut self, nemesis: &mut Nemesis, cluster: &Cluster) -> io::Result<Vec<String>> {
        let mut earlier = std::mem::take(&mut self.watches);
        for (step, moment, nodes) in nemesis.awaited_moments() {
            let known = earlier.remove(&step).filter(|watch| watch.nodes == nodes);
            if known.is_none() && moment.max_wait.is_none() {
                self.waited.insert(step);
                self.missed
                    .insert(step, format!("step {} waited for {moment}, which never happened", step + 1));
            }
            let watch = known.unwrap_or_else(|| Watch::begin(moment, nodes, cluster, &self.operations));
            self.watches.insert(step, watch);
        }

        let mut lines = Vec::new();
        for (step, watch) in self.watches.iter_mut().filter(|(_, watch)| !watch.has_come) {
            if let Some(line) = watch.poll(&cluster.layout.roles)? {
                watch.has_come = true;
                self.missed.remove(step);
                self.come.insert(*step);
                nemesis.moment_has_come(*step, watch.moment.clone());
                lines.push(line);
            }
        }
        Ok(lines)
    }
}

impl Watch {
    fn begin(moment: &Moment, nodes: Nodes, cluster: &Cluster, operations: &OperationCounter) -> Watch {
        let call = CALLS.into_iter().find(|(activity, _)| *activity == moment.activity);
        let mut sources = Vec::new();
        for started in cluster.table().filter(|started| nodes.contains(&started.node)) {
            let source = match (call, cluster.mounted.get(started.node).and_then(|own| own.disk.mounted())) {
                _ if moment.activity == Activity::Output => {
                    let paths = [&started.launch.stdout, &started.launch.stderr];
                    let files = paths.map(|path| Tail::new(&cluster.layout.output.transcript(path))).into();
                    Source::Output { files, seen: 0 }
                }
                (Some((_, call)), Some(disk)) => {
                    let meant = moment.clone();
                    Source::Disk(disk.trap(call, moment.nth, move |path| meant.matches(path)))
                }
                (None, Some(disk)) => Source::Rare(operations.trap(disk, moment)),
                (_, None) => continue,
            };
            sources.push((started.node, source));
        }
        Watch { moment: moment.clone(), nodes, sources, has_come: false }
    }

    /// Describes the triggering event, if it has occurred.
    fn poll(&mut self, roles: &Roles) -> io::Result<Option<String>> {
        for (node, source) in &mut self.sources {
            let node = roles.label(&[*node].into());
            match source {
                Source::Disk(trap) => {
                    if let Some(call) = trap.caught() {
                        return Ok(Some(format!("{node} is held at `{call}`")));
                    }
                }
                Source::Rare(trap) => {
                    if let Some((call, activity, pattern)) = trap.caught() {
                        // Record the actual operation, because a replay might consider different operations
                        // rare.
                        self.moment.activity = activity;
                        self.moment.pattern = pattern;
                        self.moment.nth = 1;
                        return Ok(Some(format!("{node} is held at `{call}`")));
                    }
                }
                Source::Output { files, seen } => {
                    for tail in files {
                        *seen +=
                            tail.new_lines()?.iter().filter(|line| self.moment.matches(line)).count() as u64;
                    }
                    if *seen >= self.moment.nth {
                        return Ok(Some(format!("{node} has printed {}", self.moment)));
                    }
                }
            }
        }
        Ok(None)
    }
}

impl Tail {
    fn new(output: &Arc<Transcript>) -> Tail {
        Tail { reader: output.reader(output.catch_up()), unfinished: Vec::new() }
    }

    fn new_lines(&mut self) -> io::Result<Vec<String>> {
        (&mut self.reader).take(CHUNK).read_to_end(&mut self.unfinished)?;
        let complete = match self.unfinished.iter().rposition(|byte| *byte == b'\n') {
            Some(last) => last + 1,
            None if self.unfinished.len() as u64 >= CHUNK => self.unfinished.len(),
            None => 0,
        };
        let lines =
            String::from_utf8_lossy(&self.unfinished[..complete]).lines().map(str::to_owned).collect();
        self.unfinished.drain(..complete);
        Ok(lines)
    }
}
