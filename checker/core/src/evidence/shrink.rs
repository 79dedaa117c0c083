//! Reduces a non-linearizable prefix to a few ops that contradict each other.
//!
//! A prefix of a thousand ops is unreadable, and most of its ops are irrelevant. They can't simply be
//! removed, because a correct history may look invalid without one of its writes. Instead, the prefix is
//! *weakened* in two ways that never rule out a linearization:
//!
//! - Ignoring an op's result. The op may then take effect at any time after its invocation, or never. The ops
//!   whose results are kept are called *needed*. If there is still no linearization, they contradict each
//!   other regardless of the other results.
//! - Ignoring the history before some line. Ops that completed earlier are removed, ops in flight may or may
//!   not take effect, and the key may start in any state that the earlier ops could have produced.
//!
//! Ignoring more results can only make a linearization easier to find, so divide and conquer finds a minimal
//! set (`QuickXplain`, Junker 2004). If one half of the results is contradictory by itself, drop the other
//! half. Otherwise, reduce each half in turn while keeping the other. For `k` needed ops among `n`, this
//! takes about `k · log n` tests.
//!
//! There may be several minimal sets. We prefer the ops that the data type's explanation names, so that the
//! sentence and the diagram agree, and then the ops that completed last.
//!
//! Five starting points are tried, the cheapest first:
//!
//! 1. the ops that the explanation names, in the whole prefix;
//! 2. the same ops, ignoring what came before one of them began;
//! 3. the contradiction that a rule or a precheck has found, which needs no test; if it is long, 4 comes
//!    first;
//! 4. the shortest contradictory suffix, which is found by searching backwards, so that the cost depends on
//!    its length and not on the length of the history;
//! 5. all ops of the prefix.
//!
//! Once the budget runs out, every remaining test assumes that a linearization may exist. The result is still
//! a contradiction, but may not be minimal.

use std::cell::Cell;
use std::time::Duration;

use crate::engine::meter::Meter;
use crate::engine::rules::{Precheck, Rule, Ruling};
use crate::engine::setup::Setup;
use crate::engine::{self, Found, Task};
use crate::evidence::explain::Refuted;
use crate::interface::Model;
use crate::span::Span;
use crate::testing::Mutant;

/// Ops whose results contradict each other, regardless of the other results in their prefix.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Contradiction {
    /// The ops whose results form the contradiction, as ascending indexes into [`Refuted::spans`].
    pub(crate) needed: Vec<usize>,
    /// If set, the contradiction doesn't depend on the history before this line.
    pub(crate) since: Option<u64>,
    /// True if ignoring any one of the results is known to remove the contradiction.
    pub(crate) minimal: bool,
}

/// The minimum time limit for the reduction, even if the check was fast or has used up its own limit.
const MIN_TIME: Duration = Duration::from_secs(1);

/// Each linearizability test may use `1 / TEST_SHARE` of the reduction's remaining time, so that a hard test
/// leaves time for others.
const TEST_SHARE: u32 = 4;

/// The reduction gives up once the contradiction is known to need more than this many ops, because the result
/// would be unreadable.
pub const MAX_NEEDED: usize = 64;

/// The state of reducing one non-linearizable prefix to a few ops. It holds only the ops' intervals, and
/// calls the model through `tests`.
pub(crate) struct Shrink<'s> {
    lines: Vec<Lines>,
    /// The op whose acknowledgement ends the prefix.
    culprit: usize,
    tests: &'s dyn Tests,
    setup: Setup,
    meter: Meter,
    /// True if a linearizability test was skipped or ran out of budget since the last call to
    /// [`Shrink::reduced`]. The result may then not be minimal.
    gave_up: Cell<bool>,
    /// The number of ops found so far that the contradiction needs.
    known_needed: Cell<usize>,
}

/// The invocation and completion lines of an op.
#[derive(Clone, Copy)]
struct Lines {
    from: u64,
    end: u64,
    failed: bool,
}

/// The part of the history that a linearizability test covers: the whole prefix, or only the part from line
/// `since` on.
#[derive(Clone)]
struct Scope {
    /// Ascending indexes into [`Refuted::spans`].
    ops: Vec<usize>,
    since: Option<u64>,
}

/// An op's index, and whether a linearization must match its result. If the flag is false, the op's outcome
/// is treated as unknown.
type Weakened = (usize, bool);

/// The model-specific operations that the reduction needs.
trait Tests {
    /// True if the model can list the possible states at line `since`.
    fn can_begin(&self, since: u64) -> bool;

