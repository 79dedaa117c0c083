//! The coverage of a run: counts of the faults and events (*facts*) that it exercised.
//!
//! A *valid* verdict only says that nothing went wrong, and the coverage says how thorough the test was. A
//! count of 0 means that a fact was possible but never occurred, so it is reported as not tested. A fact that
//! is impossible for the system or the engine has no entry.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use nemesis::Kind;
use serde::{Deserialize, Serialize};

use super::setbacks::Setbacks;
use crate::RequestTable;

/// A kind of event that coverage counts, such as a failover, with the nouns that reports use for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fact {
    /// The fact's JSON key, which must stay stable even if the nouns change.
    name: &'static str,
    singular: &'static str,
    plural: &'static str,
}

const fn fact(name: &'static str, singular: &'static str, plural: &'static str) -> Fact {
    Fact { name, singular, plural }
}

impl Fact {
    /// Another node became the leader, and a write succeeded while it led.
    pub const FAILOVER: Fact = fact("failover", "failover", "failovers");
    /// An op was sent to an old leader after its successor had accepted a write, while a fault still hid the
    /// change from the old leader.
    pub const OP_AT_DEPOSED_LEADER: Fact =
        fact("op_at_deposed_leader", "op at a deposed leader", "ops at a deposed leader");
    /// A majority of the nodes of one multi-node role, such as `db`, were down at the same time.
    pub const MAJORITY_RESTART: Fact =
        fact("majority_restart", "restart of a majority", "restarts of a majority");
    /// A restarted node was killed or lost power before it was seen serving clients.
    pub const CRASH_DURING_RECOVERY: Fact =
        fact("crash_during_recovery", "crash during recovery", "crashes during recovery");
    /// A fault began while another one was active.
    pub const OVERLAP: Fact = fact("overlap", "overlapping fault", "overlapping faults");
    /// A node restarted with a different program.
    pub const UPGRADE: Fact = fact("upgrade", "upgrade", "upgrades");
    /// A run of a search had a power failure in the `posix` crash model.
    pub const POSIX_RUN: Fact =
        fact("posix_run", "run with --crash-model posix", "runs with --crash-model posix");
    /// A consumer received a message that had been delivered before.
    pub const REDELIVERY: Fact = fact("redelivery", "redelivery", "redeliveries");
    /// A user-defined invariant was evaluated.
    pub const INVARIANT_CHECK: Fact =
        fact("invariant_check", "check of an invariant", "checks of invariants");
    /// An op succeeded while a fault was active.
    pub const OP_DURING_FAULT: Fact =
        fact("op_during_fault", "successful op during a fault", "successful ops during faults");
    /// A write was invoked after the last fault was healed, and succeeded.
    pub const WRITE_AFTER_FAULTS: Fact = fact(
        "write_after_faults",
        "successful write after the last fault",
        "successful writes after the last fault",
    );
    /// An op succeeded. Runs without faults report this.
    pub const OP: Fact = fact("op", "successful op", "successful ops");
    /// `harness crash` simulated a power failure at one point in a program.
    pub const CRASH_POINT: Fact = fact("crash_point", "crash point", "crash points");
    /// `harness crash` checked one disk state that a power failure could leave.
    pub const CRASH_STATE: Fact = fact("crash_state", "state", "states");
    /// A checked disk state lacked something that the program had written.
    pub const STATE_WITH_LOSS: Fact =
        fact("state_with_loss", "state with lost writes", "states with lost writes");

    /// The facts that reports show, in display order.
    const REPORTED: &[Fact] = &[
        Fact::FAILOVER,
        Fact::OP_AT_DEPOSED_LEADER,
        Fact::MAJORITY_RESTART,
        Fact::OVERLAP,
        Fact::CRASH_DURING_RECOVERY,
        Fact::UPGRADE,
        Fact::REDELIVERY,
        Fact::INVARIANT_CHECK,
        Fact::OP_DURING_FAULT,
        Fact::WRITE_AFTER_FAULTS,
        Fact::OP,
        Fact::CRASH_POINT,
        Fact::CRASH_STATE,
        Fact::STATE_WITH_LOSS,
    ];
}

/// Returns the `--nemesis` name and the singular and plural nouns of each built-in kind of fault.
fn fault_facts() -> impl Iterator<Item = Fact> {
    let table = Kind::BUILT_IN.into_iter().map(|kind| {
        let [singular, plural] = kind.nouns();
        fact(kind.name(), singular, plural)
    });
    table.chain(NODE_PROGRAM_FAULTS.iter().copied())
}

