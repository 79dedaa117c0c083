//! Serializes schedules as TOML.

use std::fmt::Write as _;

use super::PREVIOUS;
use crate::aim::{Aim, Who};
use crate::fault::{Fault, Grudge, Harm, LinkConditions, Skew};
use crate::ids::Time;
use crate::roles::Roles;
use crate::schedule::any::{AnySchedule, AnyStep};
use crate::schedule::random::RandomFaults;
use crate::schedule::turn::Aimed;
use crate::schedule::{End, Schedule, Start};

impl Schedule {
    /// Writes the schedule as TOML, which [`Schedule::parse`] reads back unchanged.
    pub fn to_toml(&self) -> String {
        AnySchedule::from(self.clone()).into_toml(Time::default(), &[], None)
    }
}

impl AnySchedule {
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
                _ if step.hits_previous && matches!(step.aim.built_in(), Some(Aim::Harm { .. })) => {
                    format!("nodes = \"{PREVIOUS}\"")
                }
                Some(roles) => roles.target_field(step),
                None => target_field(step),
            };
            let sever = step.sever.map_or_default(|sever| format!("\nsever = \"{sever}\""));
            let fields = with_parameters(&target, step.aim.built_in()) + &sever;
            let elect = step.favorite.map_or_default(|favorite| format!("\nelect = \"{favorite}\""));
            let command = step.aim.command().map_or_default(|name| format!("\ncommand = \"{name}\""));
            let timing = timing(step);
            let name = step.aim.name();
            line(format!("\n[[step]]{comment}\n{timing}{on}\nfault = \"{name}\"\n{fields}{command}{elect}"));
        }
        text
    }
}

fn section(RandomFaults { kinds, weights, day, night }: &RandomFaults) -> String {
    let mut text = format!("\n[random]\nkinds = \"{kinds}\"");
    for (name, wait) in [("calm", day), ("faulty", night)] {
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

fn timing(step: &AnyStep) -> String {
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
pub(super) fn target_field(step: &AnyStep) -> String {
    match &step.aim.0 {
        Aimed::Named { who: Who::These(nodes), .. } => format!("nodes = {}", quoted(nodes)),
        Aimed::Named { who, .. } | Aimed::BuiltIn(Aim::Harm { who, .. } | Aim::Membership { who }) => {
            format!("nodes = \"{who}\"")
        }
        Aimed::BuiltIn(Aim::Partition { shape, .. }) => format!("shape = \"{shape}\""),
        Aimed::BuiltIn(Aim::Packets { route, .. }) => format!("links = \"{route}\""),
        Aimed::BuiltIn(Aim::Exactly(fault)) => match fault {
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

fn with_parameters(target: &str, aim: Option<&Aim>) -> String {
    match aim {
        Some(Aim::Partition { sever, .. } | Aim::Exactly(Fault::Partition { sever, .. })) => {
            format!("{target}\nsever = \"{sever}\"")
        }
        Some(Aim::Packets { weather, .. } | Aim::Exactly(Fault::Packets { weather, .. })) => {
            format!("{target}\n{}", conditions_of(weather))
        }
        Some(Aim::Harm { harm, .. }) => with_harm(target, *harm),
        Some(Aim::Exactly(fault)) => {
            fault.harm().map_or_else(|| target.to_owned(), |(harm, _)| with_harm(target, harm))
        }
        Some(Aim::Membership { .. }) | None => target.to_owned(),
    }
}

fn with_harm(nodes: &str, harm: Harm) -> String {
    match harm {
        Harm::Clock(Skew::Jump { by }) => format!("{nodes}\nskew = {{ jump = \"{by}\" }}"),
        Harm::Clock(Skew::Drift { percent }) => format!("{nodes}\nskew = {{ drift = {percent} }}"),
        Harm::Clock(Skew::Strobe { by, every }) => {
            format!("{nodes}\nskew = {{ strobe = \"{by}\", every = \"{every}\" }}")
        }
        Harm::SlowDisk(pace) => format!("{nodes}\npace = \"{pace}\""),
        _ => nodes.to_owned(),
    }
}

fn conditions_of(weather: &LinkConditions) -> String {
    let spans = [("delay", weather.delay), ("jitter", weather.jitter)];
    let spans = spans.into_iter().filter(|(_, span)| !span.is_zero());
    let shares = [("loss", weather.loss), ("duplicate", weather.duplicate), ("reorder", weather.reorder)];
    let shares = shares.into_iter().filter(|(_, share)| *share > 0);
    let fields = spans.map(|(name, span)| format!("{name} = \"{span}\""));
    let fields = fields.chain(shares.map(|(name, share)| format!("{name} = {share}")));
    let fields = fields
        .chain(weather.rate.map(|rate| format!("rate = {rate}")))
        .chain((weather.slice > 0).then(|| format!("slice = {}", weather.slice)))
        .chain(weather.reset.map(|after| format!("reset = \"{after}\"")))
        .chain((!weather.close.is_zero()).then(|| format!("close = \"{}\"", weather.close)))
        .chain((weather.connections != 100).then(|| format!("connections = {}", weather.connections)));
    format!("conditions = {{ {} }}", itertools::join(fields, ", "))
}

pub(super) fn quoted<T: std::fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    format!("[{}]", itertools::join(items.into_iter().map(|item| format!("\"{item}\"")), ", "))
}