    /// Returns the indexes of `ops`, without the unanswered ops that can't affect linearizability.
    fn thinned(&self, ops: &[Weakened]) -> Vec<usize>;

    /// Tests whether these ops have no linearization. Returns `None` if the budget runs out.
    fn has_no_order(&self, ops: &[Weakened], since: Option<u64>, meter: &Meter) -> Option<bool>;
}

/// The rules, precheck and search settings that a checker uses.
pub(crate) struct Methods<M: Model + 'static> {
    pub(crate) rules: &'static [Rule<M>],
    pub(crate) precheck: Option<&'static Precheck<M>>,
    pub(crate) setup: Setup,
}

/// Reduces a prefix to as small a contradiction as it can find. Tries the ops in `named` first, and then the
/// `known` contradiction.
///
/// The time limit is twice the check's elapsed time, capped by the remaining budget, but at least a second.
pub(crate) fn smallest<M: Model>(
    refuted: &Refuted<'_, M>,
    methods: Methods<M>,
    meter: &Meter,
    named: &[usize],
    known: Option<Contradiction>,
) -> Contradiction {
    let setup = methods.setup;
    let tests = Tester { refuted, methods, resumed: refuted.model.resumed() };
    let lines =
        |span: &Span<'_, M::Op>| Lines { from: span.from(), end: span.end(), failed: span.attempt.failed() };
    let shrink = Shrink {
        lines: refuted.spans.iter().map(lines).collect(),
        culprit: refuted.culprit,
        tests: &tests,
        setup,
        meter: meter.part(meter.elapsed() * 2).with_at_least(MIN_TIME),
        gave_up: Cell::new(false),
        known_needed: Cell::new(0),
    };
    shrink.smallest(named, known)
}

