//! Rolling upgrades. The first `restart` of each client-facing node starts the new program on the existing
//! data.
//!
//! A start script may ignore the program that it is given. So an upgrade counts only if the new program
//! differs from the old one, and inotify shows that its file was opened.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use nemesis::{Kind, NodeId};
use nemesis_net::Launch;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};

use super::Cluster;
use crate::cluster::addresses::ClusterMap;
use crate::cluster::interface::system::tested_program;
use crate::cluster::interface::system_spec::Origin;
use crate::cluster::plan::Plan;
use crate::paths::{find_program_of, is_program};

/// The progress of a rolling upgrade.
#[derive(Default)]
pub(super) struct Upgrade {
    /// The new command of each node that still runs the old program.
    pending: BTreeMap<NodeId, Launch>,
    /// The nodes that have switched to the new program.
    done: BTreeMap<NodeId, Switch>,
}

/// One node's switch from the old program to the new one.
struct Switch {
    old: PathBuf,
    new: PathBuf,
    is_same_program: bool,
    /// Detects when the new program is opened. `None` if it isn't a file, for example a container image.
    opened: Option<nix::Result<Inotify>>,
    was_opened: AtomicBool,
}

impl Switch {
    /// Starts watching for the new program's file to be opened. Call this before that program starts.
    fn new(old: PathBuf, new: PathBuf) -> Switch {
        let is_same_program = old == new || is_same_program(&old, &new).unwrap_or(false);
        let watch = || {
            let opened = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC)?;
            opened.add_watch(&new, AddWatchFlags::IN_OPEN | AddWatchFlags::IN_ONESHOT)?;
            Ok(opened)
        };
        let opened = new.exists().then(watch);
        Switch { old, new, is_same_program, opened, was_opened: AtomicBool::new(false) }
    }

    /// Returns the reason, if any, why the node doesn't count as upgraded, for example because the new
    /// program never ran.
    fn objection(&self) -> Option<String> {
        let new = self.new.display();
        if self.is_same_program {
            return Some(format!("{new} is the same program that it ran before"));
        }
        let is_opened_now = match &self.opened {
            None => true,
            Some(Ok(opened)) => opened.read_events().is_ok(),
            Some(Err(error)) => return Some(format!("it is unknown whether {new} ran (inotify: {error})")),
        };
        // Remember that the program was opened, because the inotify event can be read only once.
        self.was_opened.fetch_or(is_opened_now, Ordering::Relaxed);
        let never_ran = || format!("{new} never ran; `start` must run `{{program}}` or $HARNESS_PROGRAM");
        (!self.was_opened.load(Ordering::Relaxed)).then(never_ran)
    }
}

/// True if the paths are the same file or identical binaries. Identical scripts don't count, because each may
/// start a different binary from its own directory.
fn is_same_program(old: &Path, new: &Path) -> io::Result<bool> {
    if old.canonicalize()? == new.canonicalize()? {
        return Ok(true);
    }
    if old.metadata()?.len() != new.metadata()?.len() {
        return Ok(false);
    }
    let bytes = |path| File::open(path).map(|file| BufReader::new(file).bytes().map_while(Result::ok));
    let is_script = bytes(old)?.take(2).eq(*b"#!");
    Ok(!is_script && bytes(old)?.eq(bytes(new)?))
}

impl Upgrade {
    pub(super) fn new(plan: &Plan, map: &ClusterMap, to: &Path) -> Upgrade {
        let upgraded = upgraded(plan, to);
        let nodes = plan.layout.clients.iter();
        let pending = nodes.map(|node| (*node, plan.system.launch(*node, map, &upgraded))).collect();
        Upgrade { pending, done: BTreeMap::new() }
    }
}

fn upgraded(plan: &Plan, to: &Path) -> Plan {
    let mut upgraded = plan.clone();
    upgraded.nodes.bin = Some(to.to_owned());
    upgraded
}

