//! Faults that a user defines, such as a switchover or a firewall rule.
//!
//! A run gets such a fault by its name, as an [`AnyFault`](crate::AnyFault). It has all that other faults have: targets,
//! moments, turns, and a record. Only the released types hold a [stand-in](crate::released::STAND_IN) for it.

use itertools::Itertools as _;

use super::targets::{Target, nodes_of_role};
use super::{BadTarget, Roles, Targets};
use crate::aim::Who;
use crate::fault::kind::Kinds;

/// A fault of the user, and the nodes that it is aimed at by default.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct OwnFault {
    pub(crate) name: String,
    pub(crate) role: String,
    pub(crate) who: Who,
}

impl OwnFault {
    /// The same fault at `leader`, `db` or `db.majority`. A missing part stays as it is.
    pub(crate) fn aimed_at(&self, text: &str, roles: &Roles) -> Result<OwnFault, BadTarget> {
        let is_bare = Who::ROLES.iter().any(|who| who.to_string() == text);
        let text = if is_bare { format!("{}.{text}", self.role) } else { text.to_owned() };
        let (role, who) = nodes_of_role(&text, roles)?;
        // The only node of a role need not be seen to lead.
        let who = if role.nodes.len() == 1 { Who::All } else { who.unwrap_or(self.who.clone()) };
        Ok(OwnFault { name: self.name.clone(), role: role.name.clone(), who })
    }
}

impl Roles {
    /// Adds a fault of the user. It is aimed at `nodes`, such as `db.one`, or else at the leader.
    pub fn add_own_fault(&mut self, name: &str, nodes: Option<&str>) -> Result<(), BadTarget> {
        let role = self.default_role().name.clone();
        let at_leader = OwnFault { name: name.to_owned(), role, who: Who::Leader };
        self.own.push(at_leader.aimed_at(nodes.unwrap_or(&at_leader.role), self)?);
        Ok(())
    }

    /// The names of the user's faults.
    pub fn own_faults(&self) -> impl Iterator<Item = &str> {
        self.own.iter().map(|fault| fault.name.as_str())
    }

    pub(crate) fn own_fault(&self, name: &str) -> Option<&OwnFault> {
        self.own.iter().find(|fault| fault.name == name)
    }
}

impl Targets {
    /// The faults of a run as `--nemesis` names them, such as `switchover,kill`.
    pub fn names(&self, kinds: &Kinds) -> String {
        let (built_in, own) = self.split(kinds);
        if own.is_empty() {
            return built_in.to_string();
        }
        own.into_iter().chain(built_in.as_slice().iter().map(|kind| kind.name())).join(",")
    }

    pub(crate) fn own_names(&self) -> impl Iterator<Item = &str> {
        let random = self.of_kinds.iter().filter_map(|(_, target)| match target {
            Some(Target::Own(fault)) => Some(fault.name.as_str()),
            _ => None,
        });
        let listed = self.of_steps.values().filter_map(|scope| scope.own.as_deref());
        random.chain(listed).unique()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Kind, Nemesis, NodeId, Rhythm, Role, Schedule, Seen, Time, Turn, cluster};

    fn roles() -> Roles {
        let db = Role::new("db", cluster(3), &[Kind::Kill], true);
        let app = Role::new("app", [NodeId(4)].into(), &[], false);
        let mut roles = Roles::new(vec![db, app], 0);
        roles.add_own_fault("isolate", None).unwrap();
        roles.add_own_fault("drain", Some("app")).unwrap();
        roles
    }

    /// Each fault with its nodes while n2 leads, and the schedule that repeats them.
    fn play(schedule: Schedule, targets: &Targets) -> (Vec<String>, String) {
        let mut nemesis = Nemesis::with_roles(schedule, roles(), targets, 1, Time::seconds(60));
        let seen = Seen { leader: Some(NodeId(2)), ..Seen::default() };
        let (mut now, mut faults) = (Time(0), Vec::new());
        loop {
            match nemesis.next_turn(now, &seen, &mut |_| true) {
                Turn::Inject(fault) => faults.push(fault.to_string()),
                Turn::Wait(until) => now = until,
                Turn::Done => return (faults, nemesis.replay()),
                Turn::Heal(fault) => assert!(faults.contains(&fault.to_string()), "{fault}"),
                Turn::Skip(..) => {}
            }
        }
    }

    #[test]
    fn own_faults_take_turns_and_are_repeated_by_name() {
        let (names, targets) = Targets::parse("isolate,kill,drain,isolate:all", &roles()).unwrap();
        let kinds = targets.with_own_faults(&Kinds::parse(&names, &Kind::REAL).unwrap());
        assert_eq!((targets.names(&kinds).as_str(), targets.rounds()), ("isolate,drain,kill", 3));

        let (faults, record) =
            play(Schedule::draw(1, &kinds, 3, Rhythm::default(), Time::seconds(60)), &targets);
        let own = faults.iter().filter(|fault| !fault.starts_with("kill")).collect_vec();
        assert_eq!(own, ["isolate n2", "drain n4", "isolate n1 n2 n3"]);

        let (schedule, targets) = Schedule::parse_with_roles(&record, &roles()).unwrap();
        assert_eq!(play(schedule, &targets).0, faults, "{record}");
    }

    #[test]
    fn clash_names_the_fault_of_the_user() {
        let step = |fault: &str, at: &str, nodes: &str| {
            format!("[[step]]\nat = '{at}'\nuntil = '5s'\nfault = '{fault}'\nnodes = {nodes}\n")
        };
        let text = step("isolate", "1s", "['n1']") + &step("drain", "2s", "'db.all'");
        let (schedule, targets) = Schedule::parse_with_roles(&text, &roles()).unwrap();
        let mut nemesis = Nemesis::with_roles(schedule, roles(), &targets, 1, Time::seconds(60));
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
        let (names, targets) = Targets::parse("all", &roles()).unwrap();
        let kinds = targets.with_own_faults(&Kinds::parse(&names, &[Kind::Kill]).unwrap());
        assert_eq!(targets.names(&kinds), "isolate,drain,kill");
        assert_eq!(targets.names(&Kinds::default()), "none");
    }

    #[test]
    fn errors_in_schedules_never_name_the_stand_in() {
        let error = |step: &str| {
            let text = format!("[[step]]\nat = '1s'\nlasting = '1s'\n{step}");
            Schedule::parse_with_roles(&text, &roles()).unwrap_err().problem
        };
        assert!(error("fault = 'drain'\npace = 'stuck'").starts_with("fault `drain` has no field `pace`"));
        assert!(error("fault = 'isolat'").ends_with(", isolate, drain"));
        assert!(error("fault = 'drain'\nnodes = 'leader'").starts_with("the leader of `app` is not known"));
        assert!(error("fault = 'transfer'\nnodes = 'one'").contains("only in the simulator"));
    }
}
