//! Plans the first runs of a search, which try each basic fault and workload once. Each of these runs has a
//! *goal*: a few choices that are fixed instead of sampled.

use std::cmp::Reverse;

use itertools::Itertools as _;
use nemesis::{FaultEntry, Kind};

use super::Mix;
use super::dimension::{FAULT, LINKS, LONG_FAULT, NODES, PATTERN, POSIX, WORKLOAD, variation};
use super::faults::{MAINTENANCE, MAX_KINDS, PAIRS, Pattern, may_need_repair, weight};
use super::planner::{Choice, Goal};
use super::sampling::LOSS_REVEALING_WORKLOADS;

impl Mix {
    /// Returns the goals of the first runs, as lists that the planner visits round-robin. The order matters,
    /// because a search may reach a verdict after only five runs.
    pub(super) fn opening(&self) -> Vec<Vec<Goal>> {
        vec![
            self.fault_goals(),
            self.link_goals(),
            self.kill_goals(&self.required_kills()),
            self.workload_goals(),
            self.long_fault_goals(),
            self.durability_goals(),
            self.pair_goals(),
        ]
    }

    /// Returns a goal with this pattern and these faults. It uses the default number of nodes, which supports
    /// every fault.
    pub(super) fn goal<'a>(
        &self,
        pattern: Pattern,
        faults: impl IntoIterator<Item = &'a FaultEntry>,
    ) -> Goal {
        let mut goal = vec![Choice::new(PATTERN, pattern), Choice::new(NODES, self.plan.node_count())];
        goal.extend(faults.into_iter().map(|entry| Choice::new(FAULT, entry)));
        goal
    }

    /// Returns goals that inject every kind of fault into every role, starting with the kinds that find the
    /// most bugs.
    fn fault_goals(&self) -> Vec<Goal> {
        let mut goals = Vec::new();
        for target in self.aimed_faults.iter().map(|entry| &entry.target).unique() {
            let mut entries = self.aimed_faults.iter().filter(|entry| entry.target == *target).collect_vec();
            entries.sort_by_key(|entry| (may_need_repair(entry), Reverse(weight(entry))));
            for (rank, chunk) in entries.chunks(self.max_faults().min(MAX_KINDS)).enumerate() {
                let mut goal = self.goal(Pattern::Mixed, chunk.iter().copied());
                goal.push(Choice::new(POSIX, false));
                goals.push((rank, goal));
            }
        }
        goals.into_iter().sorted_by_key(|(rank, _)| *rank).map(|(_, goal)| goal).collect()
    }

    /// Returns the entries of `--nemesis` that kill each role, if a *valid* verdict requires that.
    pub(in crate::search) fn required_kills(&self) -> Vec<&FaultEntry> {
        if self.named_faults.is_some() || self.plan.layout.roles().as_slice().len() < 2 {
            return Vec::new();
        }
        self.aimed_faults.iter().filter(|entry| entry.kind() == Some(Kind::Kill)).collect()
    }

    /// Returns goals that inject these kills in as few runs as possible.
    pub(super) fn kill_goals(&self, kills: &[&FaultEntry]) -> Vec<Goal> {
        let chunks = kills.chunks(self.max_faults().min(MAX_KINDS));
        chunks.map(|chunk| self.goal(Pattern::Mixed, chunk.iter().copied())).collect()
    }

    fn link_goals(&self) -> Vec<Goal> {
        let goal = |(cuts, _)| vec![Choice::new(PATTERN, Pattern::LinkCuts), Choice::new(LINKS, cuts)];
        self.link_cuts().into_iter().map(goal).collect()
    }

    /// Returns a goal for each workload. These runs have no faults, unless the user has asked for faults.
    fn workload_goals(&self) -> Vec<Goal> {
        let pattern = if self.allows(Pattern::NoFaults) { Pattern::NoFaults } else { Pattern::Mixed };
        let mut goals = Vec::new();
        for name in self.all_workloads() {
            let mut goal = vec![Choice::new(PATTERN, pattern), Choice::new(WORKLOAD, &name)];
            // If the workload comes from a `vary` group, require that whole group, which may set the number
            // of nodes. Otherwise, use the default number.
            goal.push(match self.varied_values(WORKLOAD).find(|(_, value)| **value == name) {
                Some((group, _)) => Choice::new(&variation(group), true),
                None => Choice::new(NODES, self.plan.node_count()),
            });
            goals.push(goal);
        }
        goals
    }

    fn long_fault_goals(&self) -> Vec<Goal> {
        if !self.allows(Pattern::Long) {
            return Vec::new();
        }
        // Use the longest duration if the harness can't identify the leader, because it then doesn't know how
        // long a failover takes.
        let durations = self.long_faults();
        let duration = if self.is_leader_hidden() { durations.last() } else { durations.first() };
        let mut goal =
            self.goal(Pattern::Long, self.aimed_faults.iter().find(|entry| self.suits_long_run(entry)));
        goal.extend(duration.map(|(seconds, _)| Choice::new(LONG_FAULT, seconds)));
        vec![goal]
    }

    /// Returns goals that test durability: a run on a single node, where no replica hides a lost write, and a
    /// run with the `posix` crash model.
    fn durability_goals(&self) -> Vec<Goal> {
        let mut goals = Vec::new();
        if !self.single_node_faults.is_empty() {
            let mut goal = vec![Choice::new(PATTERN, Pattern::Mixed), Choice::new(POSIX, false)];
            goal.push(Choice::new(NODES, 1));
            let group = self.varied_values(NODES).find(|(_, count)| *count == "1");
            goal.extend(group.map(|(group, _)| Choice::new(&variation(group), true)));
            let best = self.single_node_faults.iter().sorted_by_key(|entry| Reverse(weight(entry))).take(2);
            goal.extend(best.map(|entry| Choice::new(FAULT, entry)));
            goals.push(goal);
        }
        let power = self.aimed_faults.iter().find(|entry| entry.kind() == Some(Kind::Power));
        if power.is_some() && !self.is_fixed("crash-model") {
            // Add maintenance commands and all settings from the system file's `vary`, to make the system
            // create and rename files. The `posix` model affects only such directory changes, which are rare
            // in a short run.
            let maintenance = self.faults.iter().find(|entry| entry.is(MAINTENANCE));
            let mut goal = self.goal(Pattern::Mixed, power.into_iter().chain(maintenance));
            goal.push(Choice::new(POSIX, true));
            goal.extend((0..self.variations.len()).map(|group| Choice::new(&variation(group), true)));
            goals.push(goal);
        }

        let workloads = self.all_workloads();
        let workload = workloads.iter().find(|name| LOSS_REVEALING_WORKLOADS.contains(&name.as_str()));
        for goal in &mut goals {
            goal.extend(workload.map(|name| Choice::new(WORKLOAD, name)));
        }
        goals
    }

    fn pair_goals(&self) -> Vec<Goal> {
        let goal = |pattern| vec![Choice::new(PATTERN, pattern), Choice::new(POSIX, false)];
        PAIRS.map(Pattern::Pair).into_iter().filter(|pattern| self.allows(*pattern)).map(goal).collect()
    }
}
