//! Simulates the clients of a [`Plan`]. Each step picks a random client, and invokes, applies or completes
//! its op.

use history::{Attempt, History, Key, Moment, NodeId, Outcome, Process};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::subjects::Subject;
use super::{Plan, Planted, WrongValue};

pub(super) fn play<S: Subject>(plan: &Plan, subject: &S) -> History<S::Op, S::Ret> {
    let mut simulation = Simulation::new(plan, subject);
    let mut idle = simulation.clients.len();
    while simulation.history.attempts.len() < plan.ops || idle < simulation.clients.len() {
        let client = simulation.rng.random_range(0..simulation.clients.len());
        match simulation.clients[client].phase {
            Phase::Idle if simulation.history.attempts.len() < plan.ops => {
                simulation.ask(client);
                idle -= 1;
            }
            Phase::Idle => {}
            Phase::Invoked => simulation.take_effect(client),
            Phase::Answered(_) | Phase::GivenUp | Phase::Rejected => {
                simulation.end(client);
                idle += 1;
            }
        }
        simulation.resolve_timed_out_op();
    }
    simulation.history
}

/// A client, and the progress of its op.
struct Client<R, M> {
    process: u64,
    phase: Phase<R>,
    /// The index of the current op in `history.attempts`.
    attempt: usize,
    planned: Planned,
    key: usize,
    /// A state that had definitely been overwritten when the op was invoked.
    replaced: Option<M>,
    /// The state after the key's first acknowledged write.
    oldest: Option<M>,
    /// The state that preceded a lost write, if that write was acknowledged before this op was invoked.
    lost: Option<M>,
    /// The state after the op, if it is a write.
    left: Option<M>,
    /// If the op is a planted lost write, the key's state after the previous acknowledged write.
    losing: Option<M>,
}

enum Phase<R> {
    Idle,
    Invoked,
    Answered(R),
    GivenUp,
    Rejected,
}

/// The planned outcome of an op.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Planned {
    Answer,
    Info,
    Fail,
}

/// The state of one key, and the snapshots of earlier states that are needed to plant an error.
struct Content<S: Subject> {
    key: Key,
    state: S::State,
    /// The last acknowledged write: the line of its acknowledgement, and the content after it.
    acknowledged: Option<(u64, S::Mark)>,
    oldest: Option<S::Mark>,
    /// A state that is definitely stale: its write was acknowledged before another acknowledged write began.
    replaced: Option<S::Mark>,
    /// The content before a write that was acknowledged and lost.
    lost: Option<S::Mark>,
}

struct Simulation<'p, S: Subject> {
    plan: &'p Plan,
    subject: &'p S,
    rng: ChaCha8Rng,
    history: History<S::Op, S::Ret>,
    clients: Vec<Client<S::Ret, S::Mark>>,
    contents: Vec<Content<S>>,
    /// The indexes and keys of timed-out ops, which may still take effect.
    pending: Vec<(usize, usize)>,
    /// The index of the first op that may get the planted error. `None` if no error is planned, or it has
    /// already been planted.
    wrong_from: Option<usize>,
}

