//! Checks linearizability against a model that the user implements as an external program.
//!
//! The program supplies the initial state and evaluates single steps. The search, and the reduction of a
//! violation to a few ops, are shared with the built-in models. The search tries the same step many times, so
//! responses are cached.
//!
//! States are opaque. The program gets back exactly the string that it printed.
//!
//! If the program fails, every uncached step leads to a state that allows all ops. That can only add
//! linearizations, so an *invalid* verdict is still sound, but a *valid* one is not. Failures are most likely
//! during reduction, which tries ops in states that no linearization of the history reaches.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use checker::{Assessment, Budget, Caveat, Checker, Interval, Linearizable, Model, Setup, Verdict};
use history::{Attempt, History};
use rustc_hash::FxHashMap;
use serde_json::Value;
use serde_json::value::RawValue;

use super::call::Call;
use crate::messages::named;

/// The size in bytes above which the cache of steps is cleared.
const MAX_CACHE_BYTES: usize = 128 << 20;

const NAME: &str = "user's model";

const TOO_MANY_STATES: &str = "the search is faster if each key is checked separately, and if \
                               equivalent states are printed identically";

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum State {
    Printed(Arc<str>),
    /// The state after a step that the program failed to evaluate.
    Unknown,
}

/// A line-based connection to a model program. Errors are messages for the user.
pub trait Steps: Send {
    /// Reads a line of JSON.
    fn receive(&mut self) -> Result<String, String>;

    /// Sends a line of JSON.
    fn send(&mut self, line: String) -> Result<(), String>;
}

/// A linearizability checker for a user-defined model.
pub struct UserModel(Program);

impl UserModel {
    /// Creates the checker, reading the initial state from the program.
    pub fn new(mut steps: Box<dyn Steps>) -> Result<UserModel, String> {
        let Some(first) = parse_state(&steps.receive()?)? else {
            return Err("its first line must contain the initial state".to_owned());
        };
        let memory = Memory { steps, known: FxHashMap::default(), bytes: 0, failure: None };
        Ok(UserModel(Program { first, memory: Arc::new(Mutex::new(memory)), ignores_unclear_answers: false }))
    }

    /// Returns the verdict, or an error if the violation might only be due to treating ambiguous results as
    /// null.
    fn search(&self, history: &History<Call, Value>, budget: &Budget) -> Result<Verdict, String> {
        let with_evidence = || Linearizable::new(NAME, self.0.clone()).check(history, budget);
        if !history.attempts.iter().any(|attempt| attempt.op.is_answer_unclear) {
            return Ok(with_evidence());
        }

        // Get the verdict without reducing the counterexample first, because reduction tries unusual states
        // that may crash the model program.
        let without_evidence = |program| {
            let mut setup = Setup::default();
            setup.bare = true;
            Linearizable::new(NAME, program).with(setup).check(history, budget)
        };
        let verdict = without_evidence(self.0.clone());
        let Verdict::Invalid { witness } = &verdict else { return Ok(verdict) };
        let is_before = |attempt: &&Attempt<Call, Value>| attempt.invoked.index <= witness.prefix_ends;
        let unclear = history.attempts.iter().filter(is_before).rfind(|attempt| attempt.op.is_answer_unclear);
        if let Some(unclear) = unclear {
            let lenient = Program { ignores_unclear_answers: true, ..self.0.clone() };
            if !matches!(without_evidence(lenient), Verdict::Invalid { .. }) {
                return Err(format!(
                    "{} completes with its argument as `value`, which may or may not be its result: record \
                     results in `result`",
                    history::printable(&named(unclear))
                ));
            }
        }
        Ok(with_evidence().and(verdict))
    }
}

