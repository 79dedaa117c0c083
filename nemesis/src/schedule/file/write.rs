//! Serializes schedules as TOML.

use std::fmt::Write as _;

use super::PREVIOUS;
use super::entry::parameter_field;
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{Fault, Grudge, LinkConditions};
use crate::ids::Time;
use crate::roles::Roles;
use crate::schedule::random::RandomFaults;
use crate::schedule::{End, Schedule, Start, Step};

impl Schedule {
    /// Writes the schedule as TOML. Targets outside the default role must be explicit nodes or links.
    pub fn to_toml(&self) -> String {
        self.clone().into_toml(Time::default(), &[], None)
    }

    /// Writes the schedule as TOML, adding `begins` to every time. `comments` holds an optional comment for
    /// each step. With `roles`, targets are named by role instead of by node number.
    pub(crate) fn into_toml(
        mut self,
        begins: Time,
        comments: &[Option<String>],
        roles: Option<&Roles>,
    ) -> String {
        self.convert_times(|time| Time(time.0.saturating_add(begins.0)));
        let mut text = String::from("# The faults of a run. To repeat them: harness run --schedule FILE\n");
        let mut line = |line: String| text.write_str(&(line + "\n")).expect("writing to a string succeeds");
        if begins != Time::default() {
            line(format!(
                "begins = \"{begins}\" # when the clients were ready; all times are those of the history"
            ));
        }
        if let Some(until) = self.until {
            line(format!("until = \"{until}\""));
        }
        if let Some(random) = &self.random {
            line(section(random));
        }
        for (step, comment) in self.steps.iter().zip(comments.iter().chain(std::iter::repeat(&None))) {
            let comment = comment.as_ref().map_or_else(String::new, |comment| format!(" # {comment}"));
            let name_of = |node| roles.map_or_else(|| format!("{node}"), |roles| roles.identity(node));
            let on = step.moment.as_ref().map(|moment| format!("\non = {}", moment.to_toml(name_of)));
            let on = on.unwrap_or_default();
            let target = match roles {
                _ if step.hits_previous && matches!(step.aim, Aim::NodeFault { .. }) => {
                    format!("nodes = \"{PREVIOUS}\"")
                }
                Some(roles) => roles.target_field(step),
                None => target_field(step),
            };
            let sever = step.sever.map_or_default(|sever| format!("\nsever = \"{sever}\""));
            let fields = target + &parameters(&step.aim) + &sever;
            let elect = step.favorite.map_or_default(|favorite| format!("\nelect = \"{favorite}\""));
            let timing = timing(step);
            let name = step.aim.name();
            line(format!("\n[[step]]{comment}\n{timing}{on}\nfault = \"{name}\"\n{fields}{elect}"));
        }
        text
    }
}

fn section(RandomFaults { kinds, weights, calm, faulty }: &RandomFaults) -> String {
    let mut text = format!("\n[random]\nkinds = \"{}\"", Kind::join(kinds));
    for (name, wait) in [("calm", calm), ("faulty", faulty)] {
        if let Some(wait) = wait {
            let _ = write!(text, "\n{name} = \"{wait}\"");
        }
    }
    if !weights.is_empty() {
        text += "\n\n[weights]";
    }
    for (kind, weight) in weights {
        let _ = write!(text, "\n{kind} = {weight}");
    }
    text
}

fn timing(step: &Step) -> String {
    let start = match (step.start_cue, step.start) {
        (Some(cue), _) => format!("when = \"{}\"\ndelay = \"{}\"", cue.trigger, cue.delay),
        (None, Start::At(at)) => format!("at = \"{at}\""),
        (None, Start::After(ops)) => format!("after = {ops}"),
        (None, Start::When(happening)) => format!("when = \"{}\"", happening.name()),
    };
    let every = step.every.map_or_default(|every| format!("\nevery = \"{every}\""));
    let end = match step.end {
        End::Until(until) => format!("until = \"{until}\""),
        End::Lasting(wait) => format!("lasting = \"{wait}\""),
    };
    let heal =
        step.heal_cue.map(|cue| format!("\nheal-when = \"{}\"\nlinger = \"{}\"", cue.reaction, cue.linger));
    format!("{start}{every}\n{end}{}", heal.unwrap_or_default())
}

/// Returns the TOML line for a step's target, without role names, such as `nodes = ["n2"]`.
pub(super) fn target_field(step: &Step) -> String {
    match &step.aim {
        Aim::NodeFault { who: Who::These(nodes), .. } => format!("nodes = {}", quoted(nodes)),
        Aim::NodeFault { who, .. } | Aim::Membership { who } => format!("nodes = \"{who}\""),
        Aim::Partition { shape, .. } => format!("shape = \"{shape}\""),
        Aim::Packets { route, .. } => format!("links = \"{route}\""),
        Aim::Exactly(fault) => match fault {
            Fault::Partition { grudge: Grudge::Blocks(blocks), .. } => {
                format!("blocks = [{}]", itertools::join(blocks.iter().map(quoted), ", "))
            }
            Fault::Partition { grudge: Grudge::Links(links), .. } | Fault::Packets { links, .. } => {
                format!("links = {}", quoted(links))
            }
            _ => format!("nodes = {}", quoted(fault.nodes())),
        },
    }
}

/// Returns the TOML line for a fault's parameter, preceded by a newline. Returns an empty string if the fault
/// has no parameter.
fn parameters(aim: &Aim) -> String {
    let field = match aim {
        Aim::Partition { sever, .. } | Aim::Exactly(Fault::Partition { sever, .. }) => {
            Some(format!("sever = \"{sever}\""))
        }
        Aim::Packets { conditions, .. } | Aim::Exactly(Fault::Packets { conditions, .. }) => {
            Some(conditions_of(conditions))
        }
        Aim::NodeFault { node_fault, .. } => parameter_field(node_fault),
        Aim::Exactly(fault) => fault.node_fault().and_then(|(node_fault, _)| parameter_field(&node_fault)),
        Aim::Membership { .. } => None,
    };
    field.map_or_default(|field| format!("\n{field}"))
}

fn conditions_of(conditions: &LinkConditions) -> String {
    let spans = [("delay", conditions.delay), ("jitter", conditions.jitter)];
    let spans = spans.into_iter().filter(|(_, span)| !span.is_zero());
    let shares =
        [("loss", conditions.loss), ("duplicate", conditions.duplicate), ("reorder", conditions.reorder)];
    let shares = shares.into_iter().filter(|(_, share)| *share > 0);
    let fields = spans.map(|(name, span)| format!("{name} = \"{span}\""));
    let fields = fields.chain(shares.map(|(name, share)| format!("{name} = {share}")));
    let fields = fields
        .chain(conditions.rate.map(|rate| format!("rate = {rate}")))
        .chain((conditions.slice > 0).then(|| format!("slice = {}", conditions.slice)))
        .chain(conditions.reset.map(|after| format!("reset = \"{after}\"")))
        .chain((!conditions.close.is_zero()).then(|| format!("close = \"{}\"", conditions.close)))
        .chain((conditions.connections != 100).then(|| format!("connections = {}", conditions.connections)));
    format!("conditions = {{ {} }}", itertools::join(fields, ", "))
}

pub(super) fn quoted<T: std::fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    format!("[{}]", itertools::join(items.into_iter().map(|item| format!("\"{item}\"")), ", "))
}
