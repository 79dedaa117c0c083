//! Validates a plan against its system.

use std::time::Duration;

use itertools::Itertools as _;
use nemesis::Roles;
use workload::registry;

use crate::cluster::plan::Plan;
use crate::cluster::{disks, upgrade};
use crate::error::Error;
use crate::settings::options::{MAX_CLIENTS, Reads};
use crate::systems::network_choice;

/// The maximum number of random faults in a run. More would exhaust memory, and most likely come from a typo.
const MAX_FAULTS: u128 = 1_000_000;
/// The maximum duration of a run whose schedule has random faults. There may be ten faults per second, so
/// this also bounds memory use.
const MAX_RANDOM_DURATION: Duration = Duration::from_hours(24);

impl Plan {
    /// Validates the plan before anything starts.
    pub fn check(&self) -> Result<(), Error> {
        self.check_limits().map_err(Error::Plan)?;
        let problem = network_choice::conflict(self)
            .or_else(|| self.setting_without_nodes())
            .or_else(|| self.unsupported_fault())
            .or_else(|| self.check_workload().err())
            .or_else(|| disks::obstacle(self))
            .or_else(|| upgrade::obstacle(self));
        if let Some(problem) = problem {
            return Err(Error::Plan(problem));
        }
        if self.load.reads == Reads::Local && !self.system.protocol().spec().reads_locally {
            let source = self.source();
            return Err(Error::Plan(format!(
                "--reads local: clients of {source} do not support local reads"
            )));
        }
        self.system.check(self)
    }

    /// Rejects too many clients or faults.
    fn check_limits(&self) -> Result<(), String> {
        let clients = self.concurrency();
        if clients == 0 || clients > MAX_CLIENTS {
            return Err(format!("{clients} clients: the concurrency must be between 1 and {MAX_CLIENTS}"));
        }
        let limit = self.load.time_limit;
        let turn = self.injection.rhythm.on.saturating_add(self.injection.rhythm.off);
        if self.faults.are_drawn() && limit.as_nanos() / turn.as_nanos().max(1) > MAX_FAULTS {
            return Err(format!(
                "a fault every {turn:?} for {limit:?}: a run is limited to {MAX_FAULTS} faults"
            ));
        }
        let has_random_faults = self.faults.schedule().is_some_and(|schedule| schedule.random.is_some());
        if has_random_faults && limit > MAX_RANDOM_DURATION {
            return Err(format!(
                "random faults for {limit:?}: a run with random faults is limited to {MAX_RANDOM_DURATION:?}"
            ));
        }
        Ok(())
    }

    /// Returns an error message if the system doesn't support one of the faults.
    fn unsupported_fault(&self) -> Option<String> {
        let spec = self.system.spec();
        let allowed = spec.allowed_faults();
        let kind =
            self.faults.kinds().into_iter().find(|kind| kind.is_generic() && !allowed.contains(kind))?;
        if let Some(why) = spec.unsupported_faults.get(&kind) {
            return Some(format!("fault `{kind}` is not supported: {why}"));
        }
        let known = allowed.iter().join(", ");
        Some(format!(
            "{} does not support the fault `{kind}` with real processes; it supports {known}",
            spec.source
        ))
    }

    /// Rejects a workload that the system can't run, and flags that don't apply to the workload.
    fn check_workload(&self) -> Result<(), String> {
        let workload = &self.workload;
        let protocol = self.system.protocol().spec();
        let all = registry::entries().iter();
        if let Some(why) = protocol.objection_to(workload.entry()) {
            return Err(format!("the workload {workload} is not allowed on {}: {why}", self.source()));
        }
        if !protocol.serves(workload.entry()) {
            let known = all.filter(|entry| protocol.serves(entry)).join(", ");
            return Err(format!(
                "{} does not support the workload {workload}; it supports {known}",
                self.source()
            ));
        }
        workload.check()?;
        if self.checks.expect.is_some() && !workload.entry().has_levels() {
            let known = all.filter(|entry| entry.has_levels()).join(" or ");
            return Err(format!(
                "an isolation level applies only to the {known} workload, not to {workload}"
            ));
        }
        Ok(())
    }

