//! Invokes the ops of a list at their times, in place of those that a workload would draw.

use history::{Asked, Key, Observation, Operation};
use workload::{Generator, Next, Now};

use crate::error::Error;
use crate::settings::overrides::ScriptedOp;

pub(super) struct Script<O> {
    /// The ops that are still to come: the time, the client and the key of each.
    ops: Vec<(u64, u64, Option<Key>, O)>,
    clients: u64,
}

impl<O: Operation> Script<O> {
    pub(super) fn new(ops: &[ScriptedOp], clients: usize) -> Result<Script<O>, Error> {
        let clients = clients as u64;
        let read = |ScriptedOp { time, process, key, f, value }: &ScriptedOp| {
            let op = O::read_ask(&Asked { f: f.clone(), value: value.clone() }).map_err(|why| {
                Error::Plan(format!("the case has an op that this workload does not support: {why}"))
            })?;
            Ok((*time, process % clients, key.clone(), op))
        };
        Ok(Script { ops: ops.iter().map(read).collect::<Result<_, Error>>()?, clients })
    }
}

impl<O: Operation + Send> Generator for Script<O> {
    type Op = O;
    type Ret = O::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<O> {
        if self.ops.is_empty() {
            return Next::Done;
        }
        let process_of = |client| now.free.iter().copied().find(|process| process.0 % self.clients == client);
        let ready = self
            .ops
            .iter()
            .enumerate()
            .filter_map(|(position, (time, client, ..))| Some((*time, position, process_of(*client)?)));
        match ready.min() {
            Some((time, position, process)) if time <= now.time => {
                let (_, _, key, op) = self.ops.remove(position);
                Next::Invoke { process, key, op }
            }
            next => Next::Wait { until: next.map(|(time, ..)| time) },
        }
    }

    fn observe(&mut self, _: &Observation<O, O::Ret>) {}

    fn conclude(&mut self) {
        self.ops.clear();
    }
}
