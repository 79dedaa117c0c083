//! Reduces a prefix that no order explains to the few ops that contradict each other.
//!
//! A prefix of a thousand ops without an order is evidence, but not readable, and most of its ops are
//! irrelevant. They cannot just be removed: without a write that took effect, a correct history may look
//! broken. Instead the prefix is *weakened*, so that every order which explains the original also explains
//! what is left:
//!
//! - An answer may be ignored: then the op may have taken effect at any time after its invocation, or never.
//!   The ops whose answers are kept are the *needed* ones. If there still is no order, they contradict each
//!   other *whatever the other ops did*.
//! - The past may be ignored: ops that ended before some line are removed, those in flight there may have
//!   taken effect or not, and the key may hold whatever any op could have left.
//!
//! Ignoring more answers can only make it easier to find an order. So few tests are enough to find a minimal
//! set of answers (`QuickXplain`, Junker 2004): if one half of the answers is contradictory by itself, drop
//! the other half; otherwise find what is needed of one half given the other, and then the reverse. For `k`
//! needed ops among `n` this takes about `k · log n` tests, and in the end every remaining answer is needed.
//! Which minimal set is found depends on which half is preferred: first the ops that the data type's own
//! explanation names, so that the sentence and the picture show the same ops, then those that ended last.
//!
//! Five starting points are tried, the cheapest first:
//!
//! 1. the ops that the explanation names, in the whole prefix;
//! 2. the same ops, ignoring what came before one of them began;
//! 3. the contradiction that a rule or a precheck has found, which needs no test; if it is long, 4 comes first;
//! 4. the latest line after which there is any contradiction, and what is needed after it; it is searched
//!    from the end backwards, so that the cost depends on its distance from the end and not on the length of
//!    the history;
//! 5. what is needed of the whole prefix.
//!
//! When the budget ends, every remaining test counts as "there may be an order". What is left then is still a
//! contradiction, but perhaps not a minimal one.

use std::cell::Cell;
use std::time::Duration;

use crate::engine::meter::Meter;
use crate::engine::rules::{Precheck, Rule, Ruling};
use crate::engine::setup::Setup;
use crate::engine::{self, Found, Task};
use crate::evidence::explain::Refuted;
use crate::interface::Model;
use crate::shared_sort::SharedSort as _;
use crate::span::Span;
use crate::testing::Mutant;

/// Ops that no order explains, whatever the other ops of their prefix did.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Contradiction {
    /// Indexes into [`Refuted::spans`], rising. The answers of these ops are needed; no others are.
    pub needed: Vec<usize>,
    /// The line before which nothing is needed, if there is one.
    pub since: Option<u64>,
    /// Whether every one of the answers is needed.
    pub minimal: bool,
}

/// The least time for shrinking, however fast the check was and however little of its time limit is left.
const LEAST_TIME: Duration = Duration::from_secs(1);

/// One test may take this fraction of the remaining time, so that a hard one leaves time for others.
const TEST_SHARE: u32 = 4;

/// A contradiction between more ops than this is not readable, so the search for it ends.
pub(crate) const MOST_NEEDED: usize = 64;

/// The reduction of one prefix. It knows only when ops began and ended.
pub(crate) struct Shrink<'s> {
    lines: Vec<Lines>,
    /// The op whose acknowledgement ends the prefix.
    culprit: usize,
    tests: &'s dyn Tests,
    setup: Setup,
    meter: Meter,
    /// Whether a test was given up since the last call of [`Shrink::reduced`].
    gave_up: Cell<bool>,
    /// How many ops are known to be needed.
    known_needed: Cell<usize>,
}

/// When an op began and ended.
#[derive(Clone, Copy)]
struct Lines {
    from: u64,
    end: u64,
    failed: bool,
}

/// The ops that a test is about.
#[derive(Clone)]
struct Scope {
    /// Indexes into [`Refuted::spans`], rising.
    ops: Vec<usize>,
    since: Option<u64>,
}

/// An op of a test, and whether its answer counts.
type Weakened = (usize, bool);

/// What the data type must say for the reduction.
trait Tests {
    /// Whether it is known what the ops before this line can have left.
    fn can_begin(&self, since: u64) -> bool;

    /// The ops that can make a difference.
    fn thinned(&self, ops: &[Weakened]) -> Vec<usize>;

    /// Whether these ops have no order; `None` if the budget ran out.
    fn has_no_order(&self, ops: &[Weakened], since: Option<u64>, meter: &Meter) -> Option<bool>;
}

