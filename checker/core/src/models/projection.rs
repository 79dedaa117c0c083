//! Checks an event store projection that computes account balances from transfers.
//!
//! Clients append transfers as events and query balances. Each response includes the position of the last
//! event applied, so it can be checked exactly: the balance must equal the sum of the account's transfers up
//! to that position. The position must also be at least as high as any that was returned before the query
//! began.
//!
//! As JSON:
//!
//! - `transfer` has a stream as its key, and the value `{"event":7,"from":"a1","to":"a2","amount":5}`. It
//!   returns `"result":{"position":19}`.
//! - `query` has an account as its key. Its value is `null`, or `{"after":19}` if the response must include
//!   that position. It returns the balance as `"value"`, and `"result":{"position":23}`.
//! - `query` with the key `$all` has the value `null`. The response's `"value"` lists each transfer as
//!   `[position,event,from,to,amount]`.

use std::sync::Arc;

use history::{Completion, History, Invocation, Key, Operation, Unreadable};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::{Value, json};

use crate::interface::{Audit, Budget, Caveat, Checker};
use crate::models::ordered::{self, Clash, NO_SEARCH_REASON};
use crate::models::{bad, fields, unique_values};
use crate::span::Span;
use crate::verdict::Verdict;

pub use crate::models::events::ALL;

/// An event that moves an amount from one account to another.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Transfer {
    /// The id of the event.
    pub event: u64,
    /// The account that pays.
    pub from: Key,
    /// The account that receives.
    pub to: Key,
    /// The amount of money to move.
    pub amount: u32,
}

/// An op on the event store or on its projection.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Appends a transfer to a stream. The key is the stream.
    Transfer(Transfer),
    /// Queries the balance of an account, or reads all transfers. The key is the account, or [`ALL`].
    Query {
        /// The response must include all events up to this position.
        after: Option<u64>,
    },
}

/// The result of a transfer or a query.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Ret {
    /// The transfer was appended.
    Appended {
        /// The position of the transfer's event.
        position: u64,
    },
    /// The result of querying one account.
    Balance {
        /// The account's balance after all events up to `position`.
        balance: i64,
        /// The position of the last event that the balance includes.
        position: u64,
    },
    /// The result of querying `$all`: every transfer with its position, in ascending order of position.
    Transfers(Arc<Vec<(u64, Transfer)>>),
}

const TRANSFER: &str = r#"like {"event":7,"from":"a1","to":"a2","amount":5}"#;

fn transfer(event: &Value, from: &Value, to: &Value, amount: &Value) -> Option<Transfer> {
    Some(Transfer {
        event: event.as_u64()?,
        from: Key::new(from.as_str()?),
        to: Key::new(to.as_str()?),
        amount: u32::try_from(amount.as_u64()?).ok()?,
    })
}

impl Operation for Op {
    type Ret = Ret;

    fn invocation(&self) -> Invocation {
        match self {
            Op::Transfer(Transfer { event, from, to, amount }) => Invocation {
                f: "transfer".to_owned(),
                value: json!({ "event": event, "from": from, "to": to, "amount": amount }),
            },
            Op::Query { after } => Invocation {
                f: "query".to_owned(),
                value: after.map_or(Value::Null, |after| json!({ "after": after })),
            },
        }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Op, Unreadable> {
        let value = &invocation.value;
        match invocation.f.as_str() {
            "transfer" => transfer(&value["event"], &value["from"], &value["to"], &value["amount"])
                .map(Op::Transfer)
                .ok_or_else(|| bad("value", "transfer", TRANSFER, value)),
            "query" if value.is_null() => Ok(Op::Query { after: None }),
            "query" => {
                let after = value["after"].as_u64().map(|after| Op::Query { after: Some(after) });
                after.ok_or_else(|| {
                    bad("value", "query", r#"null or like {"after":19} in its invocation"#, value)
                })
            }
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "transfer and query" }),
        }
    }

