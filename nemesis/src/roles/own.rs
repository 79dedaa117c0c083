//! Faults that a user defines, such as a switchover or a firewall rule.
//!
//! The runner receives such a fault as an [`AnyFault`](crate::AnyFault), identified by name. Like a built-in
//! fault, it can rotate through targets and wait for a trigger event, and it is recorded for replay.

use super::targets::{Target, nodes_of_role};
use super::{BadTarget, Roles};
use crate::aim::Who;
use crate::fault::spec::{KindSpec, MAINTENANCE};
use crate::schedule::turn::{Aimed, AnyAim, Name};

/// A fault without a `Kind` variant, such as a user-defined fault or `maintenance`, and its target.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct OwnFault {
    pub(crate) name: String,
    pub(crate) role: String,
    pub(crate) who: Who,
}

impl OwnFault {
    pub(crate) fn target(&self) -> Target {
        Target::Role(self.role.clone(), Some(self.who.clone()))
    }

    /// Returns this fault with a new target, such as `leader`, `db` or `db.majority`. If the target omits the
    /// role or the node selector, the current value is kept.
    pub(crate) fn aimed_at(&self, text: &str, roles: &Roles) -> Result<OwnFault, BadTarget> {
        let is_bare = Who::ROLES.iter().any(|who| who.to_string() == text);
        let text = if is_bare { format!("{}.{text}", self.role) } else { text.to_owned() };
        let (role, who) = nodes_of_role(&text, None, roles)?;
        if roles.is_maintenance(&self.name) {
            roles.check_maintenance(&role.nodes, None)?;
        }
        // For a single-node role, select all nodes, so that the fault doesn't have to wait for a leader to be
        // detected.
        let who = if role.nodes.len() == 1 { Who::All } else { who.unwrap_or(self.who.clone()) };
        Ok(OwnFault { name: self.name.clone(), role: role.name.clone(), who })
    }
}

impl Roles {
    /// Adds a user-defined fault. It targets `nodes`, such as `db.one`, or the leader by default.
    pub fn add_own_fault(&mut self, name: &str, nodes: Option<&str>) -> Result<(), BadTarget> {
        let at_leader = self.at_leader(name);
        self.own.push(at_leader.aimed_at(nodes.unwrap_or(&at_leader.role), self)?);
        Ok(())
    }

    /// Returns the names of the faults that the system file defines: the user-defined faults, plus
    /// `maintenance` if any role has maintenance commands.
    pub fn own_faults(&self) -> impl Iterator<Item = &str> {
        let has_maintenance = !self.maintenance.is_empty() && self.is_maintenance(MAINTENANCE);
        self.own.iter().map(|fault| fault.name.as_str()).chain(has_maintenance.then_some(MAINTENANCE))
    }

    pub(crate) fn is_user_defined(&self, name: &str) -> bool {
        self.own.iter().any(|fault| fault.name == name)
    }

    /// Looks up a fault that has no `Kind` variant, and returns it with its default target. This covers
    /// user-defined faults, and built-in faults such as `maintenance`.
    pub(crate) fn named_fault(&self, name: &str) -> Option<OwnFault> {
        if self.is_maintenance(name) {
            let default = self.default_role();
            let role = self.maintained().max_by_key(|role| *role == default).unwrap_or(default);
            return Some(OwnFault { name: name.to_owned(), role: role.name.clone(), who: Who::One });
        }
        if let Some(fault) = self.own.iter().find(|fault| fault.name == name) {
            return Some(fault.clone());
        }
        KindSpec::find_table_only(name)?;
        self.at_leader(name).aimed_at(self.default_role().name(), self).ok()
    }

    /// Builds the aim for a fault that has no `Kind` variant. A user-defined fault takes precedence over a
    /// built-in fault with the same name.
    pub(crate) fn named_aim(&self, name: &str, who: Who) -> AnyAim {
        if self.is_user_defined(name) {
            AnyAim(Aimed::Named { name: Name::User(name.to_owned()), who })
        } else {
            AnyAim::named(name, who)
        }
    }

