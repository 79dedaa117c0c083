//! Turns changes to the nodes into Sentinel's events.
//!
//! `+switch-master` isn't enough, because node-redis only listens for other events, and then looks up the
//! primary. As in Redis, a switch is therefore followed by `+slave` for each replica.
//!
//! There is no `+odown` or `+slave-reconf-done`, because nodes don't vote on failures or reconfigure
//! replicas.

use std::collections::BTreeMap;
use std::mem;

/// A channel and its message.
pub(super) type Event = (&'static str, String);

/// A replica or another Sentinel.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Instance {
    pub(super) role: Role,
    pub(super) name: String,
    /// The address, as `host port`.
    pub(super) address: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Role {
    Replica,
    Sentinel,
}

/// The state of the nodes according to the events so far.
#[derive(Debug, Default)]
pub(super) struct Announced {
    /// The primary's address, as `host port`.
    primary: Option<String>,
    health: Health,
    /// The other instances, each with a flag that is true if it is up.
    instances: BTreeMap<Instance, bool>,
}

/// The announced state of the primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Health {
    #[default]
    Unknown,
    Up,
    Down,
}

impl Announced {
    pub(super) fn is_primary_up(&self) -> bool {
        self.health == Health::Up
    }

    /// Records the primary's address. Returns `+switch-master` if it has changed.
    pub(super) fn switch_to(&mut self, name: &str, new: &str) -> Option<Event> {
        let old = self.primary.replace(new.to_owned())?;
        if old == new {
            return None;
        }
        // Forget the replicas, so that they are announced again as replicas of the new primary.
        self.instances.retain(|instance, _| instance.role != Role::Replica);
        if self.health == Health::Down {
            self.health = Health::Unknown;
        }
        Some(("+switch-master", format!("{name} {old} {new}")))
    }

    /// Records that the primary is down. Returns `+sdown` unless that was known.
    pub(super) fn set_down(&mut self, name: &str) -> Option<Event> {
        let primary = self.primary.as_ref()?;
        let was = mem::replace(&mut self.health, Health::Down);
        (was != Health::Down).then(|| ("+sdown", format!("master {name} {primary}")))
    }

    /// Records that the primary is up, and the state of the other instances. Returns an event for each
    /// change.
    pub(super) fn set_up(&mut self, name: &str, instances: BTreeMap<Instance, bool>) -> Vec<Event> {
        let mut events = Vec::new();
        let Some(primary) = &self.primary else { return events };
        if mem::replace(&mut self.health, Health::Up) == Health::Down {
            events.push(("-sdown", format!("master {name} {primary}")));
        }
        for (instance, &is_up) in &instances {
            let (added, role) = match instance.role {
                Role::Replica => ("+slave", "slave"),
                Role::Sentinel => ("+sentinel", "sentinel"),
            };
            let message = || format!("{role} {} {} @ {name} {primary}", instance.name, instance.address);
            let was_up = self.instances.get(instance).copied();
            if was_up.is_none() {
                events.push((added, message()));
            }
            if was_up.unwrap_or(true) != is_up {
                events.push((if is_up { "-sdown" } else { "+sdown" }, message()));
            }
        }
        self.instances = instances;
        events
    }
}
