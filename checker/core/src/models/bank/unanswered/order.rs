//! Builds a linearization, placing unanswered transfers only directly before the ops whose results need them.
//!
//! The search places acknowledged ops as long as their results match. On a mismatch, it can reorder recent
//! ops or insert unanswered transfers, which is called a *repair*. With many unanswered transfers, almost any
//! wrong order can be repaired, but that uses up transfers that later results need. So the search is
//! best-first: a node's priority is its number of placed ops, minus a penalty that grows with the size of its
//! repairs. The penalty is reset when a node gets further than all others.
//!
//! The search skips most repairs that lead to the same balances, so failing to find a linearization proves
//! nothing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::rc::Rc;

use rand::SeedableRng as _;
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;
use rustc_hash::FxHashSet;
use smallvec::SmallVec;

use super::choice::{Choice, Class, Steps, Target};
use crate::bank::{Balances, Bank, Gain, Op, Ret};
use crate::engine::meter::{Meter, Reserved, Stop};
use crate::evidence::certificate::small;
use crate::interface::Model as _;
use crate::span::Span;

/// The result of a search.
pub(super) enum Searched {
    /// A linearization, as indexes into the spans.
    Order(Vec<u32>),
    /// The search gave up. The history is linearizable before this line.
    Stuck(u64),
}

/// The amount by which a node's priority drops for each level of repair (see [`LEVELS`]). Placing one op
/// raises the priority by 1.
const PENALTY: usize = 6;
/// The subset searches to try at each repair level, from cheap to expensive. A *repair* inserts unanswered
/// transfers to make an op's result possible.
///
/// `(latest, size)` chooses up to `size` of the `latest` most recent unanswered transfers. Recent transfers
/// are tried first, because a transfer that takes effect usually does so soon after its invocation.
const LEVELS: [&[(usize, usize)]; 4] =
    [&[(ALL, 1)], &[(ALL, 2)], &[(12, ALL), (ALL, 3)], &[(24, 6), (ALL, ALL)]];
const ALL: usize = usize::MAX;
/// The number of different sets of unanswered transfers to try in order to explain a transfer's result. Only
/// a later read shows which set is right.
const ALTERNATIVES: usize = 32;
/// The approximate size of a node in bytes, excluding its balances.
const NODE_BYTES: usize = 400;

/// A search position: the acknowledged ops that have been placed, and the resulting balances.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Place {
    /// The acknowledged ops that may come next, because no unplaced op precedes them in real time.
    ready: SmallVec<u32, 8>,
    /// The number of acknowledged ops that are placed or ready.
    reached: usize,
    balances: Balances,
}

/// A partial linearization.
struct Node {
    place: Place,
    /// The number of unanswered transfers applied so far, for each class of identical transfers.
    used: Rc<Vec<u32>>,
    /// The penalty for inserting unanswered transfers: the sum of the repair levels (see [`LEVELS`]) since
    /// this path last got further than all others.
    debt: usize,
    /// The node that this node extends with the ops in `added`.
    parent: Option<usize>,
    added: SmallVec<u32, 2>,
}

/// An entry in the priority queue: `(priority, node index, repair level)`. Level 0 places an op without
/// inserting unanswered transfers. For the higher levels, see [`LEVELS`].
type Task = (i64, usize, usize);

struct Search<'s, 'a> {
    bank: Bank,
    spans: &'s [Span<'a, Op>],
    /// The acknowledged ops, in invocation order.
    answered: Vec<u32>,
    /// The distinct unanswered transfers. `members[i]` lists the ops of `classes[i]` in invocation order.
    classes: Vec<Class>,
    members: Vec<Vec<u32>>,
    /// The invocation lines of all unanswered transfers, in ascending order.
    lost: Vec<u64>,
    nodes: Vec<Node>,
    seen: FxHashSet<Place>,
    tasks: BinaryHeap<Task>,
    /// The node with the most progress, and how many steps were taken when it was found.
    best: (usize, u64),
    effort: u64,
    steps: Steps<'s>,
    memory: Reserved<'s>,
}