impl Checker<Call, Value> for UserModel {
    fn name(&self) -> &'static str {
        NAME
    }

    fn check(&self, history: &History<Call, Value>, budget: &Budget) -> Verdict {
        self.assess(history, budget).verdict
    }

    fn assess(&self, history: &History<Call, Value>, budget: &Budget) -> Assessment {
        let found = self.search(history, budget);
        let failure = self.0.memory().failure.clone();
        let caveat = match (found, failure) {
            (Ok(verdict @ Verdict::Unknown { .. }), None) => {
                return Assessment::new(verdict, vec![TOO_MANY_STATES.to_owned()]);
            }
            (Ok(verdict), None) => return Assessment::new(verdict, Vec::new()),
            (Ok(Verdict::Invalid { mut witness }), Some(why)) => {
                witness.minimal = false;
                witness.shortest = false;
                let remark = format!(
                    "the contradiction holds, but may not be minimal, because the model failed on another \
                     step: {why}"
                );
                return Assessment::new(Verdict::Invalid { witness }, vec![remark]);
            }
            (_, Some(why)) => Caveat::Unchecked(format!("the model failed: {why}")),
            (Err(unclear), None) => Caveat::Uncheckable(unclear),
        };
        let mut assessment = Assessment::new(Verdict::Valid { linearization: None }, Vec::new());
        assessment.caveat = Some(caveat);
        assessment
    }

    fn needs_whole_history(&self) -> bool {
        true
    }
}

/// A handle to the model program. Clones share the same process.
#[derive(Clone)]
struct Program {
    first: State,
    memory: Arc<Mutex<Memory>>,
    ignores_unclear_answers: bool,
}

struct Memory {
    steps: Box<dyn Steps>,
    /// Maps each cached step to the next state, or to `None` if the step is impossible.
    known: FxHashMap<String, Option<State>>,
    bytes: usize,
    failure: Option<String>,
}

impl Program {
    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Memory {
    /// Returns the state after a step, or `None` if the step is impossible.
    fn step(&mut self, line: String) -> Option<State> {
        if let Some(next) = self.known.get(&line) {
            return next.clone();
        }
        if self.failure.is_some() {
            return Some(State::Unknown);
        }
        self.ask(line).unwrap_or_else(|why| {
            self.failure = Some(why);
            Some(State::Unknown)
        })
    }

    fn ask(&mut self, line: String) -> Result<Option<State>, String> {
        self.steps.send(line.clone())?;
        let answer = self.steps.receive().and_then(|answer| parse_state(&answer));
        let next = answer.map_err(|why| format!("when sent {line:.200}, {why}"))?;

        self.bytes += line.len() + next.as_ref().map_or(0, State::bytes);
        if self.bytes > MAX_CACHE_BYTES {
            self.known.clear();
            self.bytes = 0;
        }
        self.known.insert(line, next.clone());
        Ok(next)
    }
}

impl State {
    fn bytes(&self) -> usize {
        match self {
            State::Printed(text) => text.len(),
            State::Unknown => 0,
        }
    }
}

/// Parses a line of the program's output into a state, or `None` if the step is impossible.
fn parse_state(line: &str) -> Result<Option<State>, String> {
    let fields: FxHashMap<String, &RawValue> = serde_json::from_str(line).unwrap_or_default();
    let impossible = fields.get("impossible").map(|flag| flag.get()).filter(|flag| *flag != "null");
    match (fields.get("state"), impossible) {
        (Some(state), None) => Ok(Some(State::Printed(state.get().into()))),
        (None, Some("true")) => Ok(None),
        _ => Err(format!(r#"it printed `{line:.200}` instead of {{"state":…}} or {{"impossible":true}}"#)),
    }
}

impl Model for Program {
    type Op = Call;
    type State = State;

    fn init(&self) -> State {
        self.first.clone()
    }

    fn advance(&self, state: &mut State, call: &Call, ret: Option<&Value>, _: Interval) -> Option<bool> {
        let State::Printed(text) = state else { return Some(true) };
        let f = Value::from(call.f.as_str());
        let value = &call.value;
        let ret = ret.filter(|_| !(call.is_answer_unclear && self.ignores_unclear_answers));
        let result = ret.map_or_else(String::new, |result| format!(r#","result":{result}"#));
        let line = format!(r#"{{"state":{text},"f":{f},"value":{value}{result}}}"#);
        let Some(next) = self.memory().step(line) else { return Some(false) };
        *state = next;
        Some(true)
    }

    fn heap(&self, state: &State) -> usize {
        state.bytes()
    }

    fn show(&self, state: &State) -> String {
        let State::Printed(json) = state else { return "not known".to_owned() };
        // A program can describe a non-JSON state in a string. Show that string without quotes.
        let text = serde_json::from_str::<String>(json).ok().filter(|text| !text.is_empty());
        format!("{:.200}", history::printable(text.as_deref().unwrap_or(json)))
    }

    /// Shows the result itself, because the history line for a null result only echoes the argument.
    fn show_answer(&self, _: &Call, ret: &Value) -> String {
        ret.to_string()
    }
}