/// The faults that only Maelstrom runs have. A message fault lasts for a whole run, so its count is the
/// number of affected messages.
const NODE_PROGRAM_FAULTS: &[Fact] = &[
    fact("isolate", "isolation of the busiest node", "isolations of the busiest node"),
    fact("loss", "lost message", "lost messages"),
    fact("late", "late message", "late messages"),
    fact("duplicates", "duplicated message", "duplicated messages"),
];

/// A leader change in the simulator. Reports show this count by name, and only summarize the simulator's
/// other events. Unlike a failover, a leader change need not be followed by a successful write.
const LEADER_CHANGE: Fact = fact("leader change", "leader change", "leader changes");

/// If a line would name more kinds of fault than this, it names only [`FIRST_KINDS`] of them and counts the
/// rest.
const MAX_KINDS: usize = 8;
const FIRST_KINDS: usize = 4;
/// The maximum number of untested situations to list by name. If there are more, only their number is shown.
const MAX_SITUATIONS: usize = 3;

/// Counts of the faults and events that a run, or a series of runs, exercised.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Coverage {
    /// How often each kind of fault took effect, by its name in `--nemesis`.
    faults: BTreeMap<String, u64>,
    /// For each kind of fault, how often it took effect on each role. Empty if the system has only one role.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    faults_by_role: BTreeMap<String, BTreeMap<String, u64>>,
    /// The number of runs with each workload. Only a search counts them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    workloads: BTreeMap<String, u64>,
    /// The number of runs with each one-way partition between roles, such as `partition:api->db`. Only
    /// `harness search` fills this in.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    link_cuts: BTreeMap<String, u64>,
    /// The number of successes of each maintenance command. A command that was never started has no entry.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    maintenance: BTreeMap<String, u64>,
    /// The faults injected at each distinct request between roles. Only runs that target every request fill
    /// this in.
    #[serde(skip_serializing_if = "RequestTable::is_empty")]
    requests: RequestTable,
    /// How often each fact was observed, by its name.
    facts: BTreeMap<String, u64>,
    /// The count of each *situation*: an event inside a node, such as a torn log tail, that only the
    /// simulator can see.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    situations: BTreeMap<String, u64>,
    /// The cases that the run's flags excluded, each with the flag that would include it, such as
    /// `torn pages (--sector 512)`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    left_out: BTreeSet<String>,
    /// The failed commands and automatic restarts.
    #[serde(flatten)]
    pub setbacks: Setbacks,
}

impl Coverage {
    /// Records that this kind of fault took effect `times` times. Pass 0 to record only that the fault was
    /// possible.
    pub fn add_faults(&mut self, kind: &str, times: u64) {
        *self.faults.entry(kind.to_owned()).or_default() += times;
    }

    /// Records that this kind of fault took effect on `role` `times` times. Pass 0 to record only that the
    /// fault was possible.
    pub fn add_role_faults(&mut self, role: &str, kind: &str, times: u64) {
        let roles = self.faults_by_role.entry(kind.to_owned()).or_default();
        *roles.entry(role.to_owned()).or_default() += times;
    }

    /// Takes back one fault of this kind, which has turned out to have had no effect.
    pub fn remove_fault(&mut self, kind: &str) {
        if let Some(times) = self.faults.get_mut(kind) {
            *times = times.saturating_sub(1);
        }
    }

    /// Takes back all faults of this kind on `role`.
    pub fn clear_role_faults(&mut self, role: &str, kind: &str) {
        if let Some(times) = self.faults_by_role.get_mut(kind).and_then(|roles| roles.get_mut(role)) {
            *times = 0;
        }
    }

    /// Adds to a workload's run count. Pass 0 to record only that a search could have chosen the workload.
    pub fn add_workload(&mut self, name: &str, runs: u64) {
        *self.workloads.entry(name.to_owned()).or_default() += runs;
    }

    /// Adds to the run count of a one-way partition, such as `partition:api->db`. Pass 0 to record only that
    /// it was possible.
    pub fn add_link_cut(&mut self, name: &str, runs: u64) {
        *self.link_cuts.entry(name.to_owned()).or_default() += runs;
    }

    /// Returns each workload of a search, with its number of runs.
    pub(crate) fn workloads(&self) -> impl Iterator<Item = (&str, u64)> {
        self.workloads.iter().map(|(name, runs)| (name.as_str(), *runs))
    }