/// Returns the reason, if any, why this plan's upgrade is impossible.
pub(crate) fn obstacle(plan: &Plan) -> Option<String> {
    let to = plan.nodes.upgrade_to.as_deref()?;
    let system = &plan.system;
    let faults = plan.faults.kinds();
    if !faults.contains(&Kind::Restart) {
        return Some(
            "--upgrade-to needs the fault `upgrade`, or a schedule that restarts each node".to_owned(),
        );
    }
    // Reject clock faults that are injected from outside. The mechanism is chosen once for the old program,
    // and may not work for the new one.
    if faults.contains(&Kind::Clock) && !system.spec().reads_fault_dir() {
        return Some(format!(
            "--upgrade-to: {} does not support clock faults during an upgrade",
            system.spec().name
        ));
    }
    // Check that the program exists now, because a bundled system wouldn't notice until it starts a node.
    if system.spec().origin == Origin::Bundled && !is_program(&find_program_of(to)) {
        return Some(format!("--upgrade-to {}: there is no such program", to.display()));
    }
    // Report a validation error only if it is specific to the new program. An error that the old program also
    // has is reported by the normal plan validation.
    system.check(plan).ok()?;
    let error = system.check(&upgraded(plan, to)).err()?;
    Some(error.to_string().replace("--bin", "--upgrade-to"))
}

impl Cluster {
    /// Makes this node use the new program from its next start, if it has an upgrade pending.
    pub(super) fn upgrade(&mut self, node: NodeId) {
        let Some(new) = self.upgrade.pending.remove(&node) else { return };
        let Some(member) = self.members.get_mut(&node) else { return };
        let switch = Switch::new(tested_program(&member.launch), tested_program(&new));
        self.upgrade.done.insert(node, switch);
        member.launch =
            Launch { stdout: member.launch.stdout.clone(), stderr: member.launch.stderr.clone(), ..new };
        member.joining = self.system.spec().joining(member.launch.clone());
    }

    /// Explains why the upgrade is incomplete, if it is.
    pub(crate) fn missed_upgrades(&self) -> Option<String> {
        for (node, switch) in &self.upgrade.done {
            if let Some(why) = switch.objection() {
                return Some(format!("{node} was not upgraded: {why}"));
            }
        }
        let nodes = itertools::join(self.upgrade.pending.keys(), " ");
        (!nodes.is_empty()).then(|| format!("the run ended before the upgrade of {nodes}"))
    }

    fn real_upgrades(&self) -> impl Iterator<Item = (&NodeId, &Switch)> {
        self.upgrade.done.iter().filter(|(_, switch)| switch.objection().is_none())
    }

    /// How many nodes were upgraded.
    pub(crate) fn upgraded_nodes(&self) -> u64 {
        self.real_upgrades().count() as u64
    }

    /// Returns a report line for each upgraded node. `before` holds the versions that the nodes reported at
    /// the start of the run.
    pub(crate) async fn upgrades(&self, before: &BTreeMap<NodeId, String>) -> Vec<String> {
        if self.upgrade.done.is_empty() {
            return Vec::new();
        }
        let statuses = self.probes.statuses().await;
        let after: BTreeMap<NodeId, String> =
            statuses.into_iter().map(|(node, status)| (node, status.version)).collect();
        let named = |version: Option<&String>, program: &Path| match version
            .filter(|version| !version.is_empty() && self.system.spec().reports_own_version)
        {
            Some(version) => format!("{version} ({})", program.display()),
            None => program.display().to_string(),
        };
        let line = |(node, Switch { old, new, .. }): (&NodeId, &Switch)| {
            format!(
                "{node} was upgraded from {} to {}",
                named(before.get(node), old),
                named(after.get(node), new)
            )
        };
        self.real_upgrades().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::process::Command;

    use super::*;

    #[test]
    fn upgrade_counts_only_if_another_program_has_run() {
        let directory = tempfile::tempdir().unwrap();
        let [old, new, link] = ["old", "new", "link"].map(|name| directory.path().join(name));
        fs::write(&old, "true").unwrap();
        fs::write(&new, "true").unwrap();
        assert!(Switch::new(old.clone(), new.clone()).objection().unwrap().ends_with("that it ran before"));
        fs::write(&new, "exit").unwrap();
        symlink(&old, &link).unwrap();
        assert!(Switch::new(old.clone(), link).objection().unwrap().ends_with("that it ran before"));

        let switch = Switch::new(old, new.clone());
        assert!(switch.objection().unwrap().contains("never ran"));
        Command::new("sh").arg(new).status().unwrap();
        assert_eq!([switch.objection(), switch.objection()], [None, None]);
    }
}
