//! Converts between the extensible types and their older form: a [`Schedule`] or [`Kinds`], plus [`Targets`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use itertools::Itertools as _;

use super::{PLACEHOLDER_KIND, released_step};
use crate::aim::{Aim, Who};
use crate::fault::kind::{Kind, Kinds};
use crate::ids::Link;
use crate::request::Faults;
use crate::roles::{BadTarget, Roles, Scope};
use crate::schedule::any::{AnySchedule, AnyStep};
use crate::schedule::file::BadSchedule;
use crate::schedule::moment::Moment;
use crate::schedule::turn::AnyAim;
use crate::schedule::{Schedule, Step};

/// The information that a [`Schedule`] or [`Kinds`] can't hold: target roles, trigger events ([`Moment`]) and
/// the names of user-defined faults.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Targets {
    /// Maps a step's index to its scope and, for a user-defined fault, to the fault's name.
    scopes: BTreeMap<usize, (Scope, Option<String>)>,
    moments: BTreeMap<usize, Moment>,
    /// The parsed `--nemesis` list, which supplies the target of each fault.
    list: Faults,
}

impl Targets {
    pub fn parse(text: &str, roles: &Roles) -> Result<(String, Targets), BadTarget> {
        let Ok(list) = text.parse();
        let (built_in, list) = Faults::resolve_targets(&list, roles)?;
        Ok((built_in.to_string(), Targets { list, ..Targets::default() }))
    }

    pub fn moments(&self) -> impl Iterator<Item = &Moment> {
        self.moments.values()
    }

    pub fn set_moment(&mut self, step: usize, moment: Moment) {
        self.moments.insert(step, moment);
    }

    /// Returns the number of rounds needed to hit every target, where a round injects each kind once.
    /// User-defined faults share one placeholder kind, so each needs a separate round.
    pub fn rounds(&self) -> u32 {
        let own = u32::try_from(self.own_turns().count()).unwrap_or(u32::MAX);
        self.list.rounds().max(own)
    }

    pub fn names_clients(&self) -> bool {
        self.list.names_clients()
    }

    pub fn links(&self, kind: Kind) -> Option<BTreeSet<Link>> {
        self.list.links(kind)
    }

    pub fn with_own_faults(&self, kinds: &Kinds) -> Kinds {
        let stand_in = self.own_names().next().map(|_| PLACEHOLDER_KIND);
        Kinds::of(stand_in.into_iter().chain(kinds.as_slice().iter().copied()))
    }

    pub fn split(&self, kinds: &Kinds) -> (Kinds, Vec<&str>) {
        let has_stand_in = kinds.as_slice().contains(&PLACEHOLDER_KIND);
        let own = self.own_names().filter(|_| has_stand_in).collect_vec();
        let built_in =
            kinds.as_slice().iter().copied().filter(|kind| *kind != PLACEHOLDER_KIND || own.is_empty());
        (Kinds::of(built_in), own)
    }

    pub fn names(&self, kinds: &Kinds) -> String {
        let (built_in, own) = self.split(kinds);
        if own.is_empty() {
            return built_in.to_string();
        }
        own.into_iter().chain(built_in.as_slice().iter().map(|kind| kind.name())).join(",")
    }

    /// Combines these targets with `schedule`, or with `kinds` if there is no schedule, into `Faults`.
    pub fn faults_with(&self, kinds: &Kinds, schedule: Option<&Schedule>) -> Faults {
        let mut faults = self.list.clone();
        if let Some(Schedule { steps, random, until }) = schedule.cloned() {
            faults.schedule = Some(AnySchedule { steps: self.open_steps(steps), random, until });
        } else {
            faults.kinds = self.split(kinds).0;
        }
        let requested = schedule.map_or_else(|| kinds.clone(), Schedule::kinds);
        faults.entries.retain(|entry| !entry.is_own || requested.as_slice().contains(&PLACEHOLDER_KIND));
        faults
    }