    /// Counts the successes of a maintenance command that was started.
    pub fn add_maintenance(&mut self, command: &str, successes: u64) {
        *self.maintenance.entry(command.to_owned()).or_default() += successes;
    }

    /// Adds the counts of faults that were injected at requests between roles.
    pub fn add_requests(&mut self, requests: &RequestTable) {
        self.requests.merge(requests.rows());
    }

    /// Returns the counts of faults that were injected at each distinct request between roles.
    pub fn requests(&self) -> &RequestTable {
        &self.requests
    }

    /// Returns the table of requests for a change.
    pub fn requests_mut(&mut self) -> &mut RequestTable {
        &mut self.requests
    }

    /// Returns the roles that allow `kill`, but that were never killed.
    pub fn unkilled_roles(&self) -> Vec<String> {
        let roles = self.faults_by_role.get(Kind::Kill.name()).into_iter().flatten();
        roles.filter(|(_, times)| **times == 0).map(|(role, _)| role.clone()).collect()
    }

    /// Records that `fact` occurred `times` times. Pass 0 to record only that it was possible.
    pub fn add(&mut self, fact: Fact, times: u64) {
        self.add_named(fact.name, times);
    }

    fn add_named(&mut self, name: &str, times: u64) {
        *self.facts.entry(name.to_owned()).or_default() += times;
    }

    /// Counts occurrences of a *situation*: an event inside a simulated node, such as a torn log tail.
    pub fn add_situation(&mut self, name: &str, times: u64) {
        *self.situations.entry(name.to_owned()).or_default() += times;
    }

    /// Records cases that the run's flags excluded. [`Coverage::not_tried`] shows `cases` verbatim.
    pub fn leave_out(&mut self, cases: &str) {
        self.left_out.insert(cases.to_owned());
    }

    /// Adds the counts of `other` to this coverage.
    pub fn merge(&mut self, other: &Coverage) {
        other.faults().for_each(|(kind, times)| self.add_faults(kind, times));
        other.workloads().for_each(|(name, runs)| self.add_workload(name, runs));
        for (name, runs) in &other.link_cuts {
            self.add_link_cut(name, *runs);
        }
        other.facts().for_each(|(name, times)| self.add_named(name, times));
        other.situations().for_each(|(name, times)| self.add_situation(name, times));
        for (kind, roles) in &other.faults_by_role {
            for (role, times) in roles {
                self.add_role_faults(role, kind, *times);
            }
        }
        for (command, successes) in &other.maintenance {
            self.add_maintenance(command, *successes);
        }
        self.add_requests(&other.requests);
        self.setbacks.merge(&other.setbacks);
        self.left_out.extend(other.left_out.iter().cloned());
    }

    /// How many faults of this kind took effect.
    pub fn effective(&self, kind: &str) -> u64 {
        self.faults.get(kind).copied().unwrap_or_default()
    }

    /// How often the fact was observed. None if it was not possible.
    pub fn count(&self, fact: Fact) -> Option<u64> {
        self.facts.get(fact.name).copied()
    }

    /// True if the leader was replaced, in a real or a simulated cluster.
    pub(crate) fn has_failover(&self) -> bool {
        let simulated = self.situations.get(LEADER_CHANGE.name).copied();
        self.count(Fact::FAILOVER).or(simulated).is_some_and(|times| times > 0)
    }

    /// Each kind of fault, with the number that took effect.
    pub fn faults(&self) -> impl Iterator<Item = (&str, u64)> {
        self.faults.iter().map(|(kind, times)| (kind.as_str(), *times))
    }

    /// Returns a copy without the per-kind fault counts, for a report that shows those counts elsewhere.
    #[must_use]
    pub fn without_fault_counts(&self) -> Coverage {
        Coverage { faults: BTreeMap::new(), ..self.clone() }
    }

    /// The name of each fact, with its count.
    pub fn facts(&self) -> impl Iterator<Item = (&str, u64)> {
        self.facts.iter().map(|(name, times)| (name.as_str(), *times))
    }

    /// Returns the name and count of each *situation*, which is an event inside a simulated node.
    pub(crate) fn situations(&self) -> impl Iterator<Item = (&str, u64)> {
        self.situations.iter().map(|(name, times)| (name.as_str(), *times))
    }