impl Shrink<'_> {
    fn smallest(&self, named: &[usize], known: Option<Contradiction>) -> Contradiction {
        let whole = self.whole();
        let hinted: Vec<usize> = named.iter().copied().filter(|&op| self.answered(op)).collect();
        if self.contradicts(&whole, &hinted) {
            return self.reduced(whole, hinted);
        }
        if let Some(scope) = self.latest_with(&hinted) {
            let candidates = self.preferred(self.candidates(&scope), &hinted);
            let named = candidates.into_iter().filter(|op| hinted.contains(op)).collect();
            return self.reduced(scope, named);
        }
        // Start from the `known` contradiction only if it is short. Otherwise, look for a contradictory
        // suffix first, because a long contradiction usually contains a short one near its end.
        let is_short = known.as_ref().is_some_and(|known| known.needed.len() <= MAX_NEEDED);
        let latest = if is_short { None } else { self.latest() };
        let start = match (latest, known) {
            (Some(scope), _) => Some((self.candidates(&scope), scope)),
            (None, Some(Contradiction { needed, since, .. })) => {
                Some((needed, since.map_or_else(|| self.whole(), |since| self.after(since))))
            }
            (None, None) => None,
        };
        if let Some((candidates, scope)) = start {
            let candidates = self.preferred(candidates, &hinted);
            let found = self.reduced(scope, candidates);
            // The contradiction may have been reduced in a suffix, whose initial state is unknown. If it also
            // holds in the whole prefix, reduce it again there, where fewer results may be enough.
            return if found.since.is_some() && self.contradicts(&whole, &found.needed) {
                self.reduced(whole, found.needed)
            } else {
                found
            };
        }
        let candidates = self.preferred(self.candidates(&whole), &hinted);
        self.reduced(whole, candidates)
    }

    // --- scopes -----------------------------------------------------------------------------------

    fn answered(&self, op: usize) -> bool {
        self.lines[op].end != u64::MAX
    }

    fn whole(&self) -> Scope {
        let happened = (0..self.lines.len()).filter(|&op| !self.lines[op].failed);
        Scope { ops: happened.collect(), since: None }
    }

    /// Returns the scope of the ops that ended after line `since`, including the ops in flight at that line.
    fn after(&self, since: u64) -> Scope {
        let mut scope = self.whole();
        scope.ops.retain(|&op| self.lines[op].end > since);
        if self.setup.mutant.is(Mutant::ShrinkDropsOpsInFlight) {
            scope.ops.retain(|&op| self.lines[op].from >= since);
        }
        scope.since = Some(since);
        scope
    }

    /// Returns the ops whose results may be needed: the acknowledged ops invoked at or after the scope's
    /// start.
    fn candidates(&self, scope: &Scope) -> Vec<usize> {
        let since = scope.since.unwrap_or(0);
        let counts = |&op: &usize| self.answered(op) && self.lines[op].from >= since;
        scope.ops.iter().copied().filter(counts).collect()
    }

    /// Sorts candidates by preference: those in `hinted`, then those that ended last.
    fn preferred(&self, mut candidates: Vec<usize>, hinted: &[usize]) -> Vec<usize> {
        candidates.sort_by_key(|op| (!hinted.contains(op), std::cmp::Reverse(self.lines[*op].end)));
        candidates
    }

    /// Returns the shortest suffix that starts at the invocation of one of `ops`, and in which the results of
    /// the remaining `ops` still contradict each other.
    fn latest_with(&self, ops: &[usize]) -> Option<Scope> {
        let mut starts: Vec<u64> = ops.iter().map(|&op| self.lines[op].from).collect();
        starts.sort_unstable();
        if !self.tests.can_begin(*starts.first()?) {
            return None;
        }
        starts.into_iter().rev().map(|start| self.after(start)).find(|scope| {
            let mut named = self.candidates(scope);
            named.retain(|op| ops.contains(op));
            self.contradicts(scope, &named)
        })
    }

    /// Finds the shortest suffix that still has no linearization. Returns `None` if it finds none that is
    /// shorter than the whole prefix.
    fn latest(&self) -> Option<Scope> {
        let starts = self.candidates(&self.whole());
        // The scope must include the culprit, because the prefix is linearizable without its result.
        let ending = starts.iter().rposition(|&op| op == self.culprit)?;
        let start = |last: usize| self.lines[starts[starts.len() - last]].from;
        let scope = |last: usize| self.after(start(last));
        let holds = |last: usize| {
            let scope = scope(last);
            self.contradicts(&scope, &self.candidates(&scope))
        };
        let mut enough = starts.len() - ending;
        let mut too_few = enough - 1;
        if !self.tests.can_begin(start(enough)) {
            return None;
        }
        while enough < starts.len() && !holds(enough) {
            too_few = enough;
            enough = starts.len().min(enough * 2);
        }
        while too_few + 1 < enough {
            let middle = too_few.midpoint(enough);
            if holds(middle) { enough = middle } else { too_few = middle }
        }
        (enough < starts.len()).then(|| scope(enough))
    }

    // --- minimal sets of results --------------------------------------------------------------------

    /// Reduces `candidates` to a minimal contradiction. They must contradict each other and be sorted by
    /// preference.
    fn reduced(&self, mut scope: Scope, candidates: Vec<usize>) -> Contradiction {
        let since = scope.since;
        self.gave_up.set(false);
        self.known_needed.set(0);
        let some = self.shortened(&mut scope, candidates);
        let mut needed = self.needed(&scope, &mut Vec::new(), false, &some);
        needed.sort_unstable();
        Contradiction { needed, since, minimal: !self.gave_up.get() }
    }

    /// Truncates `candidates` to the first 4, 16, 64, … ops, stopping at the first length that is
    /// contradictory. Also removes irrelevant ops from `scope`.
    fn shortened(&self, scope: &mut Scope, mut candidates: Vec<usize>) -> Vec<usize> {
        let mut size = 4;
        while size < candidates.len() {
            if self.contradicts(scope, &candidates[..size]) {
                candidates.truncate(size);
                break;
            }
            size *= 4;
        }
        // Drop irrelevant open ops once, to speed up the later tests. An op that is irrelevant to the
        // candidates' results is also irrelevant to any subset of them.
        scope.ops = self.tests.thinned(&self.weakened(scope, &candidates));
        candidates
    }

    /// Returns a minimal subset of `candidates` that is contradictory together with `given`, using the
    /// `QuickXplain` recursion.
    ///
    /// `given` and all `candidates` together must be contradictory. `grown` is true if the caller has just
    /// added ops to `given`, which may now be contradictory by itself.
    fn needed(&self, scope: &Scope, given: &mut Vec<usize>, grown: bool, candidates: &[usize]) -> Vec<usize> {
        if grown && self.contradicts(scope, given) {
            return Vec::new();
        }
        if candidates.len() <= 1 {
            self.known_needed.set(self.known_needed.get() + candidates.len());
            return candidates.to_vec();
        }
        if self.is_exhausted() {
            self.gave_up.set(true);
            return candidates.to_vec();
        }
        let (first, second) = candidates.split_at(candidates.len() / 2);
        let before = given.len();
        given.extend(first);
        let mut needed = self.needed(scope, given, true, second);
        given.truncate(before);
        given.extend(&needed);
        let of_first = self.needed(scope, given, !needed.is_empty(), first);
        given.truncate(before);
        needed.extend(of_first);
        needed
    }

    // --- tests --------------------------------------------------------------------------------------

    /// True if the results of `needed` contradict each other regardless of all other results. False if
    /// undecided.
    fn contradicts(&self, scope: &Scope, needed: &[usize]) -> bool {
        // Preparing a test takes linear time, so check the budget first.
        if self.is_exhausted() {
            self.gave_up.set(true);
            return false;
        }
        let meter = self.meter.part(self.meter.left() / TEST_SHARE);
        let found = self.tests.has_no_order(&self.weakened(scope, needed), scope.since, &meter);
        self.gave_up.set(self.gave_up.get() || found.is_none());
        found == Some(true)
    }

    /// Returns the ops of a scope, with all results ignored except those of `needed`.
    fn weakened(&self, scope: &Scope, needed: &[usize]) -> Vec<Weakened> {
        let mut counts = vec![false; self.lines.len()];
        for &op in needed {
            counts[op] = true;
        }
        let ops = scope.ops.iter().map(|&op| (op, counts[op]));
        ops.filter(|&(_, counts)| counts || !self.setup.mutant.is(Mutant::ShrinkDropsOps)).collect()
    }

    /// Whether the budget ran out, or the contradiction is too large to be readable.
    fn is_exhausted(&self) -> bool {
        self.known_needed.get() > MAX_NEEDED || self.meter.left().is_zero()
    }
}