/// Searches for a linearization, and gives up after `effort` steps without progress. Each `round` tries the
/// transfers in a different order.
pub(super) fn search(
    bank: Bank,
    initial: &Balances,
    spans: &[Span<'_, Op>],
    round: u64,
    effort: u64,
    meter: &Meter,
) -> Result<Searched, Stop> {
    let (classes, members) = classes(bank, initial, spans, round);
    let mut lost: Vec<u64> = members.iter().flatten().map(|op| spans[*op as usize].from()).collect();
    lost.sort_unstable();
    let answered = (0..spans.len()).filter(|op| !spans[*op].is_open()).map(small).collect();
    let (nodes, seen, tasks) = Default::default();
    let best = (0, 0);
    let steps = Steps::new(meter);
    let memory = Reserved::none(meter);
    let search = Search {
        bank,
        spans,
        answered,
        classes,
        members,
        lost,
        nodes,
        seen,
        tasks,
        best,
        effort,
        steps,
        memory,
    };
    search.run(initial)
}

/// Groups the unanswered transfers into classes of identical transfers, and returns the classes and the ops
/// of each. Round 0 puts the newest classes first, and later rounds shuffle them.
fn classes(
    bank: Bank,
    initial: &Balances,
    spans: &[Span<'_, Op>],
    round: u64,
) -> (Vec<Class>, Vec<Vec<u32>>) {
    let accounts = match initial {
        Balances::Known(balances) if !bank.is_unknown() => balances.len(),
        Balances::Known(_) | Balances::Gained(_) => usize::MAX,
    };
    let mut members: BTreeMap<Class, Vec<u32>> = BTreeMap::new();
    for (op, span) in (0..).zip(spans).filter(|(_, span)| span.is_open()) {
        if let Some(class) =
            Class::from_op(span.attempt.op).filter(|class| class.from.max(class.to) < accounts)
        {
            members.entry(class).or_default().push(op);
        }
    }
    let mut all: Vec<(Class, Vec<u32>)> = members.into_iter().collect();
    if round == 0 {
        all.sort_by_key(|(_, ops)| Reverse(ops[0]));
    } else {
        all.shuffle(&mut ChaCha8Rng::seed_from_u64(round));
    }
    all.into_iter().unzip()
}

impl Place {
    fn progress(&self) -> usize {
        self.reached - self.ready.len()
    }
}

impl<'a> Search<'_, 'a> {
    fn run(mut self, initial: &Balances) -> Result<Searched, Stop> {
        let place = self.filled(Place { ready: SmallVec::new(), reached: 0, balances: initial.clone() });
        let used = Rc::new(vec![0; self.classes.len()]);
        self.add(Node { place, used, debt: 0, parent: None, added: SmallVec::new() })?;
        loop {
            let (best, found_at) = self.best;
            if self.nodes[best].place.ready.is_empty() {
                return Ok(Searched::Order(self.order_of(best)));
            }
            let Some((_, node, level)) =
                self.tasks.pop().filter(|_| self.steps.taken - found_at < self.effort)
            else {
                return Ok(Searched::Stuck(self.deadline(&self.nodes[best].place)));
            };
            self.work(node, level)?;
        }
    }

    fn span(&self, op: u32) -> &Span<'a, Op> {
        &self.spans[op as usize]
    }

    /// Returns the earliest completion line of an unplaced op. Only ops invoked before it can come next.
    fn deadline(&self, place: &Place) -> u64 {
        place.ready.iter().map(|op| self.span(*op).end()).min().unwrap_or(u64::MAX)
    }

    /// Adds all newly eligible ops to `place.ready`.
    fn filled(&self, mut place: Place) -> Place {
        while let Some(&op) = self.answered.get(place.reached)
            && self.span(op).from() < self.deadline(&place)
        {
            place.ready.push(op);
            place.reached += 1;
        }
        place
    }

    fn order_of(&self, last: usize) -> Vec<u32> {
        let nodes = std::iter::successors(Some(last), |node| self.nodes[*node].parent);
        let mut order: Vec<u32> =
            nodes.flat_map(|node| self.nodes[node].added.iter().rev().copied()).collect();
        order.reverse();
        order
    }

    /// Adds and schedules a node, unless its position was already visited.
    fn add(&mut self, mut node: Node) -> Result<(), Stop> {
        self.steps.take()?;
        if !self.seen.insert(node.place.clone()) {
            return Ok(());
        }
        let own_counts = if node.added.len() > 1 { size_of_val(&node.used[..]) } else { 0 };
        self.memory.charge(NODE_BYTES + self.bank.heap(&node.place.balances) + own_counts)?;
        let number = self.nodes.len();
        if self.nodes.get(self.best.0).is_none_or(|best| best.place.progress() < node.place.progress()) {
            node.debt = 0;
            self.best = (number, self.steps.taken);
        }
        self.nodes.push(node);
        self.schedule(number, 0);
        Ok(())
    }

    fn schedule(&mut self, number: usize, level: usize) {
        let node = &self.nodes[number];
        let signed = |number| i64::from(small(number));
        let priority = signed(node.place.progress()) - signed(PENALTY * (node.debt + level));
        self.tasks.push((priority, number, level));
    }

    /// Expands a node. Level 0 places each ready op whose result matches the balances. Higher levels insert
    /// unanswered transfers before each ready op whose result doesn't match.
    fn work(&mut self, number: usize, level: usize) -> Result<(), Stop> {
        let place = &self.nodes[number].place;
        let (mut fitting, unfitting): (Vec<u32>, Vec<u32>) =
            place.ready.iter().partition(|op| self.apply(&mut place.balances.clone(), **op));
        if level > 0 {
            for op in unfitting.iter().copied() {
                self.repair(number, op, level)?;
            }
        } else {
            // An op that doesn't change the balances can be placed immediately, without branching.
            let only_looks = |op: &u32| self.span(*op).ret() != Some(&Ret::Moved(true));
            if matches!(place.balances, Balances::Known(_))
                && let Some(op) = fitting.iter().copied().find(only_looks)
            {
                return self.extend(number, op, &[], 0);
            }
            // Try the op that completes first before the others. The queue breaks ties in favor of the newest
            // node, so that op's node must be added last.
            fitting.sort_by_key(|op| Reverse(self.span(*op).end()));
            for op in fitting {
                self.extend(number, op, &[], 0)?;
            }
        }
        if level < LEVELS.len() && !unfitting.is_empty() {
            self.schedule(number, level + 1);
        }
        Ok(())
    }

    /// Applies an op, and returns whether its recorded result is possible.
    fn apply(&self, balances: &mut Balances, op: u32) -> bool {
        let span = self.span(op);
        self.bank.advance(balances, &span.attempt.op, span.ret(), span.when()) == Some(true)
    }

    /// Adds a child node that applies the transfers in `repair` and then `op`, if the op's result is
    /// possible.
    fn extend(&mut self, number: usize, op: u32, repair: &[usize], level: usize) -> Result<(), Stop> {
        let Node { place, used, debt, .. } = &self.nodes[number];
        let mut place = place.clone();
        let mut used = Rc::clone(used);
        let debt = debt + level;
        let mut added: SmallVec<u32, 2> = SmallVec::new();
        for &class in repair {
            let count = &mut Rc::make_mut(&mut used)[class];
            added.push(self.members[class][*count as usize]);
            *count += 1;
        }
        added.push(op);
        if !added.iter().all(|op| self.apply(&mut place.balances, *op)) {
            return Ok(());
        }
        place.ready.retain(|ready| *ready != op);
        self.add(Node { place: self.filled(place), used, debt, parent: Some(number), added })
    }

    /// Extends a node with sets of unanswered transfers that make the result of `op` possible.
    fn repair(&mut self, number: usize, op: u32, level: usize) -> Result<(), Stop> {
        let node = &self.nodes[number];
        let Some(goal) = Goal::new(self.bank, &node.place.balances, self.span(op), &self.classes) else {
            return Ok(());
        };
        let max = if self.span(op).attempt.op == Op::Read { 1 } else { ALTERNATIVES };
        let mut repairs = Vec::new();
        for &(latest, size) in LEVELS[level - 1] {
            let effort = self.effort / if (latest, size) == (ALL, ALL) { 2 } else { 16 };
            let choice = Choice::new(&self.classes, self.available(node, latest), goal.wanted.clone());
            choice.search(size, effort, &mut self.steps, &mut |chosen| {
                // Skip sets of fewer than `level` transfers, which were tried at lower levels.
                if chosen.len() >= level {
                    repairs.extend(goal.in_order(&self.classes, chosen));
                }
                repairs.len() >= max
            })?;
            if !repairs.is_empty() {
                break;
            }
        }
        repairs.iter().rev().try_for_each(|repair| self.extend(number, op, repair, level))
    }

    /// Counts the unused transfers of each class that can come next, among the `latest` most recently
    /// invoked.
    fn available(&self, node: &Node, latest: usize) -> Vec<u32> {
        let deadline = self.deadline(&node.place);
        let all_begun = self.lost.partition_point(|from| *from < deadline);
        let since = all_begun.checked_sub(latest).map_or(0, |first| self.lost[first]);
        let count = |(ops, used): (&Vec<u32>, &u32)| {
            let before = |line| small(ops.partition_point(|op| self.span(*op).from() < line));
            before(deadline) - before(since).max(*used)
        };
        self.members.iter().zip(node.used.iter()).map(count).collect()
    }
}

