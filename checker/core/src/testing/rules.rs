//! Tests every rule (a fast decision procedure for a special case) against the plain search, and verifies
//! that these tests catch planted bugs.
//!
//! The inputs are small generated histories, some with corrupted results and some cut short. A rule must
//! reach the same verdict as the search, and its linearizations must be valid. A contradiction must hold in
//! the reported prefix, for the reported ops alone, and when all other results are ignored. Each mutant must
//! fail on at least one history.

use std::sync::Arc;

use history::{Attempt, History, Outcome};
use proptest::test_runner::Config;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::engine::meter::Meter;
use crate::engine::rules::{Clash, Rule, Ruling};
use crate::engine::rules::{chains, offsets, tokens, zones};
use crate::engine::setup::{Choice, Setup};
use crate::engine::{self, Found, Task};
use crate::evidence::certificate::verify_order;
use crate::generate::{Plan, Values};
use crate::interface::{Budget, Model, RetOf};
use crate::kv::{self, Kv};
use crate::log::{self, Log};
use crate::register::{self, Register};
use crate::span::{Span, spans};
use crate::testing::Mutant;

type Of<M> = History<<M as Model>::Op, RetOf<M>>;

/// How many histories each rule is tested with; `PROPTEST_CASES` can increase it.
fn cases() -> u64 {
    Config::default().cases.max(12_000).into()
}

// --- histories ------------------------------------------------------------------------------------

/// Returns random generator settings for a history of at most 11 ops.
fn plan(rng: &mut ChaCha8Rng) -> Plan {
    Plan {
        ops: rng.random_range(1..12),
        clients: rng.random_range(1..5),
        info: if rng.random_bool(0.5) { 0.0 } else { 25.0 },
        fail: if rng.random_bool(0.5) { 0.0 } else { 10.0 },
        values: Values::Unique,
        seed: rng.random(),
        ..Plan::default()
    }
}

/// Generates a history, and randomly corrupts some of its results.
fn changed<Op, Ret>(
    seed: u64,
    play: fn(&Plan) -> History<Op, Ret>,
    change: fn(&mut Attempt<Op, Ret>, u64, &mut ChaCha8Rng),
) -> History<Op, Ret> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let plan = plan(&mut rng);
    let mut history = play(&plan);
    if rng.random_bool(0.7) {
        let values = plan.ops as u64 + 1;
        for attempt in &mut history.attempts {
            if rng.random_bool(0.12) {
                change(attempt, values, &mut rng);
            }
        }
    }
    history
}

fn change_register(attempt: &mut Attempt<register::Op, register::Ret>, values: u64, rng: &mut ChaCha8Rng) {
    use register::{Op, Ret};
    let ret = match attempt.op {
        Op::Read if rng.random_bool(0.2) => Ret::Value(None),
        Op::Read => Ret::Value(Some(rng.random_range(0..values))),
        Op::Write(_) => Ret::Written,
        Op::Cas { .. } => Ret::Swapped(rng.random_bool(0.95)),
    };
    if attempt.completed.is_some() {
        attempt.outcome = Outcome::Ok(ret);
    }
}

fn registers(seed: u64) -> Of<Register> {
    let mut history = changed(seed, Plan::register, change_register);
    if seed.is_multiple_of(2) {
        spread(&mut history);
    }
    history
}

fn cas_registers(seed: u64) -> Of<Register> {
    changed(seed, Plan::cas_register, change_register)
}

/// Scales the values up so that they are too large to index a lookup table.
fn spread(history: &mut Of<Register>) {
    use register::{Op, Ret};
    let far = |value: u64| value << 40;
    for attempt in &mut history.attempts {
        if let Op::Write(value) = &mut attempt.op {
            *value = far(*value);
        }
        if let Outcome::Ok(Ret::Value(Some(value))) = &mut attempt.outcome {
            *value = far(*value);
        }
    }
}

fn maps(seed: u64) -> Of<Kv> {
    changed(seed, Plan::kv, |attempt, values, rng| {
        let kv::Op::Get = attempt.op else { return };
        let Outcome::Ok(kv::Ret::Value(text)) = &mut attempt.outcome else { return };
        let mut pieces: Vec<String> = text.split_inclusive(';').map(str::to_owned).collect();
        match rng.random_range(0..5) {
            0 => drop(pieces.pop()),
            1 if !pieces.is_empty() => drop(pieces.remove(0)),
            2 if pieces.len() > 1 => pieces.swap(0, 1),
            3 => pieces.push("7".to_owned()),
            _ => pieces.push(format!("{};", rng.random_range(0..values))),
        }
        *text = pieces.concat().into();
    })
}

fn logs(seed: u64) -> Of<Log> {
    changed(seed, Plan::log, |attempt, values, rng| match &mut attempt.outcome {
        Outcome::Ok(log::Ret::Offset(offset)) => *offset = rng.random_range(0..values),
        Outcome::Ok(log::Ret::Values(shown)) => {
            let mut shorter = shown.to_vec();
            match rng.random_range(0..3) {
                0 => drop(shorter.pop()),
                1 if !shorter.is_empty() => shorter[0] = rng.random_range(0..values),
                _ => shorter.push(rng.random_range(0..values)),
            }
            *shown = Arc::from(shorter);
        }
        Outcome::Fail(_) | Outcome::Info(_) => {}
    })
}

// --- agreement ------------------------------------------------------------------------------------