    /// Describes what was tested, as in `2 kills; 3 failovers`. Returns `None` if nothing was observed.
    pub fn tried(&self) -> Option<String> {
        let is_observed = |(times, _): &Phrase| *times > 0;
        let mut phrases: Vec<Phrase> = self.fault_phrases().into_iter().filter(is_observed).collect();
        if phrases.len() > MAX_KINDS {
            let rest = phrases.split_off(FIRST_KINDS);
            let faults = rest.iter().map(|(times, _)| times).sum();
            phrases.push((faults, format!("faults of {} more kinds", rest.len())));
        }
        phrases.splice(..0, self.requests.tested());
        phrases.extend(self.fact_phrases().into_iter().filter(is_observed));

        let occurred = self.other_situations().filter(|(_, times)| *times > 0).count() as u64;
        if occurred > 0 {
            let possible = self.other_situations().count();
            phrases.push((occurred, format!("of {possible} situations inside the nodes")));
        }
        let line = phrases.iter().map(|(times, words)| format!("{times} {words}")).join("; ");
        (!line.is_empty()).then_some(line)
    }

    /// Describes what was possible but not tested, as in `power failures, overlapping faults`. Returns `None`
    /// if there are no gaps.
    pub fn not_tried(&self) -> Option<String> {
        let if_missing = |(times, words): Phrase| (times == 0).then_some(words);
        let mut missing: Vec<String> = self.fault_phrases().into_iter().filter_map(if_missing).collect();
        if missing.len() > MAX_KINDS {
            let rest = missing.split_off(FIRST_KINDS);
            missing.push(format!("{} more kinds of fault", rest.len()));
        }
        missing.extend(self.fact_phrases().into_iter().filter_map(if_missing));

        let situations: Vec<&str> =
            self.other_situations().filter(|(_, times)| *times == 0).map(|(name, _)| name).collect();
        if situations.len() > MAX_SITUATIONS {
            missing.push(format!("{} situations inside the nodes", situations.len()));
        } else {
            missing.extend(situations.iter().map(|name| format!("`{name}`")));
        }
        missing.extend(self.left_out.iter().cloned());

        // Workloads and roles come first, because a summary may cut off the end of a long line.
        let mut parts = self.untried_workloads_and_roles();
        parts.extend(self.requests.untested());
        let failing = self
            .maintenance
            .iter()
            .filter(|(_, successes)| **successes == 0)
            .map(|(name, _)| name)
            .join(", ");
        if !failing.is_empty() {
            parts.insert(0, format!("maintenance that never succeeded: {failing}"));
        }
        if !missing.is_empty() {
            parts.push(missing.join(", "));
        }
        (!parts.is_empty()).then(|| parts.join("; "))
    }

    /// Returns phrases such as `the workloads lease, watch` and `never killed: worker`.
    pub(crate) fn untried_workloads_and_roles(&self) -> Vec<String> {
        let untried = self.workloads().filter(|(_, runs)| *runs == 0).map(|(name, _)| name).collect_vec();
        let mut phrases = match untried[..] {
            [] => Vec::new(),
            [name] => vec![format!("the workload {name}")],
            _ => vec![format!("the workloads {}", untried.join(", "))],
        };
        phrases.extend(self.spared_roles());
        if self.count(Fact::POSIX_RUN) == Some(0) {
            phrases.push(Fact::POSIX_RUN.plural.to_owned());
        }
        let uncut = self.link_cuts.iter().filter(|(_, runs)| **runs == 0).map(|(name, _)| name).join(", ");
        if !uncut.is_empty() {
            phrases.push(uncut);
        }
        phrases
    }

    /// Returns a phrase such as `never killed: worker` for each kind of fault that has hit only some roles.
    fn spared_roles(&self) -> Vec<String> {
        let mut phrases = Vec::new();
        for (kind, roles) in &self.faults_by_role {
            let spared = roles.iter().filter(|(_, times)| **times == 0).map(|(role, _)| role).collect_vec();
            if spared.is_empty() || spared.len() == roles.len() {
                continue;
            }
            let participle = match kind.as_str() {
                "kill" | "partition" | "restart" => format!("{kind}ed"),
                "pause" => "paused".to_owned(),
                _ => format!("hit by `{kind}`"),
            };
            phrases.push(format!("never {participle}: {}", spared.iter().join(", ")));
        }
        phrases
    }

    /// Returns the `tested: …` and `not tested: …` lines that are printed before a verdict.
    pub fn lines(&self) -> Vec<String> {
        let tried = self.tried().map(|tried| format!("tested: {tried}"));
        let not_tried = self.not_tried().map(|missing| format!("not tested: {missing}"));
        tried.into_iter().chain(not_tried).collect()
    }

