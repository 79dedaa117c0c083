//! The environment of a run, generated from its seed: link, disk and node speeds, log layout and limits.
//!
//! Bugs often need unusual conditions, so each run has its own: log segments that fill within seconds, links
//! with and without reordering, slow nodes.

use std::time::Duration;

use nemesis::{Aim, Kind, NodeFault, Schedule, Skew, Span};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use crate::clients::cache::CacheSettings;
use crate::clients::event_store::EventStoreSettings;
use crate::cluster::network::LinkDelay;

/// The kinds of request that the simulated operator makes at random, in addition to scheduled faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OperatorRequest {
    /// Membership changes and leader transfers.
    #[default]
    Any,
    /// Membership changes.
    Members,
    /// Leader transfers.
    Leader,
}

impl OperatorRequest {
    /// Returns the request kinds that these fault kinds enable, or `None` if they include neither
    /// `membership` nor `transfer`.
    fn from_kinds(kinds: &[Kind]) -> Option<OperatorRequest> {
        let has = |kind| kinds.contains(&kind);
        match (has(Kind::Membership), has(Kind::Transfer)) {
            (true, true) => Some(OperatorRequest::Any),
            (true, false) => Some(OperatorRequest::Members),
            (false, true) => Some(OperatorRequest::Leader),
            (false, false) => None,
        }
    }

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde requires this signature")]
    fn is_any(&self) -> bool {
        *self == OperatorRequest::Any
    }
}

/// Server resource limits, set low enough for a short run to reach them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Limits {
    /// The maximum number of sessions that a node keeps. Ignored if [`SimSettings::sessions`] is set, so that
    /// client sessions aren't evicted.
    pub sessions: usize,
    /// How many bytes of uncommitted entries a leader accepts.
    pub uncommitted: usize,
    /// The maximum length, in bytes, of the extra values that are written to vary the size of log entries.
    pub value: usize,
}

/// The simulated environment of one run: network, disk and node speeds, and the nodes' configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "struct Settings")]
pub struct SimSettings {
    /// How long messages between nodes take.
    #[serde(rename = "pace")]
    pub link_delay: LinkDelay,
    /// The duration of one iteration of a node's event loop, in nanoseconds.
    #[serde(with = "crate::durations::nanoseconds")]
    pub turn: u64,
    /// The extra latency of each disk sync, in nanoseconds. Without it, a sync usually takes 0.05 to 0.5 ms.
    #[serde(with = "crate::durations::nanoseconds")]
    pub sync: u64,
    /// The size of a log segment, in bytes.
    pub segment_size: u64,
    /// The number of zero bytes that a node preallocates after the end of its log.
    pub zeros_ahead: u64,
    /// The maximum size of the entries in one Raft append message, in bytes. A limit of 1 gives one entry per
    /// message.
    pub append: usize,
    /// How many appends may be in flight to a follower.
    pub window: usize,
    /// The chance, in percent, that a node loses its power again while it recovers from a power cut.
    #[serde(default, rename = "relapse")]
    pub power_cut_again: u8,
    /// The number of nodes that clients talk to, starting from n1.
    #[serde(rename = "crowd")]
    pub client_nodes: u16,
    /// The server-side timeout for a client call. Clients time out after one second.
    #[serde(rename = "patience", with = "crate::durations::duration")]
    pub call_timeout: Duration,
    /// The leader's heartbeat interval.
    #[serde(with = "crate::durations::duration")]
    pub heartbeat: Duration,
    /// The election timeout's lower bound (inclusive) and upper bound (exclusive).
    #[serde(with = "crate::durations::pair")]
    pub election: (Duration, Duration),
    /// The snapshot interval in entries, the minimum and maximum number of entries that compaction retains,
    /// and the transfer chunk size in bytes. `None` selects the defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshots: Option<(u64, u64, u64, usize)>,
    /// Enables lease reads with this bound on clock drift, in thousandths. No fault may exceed the bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<u32>,
    /// The approximate interval between the simulated operator's random membership changes and leadership
    /// transfers.
    #[serde(default, rename = "wishes", skip_serializing_if = "Option::is_none")]
    pub operator_interval: Option<Span>,
    /// The kinds of random request that the operator makes. Older replay files omit this field, and get both
    /// membership changes and leadership transfers.
    #[serde(default, rename = "wish", skip_serializing_if = "OperatorRequest::is_any")]
    pub operator_requests: OperatorRequest,
    /// Whether clients have sessions, and so can repeat a request whose outcome they do not know.
    pub sessions: bool,
    /// Whether some nodes and links are five times as slow as the others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub uneven: bool,
    /// Whether nodes stall now and then, for up to 50 ms.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stalls: bool,
    /// Lowers the servers' resource limits, and enables extra writes of long values to reach them. `None`
    /// keeps the default limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<Limits>,
    /// If set, repeatedly cuts each node's power after a random number of disk calls, below this limit. This
    /// tests crashes between back-to-back disk calls, which faults scheduled by time rarely hit.
    #[serde(default, rename = "power", skip_serializing_if = "Option::is_none")]
    pub power_cut_within: Option<u64>,
    /// Settings that are specific to the cache. Older replay files omit them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<CacheSettings>,
    /// Settings that are specific to the event store. Older replay files omit them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event_store: Option<EventStoreSettings>,
}

