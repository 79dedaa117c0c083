//! Injects and heals the faults of a script, and records them as they happened.

use std::collections::VecDeque;

use history::{Line, NemesisOp};
use serde_json::{Value, json};

use super::{Phase, Run, Stop};
use crate::MILLISECOND;
use crate::place::Notice;
use crate::script::{Fault, PlannedFault, Script};
use crate::settings::Settings;

/// The changes that are still to come.
pub(super) struct Faults<'a> {
    planned: &'a [PlannedFault],
    /// Each with its time, and the position of its fault.
    changes: VecDeque<(u64, Change, usize)>,
}

/// At the same time, a heal comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Heal,
    Inject,
}

impl<'a> Faults<'a> {
    pub(super) fn new(settings: &Settings, script: &'a Script) -> Faults<'a> {
        let mut changes = Vec::new();
        for (position, PlannedFault { from, until, .. }) in script.faults.iter().enumerate() {
            let until = settings.time_limit.min(*until);
            if *from < until {
                changes.extend([(*from, Change::Inject, position), (until, Change::Heal, position)]);
            }
        }
        changes.sort_unstable();
        Faults { planned: &script.faults, changes: changes.into() }
    }
}

impl Run<'_> {
    pub(super) fn next_fault(&self) -> Option<u64> {
        self.faults.changes.front().map(|(time, ..)| self.began + time)
    }

    pub(super) fn play_faults(&mut self) -> Result<(), Stop> {
        while matches!(self.phase, Phase::Ops { .. }) && self.next_fault().is_some_and(|due| due <= self.now)
        {
            let (_, change, position) = self.faults.changes.pop_front().expect("a change is due");
            match change {
                Change::Inject => self.inject(position),
                Change::Heal => self.heal(position),
            }
            self.update_nodes()?;
        }
        Ok(())
    }

    fn inject(&mut self, position: usize) {
        let mut planned = self.faults.planned[position].clone();
        if planned.fault == Fault::Isolate {
            let mut others = self.settings.nodes.clone();
            let busiest = others.remove(self.router.busiest());
            planned.fault = Fault::Partition { blocks: vec![vec![busiest], others] };
        }
        self.observer.notice(self.now, Notice::Injected(&planned.fault));
        self.record_fault(planned.fault.name(), &planned.fault);
        self.router.faults.insert(position, planned.fault.clone());
        self.played.faults.push(planned);
    }

    fn heal(&mut self, position: usize) {
        let fault = self.router.faults.remove(&position).expect("a fault is injected before it is healed");
        self.observer.notice(self.now, Notice::Healed(&fault));
        self.record_fault(&format!("heal-{}", fault.name()), &fault);
    }

    /// Brings each node into the state that the active faults ask for. So faults may overlap in any way.
    fn update_nodes(&mut self) -> Result<(), Stop> {
        for (position, &node) in self.settings.nodes.iter().enumerate() {
            let is_active = |fault: Fault| self.router.faults.values().any(|active| *active == fault);
            let (is_killed, is_paused) = (is_active(Fault::Kill { node }), is_active(Fault::Pause { node }));
            match (self.nodes[position].is_down, is_killed) {
                (false, true) => {
                    self.place.kill(position)?;
                    self.flush_log(position);
                    self.nodes[position].is_down = true;
                    continue;
                }
                (true, true) => continue,
                (true, false) => self.restart(position)?,
                (false, false) => {}
            }

            let state = &mut self.nodes[position];
            match (state.paused, is_paused) {
                (None, true) => {
                    state.paused = Some(self.now);
                    self.place.pause(position)?;
                }
                (Some(since), false) => {
                    state.paused = None;
                    if let Some((_, deadline)) = &mut state.setup.waiting {
                        *deadline += self.now - since;
                    }
                    self.place.resume(position)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// As in all histories, a fault has one line before it is carried out, and one after.
    fn record_fault(&mut self, f: &str, fault: &Fault) {
        let value = match fault {
            Fault::Partition { blocks } => json!({ "blocks": blocks }),
            Fault::Cut { links } => {
                json!({ "links": links.iter().map(|(from, to)| format!("{from}→{to}")).collect::<Value>() })
            }
            Fault::Isolate => Value::Null,
            Fault::Loss { percent } => json!({ "messages": format!("{percent}%") }),
            Fault::Late { percent, max_delay } | Fault::Duplicates { percent, max_delay } => {
                json!({ "messages": format!("{percent}%"), "delay": format!("up to {} ms", max_delay / MILLISECOND) })
            }
            Fault::Pause { node } | Fault::Kill { node } => json!({ "nodes": [node] }),
        };
        for value in [value.clone(), value] {
            let index = self.next_line();
            self.history.push(Line::Nemesis(NemesisOp {
                index,
                time: self.now,
                f: f.to_owned(),
                value,
                error: None,
            }));
        }
    }
}
