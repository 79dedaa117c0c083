//! Checks linearizability against a model that a program of the user implements.
//!
//! The program gives the first state and decides single steps; the search, and the reduction of a contradiction to a few
//! ops, are those of the built-in models. A search tries the same step many times, so each answer is remembered.
//!
//! A state is never parsed: the program gets back the text that it has printed.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use checker::{Assessment, Budget, Caveat, Checker, Interval, Linearizable, Model, Verdict};
use history::{Attempt, History};
use rustc_hash::FxHashMap;
use serde_json::Value;
use serde_json::value::RawValue;

use super::call::Call;

/// Remembered steps are dropped when their texts have this many bytes.
const MAX_REMEMBERED: usize = 128 << 20;

/// A state as the program has printed it.
type State = Arc<str>;

/// The lines to and from a model's program. Errors are sentences.
pub trait Steps: Send {
    /// Reads a line of JSON.
    fn receive(&mut self) -> Result<String, String>;

    /// Sends a line of JSON.
    fn send(&mut self, line: String) -> Result<(), String>;
}

/// A checker with the model of a user.
pub struct UserModel(Linearizable<Program>);

impl UserModel {
    /// Reads the first state from the program.
    pub fn new(mut steps: Box<dyn Steps>) -> Result<UserModel, String> {
        let Answer::State(first) = Answer::of(&steps.receive()?)? else {
            return Err("its first line must give the first state".to_owned());
        };
        let memory = Memory {
            steps,
            known: FxHashMap::default(),
            bytes: 0,
            failure: None,
            must_restart: false,
            ignores_unclear_answers: false,
        };
        Ok(UserModel(Linearizable::new("user's model", Program { first, memory: Mutex::new(memory) })))
    }

    /// The search begins again if the program asks for that, but only once.
    fn search(&self, history: &History<Call, Value>, budget: &Budget) -> Verdict {
        let program = self.0.model();
        let mut verdict = self.0.check(history, budget);
        if program.memory().restart() {
            verdict = self.0.check(history, budget);
        }
        if program.memory().restart() {
            program.memory().failure = Some("it has asked for a restart twice".to_owned());
        }
        verdict
    }

    /// Refuses a history whose contradiction may come only from taking answers for null.
    fn unclear_answer(
        &self,
        history: &History<Call, Value>,
        budget: &Budget,
        verdict: &Verdict,
    ) -> Option<Caveat> {
        let Verdict::Invalid { witness } = verdict else { return None };
        let is_before = |attempt: &&Attempt<Call, Value>| attempt.invoked.index <= witness.prefix_ends;
        let unclear =
            history.attempts.iter().filter(is_before).rfind(|attempt| attempt.op.is_answer_unclear)?;
        self.0.model().memory().ignores_unclear_answers = true;
        let without_them = self.search(history, budget);
        self.0.model().memory().ignores_unclear_answers = false;
        let why = format!(
            "each `{}` ends with its argument as `value`, which may or may not be its answer: record answers in `result`",
            history::printable(&unclear.op.f)
        );
        (!matches!(without_them, Verdict::Invalid { .. })).then_some(Caveat::Unfit(why))
    }
}

impl Checker<Call, Value> for UserModel {
    fn name(&self) -> &'static str {
        self.0.name()
    }

    fn check(&self, history: &History<Call, Value>, budget: &Budget) -> Verdict {
        self.assess(history, budget).verdict
    }

    fn assess(&self, history: &History<Call, Value>, budget: &Budget) -> Assessment {
        let verdict = self.search(history, budget);
        let unclear = self.unclear_answer(history, budget, &verdict);
        let failure = self.0.model().memory().failure.clone();
        let Some(caveat) =
            failure.map(|why| Caveat::Unchecked(format!("the model has failed: {why}"))).or(unclear)
        else {
            return Assessment::new(verdict, Vec::new());
        };
        let mut assessment = Assessment::new(Verdict::Valid { linearization: None }, Vec::new());
        assessment.caveat = Some(caveat);
        assessment
    }

    fn needs_whole_history(&self) -> bool {
        true
    }
}