    fn fault_phrases(&self) -> Vec<Phrase> {
        let mut phrases = Vec::new();
        for fact in fault_facts() {
            phrases.extend(self.faults.get(fact.name).map(|times| phrase(fact, *times)));
        }
        // User-defined faults have no noun, so show their names.
        for (kind, times) in self.faults().filter(|(kind, _)| fault_facts().all(|fact| fact.name != *kind)) {
            let words = if times == 0 { format!("`{kind}`") } else { format!("× `{kind}`") };
            phrases.push((times, words));
        }
        phrases
    }

    fn fact_phrases(&self) -> Vec<Phrase> {
        let mut phrases = Vec::new();
        phrases.extend(self.situations.get(LEADER_CHANGE.name).map(|times| phrase(LEADER_CHANGE, *times)));
        for fact in Fact::REPORTED {
            phrases.extend(self.count(*fact).map(|times| phrase(*fact, times)));
        }
        phrases
    }

    /// Returns all situations except leader changes, which reports show separately.
    fn other_situations(&self) -> impl Iterator<Item = (&str, u64)> {
        self.situations().filter(|(name, _)| *name != LEADER_CHANGE.name)
    }
}

/// A count, and the words that follow it.
type Phrase = (u64, String);

fn phrase(fact: Fact, times: u64) -> Phrase {
    let words = if times == 1 { fact.singular } else { fact.plural };
    (times, words.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn role_is_untested_until_some_run_hits_it() {
        let run = |victim| {
            let mut coverage = Coverage::default();
            coverage.add_faults("pause", 0);
            for role in ["api", "db", "worker"] {
                coverage.add_role_faults(role, "kill", (role == victim).into());
                coverage.add_role_faults(role, "pause", 0);
            }
            coverage
        };
        let mut series = run("api");
        assert_eq!(series.not_tried().unwrap(), "never killed: db, worker; pauses");
        series.merge(&run("db"));
        assert_eq!(series.not_tried().unwrap(), "never killed: worker; pauses");
        series.merge(&run("worker"));
        assert_eq!(series.not_tried().unwrap(), "pauses");
    }

    #[test]
    fn possible_facts_are_either_tried_or_not_tried() {
        let mut coverage = Coverage::default();
        assert!(coverage.lines().is_empty());

        coverage.add(Fact::FAILOVER, 1);
        coverage.add(Fact::FAILOVER, 2);
        coverage.add(Fact::OVERLAP, 0);
        coverage.add_named("of_a_later_release", 7);
        for (kind, times) in [("switchover", 2), ("power", 0), ("kill", 1), ("drain", 0)] {
            coverage.add_faults(kind, times);
        }
        assert_eq!(
            coverage.lines(),
            [
                "tested: 1 kill; 2 × `switchover`; 3 failovers",
                "not tested: power failures, `drain`, overlapping faults"
            ]
        );
    }

    #[test]
    fn many_kinds_and_situations_are_summed_up() {
        let mut coverage = Coverage::default();
        fault_facts().take(10).for_each(|fact| coverage.add_faults(fact.name, 0));
        for (name, times) in [("leader change", 2), ("torn tail", 5), ("node fenced", 0)] {
            coverage.add_situation(name, times);
        }
        assert_eq!(
            coverage.not_tried().unwrap(),
            "partitions, kills, pauses, power failures, 6 more kinds of fault, `node fenced`"
        );

        fault_facts().take(10).for_each(|fact| coverage.add_faults(fact.name, 2));
        assert_eq!(
            coverage.tried().unwrap(),
            "2 partitions; 2 kills; 2 pauses; 2 power failures; 12 faults of 6 more kinds; 2 leader changes; \
             1 of 2 situations inside the nodes"
        );
    }

    #[test]
    fn workload_is_not_tested_until_some_run_has_it() {
        let mut all = Coverage::default();
        for used in ["set", "bank"] {
            let mut run = Coverage::default();
            for name in ["set", "bank", "watch"] {
                run.add_workload(name, (name == used).into());
            }
            run.add_link_cut("partition:a->b", (used == "set").into());
            run.add_link_cut("partition:b->a", 0);
            all.merge(&run);
        }
        assert_eq!(all.not_tried().unwrap(), "the workload watch; partition:b->a");
    }
}