    fn at_leader(&self, name: &str) -> OwnFault {
        OwnFault { name: name.to_owned(), role: self.default_role().name.clone(), who: Who::Leader }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AnySchedule, Faults, Kind, Kinds, Nemesis, NodeId, Rhythm, Role, Seen, Time, Turn, cluster};

    const LIMIT: Time = Time(60_000_000_000);
    const SEEN: Seen = Seen { leader: Some(NodeId(2)), ops: 0, leader_changes: 0 };

    fn roles() -> Roles {
        let db = Role::new("db", cluster(3), &[Kind::Kill], true);
        let app = Role::new("app", [NodeId(4)].into(), &[], false);
        let mut roles = Roles::new(vec![db, app], 0);
        roles.add_own_fault("isolate", None).unwrap();
        roles.add_own_fault("drain", Some("app")).unwrap();
        roles
    }

    /// Plays the schedule with n2 as the leader. Returns the injected faults and the schedule that replays
    /// them.
    fn play(schedule: AnySchedule) -> (Vec<String>, String) {
        let mut nemesis = Nemesis::playing(schedule, roles(), 1, LIMIT);
        let (mut now, mut faults) = (Time(0), Vec::new());
        loop {
            match nemesis.next_turn(now, &SEEN, &mut |_| true) {
                Turn::Inject(fault) => faults.push(fault.to_string()),
                Turn::Wait(until) => now = until,
                Turn::Done => return (faults, nemesis.replay(Time::default())),
                Turn::Heal(fault) => assert!(faults.contains(&fault.to_string()), "{fault}"),
                Turn::Skip(..) => {}
            }
        }
    }

    #[test]
    fn own_faults_take_turns_and_are_repeated_by_name() {
        let faults = Faults::parse("isolate,kill,drain,isolate:all", &roles(), &Kind::REAL).unwrap();
        assert_eq!((faults.to_string().as_str(), faults.rounds()), ("isolate,drain,kill", 2));
        assert_eq!(faults.kinds(), Kinds::of([Kind::Kill]));

        let mut schedule = AnySchedule::draw(1, &faults.own(), &faults.kinds(), 3, Rhythm::default(), LIMIT);
        faults.aim(&mut schedule.steps);
        let (faults, record) = play(schedule);
        assert_eq!(faults[..3], ["isolate n2", "drain n4", "kill n2"]);
        assert!(faults[3..].contains(&"isolate n1 n2 n3".to_owned()), "{faults:?}");

        assert_eq!(play(AnySchedule::parse(&record, &roles()).unwrap()).0, faults, "{record}");
    }

    #[test]
    fn clash_names_the_user_defined_fault() {
        let step = |fault: &str, at: &str, nodes: &str| {
            format!("[[step]]\nat = '{at}'\nuntil = '5s'\nfault = '{fault}'\nnodes = {nodes}\n")
        };
        let text = step("isolate", "1s", "['n1']") + &step("drain", "2s", "'db.all'");
        let mut nemesis = Nemesis::playing(AnySchedule::parse(&text, &roles()).unwrap(), roles(), 1, LIMIT);
        let mut now = Time(0);
        let line = loop {
            match nemesis.next_turn(now, &Seen::default(), &mut |_| true) {
                Turn::Wait(until) => now = until,
                Turn::Skip(aim, why) => break format!("{aim}: {why}"),
                turn => assert_ne!(turn, Turn::Done),
            }
        };
        assert_eq!(line, "drain: `isolate n1` was active on the same node");
    }

    #[test]
    fn all_includes_own_faults() {
        assert_eq!(Faults::parse("all", &roles(), &[Kind::Kill]).unwrap().to_string(), "isolate,drain,kill");
    }

    #[test]
    fn errors_in_schedules_name_own_faults() {
        let error = |step: &str| {
            let text = format!("[[step]]\nat = '1s'\nlasting = '1s'\n{step}");
            AnySchedule::parse(&text, &roles()).unwrap_err().problem
        };
        assert!(error("fault = 'drain'\npace = 'stuck'").starts_with("fault `drain` has no field `pace`"));
        assert!(error("fault = 'isolat'").ends_with(", isolate, drain"));
        assert!(error("fault = 'drain'\nnodes = 'leader'").starts_with("the leader of `app` is unknown"));
    }
}
