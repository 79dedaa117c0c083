//! Chooses the faults of a run.
//!
//! Each run has a few kinds of fault instead of all, since some bugs need the same fault five times in a row,
//! and other faults hide them (Groce et al., "Swarm Testing", 2012).

use std::cmp::Reverse;
use std::fmt;

use faulty_disk::model::Sector;
use itertools::Itertools as _;
use nemesis::{FaultEntry, FaultList, Kind, Role};

use super::Mix;
use super::dimension::{FAULT, LINKS, LONG_FAULT, PATTERN, POSIX};
use super::planner::Draft;
use crate::args::RunFlags;
use crate::search::calibration;

/// The maximum number of kinds of fault in one run.
pub(super) const MAX_KINDS: usize = 4;
/// The number of faults (`--chain`) in each of a search's first runs. It is low to keep these runs short.
const SHORT_CHAIN: u32 = 8;
/// The `--interval` for one-way partitions. They use fixed times because `--chain` continues as soon as
/// clients are served. A background worker may not have reconnected by then, so the next partition would hit
/// no traffic.
const LINK_INTERVAL: &str = "1,1";
/// The flags that don't work with `--interval`, in addition to `--chain`.
const CHAIN_FLAGS: [&str; 3] = ["long-fault", "steer-elections", "failover-timeout"];
/// The flags that imply that the user wants faults in every run. `--nemesis` and `--chain` imply this too,
/// but are checked separately.
pub(super) const FAULT_FLAGS: [&str; 4] = ["interval", "long-fault", "steer-elections", "upgrade-to"];
/// Pairs of faults that find bugs in combination. For example, a deposed leader loses power while it catches
/// up, or a node is killed while maintenance rewrites its files.
pub(super) const PAIRS: [[&str; 2]; 4] =
    [["partition", "power"], ["partition", "pause"], [MAINTENANCE, "power"], [MAINTENANCE, "kill"]];
pub(super) const MAINTENANCE: &str = "maintenance";

