//! Whether clients have noticed a fault.
//!
//! Some faults leave no trace of their own: a user's command may do nothing, and a paused database may be one
//! that nothing uses. Errors alone are no evidence either, since some services return them all the time. So
//! the ops during the fault are compared with the latest calm ones, and clearly more of them must have
//! failed, or been slow.

use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{NodeId, Nodes, Time};

use super::op_log::{LoggedOp, OpLog, Phase};

/// How many calm ops are compared.
const CALM_OPS: usize = 10_000;
/// A busy machine can delay any op this long.
const SHORTEST_DELAY: Duration = Duration::from_millis(300);
/// An op is slow if it takes this many times as long as the median of calm ones.
const SLOWDOWN: u32 = 4;
/// Equal rates give a G statistic this large less than once in a thousand times.
const SIGNIFICANT: f64 = 12.0;

/// What an op looks like to its client.
struct Sample {
    node: NodeId,
    latency: Duration,
    is_error: bool,
    /// The number of ops that it stands for.
    count: usize,
}

type HasSymptom<'a> = &'a dyn Fn(&Sample) -> bool;

/// How many of some ops show a symptom.
#[derive(Clone, Copy)]
struct Share {
    with_symptom: usize,
    all: usize,
}

/// How the ops since `began` differ from calm ones, if they clearly do. `open` has the node and the age of
/// each open op.
pub(crate) fn symptom(
    log: &OpLog,
    open: &[(NodeId, Duration)],
    began: Time,
    nodes: &Nodes,
) -> Option<String> {
    // Collect both groups. An open op tells nothing until it is slow.
    let (before, since) = log.split_at(began);
    let refusals = log.refusals();
    let sample = |op: &LoggedOp| Sample {
        node: op.node,
        latency: op.latency(),
        is_error: !refusals.is_served(op),
        count: op.count as usize,
    };
    let calm =
        before.iter().rev().filter(|op| op.phase == Phase::Calm).take(CALM_OPS).map(sample).collect_vec();
    let median = calm.iter().map(|op| op.latency).sorted().nth(calm.len() / 2)?;
    let limit = SHORTEST_DELAY.max(median * SLOWDOWN);
    let hanging = open.iter().filter(|(_, age)| *age > limit);
    let hanging = hanging.map(|&(node, latency)| Sample { node, latency, is_error: false, count: 1 });
    let during = since.iter().map(sample).chain(hanging).collect_vec();

    // Many ops at healthy nodes can hide a few at the nodes of the fault, so those are also compared alone.
    let slow = format!("took more than {} ms", limit.as_millis());
    let symptoms: [(&str, HasSymptom<'_>); 2] =
        [("ended with an error", &|op| op.is_error), (&slow, &|op| op.latency > limit)];
    for (only, place) in [(None, ""), (Some(nodes), " at its nodes")] {
        for (what, has_symptom) in symptoms {
            let share = |ops: &[Sample]| {
                let compared = ops.iter().filter(|op| only.is_none_or(|nodes| nodes.contains(&op.node)));
                let with_symptom = compared.clone().filter(|op| has_symptom(op)).map(|op| op.count).sum();
                Share { with_symptom, all: compared.map(|op| op.count).sum() }
            };
            let now = share(&during);
            let usual = share(&calm);
            if now.is_clearly_above(usual) {
                return Some(format!(
                    "{} of {} ops{place} {what}, compared with {} of {} without faults",
                    now.with_symptom, now.all, usual.with_symptom, usual.all
                ));
            }
        }
    }
    None
}

impl Share {
    /// The G-test for two proportions.
    fn is_clearly_above(self, other: Share) -> bool {
        let both = Share { with_symptom: self.with_symptom + other.with_symptom, all: self.all + other.all };
        let g = 2.0 * (self.log_likelihood() + other.log_likelihood() - both.log_likelihood());
        self.with_symptom * other.all > other.with_symptom * self.all && g >= SIGNIFICANT
    }

    /// The logarithm of the probability of these ops, at the rate that fits them best.
    #[expect(clippy::cast_precision_loss, reason = "a run has far fewer than 2^52 ops")]
    fn log_likelihood(self) -> f64 {
        let counts = [self.with_symptom, self.all - self.with_symptom];
        let counts = counts.into_iter().filter(|count| *count > 0).map(|count| count as f64);
        counts.map(|count| count * (count / self.all as f64).ln()).sum()
    }
}