/// The balance changes that inserted unanswered transfers (a *repair*) must produce, and the funds that they
/// can use.
struct Goal {
    wanted: Vec<Target>,
    funds: Funds,
}

/// The balances used to check that a sequence of inserted unanswered transfers (a *repair*) overdraws no
/// account.
enum Funds {
    /// The balances before the repair.
    Before(Vec<i128>),
    /// The balances after the repair. At the first read of an unknown bank, only these are known.
    After(Vec<i128>),
    /// Overdrafts are allowed.
    Unlimited,
}

impl Goal {
    /// Returns the goal that makes the span's result possible, or `None` if no transfers can help.
    fn new(bank: Bank, balances: &Balances, span: &Span<'_, Op>, classes: &[Class]) -> Option<Goal> {
        let shown: &[i64] = if let Ret::Balances(shown) = span.ret()? { shown } else { &[] };
        let known = match balances {
            Balances::Known(known) => known.len(),
            Balances::Gained(gains) => gains.len(),
        };
        let named = classes.iter().map(|class| class.from.max(class.to) + 1);
        let accounts = named.fold(known.max(shown.len()), usize::max);
        let widened = |balances: &[i64]| -> Vec<i128> {
            (0..accounts).map(|account| balances.get(account).copied().unwrap_or(0).into()).collect()
        };
        let shown = widened(shown);
        let (wanted, funds) = match balances {
            Balances::Known(known) => {
                let known = widened(known);
                (Goal::in_known_bank(bank, &known, span, &shown)?, Funds::Before(known))
            }
            Balances::Gained(gains) => (Goal::before_first_read(gains, &shown), Funds::After(shown)),
        };
        Some(Goal { wanted, funds: if bank.overdraft { Funds::Unlimited } else { funds } })
    }