/// Implements [`Tests`] for a concrete model.
struct Tester<'s, 'a, M: Model + 'static> {
    refuted: &'s Refuted<'a, M>,
    methods: Methods<M>,
    /// The model for scopes that start in the middle of the history.
    resumed: Option<M>,
}

impl<'a, M: Model> Tester<'_, 'a, M> {
    fn spans(&self, ops: &[Weakened]) -> Vec<Span<'a, M::Op>> {
        let span = |&(op, counts): &Weakened| {
            let span = self.refuted.spans[op];
            if counts { span } else { span.opened() }
        };
        let mut spans = ops.iter().map(span).collect();
        self.refuted.model.thin(&mut spans);
        spans
    }

    fn initial_states(&self, since: Option<u64>, spans: &[Span<'a, M::Op>]) -> Option<Vec<M::State>> {
        let Refuted { model, spans: all, initial, .. } = self.refuted;
        match since.filter(|_| !self.methods.setup.mutant.is(Mutant::ShrinkStartsEmpty)) {
            None => Some(vec![initial.clone()]),
            Some(_) if self.resumed.is_some() => {
                self.resumed.iter().map(|model| Some(model.init())).collect()
            }
            Some(since) => {
                let earlier = all.partition_point(|span| span.from() < since);
                let mut left = model.left_by(&all[..earlier], spans)?;
                if !left.contains(initial) {
                    left.push(initial.clone());
                }
                Some(left)
            }
        }
    }
}

impl<M: Model> Tests for Tester<'_, '_, M> {
    fn can_begin(&self, since: u64) -> bool {
        self.initial_states(Some(since), &[]).is_some()
    }

    fn thinned(&self, ops: &[Weakened]) -> Vec<usize> {
        let all = &self.refuted.spans;
        let place = |span: &Span<'_, M::Op>| all.binary_search_by_key(&span.from(), Span::from);
        let spans = self.spans(ops);
        spans.iter().map(|span| place(span).expect("Model::thin only removes ops")).collect()
    }

    fn has_no_order(&self, ops: &[Weakened], since: Option<u64>, meter: &Meter) -> Option<bool> {
        let Methods { rules, precheck, setup } = self.methods;
        let spans = self.spans(ops);
        let model = self.resumed.as_ref().filter(|_| since.is_some()).unwrap_or(self.refuted.model);
        let rules = if since.is_none() { rules } else { &[] };
        for rule in rules {
            match (rule.decide)(model, &spans, meter, setup.mutant).ok()? {
                Ruling::Declined => {}
                Ruling::Order(_) => return Some(false),
                Ruling::Contradiction(_) => return Some(true),
            }
        }
        let initial = self.initial_states(since, &spans)?;
        if let (Some(precheck), [initial]) = (precheck, &initial[..])
            && let Ok(Some(_)) = (precheck.find)(model, initial, &spans, meter)
        {
            return Some(true);
        }
        let task = Task { model, spans: &spans, initial: &initial, setup, meter, turn: 0 };
        Some(matches!(engine::search(&task).ok()?, Found::NoOrder { .. }))
    }
}