    fn completion(&self, ret: &Ret) -> Completion {
        match ret {
            Ret::Appended { position } => {
                Completion { value: self.invocation().value, result: Some(json!({ "position": position })) }
            }
            Ret::Balance { balance, position } => {
                Completion { value: json!(balance), result: Some(json!({ "position": position })) }
            }
            Ret::Transfers(all) => {
                let one = |(position, Transfer { event, from, to, amount }): &(u64, Transfer)| {
                    json!([position, event, from, to, amount])
                };
                Completion { value: all.iter().map(one).collect(), result: None }
            }
        }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Ret, Unreadable> {
        let value = &completion.value;
        let result = completion.result.as_ref().unwrap_or(&Value::Null);
        let position = || {
            let position = result["position"].as_u64();
            position.ok_or_else(|| bad("result", &self.invocation().f, r#"like {"position":19}"#, result))
        };
        if let Op::Transfer(_) = self {
            fields::same_argument(self, completion)?;
            return Ok(Ret::Appended { position: position()? });
        }
        if let Some(balance) = value.as_i64() {
            return Ok(Ret::Balance { balance, position: position()? });
        }
        fields::result_in_value("query", completion)?;
        let one = |row: &Value| match &row.as_array()?[..] {
            [position, event, from, to, amount] => {
                Some((position.as_u64()?, transfer(event, from, to, amount)?))
            }
            _ => None,
        };
        let all = value.as_array().and_then(|rows| rows.iter().map(one).collect());
        let like = "a number, or a list of [position,event,from,to,amount]";
        all.map(|all| Ret::Transfers(Arc::new(all))).ok_or_else(|| bad("value", "query", like, value))
    }
}

/// Checks that every balance is the sum of the transfers up to its position, and that no transfer is lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Projection;

impl Checker<Op, Ret> for Projection {
    fn name(&self) -> &'static str {
        "projection"
    }

    fn check(&self, history: &History<Op, Ret>, _: &Budget) -> Verdict {
        ordered::check(history, NO_SEARCH_REASON, |spans| contradiction(spans).err())
    }

    fn audit(&self) -> Option<Audit<Op, Ret>> {
        Some(|history| {
            let repeated = unique_values::repeated(history, "an event", |attempt| match &attempt.op {
                Op::Transfer(transfer) => Some(transfer.event),
                Op::Query { .. } => None,
            });
            repeated.or_else(|| unchecked_balance(history))
        })
    }
}

/// Reports a balance that can't be checked, because its query has no key or no read of `$all` covers it.
fn unchecked_balance(history: &History<Op, Ret>) -> Option<Caveat> {
    // The highest position that a read of `$all` returned, and the invocation line of the last such read.
    let mut covered: Option<(u64, u64)> = None;
    for attempt in &history.attempts {
        if let Some(Ret::Transfers(all)) = attempt.ret() {
            let last = all.last().map_or(0, |(position, _)| *position);
            covered = Some((last.max(covered.map_or(0, |(known, _)| known)), attempt.invoked.index));
        }
    }
    history.attempts.iter().find_map(|attempt| {
        let Some(Ret::Balance { position, .. }) = attempt.ret() else { return None };
        let line = attempt.completed?.index;
        if attempt.key.is_none() {
            return Some(Caveat::Uncheckable(format!("the `query` at index {line} needs its account as its key")));
        }
        let is_covered = covered.is_some_and(|(last, from)| last >= *position || from > line);
        (!is_covered).then(|| {
            Caveat::Unchecked(format!(
                "the balance at index {line} is not checked: no `query` of `{ALL}` shows its transfers; let one be the last op"
            ))
        })
    })
}

/// Maps each transfer's event ID to the op that appended it.
fn made_by(spans: &[Span<'_, Op>]) -> FxHashMap<u64, usize> {
    let mut made_by: FxHashMap<u64, usize> = FxHashMap::default();
    for (number, span) in spans.iter().enumerate() {
        let Op::Transfer(Transfer { event, .. }) = &span.attempt.op else { continue };
        if unique_values::replaces(span.attempt, made_by.get(event).map(|earlier| spans[*earlier].attempt)) {
            made_by.insert(*event, number);
        }
    }
    made_by
}

/// The op's completion line, or its invocation line if it is open.
fn index(span: &Span<'_, Op>) -> u64 {
    span.to().unwrap_or(span.from())
}

/// The transfers in position order, each with the first op that observed it.
type Order<'a> = Vec<(u64, &'a Transfer, usize)>;

fn contradiction(spans: &[Span<'_, Op>]) -> Result<(), Clash> {
    let order = order(spans)?;
    let reads = reads(spans, &order)?;
    balances(spans, &order, &reads)
}

/// Collects the positions of all transfers. Fails if the responses contradict each other.
fn order<'a>(spans: &[Span<'a, Op>]) -> Result<Order<'a>, Clash> {
    let asked = made_by(spans);
    let mut order: FxHashMap<u64, (&Transfer, usize)> = FxHashMap::default();
    let mut position_of: FxHashMap<u64, (u64, usize)> = FxHashMap::default();
    let mut add = |position: u64, transfer: &'a Transfer, by: usize| {
        let event = transfer.event;
        let known = order.entry(position).or_insert((transfer, by));
        let (other, before) = *known;
        if index(&spans[by]) < index(&spans[before]) {
            // Keep the earliest response, because every read that begins after it must include the transfer.
            known.1 = by;
        }
        let (at, first) = *position_of.entry(event).or_insert((position, by));
        let line = index(&spans[by]);
        let ops = |before| vec![before, by];
        if other != transfer {
            let sentence = format!(
                "position {position} has transfer {event} (index {line}), and transfer {} (index {})",
                other.event,
                index(&spans[before])
            );
            return Err(Clash { sentence, ops: ops(before) });
        }
        if at != position {
            let sentence = format!(
                "transfer {event} is at position {position} (index {line}), and at {at} (index {})",
                index(&spans[first])
            );
            return Err(Clash { sentence, ops: ops(first) });
        }
        Ok(())
    };
    for (number, span) in spans.iter().enumerate() {
        match (&span.attempt.op, span.ret()) {
            (Op::Transfer(transfer), Some(Ret::Appended { position })) => add(*position, transfer, number)?,
            (_, Some(Ret::Transfers(all))) => {
                if let Some(pair) = all.windows(2).find(|pair| pair[0].0 >= pair[1].0) {
                    let (one, next, line) = (pair[0].0, pair[1].0, index(span));
                    let sentence =
                        format!("position {next} comes after {one} in all transfers (index {line})");
                    return Err(Clash { sentence, ops: vec![number] });
                }
                for (position, transfer) in all.iter() {
                    add(*position, transfer, number)?;
                    let (event, line) = (transfer.event, index(span));
                    let attempt = asked.get(&event).map(|by| (*by, spans[*by].attempt));
                    let why = match attempt {
                        None => "no client made it".to_owned(),
                        Some((_, attempt)) if attempt.failed() => {
                            format!("it had failed (index {})", attempt.invoked.index)
                        }
                        Some((_, attempt)) if attempt.op != Op::Transfer(transfer.clone()) => {
                            format!("it was another one (index {})", attempt.invoked.index)
                        }
                        Some(_) => continue,
                    };
                    let ops = attempt.into_iter().map(|(by, _)| by).chain([number]).collect();
                    let sentence =
                        format!("transfer {event} is at position {position} (index {line}), but {why}");
                    return Err(Clash { sentence, ops });
                }
            }
            _ => {}
        }
    }
    let mut positions: Vec<u64> = order.keys().copied().collect();
    positions.sort_unstable();
    let known = |at| {
        let (transfer, by) = order[&at];
        (at, transfer, by)
    };
    Ok(positions.into_iter().map(known).collect())
}

