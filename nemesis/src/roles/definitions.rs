//! The faults whose meaning depends on the system: custom faults, `maintenance` and request faults.
//!
//! Each has a default target, so a step or a `--nemesis` entry may omit the role or the node selector. A
//! custom fault takes precedence over a built-in fault with the same name.

use super::targets::{Target, nodes_of_role};
use super::{BadTarget, Roles};
use crate::aim::{Aim, Who};
use crate::fault::NodeFault;
use crate::fault::kind::Kind;

/// The meaning of a fault's name in one system, and the fault's default target.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Definition {
    pub(crate) node_fault: NodeFault,
    pub(crate) role: String,
    pub(crate) who: Who,
}

impl Definition {
    /// Returns the aim of a new step. [`Target::apply`] then sets its nodes.
    pub(crate) fn default_aim(&self) -> Aim {
        Aim::NodeFault { who: Who::Leader, node_fault: self.node_fault.clone() }
    }

    pub(crate) fn target(&self) -> Target {
        Target::Role(self.role.clone(), Some(self.who.clone()))
    }

    /// Returns this fault with a new target, such as `leader`, `db` or `db.majority`. If the target omits the
    /// role or the node selector, the current value is kept.
    pub(crate) fn aimed_at(&self, text: &str, roles: &Roles) -> Result<Definition, BadTarget> {
        let is_bare = Who::ROLES.iter().any(|who| who.to_string() == text);
        let text = if is_bare { format!("{}.{text}", self.role) } else { text.to_owned() };
        let (role, who) = nodes_of_role(&text, self.node_fault.kind(), roles)?;
        if self.node_fault.kind() == Kind::Maintenance {
            roles.check_maintenance(&role.nodes, None)?;
        }
        // For a single-node role, select all nodes, so that the fault doesn't have to wait for a leader to be
        // detected.
        let who = if role.nodes.len() == 1 { Who::All } else { who.unwrap_or(self.who.clone()) };
        Ok(Definition { node_fault: self.node_fault.clone(), role: role.name.clone(), who })
    }
}

impl Roles {
    /// Adds a user-defined fault. It targets `nodes`, such as `db.one`, or the leader by default.
    pub fn add_custom_fault(&mut self, name: &str, nodes: Option<&str>) -> Result<(), BadTarget> {
        let at_leader = self.at_leader(NodeFault::Custom(name.to_owned()));
        self.own.push(at_leader.aimed_at(nodes.unwrap_or(&at_leader.role), self)?);
        Ok(())
    }

    /// Returns the names of the faults that the system file defines: the user-defined faults, plus
    /// `maintenance` if any role has maintenance commands.
    pub fn custom_faults(&self) -> impl Iterator<Item = &str> {
        let maintenance: &str = Kind::Maintenance.name();
        let has_maintenance = !self.maintenance.is_empty() && !self.is_user_defined(maintenance);
        self.own.iter().map(|fault| fault.node_fault.name()).chain(has_maintenance.then_some(maintenance))
    }

    /// True if the system file defines any custom fault.
    pub fn has_custom_faults(&self) -> bool {
        !self.own.is_empty()
    }

    pub(crate) fn is_user_defined(&self, name: &str) -> bool {
        self.own.iter().any(|fault| fault.node_fault.name() == name)
    }

    /// Looks up a fault by name. Returns `None` if the fault is generic or unknown.
    pub(crate) fn definition(&self, name: &str) -> Option<Definition> {
        if let Some(fault) = self.own.iter().find(|fault| fault.node_fault.name() == name) {
            return Some(fault.clone());
        }
        let kind = Kind::find(name).filter(|kind| !kind.is_generic())?;
        let node_fault = NodeFault::default_for(kind);
        let default = self.default_role();
        if kind == Kind::Maintenance {
            let role = self.maintained().max_by_key(|role| *role == default).unwrap_or(default);
            return Some(Definition { node_fault, role: role.name.clone(), who: Who::One });
        }
        self.at_leader(node_fault).aimed_at(default.name(), self).ok()
    }

    fn at_leader(&self, node_fault: NodeFault) -> Definition {
        Definition { node_fault, role: self.default_role().name.clone(), who: Who::Leader }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Faults, Nemesis, NodeId, Rhythm, Role, Schedule, Seen, Time, Turn, cluster};

    const LIMIT: Time = Time(60_000_000_000);
    const SEEN: Seen = Seen { leader: Some(NodeId(2)), ops: 0, leader_changes: 0 };

    fn roles() -> Roles {
        let db = Role::new("db", cluster(3), &[Kind::Kill], true);
        let app = Role::new("app", [NodeId(4)].into(), &[], false);
        let mut roles = Roles::new(vec![db, app], 0);
        roles.add_custom_fault("isolate", None).unwrap();
        roles.add_custom_fault("drain", Some("app")).unwrap();
        roles
    }

    /// Plays the schedule with n2 as the leader. Returns the injected faults and the schedule that replays
    /// them.
    fn play(schedule: Schedule) -> (Vec<String>, String) {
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
    fn custom_faults_take_turns_and_are_repeated_by_name() {
        let faults = Faults::parse("isolate,kill,drain,isolate:all", &roles(), &Kind::REAL).unwrap();
        assert_eq!((faults.to_string().as_str(), faults.rounds()), ("isolate,drain,kill", 2));
        assert_eq!(faults.kinds(), [Kind::Custom, Kind::Kill]);

        let mut schedule = Schedule::draw(1, &faults, 3, Rhythm::default(), LIMIT);
        faults.aim(&mut schedule.steps);
        let (faults, record) = play(schedule);
        assert_eq!(faults[..3], ["isolate n2", "drain n4", "kill n2"]);
        assert!(faults[3..].contains(&"isolate n1 n2 n3".to_owned()), "{faults:?}");

        assert_eq!(play(Schedule::parse(&record, &roles()).unwrap()).0, faults, "{record}");
    }

    #[test]
    fn clash_names_the_user_defined_fault() {
        let step = |fault: &str, at: &str, nodes: &str| {
            format!("[[step]]\nat = '{at}'\nuntil = '5s'\nfault = '{fault}'\nnodes = {nodes}\n")
        };
        let text = step("isolate", "1s", "['n1']") + &step("drain", "2s", "'db.all'");
        let mut nemesis = Nemesis::playing(Schedule::parse(&text, &roles()).unwrap(), roles(), 1, LIMIT);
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
    fn all_includes_custom_faults() {
        assert_eq!(Faults::parse("all", &roles(), &[Kind::Kill]).unwrap().to_string(), "isolate,drain,kill");
    }

    #[test]
    fn errors_in_schedules_name_custom_faults() {
        let error = |step: &str| {
            let text = format!("[[step]]\nat = '1s'\nlasting = '1s'\n{step}");
            Schedule::parse(&text, &roles()).unwrap_err().problem
        };
        assert!(error("fault = 'drain'\npace = 'stuck'").starts_with("fault `drain` has no field `pace`"));
        assert!(error("fault = 'isolat'").ends_with(", isolate, drain"));
        assert!(error("fault = 'drain'\nnodes = 'leader'").starts_with("the leader of `app` is unknown"));
    }
}