struct Program {
    first: State,
    memory: Mutex<Memory>,
}

struct Memory {
    steps: Box<dyn Steps>,
    /// The state after each step that was asked; none if the step is impossible.
    known: FxHashMap<String, Option<State>>,
    bytes: usize,
    failure: Option<String>,
    /// Whether the program has taken back its earlier answers.
    must_restart: bool,
    ignores_unclear_answers: bool,
}

impl Program {
    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Memory {
    /// Forgets all answers if the program has asked for that. Returns whether it has.
    fn restart(&mut self) -> bool {
        if self.must_restart {
            self.known.clear();
        }
        std::mem::take(&mut self.must_restart)
    }

    fn step(&mut self, line: String) -> Result<Option<State>, String> {
        if let Some(next) = self.known.get(&line) {
            return Ok(next.clone());
        }
        self.steps.send(line.clone())?;
        let answer = self.steps.receive().and_then(|answer| Answer::of(&answer));
        let next = match answer.map_err(|why| format!("when sent {line:.200}, {why}"))? {
            Answer::State(state) => Some(state),
            Answer::Impossible => None,
            Answer::Restart => {
                self.must_restart = true;
                None
            }
        };

        self.bytes += line.len() + next.as_ref().map_or(0, |state| state.len());
        if self.bytes > MAX_REMEMBERED {
            self.known.clear();
            self.bytes = 0;
        }
        self.known.insert(line, next.clone());
        Ok(next)
    }
}

/// A line of the program.
enum Answer {
    State(State),
    Impossible,
    /// It has merged states that turned out to differ. Its first state stays.
    Restart,
}

impl Answer {
    fn of(line: &str) -> Result<Answer, String> {
        let fields: FxHashMap<String, &RawValue> = serde_json::from_str(line).unwrap_or_default();
        let flag = |name: &str| fields.get(name).map(|flag| flag.get()).filter(|flag| *flag != "null");
        match (fields.get("state"), flag("impossible"), flag("restart")) {
            (Some(state), None, None) => Ok(Answer::State(state.get().into())),
            (None, Some("true"), None) => Ok(Answer::Impossible),
            (None, None, Some("true")) => Ok(Answer::Restart),
            _ => {
                Err(format!(r#"it printed `{line:.200}` instead of {{"state":…}} or {{"impossible":true}}"#))
            }
        }
    }
}

impl Model for Program {
    type Op = Call;
    type State = State;

    fn init(&self) -> State {
        Arc::clone(&self.first)
    }

    fn advance(&self, state: &mut State, call: &Call, ret: Option<&Value>, _: Interval) -> Option<bool> {
        let mut memory = self.memory();
        // After a failure or before a restart, every step is possible, which ends the search soonest. Its verdict is not used.
        if memory.failure.is_some() || memory.must_restart {
            return Some(true);
        }
        let f = Value::from(call.f.as_str());
        let value = &call.value;
        let ret = ret.filter(|_| !(call.is_answer_unclear && memory.ignores_unclear_answers));
        let result = ret.map_or_else(String::new, |result| format!(r#","result":{result}"#));
        match memory.step(format!(r#"{{"state":{state},"f":{f},"value":{value}{result}}}"#)) {
            Ok(Some(next)) => *state = next,
            Ok(None) => return Some(false),
            Err(why) => memory.failure = Some(why),
        }
        Some(true)
    }

    fn heap(&self, state: &State) -> usize {
        state.len()
    }

    fn show(&self, state: &State) -> String {
        // A program whose states are no JSON describes them in a string.
        let text = serde_json::from_str::<String>(state).ok().filter(|text| !text.is_empty());
        format!("{:.200}", history::printable(text.as_deref().unwrap_or(state)))
    }
}
