//! Runs the phases of a check, from a history to a verdict with evidence.

use std::collections::BTreeMap;

use checker_core::{Assessment, Budget, By, Checker, KeyOrder, Linearization, Verdict, Why as Limit};
use history::{History, Key, Line, MicroOp, Seen, Txn, TxnRead};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::decide::{Decision, Searches, Violation, distinct};
use crate::graph::Node;
use crate::inferred::{answered, key_of, value};
use crate::isolation::Isolation;
use crate::level::{Level, Visibility};
use crate::meter::Meter;
use crate::packed::Packed;
use crate::replay::Stored;
use crate::{Findings, Transaction, deletions, greedy, registers, replay, watch};

/// The estimated memory per micro-op for finding and verifying an order on the greedy fast path.
const BYTES_PER_STEP_GREEDY: usize = 32;

/// The estimated memory per micro-op for a packed copy of the history.
const BYTES_PER_STEP_PACKED: usize = 32;

/// Checks whether a history satisfies an isolation level. Transactions with different `key`s are checked
/// separately, as if each key were a separate database.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Check {
    level: Level,
    initial: Seen,
}

/// One violation of each kind, with the worst first.
#[derive(Default)]
struct Violations {
    examples: Vec<Violation>,
    /// The time or memory limit that stopped the check of at least one database, if any.
    limit: Option<Limit>,
}

impl Check {
    /// Creates a check for this level. All keys are initially absent.
    pub fn new(level: impl Into<Level>) -> Check {
        Check { level: level.into(), initial: Seen::Nothing }
    }

    /// Sets the initial value of every key.
    #[must_use]
    pub fn starting_from(self, initial: Seen) -> Check {
        Check { initial, ..self }
    }

    /// Returns the reason if the history can't be checked, for example because a key is used as both a list
    /// and a register. The verdict for such a history is *unknown*.
    pub fn uncheckable_reason(&self, history: &History<Txn, TxnRead>) -> Option<String> {
        let is_list = |seen: &Seen| {
            (*seen != Seen::Nothing && *seen != Seen::List(Vec::new())).then(|| value(seen).is_none())
        };
        let mut lists: FxHashMap<(&Option<Key>, &Key), bool> = FxHashMap::default();
        for transaction in &history.attempts {
            for (op, seen) in answered(transaction) {
                let used_as_list = match op {
                    MicroOp::Append(..) => Some(true),
                    MicroOp::Write(..) => Some(false),
                    MicroOp::Read(_) => seen.and_then(is_list),
                };
                let Some(used_as_list) = used_as_list else { continue };
                let key = key_of(op);
                let first_use = is_list(&self.initial).unwrap_or(used_as_list);
                if *lists.entry((&transaction.key, key)).or_insert(first_use) != used_as_list {
                    let line = transaction.invoked.index;
                    return Some(format!("{key} is used both as a list and as a register (index {line})"));
                }
            }
        }
        let is_mixed = lists.values().any(|is_list| *is_list) && deletions::occur_in(history);
        is_mixed.then(|| "a write of null is possible only in a history without lists".to_owned())
    }

    /// Guesses the registers' initial value. Succeeds if exactly one value was read without having been
    /// written.
    pub fn likely_initial(history: &History<Txn, TxnRead>) -> Option<i64> {
        let steps = || history.attempts.iter().flat_map(answered);
        let mut written = FxHashSet::default();
        for (op, _) in steps() {
            if let MicroOp::Write(key, value) = op {
                written.insert((key, *value));
            }
        }
        let read = steps().filter_map(|(op, seen)| Some((key_of(op), value(seen?)?)));
        let mut unwritten = read.filter(|read| !written.contains(read)).map(|(_, value)| value);
        let first = unwritten.next()?;
        unwritten.all(|other| other == first).then_some(first)
    }