impl<'p, S: Subject> Simulation<'p, S> {
    fn new(plan: &'p Plan, subject: &'p S) -> Simulation<'p, S> {
        let client = |process| Client {
            process,
            phase: Phase::Idle,
            attempt: 0,
            planned: Planned::Answer,
            key: 0,
            replaced: None,
            oldest: None,
            lost: None,
            left: None,
            losing: None,
        };
        let content = |number| Content {
            key: Key::new(format!("k{number}")),
            state: S::State::default(),
            acknowledged: None,
            oldest: None,
            replaced: None,
            lost: None,
        };
        let at = match plan.planted {
            Planted::Nothing => None,
            Planted::WrongRead { at, .. } | Planted::LostWrite { at } | Planted::StaleRead { at } => Some(at),
        };
        Simulation {
            plan,
            subject,
            rng: ChaCha8Rng::seed_from_u64(plan.seed),
            history: History { attempts: Vec::with_capacity(plan.ops), ..History::default() },
            clients: (0..plan.clients.max(1) as u64).map(client).collect(),
            contents: (0..plan.keys.max(1)).map(content).collect(),
            pending: Vec::new(),
            wrong_from: at.map(|at| part(plan.ops, at)),
        }
    }

    /// Allocates the index and timestamp of the next line.
    fn line(&mut self) -> Moment {
        let index = self.history.lines;
        self.history.lines += 1;
        Moment { index, time: 1000 * index }
    }

    fn ask(&mut self, number: usize) {
        let key = if self.contents.len() == 1 { 0 } else { self.rng.random_range(0..self.contents.len()) };
        let (info, fail) = (self.plan.info / 100.0, self.plan.fail / 100.0);
        let chance = if info + fail > 0.0 { self.rng.random::<f64>() } else { 1.0 };
        let invoked = self.line();
        let content = &self.contents[key];
        let attempt = self.history.attempts.len();
        let client = &mut self.clients[number];
        client.phase = Phase::Invoked;
        client.attempt = attempt;
        client.key = key;
        client.planned = match chance {
            chance if chance < info => Planned::Info,
            chance if chance < info + fail => Planned::Fail,
            _ => Planned::Answer,
        };
        if self.wrong_from.is_some() {
            client.replaced.clone_from(&content.replaced);
            client.oldest.clone_from(&content.oldest);
            client.lost.clone_from(&content.lost);
        }
        let op = self.subject.ask(&content.state, attempt as u64, &mut self.rng);
        self.history.attempts.push(Attempt {
            process: Process(client.process),
            node: Some(NodeId(1 + u16::try_from(number % 5).expect("there are five"))),
            key: Some(content.key.clone()),
            op,
            invoked,
            completed: None,
            outcome: Outcome::Info(String::new()),
        });
    }

    /// Applies, defers or rejects the client's op, according to its planned outcome.
    fn take_effect(&mut self, number: usize) {
        let client = &self.clients[number];
        let phase = match client.planned {
            Planned::Fail => Phase::Rejected,
            Planned::Info => {
                self.pending.push((client.attempt, client.key));
                Phase::GivenUp
            }
            Planned::Answer => self.effect(number),
        };
        self.clients[number].phase = phase;
    }

    fn effect(&mut self, number: usize) -> Phase<S::Ret> {
        let client = &mut self.clients[number];
        let content = &mut self.contents[client.key];
        let op = &self.history.attempts[client.attempt].op;
        let due = self.wrong_from.is_some_and(|from| client.attempt >= from);
        if due && matches!(self.plan.planted, Planted::LostWrite { .. }) {
            if S::writes(op) && self.rng.random_bool(0.25) {
                let began = self.history.attempts[client.attempt].invoked.index;
                let before = content.acknowledged.as_ref().filter(|(end, _)| *end < began);
                client.losing = before.map(|(_, mark)| mark.clone());
                return Phase::Answered(self.subject.answer_without_effect(&content.state, op));
            }
        } else if due && let Some(wrong) = wrong(self.plan, self.subject, client, &content.state, op) {
            self.wrong_from = None;
            return Phase::Answered(wrong);
        }
        match self.subject.effect(&mut content.state, op) {
            None => Phase::Rejected,
            Some(ret) => {
                let marked = self.wrong_from.is_some() && S::writes(op);
                client.left = marked.then(|| S::mark(&content.state));
                Phase::Answered(ret)
            }
        }
    }

    fn end(&mut self, number: usize) {
        let at = self.line();
        let clients = self.clients.len() as u64;
        let client = &mut self.clients[number];
        let attempt = &mut self.history.attempts[client.attempt];
        attempt.completed = Some(at);
        attempt.outcome = match std::mem::replace(&mut client.phase, Phase::Idle) {
            Phase::Answered(ret) => {
                let content = &mut self.contents[client.key];
                if let Some(left) = client.left.take() {
                    if content.acknowledged.as_ref().is_some_and(|(end, _)| *end < attempt.invoked.index) {
                        content.replaced = content.acknowledged.take().map(|(_, mark)| mark);
                    }
                    content.oldest.get_or_insert_with(|| left.clone());
                    content.acknowledged = Some((at.index, left));
                }
                if client.losing.is_some() {
                    content.lost = client.losing.take();
                }
                let shows = |lost| S::read_at(&attempt.op, lost, &content.state).as_ref() == Some(&ret);
                if client.lost.as_ref().is_some_and(shows) {
                    self.wrong_from = None;
                }
                Outcome::Ok(ret)
            }
            Phase::Rejected => Outcome::Fail("refused".to_owned()),
            Phase::GivenUp => {
                client.process += clients;
                Outcome::Info("no answer".to_owned())
            }
            Phase::Idle | Phase::Invoked => unreachable!("only an op with an outcome ends"),
        };
    }

    /// Occasionally picks a timed-out op, and either applies or discards it.
    fn resolve_timed_out_op(&mut self) {
        if !self.pending.is_empty() && self.rng.random_bool(0.1) {
            let late = self.rng.random_range(0..self.pending.len());
            let (attempt, key) = self.pending.swap_remove(late);
            if self.rng.random_bool(0.5) {
                let op = &self.history.attempts[attempt].op;
                self.subject.effect(&mut self.contents[key].state, op);
            }
        }
    }
}

/// Returns the planted wrong result, if `op` is a read that is suitable for it.
fn wrong<S: Subject>(
    plan: &Plan,
    subject: &S,
    client: &Client<S::Ret, S::Mark>,
    state: &S::State,
    op: &S::Op,
) -> Option<S::Ret> {
    match plan.planted {
        Planted::Nothing | Planted::LostWrite { .. } => None,
        Planted::StaleRead { .. } => S::read_at(op, client.replaced.as_ref()?, state),
        Planted::WrongRead { value, .. } => match value {
            WrongValue::NeverWritten => subject.read_never(op, state),
            WrongValue::Old => {
                client.replaced.as_ref()?;
                S::read_at(op, client.oldest.as_ref()?, state)
            }
            WrongValue::Any => subject.read_any(op, state, plan.values.one_of(client.attempt as u64 / 2)),
        },
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "a part of all ops need not be exact"
)]
fn part(ops: usize, at: f64) -> usize {
    (ops as f64 * at) as usize
}
