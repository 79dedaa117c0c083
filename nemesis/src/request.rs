//! The faults that a user requests for a run: a list such as `switchover,kill:etcd.majority`, or a schedule.

mod list;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use itertools::Itertools as _;

use crate::aim::Aim;
use crate::fault::Fault;
use crate::fault::at_request::{RequestFault, Sweep};
use crate::fault::kind::Kind;
use crate::fault::names::UnknownFault;
use crate::ids::{Link, NodeId, Nodes};
use crate::roles::{BadTarget, Role, Roles, Target};
use crate::schedule::chain_style::ChainStyle;
use crate::schedule::moment::Moment;
use crate::schedule::{Schedule, Step};

pub use list::{FaultEntry, FaultList};

/// The requested faults of a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Faults {
    /// The faults to generate, each in its [default form](Aim::telling). The generic faults come last.
    pub(crate) aims: Vec<Aim>,
    /// The entries of the `--nemesis` list. If a fault has several entries, its injections rotate through
    /// their targets.
    pub(crate) entries: Vec<Entry>,
    /// The `--nemesis` entries that inject faults at every request. They run concurrently with the scheduled
    /// faults.
    pub(crate) sweeps: Vec<Sweep>,
    /// The `--nemesis` list as a string. `None` if it only has generic kinds without targets.
    pub(crate) text: Option<String>,
    /// An explicit schedule, which replaces the generated faults.
    pub(crate) schedule: Option<Schedule>,
    /// The number of faults to generate as a chain, in which each fault is timed relative to the previous
    /// fault. `None` if no chain was requested.
    pub(crate) chain: Option<u32>,
    pub(crate) style: ChainStyle,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) name: String,
    /// The fault's target. Always set if the fault is not generic.
    pub(crate) target: Option<Target>,
}