    /// Returns an error message if a setting refers to a node or role that doesn't exist.
    fn setting_without_nodes(&self) -> Option<String> {
        let roles = self.layout.roles();
        let nodes = roles.nodes();
        let has_roles = roles.as_slice().len() > 1 || roles.default_role().name() != Roles::ONLY;
        let is_node = |owner: &str| nodes.iter().any(|node| node.to_string() == owner);
        let is_known = |owner: &str| is_node(owner) || (has_roles && roles.get(owner).is_some());
        let name = self
            .nodes
            .settings
            .keys()
            .find(|name| name.split_once(':').is_some_and(|(owner, _)| !is_known(owner)))?;
        Some(if has_roles {
            format!("--set {name}: there is no such node or role; this run has {roles}")
        } else {
            format!("--set {name}: there is no such node; the nodes are {}", itertools::join(nodes, " "))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use nemesis::{Kind, NodeId, Rhythm, Schedule};

    use super::*;
    use crate::NetworkKind;
    use crate::systems::{Lookup, find};
    use crate::testing::{plan, raft_plan};

    /// Returns the message of an error, which must be a usage error.
    fn message<T>(result: Result<T, Error>) -> String {
        let error = result.err().expect("this cannot be run");
        assert!(error.is_users());
        error.to_string()
    }

    fn with_schedule(text: &str) -> Plan {
        let plan = raft_plan();
        Plan { faults: Schedule::parse(text, plan.layout.roles()).unwrap().into(), ..plan }
    }

    fn with_random_faults(kinds: &str, hours: u64) -> Plan {
        let mut plan = with_schedule(&format!("[random]\nkinds = \"{kinds}\""));
        plan.load.time_limit = Duration::from_hours(hours);
        plan
    }

    #[test]
    fn new_plan_is_valid() {
        let plan = raft_plan();
        assert!(plan.check().is_ok());
        assert_eq!(plan.concurrency(), 6);
    }

    #[test]
    fn setting_is_for_all_nodes_or_for_a_named_one() {
        let settings = [("sync-delay", "1"), ("n2:sync-delay", "80"), ("n2:read-lease", "50")];
        let mut three = raft_plan();
        three.nodes.settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        assert!(three.check().is_ok());
        assert_eq!(three.nodes.settings_of(NodeId(1)), [("sync-delay", "1")].into());
        assert_eq!(three.nodes.settings_of(NodeId(2)), [("sync-delay", "80"), ("read-lease", "50")].into());
        let one = Plan { nodes: three.nodes, ..plan("raft", 1) };
        assert_eq!(message(one.check()), "--set n2:read-lease: there is no such node; the nodes are n1");
    }

    #[test]
    fn unknown_system_is_rejected() {
        let error = message(find("rift", &Lookup::default()));
        assert!(
            error.starts_with(
                "unknown system `rift`; known: raft, cache, event-store, etcd, redis, postgres, "
            )
        );
    }

    #[test]
    fn source_has_no_password() {
        let system = find("postgres://ann:hush@localhost/shop", &Lookup::default()).unwrap();
        assert_eq!(system.spec().source, "postgres://ann@localhost/shop");
    }

    #[test]
    fn plan_beyond_the_limits_is_rejected() {
        let no_nodes = Plan::new(raft_plan().system, Some(0), BTreeMap::new());
        assert_eq!(message(no_nodes), "0 nodes: the cluster size must be between 1 and 15");

        let mut idle = raft_plan();
        idle.load.concurrency = Some(0);
        assert_eq!(message(idle.check()), "0 clients: the concurrency must be between 1 and 10000");

        let nano = Duration::from_nanos(1);
        let mut frequent = Plan { faults: vec![Kind::Kill].into(), ..raft_plan() };
        frequent.injection.rhythm = Rhythm { on: nano, off: nano, ..Rhythm::default() };
        assert_eq!(
            message(frequent.check()),
            "a fault every 2ns for 30s: a run is limited to 1000000 faults"
        );

        assert!(with_random_faults("kill", 24).check().is_ok());
        assert_eq!(
            message(with_random_faults("kill", 25).check()),
            "random faults for 90000s: a run with random faults is limited to 86400s"
        );
    }

    #[test]
    fn unsupported_fault_is_rejected() {
        let behind_proxies = |conditions: &str| {
            let mut plan = with_schedule(&format!(
                "[[step]]\nat = \"1s\"\nlasting = \"1s\"\nfault = \"packets\"\nlinks = \"all\"\n\
                 conditions = {{ {conditions} }}"
            ));
            plan.network.kind = Some(NetworkKind::Proxy);
            plan
        };
        assert!(behind_proxies("duplicate = 5, delay = \"5ms\"").check().is_ok());
        assert_eq!(
            message(behind_proxies("duplicate = 5").check()),
            "--schedule: packets (duplicate 5%) needs a private network, so it cannot be combined with --network proxy"
        );
        let wipe = message(with_random_faults("kill,wipe", 1).check());
        assert!(
            wipe.starts_with(
                "raft does not support the fault `wipe` with real processes; it supports partition"
            ),
            "{wipe}"
        );
    }
}
