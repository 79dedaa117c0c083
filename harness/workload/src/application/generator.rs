//! Chooses the ops of an application by their weights, and draws their arguments.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use history::{Kind, Observation, Process};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::{Map, Value};

use super::call::Call;
use super::ops::{Argument, OpSpec, Ops};
use crate::final_reads::FinalReads;
use crate::generator::{Generator, Next, Now};

/// An argument comes from one of this many latest answers. Old ones mostly name things that are gone.
const RECENT: usize = 100;

type Arguments = Map<String, Value>;

pub(super) struct Clients {
    ops: Arc<Ops>,
    rng: ChaCha8Rng,
    last_unique: u64,
    /// For each op and each earlier op that it depends on: the arguments that recent answers offer. Those of one answer
    /// stay together.
    offers: BTreeMap<String, BTreeMap<String, VecDeque<Arguments>>>,
    open: BTreeMap<Process, Call>,
    /// The processes whose next op is a read, if there is one.
    readers: BTreeSet<Process>,
    final_ops: Option<FinalReads<Call>>,
}

impl Clients {
    pub(super) fn new(ops: Arc<Ops>, seed: u64) -> Clients {
        let sources =
            |spec: &OpSpec| spec.earlier().map(|(_, op, _)| (op.to_owned(), VecDeque::new())).collect();
        let offers = ops.iter().map(|(f, spec)| (f.clone(), sources(spec))).collect();
        let rng = ChaCha8Rng::seed_from_u64(seed);
        Clients {
            ops,
            rng,
            last_unique: 0,
            offers,
            open: BTreeMap::new(),
            readers: BTreeSet::new(),
            final_ops: None,
        }
    }

    /// Whether there are answers for all arguments of this op.
    fn is_possible(&self, f: &str) -> bool {
        self.offers[f].values().all(|offers| !offers.is_empty())
    }

    fn call(&mut self, f: &str, spec: &OpSpec) -> Call {
        let mut arguments = Arguments::new();
        for offers in self.offers[f].values() {
            arguments.extend(offers[self.rng.random_range(0..offers.len())].clone());
        }
        for (name, argument) in &spec.arguments {
            let value = match argument {
                Argument::Unique => {
                    self.last_unique += 1;
                    (spec.unique_offset + self.last_unique).into()
                }
                Argument::Range(range) => self.rng.random_range(range.clone()).into(),
                Argument::OneOf(values) => values.choose(&mut self.rng).cloned().unwrap_or_default(),
                Argument::Earlier { .. } => continue,
            };
            arguments.insert(name.clone(), value);
        }
        Call {
            f: f.to_owned(),
            value: arguments.into(),
            is_write: !spec.only_reads,
            is_answer_unclear: false,
        }
    }

    /// Keeps the parts of an answer that other ops take as arguments.
    fn remember(&mut self, call: &Call, answer: &Value) {
        for (f, sources) in &mut self.offers {
            let Some(offers) = sources.get_mut(&call.f) else { continue };
            let wanted = self.ops[f].earlier().filter(|(_, op, _)| *op == call.f);
            let found = wanted.map(|(name, _, path)| {
                let value = part(answer, path).or_else(|| part(&call.value, path))?;
                Some((name.to_owned(), value.clone()))
            });
            offers.extend(found.collect::<Option<Arguments>>());
            if offers.len() > RECENT {
                offers.pop_front();
            }
        }
    }
}

fn part<'a>(whole: &'a Value, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(whole, |value, step| match value {
        Value::Array(elements) => elements.get(step.parse::<usize>().ok()?),
        _ => value.get(step),
    })
}

impl Generator for Clients {
    type Op = Call;
    type Ret = Value;

    fn next(&mut self, now: Now<'_>) -> Next<Call> {
        if let Some(final_ops) = &mut self.final_ops {
            return final_ops.next(now);
        }
        let Some(&process) = now.free.choose(&mut self.rng) else { return Next::Wait { until: None } };
        let ops = Arc::clone(&self.ops);
        let mut possible: Vec<_> = ops.iter().filter(|(f, _)| self.is_possible(f)).collect();
        let is_read = |(_, spec): &(&String, &OpSpec)| spec.only_reads && spec.weight > 0;
        if self.readers.remove(&process) && possible.iter().any(is_read) {
            possible.retain(is_read);
        }
        let Ok((f, spec)) = possible.choose_weighted(&mut self.rng, |(_, spec)| u64::from(spec.weight))
        else {
            return Next::Wait { until: None };
        };
        let op = self.call(f, spec);
        self.open.insert(process, op.clone());
        Next::Invoke { process, key: None, op }
    }

    fn observe(&mut self, seen: &Observation<Call, Value>) {
        if let Some(final_ops) = &mut self.final_ops {
            return final_ops.observe(seen);
        }
        if matches!(seen.kind, Kind::Invoke(_)) {
            return;
        }
        if let (Some(call), Kind::Ok(answer)) = (self.open.remove(&seen.process), &seen.kind) {
            self.remember(&call, answer);
        }
    }

    fn conclude(&mut self) {
        let ops = Arc::clone(&self.ops);
        let due: Vec<_> = ops.iter().filter(|(f, spec)| spec.is_final && self.is_possible(f)).collect();
        let calls: Vec<_> = due.into_iter().map(|(f, spec)| (None, self.call(f, spec))).collect();
        self.final_ops = Some(FinalReads::new(calls));
    }

    fn read_next(&mut self, process: Process) {
        self.readers.insert(process);
    }

    fn given_up(&self) -> usize {
        self.final_ops.as_ref().map_or(0, FinalReads::given_up)
    }
}
