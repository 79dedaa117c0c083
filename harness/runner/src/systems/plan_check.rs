//! Validates a plan against its system.

use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{Kind, Roles};
use system_file::url::take_password;
use workload::registry;

use crate::cluster::interface::system::System;
use crate::cluster::{disks, upgrade};
use crate::error::Error;
use crate::settings::layout::Layout;
use crate::settings::overrides::Overrides;
use crate::settings::plan::{MOST_CLIENTS, MOST_NODES, Plan, Reads};
use crate::systems::network_choice;

/// The maximum number of random faults in a run. More would exhaust memory, and most likely come from a typo.
const MAX_FAULTS: u128 = 1_000_000;
/// The maximum duration of a run whose schedule has random faults. There may be ten faults per second, so
/// this also bounds memory use.
const MAX_RANDOM_DURATION: Duration = Duration::from_hours(24);

impl Plan {
    /// Moves the password in the system's URL to `overrides`. Removes it from the URL and the command line,
    /// because both are saved in the run directory.
    pub(crate) fn move_password(&mut self, overrides: &mut Overrides) -> Result<(), Error> {
        let (system, Some(password)) =
            take_password(&self.system).map_err(|error| Error::Plan(error.to_string()))?
        else {
            return Ok(());
        };
        for word in &mut self.argv {
            *word = word.replace(&self.system, &system);
        }
        self.system = system;
        overrides.password = Some(password);
        Ok(())
    }

    /// Validates the plan before anything starts, and returns its system.
    pub fn check(&self, overrides: &Overrides) -> Result<Arc<dyn System>, Error> {
        let system = super::find_in(&self.system, self.network, overrides)?;
        let turn = self.rhythm.on.saturating_add(self.rhythm.off);
        let faults = overrides.requested_faults(self);
        let is_unsupported = |kind: &Kind| kind.is_generic() && !system.allowed_faults().contains(kind);
        let problem = if self.nodes == 0 || self.nodes > MOST_NODES {
            format!("{} nodes: the cluster size must be between 1 and {MOST_NODES}", self.nodes)
        } else if self.concurrency() == 0 || self.concurrency() > MOST_CLIENTS {
            format!("{} clients: the concurrency must be between 1 and {MOST_CLIENTS}", self.concurrency())
        } else if faults.are_drawn() && self.time_limit.as_nanos() / turn.as_nanos().max(1) > MAX_FAULTS {
            format!(
                "a fault every {turn:?} for {:?}: a run is limited to {MAX_FAULTS} faults",
                self.time_limit
            )
        } else if faults.schedule().is_some_and(|schedule| schedule.random.is_some())
            && self.time_limit > MAX_RANDOM_DURATION
        {
            format!(
                "random faults for {:?}: a run with random faults is limited to {MAX_RANDOM_DURATION:?}",
                self.time_limit
            )
        } else if let Some(why) = network_choice::conflict(self, &*system, overrides) {
            why
        } else if let Some(why) = self.setting_without_nodes(&self.layout(&*system)?) {
            why
        } else if let Some(kind) = faults.kinds().into_iter().find(is_unsupported) {
            let known = itertools::join(system.allowed_faults(), ", ");
            if let Some(why) = system.obstacle(kind) {
                return Err(Error::Plan(format!("fault `{kind}` is not supported: {why}")));
            }
            format!(
                "{} does not support the fault `{kind}` with real processes; it supports {known}",
                self.system
            )
        } else if let Err(why) = self.check_workload(&*system) {
            why
        } else if let Some(why) = disks::obstacle(self, &*system, overrides) {
            why
        } else if let Some(why) =
            overrides.upgrade_to.as_ref().and_then(|to| upgrade::obstacle(self, &*system, to))
        {
            why
        } else if self.reads == Reads::Local && !system.protocol().reads_locally() {
            format!("--reads local: clients of {} do not support local reads", self.system)
        } else {
            return system.check(self).map(|()| Arc::clone(&system));
        };
        Err(Error::Plan(problem))
    }

    /// Rejects a workload that the system can't run, and flags that don't apply to the workload.
    fn check_workload(&self, system: &dyn System) -> Result<(), String> {
        let workload = &self.workload;
        let all = registry::entries().iter();
        if let Some(why) = system.protocol().objection_to(workload.entry()) {
            return Err(format!("the workload {workload} is not allowed on {}: {why}", self.system));
        }
        if !system.protocol().serves(workload.entry()) {
            let known = all.filter(|entry| system.protocol().serves(entry)).join(", ");
            return Err(format!(
                "{} does not support the workload {workload}; it supports {known}",
                self.system
            ));
        }
        workload.check()?;
        if self.expect.is_some() && !workload.entry().has_levels() {
            let known = all.filter(|entry| entry.has_levels()).join(" or ");
            return Err(format!(
                "an isolation level applies only to the {known} workload, not to {workload}"
            ));
        }
        Ok(())
    }