/// The methods with which a checker decides.
pub(crate) struct Methods<M: Model + 'static> {
    pub rules: &'static [Rule<M>],
    pub precheck: Option<&'static Precheck<M>>,
    pub setup: Setup,
}

/// The smallest contradiction in a prefix that can be found. The ops in `named` are tried first, and then the
/// contradiction that is `known` already.
///
/// May take twice the time of the check so far, out of the remaining budget, but always at least a second.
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
        meter: meter.part(meter.elapsed() * 2).with_at_least(LEAST_TIME),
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
        // A long list of known ops usually hides a short contradiction near its end.
        let is_short = known.as_ref().is_some_and(|known| known.needed.len() <= MOST_NEEDED);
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
            // These answers also contradict each other with the whole past, and perhaps fewer of them are
            // enough.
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

    /// The ops that ended after this line, including those in flight there.
    fn after(&self, since: u64) -> Scope {
        let mut scope = self.whole();
        scope.ops.retain(|&op| self.lines[op].end > since);
        if self.setup.mutant.is(Mutant::ShrinkDropsOpsInFlight) {
            scope.ops.retain(|&op| self.lines[op].from >= since);
        }
        scope.since = Some(since);
        scope
    }

    /// The ops of a scope whose answers may be needed. Those invoked before its line are excluded.
    fn candidates(&self, scope: &Scope) -> Vec<usize> {
        let since = scope.since.unwrap_or(0);
        let counts = |&op: &usize| self.answered(op) && self.lines[op].from >= since;
        scope.ops.iter().copied().filter(counts).collect()
    }

    /// Sorts candidates by preference: those in `hinted`, then those that ended last.
    fn preferred(&self, mut candidates: Vec<usize>, hinted: &[usize]) -> Vec<usize> {
        candidates.shared_sort_by_key(|op| (!hinted.contains(op), std::cmp::Reverse(self.lines[*op].end)));
        candidates
    }

    /// Of the scopes that begin with one of these ops: the latest in which they still contradict each other.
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

    /// The latest scope with a contradiction, unless that is the whole prefix.
    fn latest(&self) -> Option<Scope> {
        let starts = self.candidates(&self.whole());
        // Without the answer that ends the prefix there is an order.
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

    // --- minimal sets of answers --------------------------------------------------------------------

    /// The needed ones of these candidates, which contradict each other. Preferred ones must come first.
    fn reduced(&self, mut scope: Scope, candidates: Vec<usize>) -> Contradiction {
        let since = scope.since;
        self.gave_up.set(false);
        self.known_needed.set(0);
        let some = self.shortened(&mut scope, candidates);
        let mut needed = self.needed(&scope, &mut Vec::new(), false, &some);
        needed.sort_unstable();
        Contradiction { needed, since, minimal: !self.gave_up.get() }
    }

    /// The shortest beginning of `candidates`, in steps of four times the length, that is contradictory.
    fn shortened(&self, scope: &mut Scope, mut candidates: Vec<usize>) -> Vec<usize> {
        let mut size = 4;
        while size < candidates.len() {
            if self.contradicts(scope, &candidates[..size]) {
                candidates.truncate(size);
                break;
            }
            size *= 4;
        }
        // An open op that is of no use with these answers is of no use with fewer of them.
        scope.ops = self.tests.thinned(&self.weakened(scope, &candidates));
        candidates
    }

    /// The needed ones of `candidates`, given that the answers in `given` are kept. Together they contradict
    /// each other. `grown` says that `given` has changed since it was last tested alone.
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

    /// Whether these answers contradict each other, whatever the others were. If in doubt, false.
    fn contradicts(&self, scope: &Scope, needed: &[usize]) -> bool {
        // Preparing a test takes time in proportion to the number of ops, so none is prepared without budget
        // for it.
        if self.is_exhausted() {
            self.gave_up.set(true);
            return false;
        }
        let meter = self.meter.part(self.meter.left() / TEST_SHARE);
        let found = self.tests.has_no_order(&self.weakened(scope, needed), scope.since, &meter);
        self.gave_up.set(self.gave_up.get() || found.is_none());
        found == Some(true)
    }

    /// The ops of a scope, without the answers that are not needed.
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
        self.known_needed.get() > MOST_NEEDED || self.meter.left().is_zero()
    }
}

/// The tests of a prefix by its data type.
struct Tester<'s, 'a, M: Model + 'static> {
    refuted: &'s Refuted<'a, M>,
    methods: Methods<M>,
    /// The model for scopes that begin later than the history.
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