    fn in_known_bank(bank: Bank, known: &[i128], span: &Span<'_, Op>, shown: &[i128]) -> Option<Vec<Target>> {
        let Op::Transfer { from, amount, .. } = span.attempt.op else {
            return Some(
                shown.iter().zip(known).map(|(shown, known)| Target::exactly(shown - known)).collect(),
            );
        };
        if bank.overdraft {
            return None;
        }
        // No account may be overdrawn. The payer must have enough money if and only if the transfer
        // succeeded.
        let mut wanted: Vec<Target> =
            known.iter().map(|known| Target { min: -known, ..Target::ANY }).collect();
        let payer = wanted.get_mut(usize::from(from))?;
        if span.ret() == Some(&Ret::Moved(true)) {
            payer.min += i128::from(amount);
        } else {
            payer.max = payer.min + i128::from(amount) - 1;
        }
        Some(wanted)
    }

    /// Returns the range of net gains that unanswered transfers may give each account before the first read,
    /// if the opening balances are unknown. The opening balances that the read then implies must be
    /// consistent with the successful and rejected transfers so far.
    fn before_first_read(gains: &[Gain], shown: &[i128]) -> Vec<Target> {
        let wanted = |(account, shown): (usize, &i128)| {
            let Gain { now, min, below } = gains.get(account).copied().unwrap_or_default();
            let opening = shown - i128::from(now);
            Target {
                min: below.map_or(Target::ANY.min, |below| opening - i128::from(below) + 1),
                max: opening + i128::from(min),
            }
        };
        shown.iter().enumerate().map(wanted).collect()
    }

    /// Greedily orders the chosen transfers so that no account is overdrawn. Returns `None` if it gets stuck.
    fn in_order(&self, classes: &[Class], chosen: &[usize]) -> Option<Vec<usize>> {
        let mut funds = match &self.funds {
            Funds::Unlimited => return Some(chosen.to_vec()),
            Funds::Before(funds) | Funds::After(funds) => funds.clone(),
        };
        let mut owed = vec![0; funds.len()];
        for &Class { from, to, amount } in chosen.iter().map(|class| &classes[*class]) {
            owed[from] += amount;
            if matches!(self.funds, Funds::After(_)) {
                funds[from] += amount;
                funds[to] -= amount;
            }
        }
        let mut rest = chosen.to_vec();
        let mut order = Vec::new();
        while !rest.is_empty() {
            // Prefer a payer that can afford all of its transfers, which is always safe. Then prefer a
            // recipient that needs the money for its own transfers.
            let urgency =
                |Class { from, to, amount }: Class| (funds[from] >= owed[from], owed[to] > funds[to], amount);
            let affordable =
                (0..rest.len()).filter(|at| funds[classes[rest[*at]].from] >= classes[rest[*at]].amount);
            let class = rest.swap_remove(affordable.max_by_key(|at| urgency(classes[rest[*at]]))?);
            let Class { from, to, amount } = classes[class];
            funds[from] -= amount;
            funds[to] += amount;
            owed[from] -= amount;
            order.push(class);
        }
        Some(order)
    }
}
