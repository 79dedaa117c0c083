//! Adds a suffix such as "(after a flipped bit)" to the name of a finding that follows a bit flip or a lost
//! directory change. Many systems don't promise to survive such damage.
//!
//! A system without checksums serves wrong data after a flipped bit, and a system that relies on ext4 loses
//! files in the `posix` crash model. If these findings had the usual names, ignoring them would also hide
//! ordinary bugs.
//!
//! One run can't prove that the damage caused a finding, so the name only says that it may have. An ordinary
//! bug still gets its plain name in the runs without such damage.

use std::time::{Duration, Instant};

use faulty_disk::model::NameModel;
use nemesis::{Fault, NodeId, Time};
use report::{Finding, Kind};

use super::findings::Timeline;

const FLIPPED_BIT: &str = "after a flipped bit";
const POSIX_MODEL: &str = "in the posix crash model";
const POSIX_HINT: &str = "the posix crash model is stricter than ext4; `--crash-model journal` turns it off";

impl Timeline<'_> {
    /// If a finding followed a bit flip or a lost directory change, adds this precondition to its signature
    /// and headline.
    pub(super) fn name_precondition(&self, finding: &mut Finding, model: NameModel) {
        let precondition = if self.follows_flipped_bit(finding) {
            FLIPPED_BIT
        } else if model == NameModel::Posix && self.follows_lost_directory_change(finding) {
            POSIX_MODEL
        } else {
            return;
        };

        // Summaries cut off the end of a long headline, so the precondition goes first.
        let mut synopsis = finding.synopsis();
        synopsis.headline = format!("{precondition}: {}", synopsis.headline);
        if precondition == POSIX_MODEL {
            synopsis.hint = Some(match &synopsis.hint {
                Some(hint) => format!("{POSIX_HINT}; {hint}"),
                None => POSIX_HINT.to_owned(),
            });
        }
        finding.synopsis = Some(synopsis);
        finding.former_signatures.push(finding.signature.clone());
        finding.signature = format!("{} ({precondition})", finding.signature);
        finding.precondition = Some(precondition.to_owned());
    }

    /// True if a node read a flipped bit before the finding, and the bit may have caused the finding.
    ///
    /// The harness restores the bit when the node exits. A restored bit can't explain wrong data, but it can
    /// still explain a crash: the node may have made the damage permanent, for example by truncating its log.
    fn follows_flipped_bit(&self, finding: &Finding) -> bool {
        self.played.faults.iter().any(|injected| {
            let Fault::BitFlip { nodes } = &injected.fault else { return false };
            let period = injected.began.since(Time::default())..detected_by(finding);
            // Ignore a late restoration for a cycle, because the node may have served the bit until then.
            let mut period_to_restore = period.clone();
            if finding.is_cycle {
                period_to_restore.end = dated_at(finding).max(injected.heal_effective.since(Time::default()));
            }
            let was_restored = |node: NodeId| {
                let mut exits = self.played.repairs.iter().filter(|repair| repair.exit.is_some());
                exits
                    .any(|repair| repair.node == node && period_to_restore.contains(&self.time_of(repair.at)))
            };
            let is_suspect =
                |node: &NodeId| can_cause(*node, finding) && (is_exit(finding) || !was_restored(*node));
            injected.took_effect() && !period.is_empty() && nodes.iter().any(is_suspect)
        })
    }

    fn follows_lost_directory_change(&self, finding: &Finding) -> bool {
        let mut losses = self.played.power_losses.iter().filter(|loss| loss.has_lost_directory_change);
        losses.any(|loss| self.time_of(loss.at) < detected_by(finding) && can_cause(loss.node, finding))
    }

    fn time_of(&self, instant: Instant) -> Duration {
        instant.saturating_duration_since(self.origin)
    }
}

/// Returns an upper bound on the time at which the finding was detected.
///
/// A cycle is dated by its transactions, but any later read may be what reveals their order. If damage has
/// changed that read, it has caused the cycle.
fn detected_by(finding: &Finding) -> Duration {
    if finding.is_cycle { Duration::MAX } else { dated_at(finding) }
}

/// Returns the finding's time. Adds 1 ms, because `at_millis` is rounded down.
fn dated_at(finding: &Finding) -> Duration {
    finding.at_millis.map_or(Duration::MAX, |millis| Duration::from_millis(millis.saturating_add(1)))
}

/// True if damage on this node can explain the finding. A crash is only blamed on the crashed node's own
/// disk.
fn can_cause(node: NodeId, finding: &Finding) -> bool {
    !is_exit(finding) || finding.nodes.contains(&node.to_string())
}

fn is_exit(finding: &Finding) -> bool {
    matches!(finding.kind, Kind::Crash | Kind::Restart)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cycle_may_follow_damage_at_any_time() {
        let detected = |is_cycle| {
            let mut finding = Finding::new(Kind::History, "", "");
            finding.is_cycle = is_cycle;
            finding.at_millis = Some(999);
            detected_by(&finding)
        };
        assert_eq!(detected(true), Duration::MAX);
        assert_eq!(detected(false), Duration::from_secs(1));
    }
}