    /// Tries to prove a list-append history strict serializable without a search, which works for most
    /// histories. If this returns `None`, [unpack](Packed::unpack) the history and run the [full
    /// check](Check::find).
    pub fn prove(&self, packed: &Packed, budget: &Budget) -> Option<Verdict> {
        if self.initial != Seen::Nothing {
            return None;
        }
        let mut meter = Meter::new(budget);
        meter.reserve(packed.size() * BYTES_PER_STEP_GREEDY).ok()?;
        let strict = Isolation::StrictSerializable.into();
        let mut keys = Vec::new();
        for (database, order) in packed.split(&greedy::order(packed, &mut meter)?) {
            if !replay::explains(&order, &database, strict, &self.initial) {
                return None;
            }
            keys.push(key_order(database.key, strict, &order, &database));
        }
        Some(Verdict::Valid { linearization: Some(Linearization { keys }) })
    }

    /// Checks a complete history.
    pub fn find(&self, history: &History<Txn, TxnRead>, budget: &Budget) -> Findings {
        self.find_with_violations(history, budget).0
    }

    /// Checks a complete history, and also returns its violations. The verdict has the witness of the first
    /// one.
    fn find_with_violations(
        &self,
        history: &History<Txn, TxnRead>,
        budget: &Budget,
    ) -> (Findings, Violations) {
        let mut findings = Findings {
            verdict: Verdict::Unknown { why: Limit::OutOfTime },
            anomalies: Vec::new(),
            strongest: Some(Isolation::StrictSerializable),
            ambiguous: 0,
        };
        if self.uncheckable_reason(history).is_some() {
            return (findings, Violations::default());
        }
        let violations = if deletions::occur_in(history) {
            let check = self.clone().starting_from(deletions::as_value(&self.initial));
            check.decide_each_database(&deletions::as_values(history), budget, &mut findings)
        } else {
            self.decide_each_database(history, budget, &mut findings)
        };
        (findings, violations)
    }

    /// Groups the transactions by their top-level `key`, checks each group as a separate database, and merges
    /// the results into `findings`.
    fn decide_each_database(
        &self,
        history: &History<Txn, TxnRead>,
        budget: &Budget,
        findings: &mut Findings,
    ) -> Violations {
        let mut databases: BTreeMap<Option<&Key>, Vec<&Transaction>> = BTreeMap::new();
        for transaction in &history.attempts {
            databases.entry(transaction.key.as_ref()).or_default().push(transaction);
        }

        let mut meter = Meter::new(budget);
        let mut orders = Vec::new();
        let mut limit = None;
        let mut violations = Vec::new();
        for (key, transactions) in databases {
            match meter.scope(|meter| self.decide(&transactions, meter, findings)) {
                Ok(Decision::Valid(level, order)) => {
                    orders.push(key_order(key, level, &order, &transactions[..]));
                }
                Ok(Decision::Invalid(found)) => {
                    for mut violation in found {
                        violation.witness.key = key.cloned();
                        violations.push(violation);
                    }
                }
                Err(why) => limit = limit.or(Some(why)),
            }
        }

        let examples = distinct(violations);
        findings.verdict = match (examples.first(), limit) {
            (Some(worst), _) => Verdict::Invalid { witness: Box::new(worst.witness.clone()) },
            (None, Some(why)) => Verdict::Unknown { why },
            (None, None) => Verdict::Valid { linearization: Some(Linearization { keys: orders }) },
        };
        findings.anomalies.sort_unstable();
        findings.anomalies.dedup();
        if let Some(worst) = findings.anomalies.first() {
            findings.strongest = worst.refutes().weaker();
        }
        Violations { examples, limit }
    }