    /// Converts old-style steps to [`AnyStep`]s. Adds their roles and trigger events, and replaces each
    /// placeholder with its user-defined fault.
    pub(super) fn open_steps(&self, steps: Vec<Step>) -> Vec<AnyStep> {
        let own_turns = self.own_turns().collect_vec();
        let mut own_turns = own_turns.into_iter().cycle();
        let mut open = Vec::new();
        for (index, step) in steps.into_iter().enumerate() {
            let (scope, listed) = self.scopes.get(&index).cloned().unzip();
            let drawn = if step.aim.kind() == PLACEHOLDER_KIND { own_turns.next() } else { None };
            let own = drawn.or(listed.as_ref().and_then(Option::as_deref));
            let aim = match (own, &step.aim) {
                (Some(name), Aim::Harm { who, .. }) => AnyAim::named(name, who.clone()),
                (Some(name), Aim::Exactly(fault)) => AnyAim::named(name, Who::These(fault.nodes())),
                _ => step.aim.clone().into(),
            };
            open.push(AnyStep { aim, scope, moment: self.moments.get(&index).cloned(), ..step.into() });
        }
        self.list.aim(&mut open);
        open
    }

    fn own_turns(&self) -> impl Iterator<Item = &str> {
        self.list.entries.iter().filter(|entry| entry.is_own).map(|entry| entry.name.as_str())
    }

    fn own_names(&self) -> impl Iterator<Item = &str> {
        let listed = self.scopes.values().filter_map(|(_, own)| own.as_deref());
        self.own_turns().chain(listed).unique()
    }
}

impl fmt::Display for Targets {
    /// Writes a string that identifies the targets. It is empty if no fault names a target or a trigger
    /// event.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scopes =
            self.scopes.iter().map(|(index, (Scope { role, isolated }, own))| match (own, isolated) {
                (Some(name), _) => format!("step {}: {name}:{role}", index + 1),
                (None, Some(who)) => format!("step {}: {role}.{who}", index + 1),
                (None, None) => format!("step {}: {role}", index + 1),
            });
        let moments = self.moments.iter().map(|(index, moment)| format!("step {}: {moment}", index + 1));
        write!(f, "{}", self.list.text.iter().cloned().chain(scopes).chain(moments).format(", "))
    }
}

fn split(schedule: &AnySchedule) -> (Schedule, Targets) {
    let mut targets = Targets::default();
    for (index, step) in schedule.steps.iter().enumerate() {
        let own = step.aim.kind().is_none().then(|| step.aim.name().to_owned());
        targets.scopes.extend(step.scope.clone().map(|scope| (index, (scope, own))));
        targets.moments.extend(step.moment.clone().map(|moment| (index, moment)));
    }
    let steps = schedule.steps.iter().map(released_step).collect();
    (Schedule { steps, random: schedule.random.clone(), until: schedule.until }, targets)
}

#[doc(hidden)]
impl Schedule {
    pub fn parse_with_roles(text: &str, roles: &Roles) -> Result<(Schedule, Targets), BadSchedule> {
        Ok(split(&AnySchedule::parse(text, roles)?))
    }
}

impl Faults {
    /// Returns a string that identifies the requested targets or schedule. For example, it differs between
    /// `kill:db` and `kill:app`.
    ///
    /// The format must not change, because its checksum is compared with checksums that earlier releases
    /// saved.
    pub fn fingerprint(&self) -> String {
        let Some(schedule) = &self.schedule else { return self.text.clone().unwrap_or_default() };
        let has_cues = schedule.steps.iter().any(|step| step.start_cue.is_some() || step.heal_cue.is_some());
        let cues = if has_cues || self.needs_requests() { schedule.to_toml() } else { String::new() };
        let (schedule, targets) = split(schedule);
        format!("{}{targets}{cues}", schedule.to_toml())
    }
}
