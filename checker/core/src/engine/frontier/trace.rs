//! Runs the frontier search over a whole history, and reconstructs a linearization if there is one.

use rustc_hash::FxHashMap;

use super::configs::Config;
use super::open::Open;
use super::settled::Settled;
use super::sweep::{Precision, Progress, Sweep, TraceStep};
use crate::engine::events::Event;
use crate::engine::meter::{Reserved, Stop};
use crate::engine::{MAX_REPORTED_STATES, Problem};
use crate::evidence::certificate::small;

/// The number of configurations above which a limited sweep gives up, so that the caller can try other
/// searches.
const LARGE_FRONTIER: usize = 1 << 12;

/// The result of a sweep.
pub(crate) enum Swept {
    /// A linearization of the ops.
    Order(Vec<u32>),
    /// The frontier became empty at the response of the op with this index. Except with `Precision::Relaxed`,
    /// the sweep has saved some of the preceding model states for the report.
    Stuck(u32),
    /// The sweep was inconclusive: the frontier grew too large, or a relaxed sweep found no contradiction.
    TooLarge,
}

/// A snapshot from which a sweep can resume.
struct Checkpoint<const W: usize> {
    /// The index of the next event to process.
    next: usize,
    open: Open<W>,
    configs: Vec<Config<W>>,
}

/// Sweeps over the history. If `limited`, gives up where the frontier grows too large.
pub(crate) fn sweep<const W: usize>(
    problem: &Problem<'_>,
    precision: Precision,
    limited: bool,
) -> Result<Swept, Stop> {
    let Problem { events, data_type, setup, meter, turn, .. } = *problem;
    let max_configs = if limited { LARGE_FRONTIER } else { usize::MAX };
    let states = data_type.begin(meter)?;
    let mut sweep = Sweep::<W>::new(states, meter, setup, turn, precision, max_configs)?;
    // Skip checkpoints and tracing in a relaxed sweep. It may use an op twice, so it can't produce a
    // linearization.
    let traces = precision != Precision::Relaxed;
    // Without a limit on the frontier, a single event could fill the memory with trace nodes.
    if traces && limited {
        sweep.nodes = Some(vec![(0, TraceStep::Root)]);
    }
    let mut settled = Settled::default();
    let interval = (2 * problem.ops.len()).isqrt().max(1);
    let mut checkpoints = Vec::new();
    let mut reserved = Reserved::none(meter);
    for (next, event) in events.iter().enumerate() {
        if traces && next.is_multiple_of(interval) {
            checkpoints.push(Checkpoint::new(&sweep, next, &mut reserved)?);
        }
        match apply(&mut sweep, problem, *event)? {
            Progress::Explained => settled.trim(&mut sweep),
            Progress::TooLarge => return Ok(Swept::TooLarge),
            Progress::Stuck => {
                let (Event::Invoked(op) | Event::Acknowledged(op)) = *event;
                if traces {
                    sweep.report(MAX_REPORTED_STATES);
                }
                return Ok(Swept::Stuck(op));
            }
        }
    }
    if let Some(steps) = settled.finish(&sweep) {
        return Ok(Swept::Order(spans_of(&steps, &sweep.unanswered_spans)));
    }
    if traces { order(sweep, problem, &checkpoints).map(Swept::Order) } else { Ok(Swept::TooLarge) }
}

impl<const W: usize> Checkpoint<W> {
    fn new(sweep: &Sweep<'_, W>, next: usize, reserved: &mut Reserved<'_>) -> Result<Checkpoint<W>, Stop> {
        reserved.charge(sweep.now.live() * size_of::<Config<W>>() + sweep.open.bytes())?;
        let mut configs = Vec::with_capacity(sweep.now.live());
        configs.extend(sweep.now.iter());
        Ok(Checkpoint { next, open: sweep.open.clone(), configs })
    }
}

/// Applies one event to the frontier.
fn apply<const W: usize>(
    sweep: &mut Sweep<'_, W>,
    problem: &Problem<'_>,
    event: Event,
) -> Result<Progress, Stop> {
    match event {
        Event::Invoked(op) => {
            sweep.invoke(op, problem.ops[op as usize])?;
            Ok(Progress::Explained)
        }
        Event::Acknowledged(op) => sweep.acknowledge(op),
    }
}

/// Reconstructs a linearization after a successful sweep. Replays the segments between checkpoints from last
/// to first, and follows one final configuration back to the start.
fn order<const W: usize>(
    mut sweep: Sweep<'_, W>,
    problem: &Problem<'_>,
    checkpoints: &[Checkpoint<W>],
) -> Result<Vec<u32>, Stop> {
    let mut steps = Vec::new();
    let mut target: Option<Config<W>> = None;
    let mut end = problem.events.len();
    for checkpoint in checkpoints.iter().rev() {
        restore(&mut sweep, checkpoint)?;
        for event in &problem.events[checkpoint.next..end] {
            let moved = apply(&mut sweep, problem, *event)?;
            assert_eq!(moved, Progress::Explained, "the second pass gets as far as the first");
        }
        end = checkpoint.next;
        let same = |config: &Config<W>| {
            target.is_none_or(|target| Config { node: config.node, ..target } == *config)
        };
        let mut node = sweep.now.iter().find(same).expect("both passes keep the same configurations").node;
        let nodes = sweep.nodes.take().ok_or_else(Stop::out_of_memory)?;
        while nodes[node as usize].1 != TraceStep::Root {
            steps.push(nodes[node as usize].1);
            node = nodes[node as usize].0;
        }
        target = Some(checkpoint.configs[node as usize]);
    }
    steps.reverse();
    Ok(spans_of(&steps, &sweep.unanswered_spans))
}

/// Sets a sweep to a checkpoint. Each of its configurations becomes the root of a trace.
fn restore<const W: usize>(sweep: &mut Sweep<'_, W>, checkpoint: &Checkpoint<W>) -> Result<(), Stop> {
    sweep.resume(checkpoint.open.clone());
    sweep.nodes = Some(checkpoint.configs.iter().map(|_| (0, TraceStep::Root)).collect());
    for (number, config) in checkpoint.configs.iter().enumerate() {
        sweep.now.insert(Config { node: small(number), ..*config }, &sweep.used_sets)?;
    }
    Ok(())
}

/// Converts trace steps to span indexes. The unanswered ops of a class are used in invocation order.
fn spans_of(steps: &[TraceStep], unanswered_spans: &[Vec<u32>]) -> Vec<u32> {
    let mut used: FxHashMap<u32, usize> = FxHashMap::default();
    let span = |step: &TraceStep| match *step {
        TraceStep::Root => unreachable!("a trace ends at its root"),
        TraceStep::Span(span) => span,
        TraceStep::Unanswered(class) => {
            let next = used.entry(class).or_default();
            *next += 1;
            unanswered_spans[class as usize][*next - 1]
        }
    };
    steps.iter().map(span).collect()
}
