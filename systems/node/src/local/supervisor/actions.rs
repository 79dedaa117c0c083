//! Executes the actions that the user types into the `cluster` command, such as `kill`, `pause` and `add`.

use futures_util::future::LocalBoxFuture;
use nix::sys::signal::Signal;

use super::Supervisor;
use crate::local::MAX_NODES;
use crate::local::action::{ActionError, Target};
use crate::local::server::Node;
use crate::local::slot::{Slot, State};

/// A membership change that the cluster has accepted.
pub(in crate::local) enum Changed {
    Added,
    Removed(Node),
}

pub(in crate::local) type PendingChange = LocalBoxFuture<'static, Result<Changed, ActionError>>;

impl Supervisor<'_> {
    pub(in crate::local) fn kill(&mut self, target: Target) -> Result<(), ActionError> {
        let index = self.resolve(target, |state| state != State::Down)?;
        self.transition(index, State::Down, "was killed");
        Ok(())
    }

    pub(in crate::local) fn restart(&mut self, target: Target) -> Result<(), ActionError> {
        let index = self.resolve(target, |_| true)?;
        if self.slots[index].member.is_leaving {
            return Err(ActionError::WrongState(self.slots[index].name(), "leaving the cluster"));
        }
        if self.slots[index].state != State::Down {
            self.transition(index, State::Down, "was killed");
        }
        Ok(self.spawn(index)?)
    }

    pub(in crate::local) fn pause(&mut self, target: Target) -> Result<(), ActionError> {
        let index = self.resolve(target, State::should_respond)?;
        self.signal(index, Signal::SIGSTOP);
        self.transition(index, State::Paused, "was paused");
        Ok(())
    }

    pub(in crate::local) fn resume(&mut self, target: Target) -> Result<(), ActionError> {
        let index = self.resolve(target, |state| state == State::Paused)?;
        self.signal(index, Signal::SIGCONT);
        self.transition(index, State::Starting, "was resumed");
        Ok(())
    }

    pub(in crate::local) fn add(&mut self) -> Result<PendingChange, ActionError> {
        if self.slots.len() >= MAX_NODES.into() {
            return Err(ActionError::TooManyNodes);
        }
        let node = self.layout.candidate()?;
        let change = self.server.add(self.contact(&node)?, &node);
        let description = format!("add {}", node.name());
        self.events.push(format!("adding {}", node.name()));
        Ok(Box::pin(async move {
            change.await.map_err(|error| ActionError::Change(description, error))?;
            Ok(Changed::Added)
        }))
    }

    pub(in crate::local) fn remove(&mut self, target: Target) -> Result<PendingChange, ActionError> {
        let index = self.resolve(target, |_| true)?;
        let node = self.slots[index].node().clone();
        let change = self.server.remove(self.contact(&node)?, &node);
        let description = format!("remove {}", node.name());
        self.events.push(format!("removing {}", node.name()));
        Ok(Box::pin(async move {
            change.await.map_err(|error| ActionError::Change(description, error))?;
            Ok(Changed::Removed(node))
        }))
    }

    /// Completes an accepted membership change: starts the added node, or marks the removed node as leaving.
    pub(in crate::local) fn finish(&mut self, change: Changed) -> Result<(), ActionError> {
        match change {
            Changed::Added => {
                let member = self.layout.add_candidate()?;
                self.slots.push(Slot::new(member));
                self.spawn(self.slots.len() - 1)?;
            }
            Changed::Removed(node) => {
                for slot in self.slots.iter_mut().filter(|slot| *slot.node() == node) {
                    slot.member.is_leaving = true;
                    // Kill a removed node that is paused, because it can't exit on its own.
                    if slot.state == State::Paused {
                        slot.set_state(State::Down);
                    }
                }
                self.next_epoch();
                self.layout.mark_leaving(&node)?;
            }
        }
        Ok(())
    }

    /// Returns the index in `slots` of the node that `target` names. Fails if there is no such node, or if
    /// `allows` rejects its state.
    fn resolve(&mut self, target: Target, allows: fn(State) -> bool) -> Result<usize, ActionError> {
        self.is_starting = false;
        let in_state = |state| self.slots.iter().position(|slot| slot.state == state);
        let index = match target {
            Target::Number(number) => {
                let index = self.slots.iter().position(|slot| slot.node().number == number);
                index.ok_or(ActionError::NoSuchNode(number))?
            }
            Target::Leader => self.leader().ok_or(ActionError::NoneIs("the leader"))?,
            Target::Primary => {
                let role = if self.server.example_key().is_some() { "the primary" } else { "the leader" };
                self.primary().ok_or(ActionError::NoneIs(role))?
            }
            Target::FirstDown => in_state(State::Down).ok_or(ActionError::NoneIs("down"))?,
            Target::FirstPaused => in_state(State::Paused).ok_or(ActionError::NoneIs("paused"))?,
        };
        let slot = &self.slots[index];
        if allows(slot.state) {
            Ok(index)
        } else {
            Err(ActionError::WrongState(slot.name(), slot.state.name()))
        }
    }

    /// Chooses the node to send the request that adds or removes `subject` to. Prefers the leader, and then
    /// any ready node.
    fn contact(&self, subject: &Node) -> Result<&Node, ActionError> {
        let others = self.slots.iter().filter(|slot| slot.node() != subject && !slot.member.is_leaving);
        let responding = others.filter_map(|slot| Some((slot, slot.observation.as_ref()?)));
        let best = responding.max_by_key(|(_, observation)| (observation.is_leader, observation.is_ready));
        best.map(|(slot, _)| slot.node()).ok_or(ActionError::NoOtherNode)
    }
}
