//! Describes the data that power failures and bit flips destroyed before a finding, because this damage is
//! often the cause.

use std::time::Duration;

use nemesis::{Fault, Time};
use report::Finding;

use crate::cluster::disks::PowerLoss;
use crate::results::findings::Timeline;

impl Timeline<'_> {
    /// Returns messages about the data loss and corruption that may have caused `finding`. `from` and `to`
    /// bound the period in which faults are suspected.
    pub(super) fn damage(&self, finding: &Finding, from: Duration, to: Duration) -> Vec<String> {
        let mut messages: Vec<String> =
            self.suspect_losses(finding, from, to).into_iter().map(|loss| self.describe_loss(loss)).collect();

        let (from, to) = (Time::default().after(from), Time::default().after(to));
        let mut active =
            self.played.faults.iter().filter(|fault| fault.began <= to && fault.heal_effective >= from);
        let flip = active
            .rfind(|injected| injected.took_effect() && matches!(injected.fault, Fault::BitFlip { .. }));
        messages.extend(flip.map(|injected| injected.reason().to_owned()));
        messages
    }

    fn suspect_losses(&self, finding: &Finding, from: Duration, to: Duration) -> Vec<&PowerLoss> {
        let time = |loss: &PowerLoss| loss.at.saturating_duration_since(self.origin);
        let mut losses = self.played.power_losses.iter().filter(|loss| time(loss) <= to);

        // For a crash or failed restart, report the node's last data loss even if it happened before `from`,
        // because its files stay damaged across restarts.
        if matches!(finding.kind, report::Kind::Crash | report::Kind::Restart) {
            return losses.rfind(|loss| finding.nodes.contains(&loss.node.to_string())).into_iter().collect();
        }
        // The summary has no room for all losses, so report one from the first power failure and one from the
        // last.
        let mut losses = losses.filter(|loss| time(loss) >= from);
        let Some(first) = losses.next() else { return Vec::new() };
        let is_from_later_fault = |loss: &&PowerLoss| {
            let generic = self.played.faults.iter().filter(|injected| injected.fault.kind().is_generic());
            let mut starts = generic.map(|fault| fault.began.since(Time::default()));
            starts.any(|start| time(first) < start && start <= time(loss))
        };
        [first].into_iter().chain(losses.next_back().filter(is_from_later_fault)).collect()
    }

    fn describe_loss(&self, loss: &PowerLoss) -> String {
        let PowerLoss { node, number, lost, .. } = loss;
        format!("in power failure {number}, {} lost {lost} (see {})", self.names.node(node), loss.record())
    }
}