    /// Returns an error message if a setting refers to a node or role that doesn't exist.
    fn setting_without_nodes(&self, layout: &Layout) -> Option<String> {
        let roles = layout.roles();
        let nodes = roles.nodes();
        let has_roles = roles.as_slice().len() > 1 || roles.default_role().name() != Roles::ONLY;
        let is_node = |owner: &str| nodes.iter().any(|node| node.to_string() == owner);
        let is_known = |owner: &str| is_node(owner) || (has_roles && roles.get(owner).is_some());
        let name = self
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
    use nemesis::{NodeId, Rhythm, Schedule};

    use super::*;

    #[test]
    fn default_plan_is_valid() {
        let plan = Plan::default();
        assert!(plan.check(&Overrides::default()).is_ok());
        assert_eq!(plan.concurrency(), 6);
    }

    #[test]
    fn setting_is_for_all_nodes_or_for_a_named_one() {
        let settings = [("sync-delay", "1"), ("n2:sync-delay", "80"), ("n2:read-lease", "50")];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let plan = Plan { settings: settings.into(), ..Plan::default() };
        assert!(plan.check(&Overrides::default()).is_ok());
        assert_eq!(plan.settings_of(NodeId(1)), [("sync-delay", "1")].into());
        assert_eq!(plan.settings_of(NodeId(2)), [("sync-delay", "80"), ("read-lease", "50")].into());
        let error = Plan { nodes: 1, ..plan }.check(&Overrides::default()).err().expect("there is no n2");
        assert_eq!(error.to_string(), "--set n2:read-lease: there is no such node; the nodes are n1");
    }

    #[test]
    fn impossible_plans_are_rejected_as_wrong_input() {
        let refused = |plan: Plan| {
            let error = plan.check(&Overrides::default()).err().expect("this cannot be run");
            assert!(error.is_users());
            error.to_string()
        };
        let unknown = Plan { system: "rift".to_owned(), ..Plan::default() };
        assert!(
            refused(unknown).starts_with(
                "unknown system `rift`; known: raft, cache, event-store, etcd, redis, postgres, "
            )
        );
        let none = Plan { nodes: 0, ..Plan::default() };
        assert_eq!(refused(none), "0 nodes: the cluster size must be between 1 and 15");
        let idle = Plan { concurrency: Some(0), ..Plan::default() };
        assert_eq!(refused(idle), "0 clients: the concurrency must be between 1 and 10000");
        let nano = Duration::from_nanos(1);
        let rhythm = Rhythm { on: nano, off: nano, ..Rhythm::default() };
        let hail = Plan { nemesis: vec![Kind::Kill], rhythm, ..Plan::default() };
        assert_eq!(refused(hail), "a fault every 2ns for 30s: a run is limited to 1000000 faults");
        let chance = |kinds: &str, hours| {
            let text = format!("[random]\nkinds = \"{kinds}\"");
            let schedule = Some(Schedule::parse(&text, &Roles::single(nemesis::cluster(3))).unwrap());
            Plan { schedule, time_limit: Duration::from_hours(hours), ..Plan::default() }
        };
        assert!(chance("kill", 24).check(&Overrides::default()).is_ok());
        assert_eq!(
            refused(chance("kill", 25)),
            "random faults for 90000s: a run with random faults is limited to 86400s"
        );
        let conditions = |conditions: &str| {
            let text = format!(
                "[[step]]\nat = \"1s\"\nlasting = \"1s\"\nfault = \"packets\"\nlinks = \"all\"\n\
                 conditions = {{ {conditions} }}"
            );
            let schedule = Some(Schedule::parse(&text, &Roles::single(nemesis::cluster(3))).unwrap());
            Plan { schedule, network: Some(crate::NetworkKind::Proxy), ..Plan::default() }
        };
        assert!(conditions("duplicate = 5, delay = \"5ms\"").check(&Overrides::default()).is_ok());
        assert_eq!(
            refused(conditions("duplicate = 5")),
            "--schedule: packets (duplicate 5%) needs a private network, so it cannot be combined with --network proxy"
        );
        let wipe = refused(chance("kill,wipe", 1));
        assert!(
            wipe.starts_with(
                "raft does not support the fault `wipe` with real processes; it supports partition"
            ),
            "{wipe}"
        );
    }
}