/// True if the reference WGL search finds a linearization of `spans`.
fn has_order<M: Model>(model: &M, spans: &[Span<'_, M::Op>]) -> bool {
    let meter = Meter::new(&Budget::default());
    let setup = Setup { engine: Choice::Wgl, ..Setup::default() };
    let task = Task { model, spans, initial: &[model.init()], setup, meter: &meter, turn: 0 };
    matches!(engine::search(&task).expect("small histories fit the budget"), Found::Order(_))
}

/// The number of histories that a rule declined, found linearizable, and found contradictory.
#[derive(Clone, Copy, Default, Debug)]
struct Tally {
    declined: u64,
    orders: u64,
    contradictions: u64,
}

/// A rule under test, with a constructor for its model and a seeded history generator.
struct Trial<M: Model + 'static> {
    model: fn(&Of<M>) -> M,
    rule: Rule<M>,
    histories: fn(u64) -> Of<M>,
}

impl<M: Model> Trial<M> {
    /// Tests the rule on all generated histories. Returns the tally, or the first error.
    fn run(&self, mutant: Mutant) -> Result<Tally, String> {
        let mut tally = Tally::default();
        for seed in 0..cases() {
            let history = (self.histories)(seed);
            // Truncate every third history, to test the rule on prefixes with ops still in flight.
            let cut = if seed.is_multiple_of(3) { history.lines * (seed % 7) / 7 } else { u64::MAX };
            self.one(&history, cut, mutant, &mut tally).map_err(|wrong| format!("seed {seed}: {wrong}"))?;
        }
        Ok(tally)
    }

    fn one(&self, history: &Of<M>, cut: u64, mutant: Mutant, tally: &mut Tally) -> Result<(), String> {
        let model = (self.model)(history);
        let attempts: Vec<&Attempt<M::Op, RetOf<M>>> = history.attempts.iter().collect();
        let seen = |cut| spans(&attempts, cut, Mutant::None);
        let all = seen(cut);
        let meter = Meter::new(&Budget::default());
        let ruling = (self.rule.decide)(&model, &all, &meter, mutant);
        let is = |truth: bool, what: &str| if truth { Ok(()) } else { Err(what.to_owned()) };
        match ruling.map_err(|_| "it ran out of budget")? {
            Ruling::Declined => tally.declined += 1,
            Ruling::Order(order) => {
                tally.orders += 1;
                is(has_order(&model, &all), "an order, although there is none")?;
                is(verify_order(&model, model.init(), &all, &order).is_ok(), "the order is wrong")?;
            }
            Ruling::Contradiction(Clash { ops, bad, earliest }) => {
                tally.contradictions += 1;
                is(!has_order(&model, &all), "a contradiction, although there is an order")?;
                let invoked: Vec<u64> = ops.iter().map(|&op| all[op as usize].from()).collect();
                let named = |span: &Span<'_, M::Op>| invoked.contains(&span.from());
                let until = seen(bad.min(cut));
                is(!has_order(&model, &until), "the contradiction is not complete at that line")?;
                let alone: Vec<_> = until.iter().copied().filter(named).collect();
                is(!has_order(&model, &alone), "the reported ops do not contradict each other")?;
                let only_answers = until.iter().map(|span| if named(span) { *span } else { span.opened() });
                let only_answers: Vec<_> = only_answers.collect();
                is(!has_order(&model, &only_answers), "other answers are needed, too")?;
                let before = seen(bad.min(cut) - 1);
                is(!earliest || has_order(&model, &before), "an earlier prefix is already bad")?;
            }
        }
        Ok(())
    }

    fn agrees(&self) {
        let Tally { declined, orders, contradictions } = self.run(Mutant::None).expect("the rule is correct");
        let tally = format!("{declined} declined, {orders} orders, {contradictions} contradictions");
        assert!(declined < cases() / 4 && orders > cases() / 4 && contradictions > cases() / 10, "{tally}");
    }

    fn notices(&self, mutants: &[Mutant]) {
        for &mutant in mutants {
            assert!(self.run(mutant).is_err(), "{mutant:?} is not noticed");
        }
    }
}

const ZONES: Trial<Register> = Trial { model: |_| Register, rule: zones::RULE, histories: registers };
const CHAINS: Trial<Register> = Trial { model: |_| Register, rule: chains::RULE, histories: cas_registers };
const TOKENS: Trial<Kv> = Trial { model: |_| Kv::plain(), rule: tokens::RULE, histories: maps };
const OFFSETS: Trial<Log> = Trial { model: |_| Log, rule: offsets::RULE, histories: logs };

#[test]
fn zones_agree_with_plain_search() {
    ZONES.agrees();
}

#[test]
fn chains_agree_with_plain_search() {
    CHAINS.agrees();
}

#[test]
fn chains_without_cas_agree_with_plain_search() {
    Trial { histories: registers, ..CHAINS }.agrees();
}

#[test]
fn tokens_agree_with_plain_search() {
    TOKENS.agrees();
}

#[test]
fn offsets_agree_with_plain_search() {
    OFFSETS.agrees();
}

#[test]
fn bugs_in_zones_are_detected() {
    ZONES.notices(&[Mutant::OverlapOffByOne, Mutant::AllowsBackwardInForward, Mutant::EndsOpenWrites]);
}

#[test]
fn bugs_in_chains_are_detected() {
    CHAINS.notices(&[
        Mutant::OverlapOffByOne,
        Mutant::AllowsBackwardInForward,
        Mutant::TakesValueTwice,
        Mutant::TrustsBlockOrder,
    ]);
}

#[test]
fn bugs_in_tokens_are_detected() {
    TOKENS.notices(&[Mutant::ComparesOnlyLengths, Mutant::TrustsBlockOrder, Mutant::AllowsBackwardInForward]);
}

#[test]
fn bugs_in_offsets_are_detected() {
    OFFSETS.notices(&[Mutant::IgnoresRealTime]);
}