/// A query of `$all`, which lists every transfer. `by` is the index of its op.
struct Whole {
    by: usize,
    /// The last position that the read returned. `from` is its invocation line.
    last: u64,
    from: u64,
}

/// Checks that no read of `$all` is missing a transfer, and returns these reads.
fn reads(spans: &[Span<'_, Op>], order: &Order<'_>) -> Result<Vec<Whole>, Clash> {
    let mut reads = Vec::new();
    for (number, span) in spans.iter().enumerate() {
        let Some(Ret::Transfers(all)) = span.ret() else { continue };
        let last = all.last().map(|(position, _)| *position);
        let shown: FxHashSet<u64> = all.iter().map(|(position, _)| *position).collect();
        let must_show = |position: u64, by: usize| Some(position) <= last || index(&spans[by]) < span.from();
        let missing =
            order.iter().find(|(position, _, by)| !shown.contains(position) && must_show(*position, *by));
        if let Some((position, transfer, by)) = missing {
            let sentence = format!(
                "transfer {} at position {position} (index {}) is missing in all transfers (index {})",
                transfer.event,
                index(&spans[*by]),
                index(span)
            );
            return Err(Clash { sentence, ops: vec![*by, number] });
        }
        reads.push(Whole { by: number, last: last.unwrap_or(0), from: span.from() });
    }
    Ok(reads)
}

/// Lists the responses in completion order. Each entry has the completion line, the highest position observed
/// so far, and the op that observed that position.
fn shown(spans: &[Span<'_, Op>]) -> Vec<(u64, u64, usize)> {
    let position = |ret: &Ret| match ret {
        Ret::Appended { position } | Ret::Balance { position, .. } => Some(*position),
        Ret::Transfers(all) => all.last().map(|(position, _)| *position),
    };
    let answers = (0..).zip(spans);
    let mut shown: Vec<(u64, u64, usize)> =
        answers.filter_map(|(number, span)| Some((span.to()?, position(span.ret()?)?, number))).collect();
    shown.sort_unstable();
    let mut latest = (0, usize::MAX);
    for (_, position, by) in &mut shown {
        if *position > latest.0 {
            latest = (*position, *by);
        }
        (*position, *by) = latest;
    }
    shown
}

/// Returns the line of the first response that reflects the transfer at position 0, if there is one.
fn position_zero_seen_at(spans: &[Span<'_, Op>], order: &Order<'_>) -> Option<u64> {
    let (.., by) = order.first().filter(|(position, ..)| *position == 0)?;
    let nonzero =
        spans.iter().filter(|span| matches!(span.ret(), Some(Ret::Balance { balance, .. }) if *balance != 0));
    nonzero.chain([&spans[*by]]).map(index).min()
}

/// Checks each balance against the transfers up to its position.
fn balances(spans: &[Span<'_, Op>], order: &Order<'_>, reads: &[Whole]) -> Result<(), Clash> {
    let made_by = made_by(spans);
    let mut asked: Vec<(u64, usize, i64)> = (0..)
        .zip(spans)
        .filter_map(|(number, span)| match span.ret() {
            Some(Ret::Balance { balance, position }) => Some((*position, number, *balance)),
            _ => None,
        })
        .collect();
    asked.sort_unstable();
    let shown = shown(spans);
    let zero_seen_at = position_zero_seen_at(spans, order);
    let mut transfers = order.iter().peekable();
    let mut sums: FxHashMap<&Key, i64> = FxHashMap::default();
    // The last-invoked transfer among those up to the current position, as
    // `(invocation line, span index, event ID)`.
    let mut latest: Option<(u64, usize, u64)> = None;
    for (position, number, balance) in asked {
        while let Some((_, transfer, _)) = transfers.next_if(|(at, ..)| *at <= position) {
            *sums.entry(&transfer.from).or_default() -= i64::from(transfer.amount);
            *sums.entry(&transfer.to).or_default() += i64::from(transfer.amount);
            if let Some(by) = made_by.get(&transfer.event) {
                latest = latest.max(Some((spans[*by].from(), *by, transfer.event)));
            }
        }
        let span = &spans[number];
        let line = index(&spans[number]);
        if let Op::Query { after: Some(after) } = span.attempt.op
            && position < after
        {
            let sentence = format!(
                "a query for a state after position {after} returned position {position} (index {line})"
            );
            return Err(Clash { sentence, ops: vec![number] });
        }
        let before = shown.partition_point(|(end, ..)| *end < span.from());
        if let Some((_, known, by)) =
            before.checked_sub(1).map(|last| shown[last]).filter(|seen| seen.1 > position)
        {
            let sentence = format!(
                "the balance at position {position} (index {line}) is older than position {known}, which an earlier response had shown (index {})",
                index(&spans[by])
            );
            return Err(Clash { sentence, ops: vec![by, number] });
        }
        // An empty projection reports position 0 too, so this response may precede the transfer there.
        if position == 0 && balance == 0 && zero_seen_at.is_some_and(|seen_at| span.from() < seen_at) {
            continue;
        }
        if let Some((from, by, event)) = latest.filter(|(from, ..)| *from > line) {
            let sentence = format!(
                "a response includes position {position} (index {line}), and with it transfer {event}, which began later (index {from})"
            );
            return Err(Clash { sentence, ops: vec![number, by] });
        }
        // The expected sum is known only if a read of `$all` covers this position.
        let whole = reads.iter().find(|whole| whole.last >= position || whole.from > line);
        let Some((whole, account)) = whole.zip(span.attempt.key.as_ref()) else { continue };
        let sum = sums.get(account).copied().unwrap_or(0);
        if sum != balance {
            let sentence = format!(
                "the balance of {account} at position {position} is {balance} (index {line}), but its transfers up to there make {sum} (index {})",
                index(&spans[whole.by])
            );
            return Err(Clash { sentence, ops: vec![number, whole.by] });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use history::{Line, Outcome, Pairing, Process, Writer};

    use super::*;

    /// Records a sequential history, with a new process for each op.
    struct Recorder {
        writer: Writer<std::io::Sink, Op>,
        pairing: Pairing<Op, Ret>,
        process: u64,
    }

    impl Recorder {
        fn new() -> Recorder {
            Recorder { writer: Writer::new(std::io::sink()), pairing: Pairing::default(), process: 0 }
        }

        fn op(&mut self, key: &str, op: Op, ret: Option<Ret>) -> &mut Recorder {
            self.process += 1;
            let (process, time) = (Process(self.process), self.process * 1000);
            let seen = self.writer.invoke(time, process, None, Some(Key::new(key)), op).unwrap();
            self.pairing.push(Line::Client(seen));
            let outcome = ret.map_or(Outcome::Info("no answer".to_owned()), Outcome::Ok);
            self.pairing.push(Line::Client(self.writer.complete(time + 1, process, outcome).unwrap()));
            self
        }

        /// Records a transfer of `10 * event` from account `a` to account `b`.
        fn transfer(&mut self, event: u64, position: Option<u64>) -> &mut Recorder {
            let ret = position.map(|position| Ret::Appended { position });
            self.op("s", Op::Transfer(moved(event)), ret)
        }

        fn balance(&mut self, account: &str, balance: i64, position: u64) -> &mut Recorder {
            self.op(account, Op::Query { after: None }, Some(Ret::Balance { balance, position }))
        }

        fn all(&mut self, all: &[(u64, u64)]) -> &mut Recorder {
            let all = all.iter().map(|(position, event)| (*position, moved(*event))).collect();
            self.op(ALL, Op::Query { after: None }, Some(Ret::Transfers(Arc::new(all))))
        }

        /// Returns the checker's explanation, or an empty string if the history is valid.
        fn sentence(&mut self) -> String {
            let history = std::mem::take(&mut self.pairing).finish();
            match Projection.check(&history, &Budget::default()) {
                Verdict::Invalid { witness } => witness.sentence,
                Verdict::Valid { .. } => String::new(),
                Verdict::Unknown { why } => panic!("{why:?}"),
            }
        }
    }

    fn moved(event: u64) -> Transfer {
        let amount = u32::try_from(event).unwrap() * 10;
        Transfer { event, from: Key::new("a"), to: Key::new("b"), amount }
    }

    #[test]
    fn balance_is_the_sum_up_to_its_position() {
        let whole = [(3, 1), (5, 2), (8, 3)];
        for (balance, position, expected) in [
            (0, 2, ""),
            (10, 3, ""),
            (10, 4, ""),
            (60, 9, ""),
            (
                30,
                4,
                "the balance of b at position 4 is 30 (index 5), but its transfers up to there make 10 (index 9)",
            ),
            (
                10,
                5,
                "the balance of b at position 5 is 10 (index 5), but its transfers up to there make 30 (index 9)",
            ),
            (
                50,
                8,
                "the balance of b at position 8 is 50 (index 9), but its transfers up to there make 60 (index 7)",
            ),
        ] {
            let mut recorder = Recorder::new();
            recorder.transfer(1, None).transfer(2, None);
            let sentence = if position < 6 {
                recorder.balance("b", balance, position).transfer(3, Some(8)).all(&whole).sentence()
            } else {
                recorder.transfer(3, Some(8)).all(&whole).balance("b", balance, position).sentence()
            };
            assert_eq!(sentence, expected, "{balance} at {position}");
        }
    }

    #[test]
    fn transfer_can_neither_vanish_nor_move_nor_appear() {
        let of = |change: &dyn Fn(&mut Recorder)| {
            let mut recorder = Recorder::new();
            recorder.transfer(1, Some(3)).transfer(2, Some(5));
            change(&mut recorder);
            recorder.sentence()
        };
        assert_eq!(
            of(&|now| {
                now.all(&[(3, 1), (5, 2)]);
            }),
            ""
        );
        let missing = "transfer 2 at position 5 (index 3) is missing in all transfers (index 5)";
        assert_eq!(
            of(&|now| {
                now.all(&[(3, 1)]);
            }),
            missing
        );
        let moved = "transfer 2 is at position 6 (index 5), and at 5 (index 3)";
        assert_eq!(
            of(&|now| {
                now.all(&[(3, 1), (6, 2)]);
            }),
            moved
        );
        let invented = "transfer 4 is at position 6 (index 5), but no client made it";
        assert_eq!(
            of(&|now| {
                now.all(&[(3, 1), (5, 2), (6, 4)]);
            }),
            invented
        );
        let future =
            "a response includes position 7 (index 5), and with it transfer 3, which began later (index 6)";
        assert_eq!(
            of(&|now| {
                now.balance("b", 60, 7).transfer(3, Some(7));
            }),
            future
        );
    }

    #[test]
    fn empty_projection_precedes_position_zero() {
        let mut recorder = Recorder::new();
        recorder.all(&[]).balance("b", 0, 0).transfer(1, Some(0)).balance("b", 10, 0).all(&[(0, 1)]);
        assert_eq!(recorder.sentence(), "");

        // The same responses are stale once a client has seen the transfer.
        assert_ne!(Recorder::new().transfer(1, Some(0)).all(&[]).sentence(), "");
        assert_ne!(Recorder::new().transfer(1, Some(0)).balance("b", 0, 0).all(&[(0, 1)]).sentence(), "");
        let mut recorder = Recorder::new();
        recorder.transfer(1, None).balance("b", 10, 0).balance("b", 0, 0).all(&[(0, 1)]);
        assert_ne!(recorder.sentence(), "");
    }

    #[test]
    fn reads_must_be_monotonic() {
        let older = "the balance at position 4 (index 5) is older than position 5, which an earlier response had shown (index 3)";
        let of = |position| {
            let mut recorder = Recorder::new();
            recorder.transfer(1, None).balance("a", -10, 5).balance("b", 10, position).sentence()
        };
        assert_eq!((of(4), of(5)), (older.to_owned(), String::new()));
        // It is unknown whether this transfer was appended, until a read shows it.
        let mut recorder = Recorder::new();
        recorder.transfer(1, None).all(&[(3, 1)]).all(&[]);
        let lost = "transfer 1 at position 3 (index 3) is missing in all transfers (index 5)";
        assert_eq!(recorder.sentence(), lost);
        let mut recorder = Recorder::new();
        recorder.transfer(1, None).transfer(2, None).all(&[(5, 2), (3, 1)]);
        assert_eq!(recorder.sentence(), "position 3 comes after 5 in all transfers (index 5)");
    }

    #[test]
    fn response_includes_the_position_that_was_asked_for() {
        let mut recorder = Recorder::new();
        let query = Op::Query { after: Some(9) };
        recorder.op("b", query, Some(Ret::Balance { balance: 0, position: 8 }));
        let sentence = "a query for a state after position 9 returned position 8 (index 1)";
        assert_eq!(recorder.sentence(), sentence);
    }

    #[test]
    fn ops_and_results_round_trip_through_json() {
        let all = Ret::Transfers(Arc::new(vec![(3, moved(1)), (5, moved(2))]));
        for (op, ret) in [
            (Op::Transfer(moved(7)), Ret::Appended { position: 9 }),
            (Op::Query { after: None }, Ret::Balance { balance: -5, position: 9 }),
            (Op::Query { after: Some(4) }, all),
        ] {
            let read = Op::read_invocation(&op.invocation()).unwrap();
            assert_eq!((&read, read.read_completion(&op.completion(&ret)).unwrap()), (&op, ret));
        }
    }
}