    /// Checks the transactions of one database, and adds their anomalies to `findings`.
    fn decide(
        &self,
        transactions: &[&Transaction],
        meter: &mut Meter,
        findings: &mut Findings,
    ) -> Result<Decision, Limit> {
        let steps: usize = transactions.iter().map(|transaction| 1 + transaction.op.0.len()).sum();
        let registers = registers::of(transactions, &self.initial);

        // Fast path: most list-append histories can be proved strict serializable without building a graph.
        if registers.is_empty() && self.initial == Seen::Nothing {
            let strict = Isolation::StrictSerializable.into();
            let order = meter.scope(|meter| {
                meter.reserve(steps * (BYTES_PER_STEP_GREEDY + BYTES_PER_STEP_PACKED)).ok()?;
                greedy::order(&Packed::from_transactions(transactions), meter)
            });
            if let Some(order) =
                order.filter(|order| replay::explains(order, transactions, strict, &self.initial))
            {
                return Ok(Decision::Valid(strict, order));
            }
        }

        let mut searches = Searches::new(transactions, &registers, &self.initial, meter)?;
        let decision = searches.decide(self.level, meter);
        findings.anomalies.extend(searches.anomalies.iter().map(|anomaly| anomaly.kind));
        findings.ambiguous += searches.ambiguous;
        decision
    }

    pub(crate) fn remarks(&self, history: &History<Txn, TxnRead>, findings: &Findings) -> Vec<String> {
        let mut remarks = Vec::new();
        if !findings.anomalies.is_empty() {
            let names: Vec<&str> = findings.anomalies.iter().map(|kind| kind.name()).collect();
            remarks.push(format!("anomalies: {}", names.join(", ")));
            remarks.push(match findings.strongest {
                Some(level) => format!("the strongest isolation level that is not refuted: {level}"),
                None => "not even read-committed holds".to_owned(),
            });
        }
        if let Verdict::Unknown { .. } = findings.verdict {
            let level = self.level;
            let undecided = format!(
                "no anomaly was found that {level} forbids, but no order that explains every read either"
            );
            remarks.push(self.uncheckable_reason(history).unwrap_or(undecided));
        }
        remarks
    }
}

/// Converts one database's valid order to a [`KeyOrder`], which identifies transactions by their invocation
/// lines.
fn key_order(
    key: Option<&Key>,
    level: Level,
    order: &[Node],
    transactions: &(impl Stored + ?Sized),
) -> KeyOrder {
    let since = match level.visibility {
        Visibility::Uncommitted => "every read shows the committed writes in one order",
        Visibility::Committed => "in one order of all commits, every read shows a committed version",
        Visibility::Snapshot => "one order of all starts and commits explains every read",
        Visibility::Serial => "one order of all transactions explains every read",
    };
    let by = By { engine: By::TRANSACTIONS.into(), since: since.into() };
    let lines: Vec<u64> = transactions.spans().map(|span| span.invoked).collect();
    let order = order.iter().map(|node| lines[*node as usize]).collect();
    KeyOrder { key: key.cloned(), by, order }
}

impl Checker<Txn, TxnRead> for Check {
    fn name(&self) -> &'static str {
        "transactions"
    }

    fn check(&self, history: &History<Txn, TxnRead>, budget: &Budget) -> Verdict {
        self.find(history, budget).verdict
    }

    fn assess(&self, history: &History<Txn, TxnRead>, budget: &Budget) -> Assessment {
        let (findings, Violations { examples, limit }) = self.find_with_violations(history, budget);
        let remarks = self.remarks(history, &findings);
        let mut assessment = Assessment::new(findings.verdict, remarks);
        let mut violations = examples.into_iter();
        assessment.isolation_anomaly = violations.next().map(|first| first.anomaly);
        for Violation { witness, anomaly, .. } in violations {
            assessment.add_witness(witness, Some(anomaly));
        }
        if let (Some(why), Verdict::Invalid { .. }) = (limit, &assessment.verdict) {
            assessment.note_limit(why);
        }
        if let Seen::Value(value) = self.initial {
            assessment.initial = value.into();
        }
        assessment
    }

    fn watch(
        &self,
        lines: &mut dyn Iterator<Item = Line<Txn, TxnRead>>,
        budget: &Budget,
        checked: &mut dyn FnMut(u64),
    ) -> Assessment {
        watch::watch(self, lines, budget, checked)
    }
}