impl SimSettings {
    /// Generates random settings for a cluster of this size.
    pub(crate) fn draw(nodes: u16, rng: &mut ChaCha8Rng) -> SimSettings {
        let min = *pick(rng, &[50_000, 200_000, 1_000_000, 5_000_000, 20_000_000]);
        let spread = *pick(rng, &[0, 100_000, 1_000_000, 10_000_000, 150_000_000]);
        let drawn = SimSettings {
            link_delay: LinkDelay { min, spread, ordered: rng.random_bool(0.7) },
            turn: *pick(rng, &[10_000, 50_000, 500_000]),
            sync: *pick(rng, &[0, 1_000_000, 5_000_000, 20_000_000]),
            segment_size: *pick(rng, &[4 << 10, 16 << 10, 64 << 10]),
            zeros_ahead: *pick(rng, &[0, 512, 4096]),
            append: *pick(rng, &[1, 300, 256 << 10]),
            window: *pick(rng, &[1, 4, 64]),
            power_cut_again: *pick(rng, &[0, 25, 60]),
            call_timeout: Duration::from_millis(*pick(rng, &[300, 700, 5_000])),
            client_nodes: if rng.random_bool(0.3) { rng.random_range(1..=nodes) } else { nodes },
            sessions: rng.random_bool(0.5),
            ..SimSettings::plain()
        };
        let snapshots = rng.random_bool(0.75).then(|| frequent_snapshots(rng));
        let lease = rng.random_bool(0.25).then(|| *pick(rng, &[10, 50, 300]));
        let operator_interval = rng.random_bool(0.5).then(|| Span::millis(*pick(rng, &[700, 3_000, 10_000])));
        // Limit the appends in flight if links reorder messages. Otherwise, followers would reject most
        // appends as out of order, and the leader would have to resend them.
        let window = if drawn.link_delay.ordered { drawn.window } else { drawn.window.min(8) };
        let (uneven, stalls) = (rng.random_bool(0.5), rng.random_bool(0.5));
        let limits = rng.random_bool(0.5).then(|| low_limits(nodes, rng));
        SimSettings { window, snapshots, lease, operator_interval, uneven, stalls, limits, ..drawn }
    }

    /// Returns fixed settings for a fast, uniform cluster.
    pub fn plain() -> SimSettings {
        SimSettings {
            link_delay: LinkDelay { min: 200_000, spread: 0, ordered: true },
            turn: 10_000,
            sync: 0,
            segment_size: 64 << 10,
            zeros_ahead: 0,
            append: 256 << 10,
            window: 64,
            power_cut_again: 0,
            call_timeout: Duration::from_secs(5),
            client_nodes: u16::MAX,
            heartbeat: Duration::from_millis(50),
            election: (Duration::from_millis(300), Duration::from_millis(600)),
            snapshots: None,
            lease: None,
            operator_interval: None,
            operator_requests: OperatorRequest::Any,
            sessions: false,
            uneven: false,
            stalls: false,
            limits: None,
            power_cut_within: None,
            cache: None,
            event_store: None,
        }
    }

    /// Adapts the settings to a user's schedule, by disabling lease reads if it has clock faults.
    #[must_use]
    pub(crate) fn for_schedule(self, schedule: &Schedule) -> SimSettings {
        let lease = self.lease.filter(|_| !schedule.kinds().contains(&Kind::Clock));
        SimSettings { lease, ..self }
    }

    /// Adapts the settings to the cache. Clients have no sessions, and extra writes add keys that expire.
    /// Unscheduled power cuts are disabled, because they could destroy a shard's last copy.
    ///
    /// Async mode has no extra writes, because the workload must be able to count every lost acknowledged
    /// write. Async mode also has no random member removals, because a removed process could lose writes
    /// without the history showing why.
    #[must_use]
    pub(crate) fn for_cache(self, cache: CacheSettings) -> SimSettings {
        let limits = Limits { sessions: replica::sessions::LIMIT, uncommitted: 64 << 20, value: 300 };
        let limits = cache.window.is_none().then_some(limits);
        let is_sync = cache.window.is_none();
        let operator_interval = self.operator_interval.filter(|_| is_sync);
        // Disable leases in async mode. Runs with leases have drifting clocks, but async mode needs accurate
        // clocks to bound the age of lost writes.
        let lease = self.lease.filter(|_| is_sync);
        let cache = Some(cache);
        SimSettings {
            sessions: false,
            limits,
            lease,
            operator_interval,
            power_cut_within: None,
            cache,
            ..self
        }
    }

    /// Lets the operator make random membership changes and leadership transfers only if `kinds` includes
    /// those faults.
    #[must_use]
    pub(crate) fn for_faults(self, kinds: &[Kind]) -> SimSettings {
        match OperatorRequest::from_kinds(kinds) {
            Some(operator_requests) => SimSettings { operator_requests, ..self },
            None => SimSettings { operator_interval: None, ..self },
        }
    }

