//! Decides whether clients noticed a fault.
//!
//! Injecting a fault doesn't prove that it mattered: a custom command may do nothing, and a paused database
//! may be unused. Errors alone are no evidence either, because some services return them all the time. So the
//! ops during the fault are compared with recent fault-free ops, and significantly more of them must have
//! failed or been slow.

use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{NodeId, Nodes, Time};

use super::op_log::{LoggedOp, OpLog, Phase};

/// The maximum number of recent fault-free ops to use as the baseline.
const MAX_BASELINE_OPS: usize = 10_000;
/// An op must take longer than this to count as slow, because a busy machine can cause shorter delays.
const MIN_SLOW_LATENCY: Duration = Duration::from_millis(300);
/// An op is slow if its latency exceeds the fault-free median by this factor.
const SLOWDOWN: u32 = 4;
/// The significance threshold for the G-test, which corresponds to p < 0.001.
const SIGNIFICANT: f64 = 12.0;

/// The latency and outcome of an op.
struct Sample {
    node: NodeId,
    latency: Duration,
    is_error: bool,
    /// The number of ops that this sample represents, which exceeds 1 for merged log entries.
    count: usize,
}

type HasSymptom<'a> = &'a dyn Fn(&Sample) -> bool;

/// The proportion of ops that show a symptom, such as an error.
#[derive(Clone, Copy)]
struct Share {
    with_symptom: usize,
    all: usize,
}

/// Describes how the ops since `began` were significantly slower or less successful than fault-free ops, if
/// they were. `open` has the node and age of each in-flight op, and `nodes` are the fault's targets.
pub(crate) fn symptom(
    log: &OpLog,
    open: &[(NodeId, Duration)],
    began: Time,
    nodes: &Nodes,
) -> Option<String> {
    // Collect the baseline and the ops during the fault. Include an in-flight op only if it is already slow.
    let (before, since) = log.split_at(began);
    let rejections = log.rejections();
    let sample = |op: &LoggedOp| Sample {
        node: op.node,
        latency: op.latency(),
        is_error: !rejections.is_served(op),
        count: op.count as usize,
    };
    let calm = before
        .iter()
        .rev()
        .filter(|op| op.phase == Phase::Calm)
        .take(MAX_BASELINE_OPS)
        .map(sample)
        .collect_vec();
    let median = calm.iter().map(|op| op.latency).sorted().nth(calm.len() / 2)?;
    let limit = MIN_SLOW_LATENCY.max(median * SLOWDOWN);
    let hanging = open.iter().filter(|(_, age)| *age > limit);
    let hanging = hanging.map(|&(node, latency)| Sample { node, latency, is_error: false, count: 1 });
    let during = since.iter().map(sample).chain(hanging).collect_vec();

    // Compare all ops, and then only those at the targeted nodes, where the ops at healthy nodes can't drown
    // out a symptom.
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
    /// True if this proportion is significantly higher than `other`, according to a G-test.
    fn is_clearly_above(self, other: Share) -> bool {
        let both = Share { with_symptom: self.with_symptom + other.with_symptom, all: self.all + other.all };
        let g = 2.0 * (self.log_likelihood() + other.log_likelihood() - both.log_likelihood());
        self.with_symptom * other.all > other.with_symptom * self.all && g >= SIGNIFICANT
    }

    /// Returns the binomial log-likelihood of these counts at their observed rate.
    #[expect(clippy::cast_precision_loss, reason = "a run has far fewer than 2^52 ops")]
    fn log_likelihood(self) -> f64 {
        let counts = [self.with_symptom, self.all - self.with_symptom];
        let counts = counts.into_iter().filter(|count| *count > 0).map(|count| count as f64);
        counts.map(|count| count * (count / self.all as f64).ln()).sum()
    }
}
