//! Advances the frontier (the set of possible search configurations) by one event of the history: an
//! invocation or an acknowledgement.

use std::ops::Range;

use smallvec::SmallVec;

use super::conditions;
use super::configs::{Config, Configs, Keep};
use super::open::{Open, Slot, Unanswered, bits, both, clear, set, with, without};
use super::routes::{Route, Routes};
use super::transitions::Transitions;
use super::used::{NONE_USED, UsedId, UsedSets};
use crate::engine::meter::{Meter, STRIDE, Stop};
use crate::engine::numbering::{ClassId, Op, StateId, States};
use crate::engine::setup::{Reductions, Setup};
use crate::evidence::certificate::small;
use crate::testing::Mutant;

/// The precision with which a sweep tracks unanswered ops.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Precision {
    /// Every unanswered op can be used once. The sweep finds a linearization if and only if one exists.
    Exact,
    /// Like `Exact`, but keeps only this many configurations with the same model state and applied open ops.
    /// Any linearization that the sweep finds is valid, but finding none proves nothing.
    Beam(usize),
    /// Unanswered ops can be used any number of times. Failure proves that there is no linearization, but
    /// success proves nothing.
    Relaxed,
}

/// A relaxed sweep gives up when unanswered ops lead to more states than this.
const MAX_RELAXED_STATES: usize = 256;

/// The number of interned model states and op classes, beyond an allowance for those in use, at which
/// `forget_obsolete` collects garbage.
const MAX_OBSOLETE: usize = 1 << 12;

/// The result of advancing the frontier past an op's acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    /// At least one configuration is consistent with the acknowledgement.
    Explained,
    /// No configuration is consistent with the acknowledgement.
    Stuck,
    /// There are more configurations than allowed.
    TooLarge,
}

/// A step of a trace: the op that took effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TraceStep {
    /// The beginning of the trace.
    Root,
    /// An acknowledged op, identified by its index.
    Span(u32),
    /// An op with an unknown outcome, identified by the index of its class in `Open::unanswered`.
    Unanswered(u32),
}

/// A tree of traces. Each node holds the index of its parent and the op that took effect.
pub(crate) type Nodes = Vec<(u32, TraceStep)>;

/// A cached bitset of the read-only ops whose results match a state. Valid while `at` equals
/// `Sweep::round`.
#[derive(Clone, Copy, Debug)]
struct Fits<const W: usize> {
    bits: [u64; W],
    /// The read-only ops whose results are impossible in the state.
    impossible: [u64; W],
    at: u64,
}

/// The frontier, with the caches and scratch buffers used to advance it.
pub(crate) struct Sweep<'a, const W: usize> {
    pub(crate) transitions: Transitions<'a>,
    pub(crate) used_sets: UsedSets<'a>,
    pub(crate) open: Open<W>,
    /// For each entry of `open.unanswered`, the indexes of its ops in invocation order.
    pub(crate) unanswered_spans: Vec<Vec<u32>>,
    pub(crate) now: Configs<'a, W>,
    /// The trace tree, or `None` if tracing is off.
    pub(crate) nodes: Option<Nodes>,
    /// The bytes charged to the memory budget for `nodes`.
    traced: usize,
    next: Configs<'a, W>,
    /// During an acknowledgement: configurations in which the acknowledged op has not taken effect yet.
    pending: Configs<'a, W>,
    routes: Routes<'a>,
    /// Scratch space for `find_routes`: the configurations that unanswered ops can reach.
    reached: Configs<'a, W>,
    /// For each state ID, the cached set of open read-only ops whose results match that state.
    fits: Vec<Fits<W>>,
    /// Incremented each time the frontier is rebuilt, which outdates the `fits` cache.
    round: u64,
    /// The bits that were assigned to an op since the previous round. Only these need updating in that
    /// round's `fits`.
    new_bits: [u64; W],
    precision: Precision,
    /// The maximum number of configurations.
    max_configs: usize,
    reductions: Reductions,
    mutant: Mutant,
    meter: &'a Meter,
    turn: usize,
    steps: u32,
}