    /// If `kinds` includes power cuts, enables cuts between disk changes in half of the runs.
    #[must_use]
    pub(crate) fn with_power_cuts(self, kinds: &[Kind], rng: &mut ChaCha8Rng) -> SimSettings {
        let goes = kinds.contains(&Kind::Power) && rng.random_bool(0.5);
        SimSettings { power_cut_within: goes.then(|| *pick(rng, &[300, 1_000, 3_000])), ..self }
    }

    /// Picks the drift that a node's clock has while no fault is active, in percent. With lease reads, it is
    /// zero or the maximum allowed drift in either direction. Without them, it is zero.
    pub(crate) fn usual_drift(&self, rng: &mut ChaCha8Rng) -> i8 {
        let max = self.lease.map_or(0, percent);
        if max == 0 { 0 } else { *pick(rng, &[-max, 0, max]) }
    }

    /// Clamps the schedule's clock drifts to the lease's bound.
    pub(crate) fn within_leases(&self, mut schedule: Schedule) -> Schedule {
        let Some(lease) = self.lease else { return schedule };
        let max = percent(lease);
        for step in &mut schedule.steps {
            if let Aim::NodeFault { node_fault: NodeFault::Clock(Skew::Drift { percent }), .. } =
                &mut step.aim
            {
                *percent = (*percent).clamp(-max, max);
            }
        }
        schedule
    }
}

/// Converts thousandths to percent, rounding down.
fn percent(thousandths: u32) -> i8 {
    i8::try_from(thousandths / 10).unwrap_or(i8::MAX)
}

/// Generates settings with frequent snapshots, and a log so short that a brief outage requires a snapshot
/// transfer.
fn frequent_snapshots(rng: &mut ChaCha8Rng) -> (u64, u64, u64, usize) {
    let entries = *pick(rng, &[15, 40, 120]);
    let usual = *pick(rng, &[0, 5, 30]);
    let max = usual + *pick(rng, &[0, 10, 50]);
    (entries, usual, max, *pick(rng, &[400, 4 << 10, 64 << 10]))
}

/// Generates limits that a run can reach. For example, a restarted node may evict an old session, and a few
/// entries may exceed the limit on uncommitted bytes.
fn low_limits(nodes: u16, rng: &mut ChaCha8Rng) -> Limits {
    let nodes = usize::from(nodes);
    Limits {
        sessions: *pick(rng, &[nodes, 2 * nodes, replica::sessions::LIMIT]),
        uncommitted: *pick(rng, &[300, 2_000, 64 << 20]),
        value: *pick(rng, &[300, 3_000]),
    }
}

fn pick<'a, T>(rng: &mut ChaCha8Rng, choices: &'a [T]) -> &'a T {
    &choices[rng.random_range(0..choices.len())]
}

#[cfg(test)]
mod tests {
    use nemesis::{Step, Time, Who};
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn most_runs_have_snapshots_and_some_have_leases() {
        let drawn: Vec<SimSettings> =
            (0..400).map(|seed| SimSettings::draw(5, &mut ChaCha8Rng::seed_from_u64(seed))).collect();
        let share = |of: &dyn Fn(&SimSettings) -> bool| drawn.iter().filter(|drawn| of(drawn)).count();
        assert!((260..340).contains(&share(&|drawn| drawn.snapshots.is_some())));
        assert!((70..130).contains(&share(&|drawn| drawn.lease.is_some())));
    }

    /// Older replay files lack `wish`, the serialized name of `operator_requests`. It must default to `Any`.
    #[test]
    fn older_file_allows_all_operator_requests() {
        let settings = SimSettings { operator_interval: Some(Span::seconds(3)), ..SimSettings::plain() };
        let mut written = serde_json::to_value(&settings).unwrap();
        assert_eq!(written.get("wish"), None);
        assert_eq!(serde_json::from_value::<SimSettings>(written.clone()).unwrap(), settings);
        written["wish"] = "members".into();
        assert_eq!(
            serde_json::from_value::<SimSettings>(written).unwrap().operator_requests,
            OperatorRequest::Members
        );
    }

    #[test]
    fn clock_drift_stays_within_lease_bound() {
        let aim =
            |percent| Aim::NodeFault { who: Who::All, node_fault: NodeFault::Clock(Skew::Drift { percent }) };
        let at = |percent| Step::at(Time(0), Time(1), aim(percent));
        let schedule = || Schedule::from(vec![at(50), at(-50), at(3)]);
        let leased = SimSettings { lease: Some(150), ..SimSettings::plain() };
        assert_eq!(leased.within_leases(schedule()).steps, [at(15), at(-15), at(3)]);
        assert_eq!(SimSettings::plain().within_leases(schedule()).steps, schedule().steps);
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        assert!((0..50).map(|_| leased.usual_drift(&mut rng)).all(|drift| [-15, 0, 15].contains(&drift)));
        assert_eq!(SimSettings::plain().usual_drift(&mut rng), 0);
        assert_eq!(leased.for_schedule(&schedule()).lease, None, "the user's clock faults come first");
    }
}
