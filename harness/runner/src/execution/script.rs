//! A generator that replays a fixed list of ops at their recorded times, instead of generating random ops.

use history::{Invocation, Key, Observation, Operation, Process};
use workload::{Generator, Next, Now};

use crate::error::Error;
use crate::settings::options::ScriptedOp;

pub(super) struct Script<O> {
    ops: Vec<(Option<Key>, O)>,
    timetable: Timetable,
}

impl<O: Operation> Script<O> {
    pub(super) fn new(scripted: &[ScriptedOp], clients: usize) -> Result<Script<O>, Error> {
        let mut ops = Vec::new();
        for ScriptedOp { key, f, value, .. } in scripted {
            match O::read_invocation(&Invocation { f: f.clone(), value: value.clone() }) {
                Ok(op) => ops.push((key.clone(), op)),
                Err(why) => {
                    return Err(Error::Plan(format!(
                        "the case has an op that this workload does not support: {why}"
                    )));
                }
            }
        }
        Ok(Script { ops, timetable: Timetable::new(scripted, clients as u64) })
    }
}

impl<O: Operation + Send> Generator for Script<O> {
    type Op = O;
    type Ret = O::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<O> {
        if self.ops.is_empty() {
            return Next::Done;
        }
        match self.timetable.earliest(now.free) {
            Some((time, position, process)) if time <= now.time => {
                self.timetable.entries.remove(position);
                let (key, op) = self.ops.remove(position);
                Next::Invoke { process, key, op }
            }
            Some((time, ..)) => Next::Wait { until: Some(time) },
            None => Next::Wait { until: None },
        }
    }

    fn observe(&mut self, _: &Observation<O, O::Ret>) {}

    fn conclude(&mut self) {
        self.ops.clear();
        self.timetable.entries.clear();
    }
}

/// The timing of a script's ops. It isn't generic, so that it is compiled only once.
struct Timetable {
    /// The time and the client of each op that is still to come.
    entries: Vec<(u64, u64)>,
    clients: u64,
}

impl Timetable {
    fn new(ops: &[ScriptedOp], clients: u64) -> Timetable {
        Timetable { entries: ops.iter().map(|op| (op.time, op.process % clients)).collect(), clients }
    }

    /// Returns the time, the position and the process of the earliest op whose client is free.
    fn earliest(&self, free: &[Process]) -> Option<(u64, usize, Process)> {
        let process_of = |client| free.iter().copied().find(|process| process.0 % self.clients == client);
        let entries = self.entries.iter().enumerate();
        entries.filter_map(|(position, &(time, client))| Some((time, position, process_of(client)?))).min()
    }
}