impl<'a, const W: usize> Sweep<'a, W> {
    /// Creates a sweep with one configuration per initial state and no open ops.
    pub(crate) fn new(
        states: Box<dyn States + 'a>,
        meter: &'a Meter,
        setup: Setup,
        turn: usize,
        precision: Precision,
        max_configs: usize,
    ) -> Result<Sweep<'a, W>, Stop> {
        let mutant = setup.mutant;
        let alike = if let Precision::Beam(alike) = precision { alike } else { usize::MAX };
        let keep = Keep { dominance: setup.reductions.dominance, max: alike, mutant };
        let configs = || Configs::new(meter, keep);
        let (begin, _) = states.known();
        let mut sweep = Sweep {
            transitions: Transitions::new(states),
            used_sets: UsedSets::new(meter),
            open: Open::new(),
            unanswered_spans: Vec::new(),
            now: configs(),
            nodes: None,
            traced: 0,
            next: configs(),
            pending: configs(),
            routes: Routes::new(meter),
            // Always prune dominated configurations in `reached`, even if the setup disables dominance. Using
            // extra unanswered ops to reach the same state never helps.
            reached: Configs::new(meter, Keep { dominance: true, mutant: Mutant::None, ..keep }),
            fits: Vec::new(),
            round: 0,
            new_bits: [0; W],
            precision,
            max_configs,
            reductions: setup.reductions,
            mutant,
            meter,
            turn,
            steps: 0,
        };
        for state in 0..small(begin) {
            sweep.now.insert(Config { bits: [0; W], state, used: NONE_USED, node: 0 }, &sweep.used_sets)?;
        }
        Ok(sweep)
    }

    /// True if no op is in flight or has an unknown outcome. The frontier is then just a set of model states.
    pub(crate) fn is_idle(&self) -> bool {
        self.open.taken == [0; W] && self.open.unanswered.is_empty()
    }

    /// Garbage-collects the interned states and op classes that are no longer in use, once there are many.
    /// Must not be called while tracing.
    pub(crate) fn forget_obsolete(&mut self) -> Result<(), Stop> {
        let live = self.now.live() + self.open.slots.len() + self.open.unanswered.len();
        let (states, classes) = self.transitions.states.known();
        if states + classes < MAX_OBSOLETE + 8 * live {
            return Ok(());
        }
        let states = sorted(self.now.iter().map(|config| config.state).collect());
        let classes = sorted(self.open.classes().map(|class| *class).collect());
        self.transitions.retain(&states, &classes);
        let number =
            |list: &[u32], old| small(list.binary_search(&old).expect("it is among the retained ones"));
        self.next.clear();
        for config in self.now.iter() {
            self.next.insert(Config { state: number(&states, config.state), ..config }, &self.used_sets)?;
        }
        std::mem::swap(&mut self.now, &mut self.next);
        self.open.classes().for_each(|class| *class = number(&classes, *class));
        self.meter.release(self.fits.len() * size_of::<Fits<W>>());
        self.fits.clear();
        self.routes.forget();
        Ok(())
    }

    /// Restores the open ops of a checkpoint and clears the frontier. The caller inserts the configurations.
    pub(crate) fn resume(&mut self, open: Open<W>) {
        self.open = open;
        self.stop_tracing();
        self.new_bits = [u64::MAX; W];
        self.routes.forget();
        self.now.clear();
    }

    /// Drops the trace, and releases its memory.
    pub(crate) fn stop_tracing(&mut self) {
        self.nodes = None;
        self.meter.release(std::mem::take(&mut self.traced));
    }

    /// Processes an invocation.
    pub(crate) fn invoke(&mut self, number: u32, op: Op) -> Result<(), Stop> {
        let Op { class, is_open, only_looks } = op;
        let only_looks = only_looks && self.reductions.greedy;
        if is_open {
            if !only_looks {
                self.add_unanswered(number, class);
            }
            return Ok(());
        }
        // Find a free bit for the op. This can only fail while a history is still being recorded, because for
        // a complete history `W` is chosen from its maximum concurrency.
        let Some(word) = self.open.taken.iter().position(|&taken| taken != u64::MAX) else {
            return Err(Stop::out_of_memory());
        };
        let bit = 64 * word + self.open.taken[word].trailing_ones() as usize;
        let slot = Slot { span: number, class };
        if bit == self.open.slots.len() {
            self.open.slots.push(slot);
        } else {
            self.open.slots[bit] = slot;
        }
        set(&mut self.open.taken, bit);
        set(&mut self.new_bits, bit);
        if conditions::is_eager(only_looks, self.mutant) {
            set(&mut self.open.eager, bit);
        }
        Ok(())
    }

    /// Adds an op that will never be answered.
    fn add_unanswered(&mut self, number: u32, class: ClassId) {
        let known = self.open.unanswered.iter().position(|known| known.class == class);
        let place = known.filter(|_| self.reductions.classes).unwrap_or(self.open.unanswered.len());
        if place == self.open.unanswered.len() {
            self.open.unanswered.push(Unanswered { class, count: 0 });
        }
        let count = &mut self.open.unanswered[place].count;
        if place == self.unanswered_spans.len() {
            self.unanswered_spans.push(Vec::new());
        }
        // Record each op only once. The pass that reconstructs the linearization replays the same
        // invocations.
        if *count as usize == self.unanswered_spans[place].len() {
            self.unanswered_spans[place].push(number);
        }
        *count += 1;
        self.routes.forget();
    }

    /// Processes an acknowledgement. The frontier is unchanged if the result is `Stuck` or `TooLarge`.
    pub(crate) fn acknowledge(&mut self, number: u32) -> Result<Progress, Stop> {
        let acknowledged = self.open.bit(number).expect("only an invoked op is acknowledged");
        // Read-only ops have often taken effect in every configuration, so there is nothing to search for.
        if !self.now.clear_if_common(acknowledged) {
            let progress = self.rebuild_frontier(acknowledged)?;
            if progress != Progress::Explained {
                return Ok(progress);
            }
        }
        clear(&mut self.open.taken, acknowledged);
        clear(&mut self.open.eager, acknowledged);
        Ok(Progress::Explained)
    }

    /// Replaces the frontier with the configurations in which the op with this bit has taken effect.
    fn rebuild_frontier(&mut self, acknowledged: usize) -> Result<Progress, Stop> {
        self.round += 1;
        let read_only = conditions::read_only(self.open.eager, self.mutant);
        self.next.reset(read_only);
        self.pending.reset(read_only);
        for at in 0..self.now.len() {
            if let Some(config) = self.now.get(at) {
                self.add(acknowledged, config)?;
            }
        }
        let mut at = 0;
        while at < self.pending.len() {
            self.check_budget()?;
            if let Some(config) = self.pending.get(at) {
                self.apply_open_ops(acknowledged, config)?;
            }
            at += 1;
            if self.pending.len() + self.next.live() > self.max_configs {
                return Ok(Progress::TooLarge);
            }
        }
        if self.next.live() == 0 {
            return Ok(Progress::Stuck);
        }
        self.new_bits = [0; W];
        std::mem::swap(&mut self.now, &mut self.next);
        Ok(Progress::Explained)
    }

    /// Adds the successors of `from`, trying each open op as the next to take effect.
    fn apply_open_ops(&mut self, acknowledged: usize, from: Config<W>) -> Result<(), Stop> {
        let impossible = self.fits(from.state)?.impossible;
        for bit in bits(without(self.waiting(&from), impossible)) {
            let slot = self.open.slots[bit];
            for &state in &self.transitions.next(from.state, slot.class)? {
                let node = self.node(from.node, TraceStep::Span(slot.span));
                self.add(acknowledged, Config { bits: with(from.bits, bit), state, node, ..from })?;
            }
        }
        if self.open.unanswered.is_empty() {
            Ok(())
        } else if self.reductions.lazy {
            self.use_unanswered_lazily(acknowledged, from)
        } else {
            self.use_unanswered(acknowledged, from)
        }
    }

    /// Returns the bitset of open ops that have not taken effect in `config`.
    fn waiting(&self, config: &Config<W>) -> [u64; W] {
        without(self.open.taken, config.bits)
    }

    /// Adds the successors of `from`, trying each unanswered op as the next to take effect.
    fn use_unanswered(&mut self, acknowledged: usize, from: Config<W>) -> Result<(), Stop> {
        for class in 0..self.open.unanswered.len() {
            for next in self.after_one_more(class, from)? {
                let node = self.node(from.node, TraceStep::Unanswered(small(class)));
                self.add(acknowledged, Config { node, ..next })?;
            }
        }
        Ok(())
    }

    /// Adds the successors of `from` that apply a sequence (a route) of unanswered ops and then an op with a
    /// known result. Skips states that the final op can reach without the route.
    fn use_unanswered_lazily(&mut self, acknowledged: usize, from: Config<W>) -> Result<(), Stop> {
        let routes = match self.routes.known(from.state, from.used) {
            Some(known) => known,
            None => self.find_routes(from)?,
        };
        for bit in bits(self.waiting(&from)) {
            let slot = self.open.slots[bit];
            let without = self.transitions.next(from.state, slot.class)?;
            for number in routes.clone() {
                let route = self.routes.get(number);
                for state in self.transitions.next(route.state, slot.class)? {
                    if !without.contains(&state) {
                        let node = self.trace_route(from.node, route);
                        let node = self.node(node, TraceStep::Span(slot.span));
                        let (bits, used) = (with(from.bits, bit), route.used);
                        self.add(acknowledged, Config { bits, state, used, node })?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Finds and caches the sequences of unanswered ops (routes) that can be applied to `from`. Returns their
    /// index range in `self.routes`.
    fn find_routes(&mut self, from: Config<W>) -> Result<Range<u32>, Stop> {
        let first = self.routes.begin();
        let mut last_steps: Vec<(Option<u32>, u32)> = Vec::new();
        self.reached.clear();
        self.reached.insert(Config { bits: [0; W], ..from }, &self.used_sets)?;
        let mut at = 0;
        while at < self.reached.len() {
            self.check_budget()?;
            let here = self.reached.get(at);
            at += 1;
            // Limit the states of a relaxed sweep. It may reuse ops, so it could repeat an append forever and
            // reach a new state each time.
            if self.precision == Precision::Relaxed && at > MAX_RELAXED_STATES {
                return Err(Stop::out_of_memory());
            }
            let Some(here) = here else { continue };
            let mut via = None;
            if at > 1 {
                let (via_before, class) = last_steps[here.node as usize];
                let route = Route { state: here.state, used: here.used, class, via: via_before };
                via = Some(self.routes.push(route)?);
                if !conditions::continues_route(self.mutant) {
                    continue;
                }
            }
            for class in 0..self.open.unanswered.len() {
                for next in self.after_one_more(class, here)? {
                    let node = small(last_steps.len());
                    if self.reached.insert(Config { node, ..next }, &self.used_sets)? {
                        last_steps.push((via, small(class)));
                    }
                }
            }
        }
        Ok(self.routes.end(from.state, from.used, first))
    }

    /// Adds the steps of a route to the trace.
    fn trace_route(&mut self, mut node: u32, route: Route) -> u32 {
        if self.nodes.is_some() {
            let mut steps: SmallVec<u32, 8> = self.routes.steps(route).collect();
            while let Some(class) = steps.pop() {
                node = self.node(node, TraceStep::Unanswered(class));
            }
        }
        node
    }

    /// Returns the configurations after one more unanswered op of this class. The list is empty if all such
    /// ops have been used, or if the op can't change the state.
    fn after_one_more(&mut self, class: usize, from: Config<W>) -> Result<SmallVec<Config<W>, 1>, Stop> {
        let mut next = SmallVec::new();
        let number = small(class);
        let of = self.open.unanswered[class];
        let exact = conditions::counts_used(self.precision, self.mutant);
        if exact && !conditions::is_left(self.used_sets.count(from.used, number), of.count, self.mutant) {
            return Ok(next);
        }
        for state in self.transitions.next(from.state, of.class)? {
            if state != from.state {
                let used: UsedId = if exact { self.used_sets.and(from.used, number)? } else { from.used };
                next.push(Config { state, used, ..from });
            }
        }
        Ok(next)
    }

    /// Adds a configuration to `next` if the acknowledged op has taken effect in it, and to `pending`
    /// otherwise.
    fn add(&mut self, op: usize, mut config: Config<W>) -> Result<(), Stop> {
        self.apply_read_only(&mut config)?;
        let word = &mut config.bits[op / 64];
        if let Some(left) = conditions::acknowledge(*word, 1 << (op % 64), self.mutant) {
            *word = left;
            self.next.insert(config, &self.used_sets)?;
        } else {
            self.pending.insert(config, &self.used_sets)?;
        }
        Ok(())
    }

    /// Applies the read-only ops whose results match the configuration's state.
    fn apply_read_only(&mut self, config: &mut Config<W>) -> Result<(), Stop> {
        let fits = self.fits(config.state)?.bits;
        if self.nodes.is_some() {
            for bit in bits(without(fits, config.bits)) {
                config.node = self.node(config.node, TraceStep::Span(self.open.slots[bit].span));
            }
        }
        for (bits, fits) in config.bits.iter_mut().zip(fits) {
            *bits |= fits;
        }
        Ok(())
    }

    /// Returns the read-only ops whose results match `state`. The bitset is cached for this round.
    #[inline]
    fn fits(&mut self, state: StateId) -> Result<Fits<W>, Stop> {
        match self.fits.get(state as usize) {
            Some(fits) if fits.at == self.round => Ok(*fits),
            _ => self.compute_fits(state),
        }
    }

    #[inline(never)]
    fn compute_fits(&mut self, state: StateId) -> Result<Fits<W>, Stop> {
        let place = state as usize;
        if place >= self.fits.len() {
            let more = place + 1 + self.fits.len() / 2;
            self.meter.charge((more - self.fits.len()) * size_of::<Fits<W>>())?;
            self.fits.resize(more, Fits { bits: [0; W], impossible: [0; W], at: u64::MAX });
        }
        let old = self.fits[place];
        let known = if old.at == self.round - 1 { without(self.open.eager, self.new_bits) } else { [0; W] };
        let mut fits =
            Fits { bits: both(old.bits, known), impossible: both(old.impossible, known), at: self.round };
        for bit in bits(without(self.open.eager, known)) {
            // An op that only refines a partly unknown state is in neither set, and is applied like a write.
            let next = self.transitions.next(state, self.open.slots[bit].class)?;
            if next.is_empty() {
                set(&mut fits.impossible, bit);
            } else if next.contains(&state) {
                set(&mut fits.bits, bit);
            }
        }
        self.fits[place] = fits;
        Ok(fits)
    }

    #[inline]
    fn node(&mut self, before: u32, step: TraceStep) -> u32 {
        let Some(nodes) = &mut self.nodes else { return 0 };
        if nodes.len() == nodes.capacity() {
            let more = nodes.capacity().max(16);
            if self.meter.charge(more * size_of::<(u32, TraceStep)>()).is_err() {
                // The sweep can still find a violation without a trace.
                self.stop_tracing();
                return 0;
            }
            self.traced += more * size_of::<(u32, TraceStep)>();
            nodes.reserve_exact(more);
        }
        nodes.push((before, step));
        small(nodes.len() - 1)
    }

    /// Checks the budget every [`STRIDE`] steps, because reading the clock costs more than a step.
    fn check_budget(&mut self) -> Result<(), Stop> {
        self.steps = self.steps.wrapping_add(1);
        if self.steps % STRIDE == 1 { self.meter.check(self.turn) } else { Ok(()) }
    }

    /// Saves up to `max` of the frontier's model states, for the report of a violation.
    pub(crate) fn report(&self, max: usize) {
        let mut states: Vec<StateId> = Vec::new();
        for config in self.now.iter() {
            if states.len() < max && !states.contains(&config.state) {
                states.push(config.state);
            }
        }
        self.transitions.states.report(&states);
    }
}

fn sorted(mut numbers: Vec<u32>) -> Vec<u32> {
    numbers.sort_unstable();
    numbers.dedup();
    numbers
}

impl<const W: usize> Drop for Sweep<'_, W> {
    fn drop(&mut self) {
        self.meter.release(self.traced + self.fits.len() * size_of::<Fits<W>>());
    }
}