/// The strategy for choosing the faults of one run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pattern {
    /// No generated faults.
    NoFaults,
    /// A few kinds of fault.
    Mixed,
    /// Only the two kinds of fault in one of the [`PAIRS`], so that no other fault comes between them.
    Pair([&'static str; 2]),
    /// A few kinds of fault, with one fault that lasts long enough to trigger the system's slower timeouts.
    Long,
    /// One-way partitions between roles.
    LinkCuts,
    /// Faults at every request between roles. This pattern is never sampled, and is only used for the seeds
    /// that `sweep_index` selects.
    Sweep,
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl Mix {
    pub(super) fn choose_pattern(&self, draft: &mut Draft<'_>) -> Pattern {
        let mut options = vec![
            (Pattern::Mixed, 10),
            // Give transactional systems more fault-free runs. Isolation anomalies need no fault, but do need
            // long undisturbed periods.
            (Pattern::NoFaults, if self.plan.system.protocol().isolates() { 6 } else { 1 }),
            // Prefer long faults if the harness can't identify the leader. Other faults then can't wait for a
            // failover, and may end too early to cause one.
            (Pattern::Long, if self.is_leader_hidden() { 5 } else { 2 }),
            (Pattern::LinkCuts, 4),
            (Pattern::Sweep, 0),
        ];
        for pair in PAIRS {
            let is_steered = self.can_steer() && pair.contains(&Kind::Partition.name());
            options.push((Pattern::Pair(pair), if is_steered { 4 } else { 2 }));
        }
        options.retain(|(pattern, _)| self.allows(*pattern));
        draft.choose(PATTERN, &options).unwrap_or(Pattern::NoFaults)
    }

    /// True if the system and the user's flags allow runs with this pattern.
    pub(super) fn allows(&self, pattern: Pattern) -> bool {
        match pattern {
            Pattern::NoFaults => {
                let has_fault_flag = FAULT_FLAGS.iter().any(|flag| self.is_fixed(flag));
                let asks_for_faults = self.named_faults.is_some() || self.chain.is_some() || has_fault_flag;
                self.faults.is_empty() || !asks_for_faults
            }
            Pattern::Mixed => !self.faults.is_empty(),
            Pattern::Pair(pair) => {
                let has_long_kind = pair.iter().any(|name| can_last_long(&FaultEntry::new(name, None)));
                pair.iter().all(|name| self.has_untargeted(name))
                    && (has_long_kind || !self.is_fixed("long-fault"))
            }
            Pattern::Long => {
                let has_peers = self.plan.layout.roles().nodes().len() > 1;
                let has_free_timing =
                    self.pace.is_some() && calibration::is_needed(self) && !self.is_fixed("time-limit");
                has_peers
                    && has_free_timing
                    && self.aimed_faults.iter().any(|entry| self.suits_long_run(entry))
            }
            Pattern::LinkCuts => !self.link_cuts().is_empty(),
            Pattern::Sweep => !self.sweeps.is_empty(),
        }
    }

    /// True if `entry` can be the long fault of [`Pattern::Long`]. If the harness can't identify the leader,
    /// the fault must target the role that has the leader.
    pub(super) fn suits_long_run(&self, entry: &FaultEntry) -> bool {
        let can_hit_leader = entry.kind().is_some_and(|kind| self.is_on_default_role(entry, kind));
        can_last_long(entry) && (can_hit_leader || !self.is_leader_hidden())
    }

    fn has_untargeted(&self, name: &str) -> bool {
        self.faults.iter().any(|entry| entry.is(name))
    }

    fn can_steer(&self) -> bool {
        self.expects_failover() && !self.has_running_nodes() && !self.is_fixed("interval")
    }

    /// Returns the weighted `--nemesis` choices for one-way partitions between roles. Each link that had
    /// traffic during calibration is its own choice. All other links form one low-weight choice, in case
    /// calibration missed a rare call.
    pub(super) fn link_cuts(&self) -> Vec<(FaultList, u32)> {
        if !self.has_untargeted(Kind::Partition.name()) || self.has_running_nodes() {
            return Vec::new();
        }
        let calls = |from: &Role, to: &Role| {
            self.calls.iter().any(|link| from.nodes().contains(&link.from) && to.nodes().contains(&link.to))
        };
        let cut = |from: &Role, to: &Role| {
            FaultEntry::new(Kind::Partition.name(), Some(&format!("{}->{}", from.name(), to.name())))
        };

        let roles = self.plan.layout.roles().as_slice();
        let roles = roles.iter().filter(|role| role.allows(Kind::Partition) && !role.nodes().is_empty());
        let mut lists = Vec::new();
        let mut unused = Vec::new();
        for pair in roles.permutations(2) {
            let entry = cut(pair[0], pair[1]);
            if calls(pair[1], pair[0]) {
                // This direction carries responses, so give it a higher weight: after a lost response, the
                // caller doesn't know that its call took effect. The weight is highest if the caller is a
                // background role, which can't pass the error on to a client.
                let is_background = pair[1].nodes().is_disjoint(self.plan.layout.client_nodes());
                lists.push((vec![entry].into(), if is_background { 12 } else { 8 }));
            } else if calls(pair[0], pair[1]) {
                lists.push((vec![entry].into(), 3));
            } else {
                unused.push(entry);
            }
        }
        lists.sort_by_key(|(_, weight)| Reverse(*weight));
        if !unused.is_empty() {
            lists.push((unused.into(), 1));
        }
        lists
    }

    /// Returns the weighted durations of a long fault in seconds, the shortest first.
    pub(super) fn long_faults(&self) -> Vec<(u32, u32)> {
        self.pace.map_or_default(|pace| pace.long_faults(self.is_leader_hidden()))
    }

    /// Returns the number of faults that fit into one run.
    pub(super) fn max_faults(&self) -> usize {
        let limit = self.chain.or(self.pace.map(|pace| pace.max_faults(0)));
        limit.map_or(usize::MAX, |limit| limit.max(1) as usize)
    }

    /// Chooses the faults of a run from the `pool`, along with their timing and the crash model.
    pub(super) fn choose_faults(
        &self,
        draft: &mut Draft<'_>,
        pattern: Pattern,
        pool: &[FaultEntry],
        flags: &mut RunFlags,
    ) {
        let faults: FaultList = match pattern {
            Pattern::NoFaults | Pattern::Sweep => return,
            Pattern::Mixed | Pattern::Long => self.choose_kinds(draft, pattern, pool).into(),
            Pattern::Pair(pair) => Vec::from(pair.map(|name| FaultEntry::new(name, None))).into(),
            Pattern::LinkCuts => draft.choose(LINKS, &self.link_cuts()).unwrap_or_default(),
        };
        if faults.entries.iter().any(|entry| entry.kind() == Some(Kind::Power)) {
            // Prefer small sectors. With atomic pages, small records are rarely torn, because few cross a
            // page boundary.
            let sector = if draft.decide("small sectors", 2, 1) { Sector::Small } else { Sector::Page };
            flags.crash_model = flags.crash_model.with_sector(sector);
            if draft.decide(POSIX, 1, 2) {
                flags.crash_model = flags.crash_model.with_posix(true);
            }
        }
        if self.can_steer() && faults.contains(Kind::Partition.name()) {
            flags.steer_elections = matches!(pattern, Pattern::Pair(_)) || draft.decide("steering", 1, 1);
        }
        let needs_chain = self.chain.is_some() || CHAIN_FLAGS.iter().any(|flag| self.is_fixed(flag));
        if pattern == Pattern::LinkCuts && !needs_chain {
            flags.interval = Some(LINK_INTERVAL.to_owned());
        } else if !self.is_fixed("interval") {
            self.choose_chain(draft, pattern, faults.entries.len(), flags);
        }
        flags.common.nemesis = Some(faults);
    }

    fn choose_kinds(&self, draft: &mut Draft<'_>, pattern: Pattern, pool: &[FaultEntry]) -> Vec<FaultEntry> {
        let mut pool = pool.to_vec();
        if pattern == Pattern::Long {
            // `--long-fault` applies to the run's first partition, kill or pause. So remove any such fault
            // that shouldn't be the long one, because it can't hit the leader.
            pool.retain(|entry| !can_last_long(entry) || self.suits_long_run(entry));
        }
        let needs_long =
            (pattern == Pattern::Long || self.is_fixed("long-fault")) && pool.iter().any(can_last_long);
        let goal_has_long = pool.iter().any(|entry| can_last_long(entry) && draft.requires(FAULT, entry));
        let count = match draft.required_count(FAULT) {
            0 => draft.choose("kinds", &[(1, 1), (2, 2), (3, 2), (MAX_KINDS, 1)]).unwrap_or(1),
            required => required + usize::from(needs_long && !goal_has_long),
        };
        let mut chosen = Vec::new();
        for _ in 0..count.min(self.max_faults()) {
            let must_last_long = needs_long && chosen.is_empty();
            let fits =
                |entry: &&FaultEntry| !chosen.contains(*entry) && (!must_last_long || can_last_long(entry));
            let options = pool.iter().filter(fits).map(|entry| (entry.clone(), weight(entry))).collect_vec();
            chosen.extend(draft.choose(FAULT, &options));
        }
        chosen
    }

    /// Sets `--chain` (the number of faults) and the related timing flags to suit the system's speed.
    /// `entries` is the number of entries in `--nemesis`.
    fn choose_chain(&self, draft: &mut Draft<'_>, pattern: Pattern, entries: usize, flags: &mut RunFlags) {
        let mut long_fault = None;
        if pattern == Pattern::Long {
            long_fault = draft.choose(LONG_FAULT, &self.long_faults());
        }
        let lengths: &[_] = if draft.has_goal() { &[(SHORT_CHAIN, 1)] } else { &[(4, 1), (8, 2), (16, 1)] };
        let mut length = draft.choose("chain", lengths).unwrap_or(SHORT_CHAIN);
        if let Some(pace) = self.pace {
            pace.store_times(flags);
            let fitted = pace.chain_length(length).min(pace.max_faults(long_fault.unwrap_or_default()));
            // Never lengthen the first runs of a search (those with a goal), even if the system starts
            // slowly.
            length = if draft.has_goal() { fitted.min(length) } else { fitted };
        }
        flags.long_fault = long_fault.map(f64::from);
        flags.chain = Some(self.chain.unwrap_or(length.max(u32::try_from(entries).unwrap_or(u32::MAX))));
    }
}

/// Returns the kind that an entry names. A name that isn't built in belongs to a custom fault.
pub(super) fn kind_of(entry: &FaultEntry) -> Kind {
    Kind::find(&entry.name.to_ascii_lowercase()).unwrap_or(Kind::Custom)
}

pub(super) fn weight(entry: &FaultEntry) -> u32 {
    kind_of(entry).search_weight()
}

pub(super) fn may_need_repair(entry: &FaultEntry) -> bool {
    kind_of(entry).may_need_repair()
}

/// True if `--long-fault` applies to this fault.
pub(super) fn can_last_long(entry: &FaultEntry) -> bool {
    matches!(entry.kind(), Some(Kind::Partition | Kind::Kill | Kind::Pause))
}