/// Why a list of faults is invalid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BadFaults {
    /// The list names an unknown or unsupported fault.
    #[error(transparent)]
    Fault(#[from] UnknownFault),
    /// The list names an invalid target.
    #[error(transparent)]
    Target(#[from] BadTarget),
}

impl From<Schedule> for Faults {
    fn from(schedule: Schedule) -> Faults {
        Faults { schedule: Some(schedule), ..Faults::default() }
    }
}

impl From<Vec<Kind>> for Faults {
    /// Requests these generic kinds, without targets.
    fn from(kinds: Vec<Kind>) -> Faults {
        Faults { aims: kinds.into_iter().unique().map(Aim::telling).collect(), ..Faults::default() }
    }
}

impl Faults {
    /// Parses a list such as `partition,kill:etcd.majority`. `all` means the `supported` kinds that are
    /// [fair](Kind::is_fair), plus the user-defined faults.
    pub fn parse(text: &str, roles: &Roles, supported: &[Kind]) -> Result<Faults, BadFaults> {
        let Ok(list) = text.parse();
        Faults::resolve(&list, roles, supported)
    }

    /// Like [`parse`](Faults::parse), for a list that is already parsed.
    pub fn resolve(list: &FaultList, roles: &Roles, supported: &[Kind]) -> Result<Faults, BadFaults> {
        let (generic, mut faults) = Faults::resolve_targets(list, roles)?;
        faults.aims.extend(generic.kinds(supported)?.into_iter().map(Aim::telling));
        Ok(faults)
    }

    /// Resolves each entry's target, and the faults that the system defines. Returns the names of the
    /// remaining faults, which should be generic, and the partly filled `Faults`.
    fn resolve_targets(list: &FaultList, roles: &Roles) -> Result<(FaultList, Faults), BadTarget> {
        let mut generic = Vec::new();
        let mut aims = Vec::new();
        let mut entries = Vec::new();
        let mut sweeps = Vec::new();
        for item in &list.entries {
            if let Some(sweep) = Sweep::parse(item, roles)? {
                sweeps.push(sweep);
                continue;
            }
            let name = item.name.as_str();
            let target = item.target.as_deref();
            if let Some(fault) = roles.definition(name) {
                let targets = if fault.node_fault.kind() == Kind::Maintenance
                    && target.is_none_or(|target| target == Roles::ALL)
                {
                    // Call `aimed_at` only for its validation, which fails if no role has maintenance
                    // commands.
                    fault.aimed_at(&fault.role, roles)?;
                    roles.maintained().map(|role| Some(role.name())).collect()
                } else {
                    turns(target, fault.node_fault.kind(), roles)
                };
                aims.push(fault.default_aim());
                for target in targets {
                    let aimed = target.map_or(Ok(fault.clone()), |target| fault.aimed_at(target, roles))?;
                    entries.push(Entry { name: name.to_owned(), target: Some(aimed.target()) });
                }
                continue;
            }
            generic.push(FaultEntry::new(name, None));
            if target.is_some() && ["all", "none"].contains(&name) {
                return Err(BadTarget(format!("`{item}`: only a single fault can have a target")));
            }
            // Unknown names are reported later, by `FaultList::kinds`.
            let Some(kind) = item.kind() else { continue };
            for target in turns(target, kind, roles) {
                let target = target.map(|target| Target::parse(target, kind, roles)).transpose()?;
                entries.push(Entry { name: kind.name().to_owned(), target });
            }
        }
        if list.is_all() {
            for fault in &roles.own {
                aims.push(fault.default_aim());
                entries
                    .push(Entry { name: fault.node_fault.name().to_owned(), target: Some(fault.target()) });
            }
        }

        // Entries only serve to assign targets, so return none if no fault has a target.
        entries.dedup();
        if sweeps.is_empty() && entries.iter().all(|entry| entry.target.is_none()) {
            return Ok((generic.into(), Faults::default()));
        }
        let aims = aims.into_iter().unique().collect();
        let text = Some(list.to_string());
        Ok((generic.into(), Faults { aims, entries, sweeps, text, ..Faults::default() }))
    }

    /// Removes and returns the kinds that can't affect a cluster of this size.
    pub fn leave_out_for(&mut self, nodes: usize) -> Vec<Kind> {
        self.aims.extract_if(.., |aim| aim.kind().needs_nodes() > nodes).map(|aim| aim.kind()).collect()
    }

    /// Stops generating faults of this kind.
    #[must_use]
    pub fn without(mut self, kind: Kind) -> Faults {
        self.aims.retain(|aim| aim.kind() != kind);
        self
    }

    /// Generates the faults as a [chain](Faults::draw_chain) of this length, instead of at fixed intervals.
    #[must_use]
    pub fn in_chain(self, length: Option<u32>) -> Faults {
        Faults { chain: length.filter(|_| self.has_steps()), ..self }
    }

    /// Adapts the faults, and the waits between them, to the system under test.
    #[must_use]
    pub fn with_style(self, style: ChainStyle) -> Faults {
        Faults { style, ..self }
    }

    /// Returns the settings that adapt fault timing to the system under test.
    pub fn style(&self) -> ChainStyle {
        self.style
    }

    /// Returns the number of faults to generate as a [chain](Faults::draw_chain), or `None` if no chain was
    /// requested.
    pub fn chain(&self) -> Option<u32> {
        self.chain
    }

    /// True if faults are timed relative to each other, so the end of the last fault isn't known in advance.
    pub fn follow_system(&self) -> bool {
        self.chain.is_some() || self.steps().any(|step| step.start_cue.is_some())
    }

    /// The schedule, if the user has given one.
    pub fn schedule(&self) -> Option<&Schedule> {
        self.schedule.as_ref()
    }

    /// Returns the distinct kinds of fault that are generated, or that the schedule has.
    pub fn kinds(&self) -> Vec<Kind> {
        match &self.schedule {
            Some(schedule) => schedule.kinds(),
            None => self.aims.iter().map(Aim::kind).unique().collect(),
        }
    }

    /// Returns the distinct names of the faults that are generated, or that the schedule has. The generic
    /// faults come last.
    pub fn names(&self) -> Vec<&str> {
        let aims = self.aims.iter().chain(self.steps().map(|step| &step.aim));
        let mut names = aims.filter(|aim| !aim.kind().is_generic()).map(Aim::name).unique().collect_vec();
        for kind in self.kinds().into_iter().filter(|kind| kind.is_generic()) {
            names.push(kind.name());
        }
        names
    }

    /// True if faults of this kind are generated.
    pub(crate) fn generates(&self, kind: Kind) -> bool {
        self.aims.iter().any(|aim| aim.kind() == kind)
    }

    /// True if no faults were requested.
    pub fn is_empty(&self) -> bool {
        !self.has_steps() && !self.sweeps_requests()
    }

    /// True if some faults are listed or generated before the run starts.
    fn has_steps(&self) -> bool {
        !self.kinds().is_empty()
    }

    /// True if faults are injected at every request, as with `--nemesis requests`.
    pub fn sweeps_requests(&self) -> bool {
        !self.sweeps.is_empty()
    }

    /// Returns the kinds of fault that were named for every request, as in `--nemesis lose-response`.
    pub fn named_request_faults(&self) -> impl Iterator<Item = RequestFault> {
        self.sweeps.iter().filter_map(|sweep| sweep.fault)
    }

    /// Returns the faults that each request from this role should get.
    pub fn at_requests_from(&self, sender: &Role) -> Vec<RequestFault> {
        let is_requested =
            |fault: &RequestFault| self.sweeps.iter().any(|sweep| sweep.includes(*fault, sender));
        RequestFault::ALL.into_iter().filter(is_requested).collect()
    }

    /// True if any fault is triggered by a request, so that the traffic between roles must be parsed.
    pub fn needs_requests(&self) -> bool {
        self.sweeps_requests() || self.moments().any(Moment::is_at_request)
    }

    /// True if faults are generated to alternate with fault-free periods at [fixed intervals](crate::Rhythm),
    /// rather than coming from a schedule or a chain.
    pub fn are_drawn(&self) -> bool {
        self.schedule.is_none() && self.chain.is_none() && self.has_steps()
    }

    /// Returns the events, such as a sync or a request, that trigger steps of the schedule.
    pub fn moments(&self) -> impl Iterator<Item = &Moment> {
        self.steps().filter_map(|step| step.moment.as_ref())
    }

    /// Returns the number of rounds needed for every fault to hit each of its targets. A round injects each
    /// fault once, so `kill:db,kill:app` needs two.
    pub fn rounds(&self) -> u32 {
        let max = self.entries.iter().counts_by(|entry| &entry.name).into_values().max().unwrap_or(1);
        u32::try_from(max).unwrap_or(u32::MAX)
    }

    /// True if a fault targets a link between the [clients](NodeId::CLIENTS) and a node.
    pub fn names_clients(&self) -> bool {
        let is_drawn = self.entries.iter().any(|entry| match &entry.target {
            Some(Target::Links(links)) => links.iter().any(|link| link.has_clients()),
            _ => false,
        });
        is_drawn || self.exact_faults().any(|fault| fault.nodes().contains(&NodeId::CLIENTS))
    }

    /// Returns all links that faults of this kind affect, or `None` if some are chosen during the run.
    pub fn links(&self, kind: Kind) -> Option<BTreeSet<Link>> {
        let mut all = BTreeSet::new();
        let Some(schedule) = &self.schedule else {
            for entry in self.entries_of(kind.name()) {
                let Some(Target::Links(links)) = &entry.target else { return None };
                all.extend(links);
            }
            return (!all.is_empty()).then_some(all);
        };
        if schedule.random.as_ref().is_some_and(|random| random.kinds.contains(&kind)) {
            return None;
        }
        for aim in schedule.aims().filter(|aim| aim.kind() == kind) {
            match aim {
                Aim::Exactly(Fault::Partition { grudge, .. }) => all.extend(grudge.links()),
                Aim::Exactly(Fault::Packets { links, .. }) => all.extend(links),
                _ => return None,
            }
        }
        Some(all)
    }

    /// Returns the nodes that the schedule names explicitly, either as targets of this kind of fault or in
    /// any step's trigger.
    pub fn named_nodes(&self, kind: Kind) -> Nodes {
        let listed = self.exact_faults().filter(|fault| fault.kind() == kind).flat_map(Fault::nodes);
        listed.chain(self.moments().filter_map(|moment| moment.node)).collect()
    }

    /// Assigns targets to the steps, rotating through the targets requested for each fault.
    pub fn aim(&self, steps: &mut [Step]) {
        let mut turns: BTreeMap<String, usize> = BTreeMap::new();
        for step in steps.iter_mut().filter(|step| !step.keeps_target) {
            let turn = turns.entry(step.aim.name().to_owned()).or_default();
            let entries = self.entries_of(step.aim.name()).collect_vec();
            let entry = turn.checked_rem(entries.len()).map(|index| entries[index]);
            *turn += 1;
            if let Some(target) = entry.and_then(|entry| entry.target.as_ref()) {
                target.apply(step);
            }
        }
    }

    /// Returns a note that tells the user which roles are skipped. A fault without a target, such as plain
    /// `kill`, hits only one role even if others allow it.
    pub fn note_on_roles(&self, roles: &Roles) -> Option<String> {
        let is_plain = |aim: &&Aim| self.entries_of(aim.name()).all(|entry| entry.target.is_none());
        let mut kinds = Vec::new();
        let mut left_out = Vec::new();
        for kind in self.aims.iter().filter(is_plain).map(Aim::kind) {
            let hit = roles.role_for(kind, None);
            for role in roles.as_slice().iter().filter(|role| role.allows(kind) && **role != *hit) {
                kinds.push(kind);
                left_out.push(role.name());
            }
        }
        let first = *kinds.first()?;
        let left_out = left_out.into_iter().unique().collect_vec();
        let noun = if left_out.len() == 1 { "role" } else { "roles" };
        Some(format!(
            "--nemesis {} skips the {noun} {}; use `{first}:{}` to target each role in turn",
            kinds.iter().unique().join(","),
            left_out.join(", "),
            Roles::ALL
        ))
    }

    /// True if this kind was requested without a target and the default role allows it, so that it may hit
    /// any node of that role.
    pub(crate) fn may_hit_any_node(&self, kind: Kind, roles: &Roles) -> bool {
        let is_untargeted = self.entries_of(kind.name()).all(|entry| entry.target.is_none());
        self.generates(kind) && is_untargeted && roles.default_role().allows(kind)
    }

    /// True if this kind of fault may hit any node of `role`. For example, `kill:db` qualifies, but
    /// `kill:db.leader` does not.
    pub(crate) fn may_hit_role(&self, kind: Kind, role: &Role, roles: &Roles) -> bool {
        let is_default = *roles.role_for(kind, None) == *role;
        let matches = self.entries_of(kind.name()).map(|entry| match &entry.target {
            None => is_default,
            Some(Target::Role(name, None)) => name == role.name(),
            Some(_) => false,
        });
        self.generates(kind) && role.allows(kind) && matches.max().unwrap_or(is_default)
    }

    fn entries_of(&self, name: &str) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(move |entry| entry.name == name)
    }

    fn steps(&self) -> impl Iterator<Item = &Step> {
        self.schedule.iter().flat_map(|schedule| &schedule.steps)
    }

    fn exact_faults(&self) -> impl Iterator<Item = &Fault> {
        self.steps().filter_map(|step| match &step.aim {
            Aim::Exactly(fault) => Some(fault),
            _ => None,
        })
    }
}

/// Expands the target of a list entry. `all-roles` becomes one target for each role that allows the fault.
fn turns<'a>(target: Option<&'a str>, kind: Kind, roles: &'a Roles) -> Vec<Option<&'a str>> {
    let each = roles.that_allow(kind).map(Role::name).map(Some).collect_vec();
    let means_each = target == Some(Roles::ALL) && roles.get(Roles::ALL).is_none();
    if means_each && !each.is_empty() { each } else { vec![target] }
}

impl fmt::Display for Faults {
    /// Writes the fault names without targets, such as `switchover,kill`, or `none`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names = self.names();
        // List the faults at every request before the generic faults.
        let position = names.iter().take_while(|name| name.parse::<Kind>().is_err()).count();
        names.splice(position..position, self.sweeps.iter().map(|sweep| -> &str { sweep.name() }).unique());
        if names.is_empty() { f.write_str("none") } else { f.write_str(&names.join(",")) }
    }
}
