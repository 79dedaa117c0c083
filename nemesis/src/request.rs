//! The faults that a user requests for a run: a list such as `switchover,kill:etcd.majority`, or a schedule.

mod list;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use itertools::Itertools as _;

use crate::aim::Aim;
use crate::fault::Fault;
use crate::fault::at_request::{RequestFault, Sweep};
use crate::fault::kind::{Kind, Kinds, UnknownFault};
use crate::fault::spec::KindSpec;
use crate::ids::{Link, NodeId, Nodes};
use crate::roles::{BadTarget, Role, Roles, Target};
use crate::schedule::any::{AnySchedule, AnyStep};
use crate::schedule::chain_style::ChainStyle;
use crate::schedule::moment::Moment;

pub use list::{FaultEntry, FaultList};

/// The requested faults of a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Faults {
    /// The built-in kinds to generate faults from.
    pub(crate) kinds: Kinds,
    /// The entries of the `--nemesis` list. If a fault has several entries, its injections rotate through
    /// their targets.
    pub(crate) entries: Vec<Entry>,
    /// The `--nemesis` entries that inject faults at every request. They run concurrently with the scheduled
    /// faults.
    pub(crate) sweeps: Vec<Sweep>,
    /// The `--nemesis` list as a string. `None` if it only has `Kind` names without targets.
    pub(crate) text: Option<String>,
    /// An explicit schedule, which replaces the generated faults.
    pub(crate) schedule: Option<AnySchedule>,
    /// The number of faults to generate as a chain, in which each fault is timed relative to the previous
    /// fault. `None` if no chain was requested.
    pub(crate) chain: Option<u32>,
    pub(crate) style: ChainStyle,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) is_own: bool,
    /// The fault's properties, if it is built in but has no [`Kind`] variant, such as `maintenance`.
    spec: Option<&'static KindSpec>,
    /// The fault's target. Always set for a user-defined fault.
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

impl From<AnySchedule> for Faults {
    fn from(schedule: AnySchedule) -> Faults {
        Faults { schedule: Some(schedule), ..Faults::default() }
    }
}

impl From<Kinds> for Faults {
    fn from(kinds: Kinds) -> Faults {
        Faults { kinds, ..Faults::default() }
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
        let (built_in, faults) = Faults::resolve_targets(list, roles)?;
        Ok(Faults { kinds: Kinds::resolve(&built_in, supported)?, ..faults })
    }

    /// Resolves each entry's target, and the faults that have no [`Kind`] variant. Returns the names of the
    /// remaining faults, for the caller to pass to `Kinds::resolve`, and the partly filled `Faults`.
    fn resolve_targets(list: &FaultList, roles: &Roles) -> Result<(FaultList, Faults), BadTarget> {
        let mut built_in = Vec::new();
        let mut entries = Vec::new();
        let mut sweeps = Vec::new();
        for item in &list.entries {
            if let Some(sweep) = Sweep::parse(item, roles)? {
                sweeps.push(sweep);
                continue;
            }
            let name = item.name.as_str();
            let target = item.target.as_deref();
            if let Some(fault) = roles.named_fault(name) {
                let targets =
                    if roles.is_maintenance(name) && target.is_none_or(|target| target == Roles::ALL) {
                        // Call `aimed_at` only for its validation, which fails if no role has maintenance
                        // commands.
                        fault.aimed_at(&fault.role, roles)?;
                        roles.maintained().map(|role| Some(role.name())).collect()
                    } else {
                        turns(target, None, roles)
                    };
                let spec = roles.named_aim(name, fault.who.clone()).spec();
                for target in targets {
                    let aimed = target.map_or(Ok(fault.clone()), |target| fault.aimed_at(target, roles))?;
                    entries.push(Entry {
                        name: name.to_owned(),
                        is_own: true,
                        spec,
                        target: Some(aimed.target()),
                    });
                }
                continue;
            }
            built_in.push(FaultEntry::new(name, None));
            if target.is_some() && ["all", "none"].contains(&name) {
                return Err(BadTarget(format!("`{item}`: only a single fault can have a target")));
            }
            // Unknown names are reported later, by `Kinds::resolve`.
            let Some(kind) = item.kind() else { continue };
            for target in turns(target, Some(kind), roles) {
                let target = target.map(|target| Target::parse(target, kind, roles)).transpose()?;
                entries.push(Entry { name: kind.name().to_owned(), is_own: false, spec: None, target });
            }
        }
        if list.is_all() {
            for fault in &roles.own {
                entries.push(Entry {
                    name: fault.name.clone(),
                    is_own: true,
                    spec: None,
                    target: Some(fault.target()),
                });
            }
        }

        // Entries only serve to assign targets, so return none if no fault has a target.
        entries.dedup();
        if sweeps.is_empty() && entries.iter().all(|entry| entry.target.is_none()) {
            return Ok((built_in.into(), Faults::default()));
        }
        Ok((built_in.into(), Faults { entries, sweeps, text: Some(list.to_string()), ..Faults::default() }))
    }

    /// Removes and returns the kinds that can't affect a cluster of this size.
    pub fn leave_out_for(&mut self, nodes: usize) -> Kinds {
        let (kept, left_out) = std::mem::take(&mut self.kinds).on(nodes);
        self.kinds = kept;
        left_out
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
    pub fn schedule(&self) -> Option<&AnySchedule> {
        self.schedule.as_ref()
    }

    /// Returns the requested built-in fault kinds. If there is a schedule, they are taken from it.
    pub fn kinds(&self) -> Kinds {
        let Some(schedule) = &self.schedule else { return self.kinds.clone() };
        let drawn = schedule.random.iter().flat_map(|random| random.kinds.as_slice().iter().copied());
        Kinds::of(schedule.aims().map(Aim::kind).chain(drawn))
    }

    /// Returns the [`KindSpec`] of each requested kind. User-defined faults don't have one.
    pub fn specs(&self) -> impl Iterator<Item = &'static KindSpec> {
        let built_in = self.kinds().as_slice().iter().map(|kind| kind.spec()).collect_vec();
        let drawn = self.entries.iter().filter_map(|entry| entry.spec);
        let listed = self.steps().filter_map(|step| step.aim.spec());
        built_in.into_iter().chain(drawn).chain(listed).unique_by(|spec| spec.name)
    }

    /// Returns the names of the requested faults that have no [`Kind`] variant: user-defined faults, and
    /// built-in faults such as `maintenance`.
    pub fn own(&self) -> Vec<&str> {
        let drawn = self.entries.iter().filter(|entry| entry.is_own).map(|entry| entry.name.as_str());
        let listed = self.steps().filter(|step| step.aim.kind().is_none()).map(|step| step.aim.name());
        drawn.chain(listed).unique().collect()
    }

    /// True if no faults were requested.
    pub fn is_empty(&self) -> bool {
        !self.has_steps() && !self.sweeps_requests()
    }

    /// True if some faults are listed or generated before the run starts.
    fn has_steps(&self) -> bool {
        !self.kinds().is_empty() || !self.own().is_empty()
    }

    /// True if faults are injected at every request, as with `--nemesis requests`.
    pub fn sweeps_requests(&self) -> bool {
        !self.sweeps.is_empty()
    }

    /// Returns the kinds of fault that were named for every request, as in `--nemesis lose-response`.
    pub fn named_request_faults(&self) -> impl Iterator<Item = RequestFault> {
        self.sweeps.iter().filter_map(|sweep| sweep.fault)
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
        let most = self.entries.iter().counts_by(|entry| &entry.name).into_values().max().unwrap_or(1);
        u32::try_from(most).unwrap_or(u32::MAX)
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
        if schedule.random.as_ref().is_some_and(|random| random.kinds.as_slice().contains(&kind)) {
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
    pub fn aim(&self, steps: &mut [AnyStep]) {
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
        let is_plain = |kind: &&Kind| self.entries_of(kind.name()).all(|entry| entry.target.is_none());
        let mut kinds = Vec::new();
        let mut left_out = Vec::new();
        for kind in self.kinds.as_slice().iter().filter(is_plain) {
            let hit = roles.role_for(Some(*kind), None);
            for role in roles.as_slice().iter().filter(|role| role.allows(*kind) && **role != *hit) {
                kinds.push(*kind);
                left_out.push(role.name());
            }
        }
        let first = *kinds.first()?;
        let left_out = left_out.into_iter().unique().collect_vec();
        let noun = if left_out.len() == 1 { "role" } else { "roles" };
        Some(format!(
            "--nemesis {} skips the {noun} {}; use `{first}:{}` to target each role in turn",
            Kinds::of(kinds),
            left_out.join(", "),
            Roles::ALL
        ))
    }

    /// True if this kind was requested without a target and the default role allows it, so that it may hit
    /// any node of that role.
    pub(crate) fn may_hit_any_node(&self, kind: Kind, roles: &Roles) -> bool {
        let is_untargeted = self.entries_of(kind.name()).all(|entry| entry.target.is_none());
        let is_requested = self.kinds.as_slice().contains(&kind);
        is_requested && is_untargeted && roles.default_role().allows(kind)
    }

    /// True if this kind of fault may hit any node of `role`. For example, `kill:db` qualifies, but
    /// `kill:db.leader` does not.
    pub(crate) fn may_hit_role(&self, kind: Kind, role: &Role, roles: &Roles) -> bool {
        let is_default = *roles.role_for(Some(kind), None) == *role;
        let matches = self.entries_of(kind.name()).map(|entry| match &entry.target {
            None => is_default,
            Some(Target::Role(name, None)) => name == role.name(),
            Some(_) => false,
        });
        self.kinds.as_slice().contains(&kind) && role.allows(kind) && matches.max().unwrap_or(is_default)
    }

    fn entries_of(&self, name: &str) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(move |entry| entry.name == name)
    }

    fn steps(&self) -> impl Iterator<Item = &AnyStep> {
        self.schedule.iter().flat_map(|schedule| &schedule.steps)
    }

    fn exact_faults(&self) -> impl Iterator<Item = &Fault> {
        self.steps().filter_map(|step| match step.aim.built_in()? {
            Aim::Exactly(fault) => Some(fault),
            _ => None,
        })
    }
}

/// Expands the target of a list entry. `all-roles` becomes one target for each role that allows the fault.
fn turns<'a>(target: Option<&'a str>, kind: Option<Kind>, roles: &'a Roles) -> Vec<Option<&'a str>> {
    let each = roles.that_allow(kind).map(Role::name).map(Some).collect_vec();
    let means_each = target == Some(Roles::ALL) && roles.get(Roles::ALL).is_none();
    if means_each && !each.is_empty() { each } else { vec![target] }
}

impl fmt::Display for Faults {
    /// Writes the fault names without targets, such as `switchover,kill`, or `none`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds = self.kinds();
        let mut own = self.own();
        for name in self.sweeps.iter().map(Sweep::name).unique() {
            own.push(name);
        }
        if own.is_empty() {
            return kinds.fmt(f);
        }
        let built_in = kinds.as_slice().iter().map(|kind| kind.name());
        write!(f, "{}", own.into_iter().chain(built_in).format(","))
    }
}
