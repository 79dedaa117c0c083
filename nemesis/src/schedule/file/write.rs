//! Writes schedules.

use std::fmt::Write as _;

use crate::aim::Aim;
use crate::fault::{Fault, Grudge, Harm, LinkConditions, Sever, Skew};
use crate::schedule::moment::Moment;
use crate::schedule::random::RandomFaults;
use crate::schedule::{End, Schedule, Start, Step};

/// What is written about a step beside its own fields.
#[derive(Clone, Default)]
pub(crate) struct Note<'a> {
    pub(crate) comment: Option<String>,
    pub(crate) moment: Option<&'a Moment>,
    /// The name of the user's fault that the step stands for.
    pub(crate) own: Option<&'a str>,
}

impl Schedule {
    /// Writes the schedule as TOML, which [`Schedule::parse`] reads back unchanged.
    pub fn to_toml(&self) -> String {
        self.to_toml_noted(&[])
    }

    /// The same, with a note for some of the steps.
    pub(crate) fn to_toml_noted(&self, notes: &[Note<'_>]) -> String {
        let mut text = String::from("# The faults of a run. To repeat them: harness run --schedule FILE\n");
        let mut line = |line: String| text.write_str(&(line + "\n")).expect("writing to a string succeeds");
        if let Some(until) = self.until {
            line(format!("until = \"{until}\""));
        }
        if let Some(random) = &self.random {
            line(section(random));
        }
        let notes = notes.iter().cloned().chain(std::iter::repeat(Note::default()));
        for (step, Note { comment, moment, own }) in self.steps.iter().zip(notes) {
            let (timing, kind) = (timing(step), own.unwrap_or(step.aim.kind().name()));
            let note = comment.map_or_else(String::new, |comment| format!(" # {comment}"));
            let on = moment.map_or_else(String::new, |moment| format!("\non = {}", moment.to_toml()));
            line(format!("\n[[step]]{note}\n{timing}{on}\nfault = \"{kind}\"\n{}", fields(&step.aim)));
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

fn timing(step: &Step) -> String {
    let start = match step.start {
        Start::At(at) => format!("at = \"{at}\""),
        Start::After(ops) => format!("after = {ops}"),
        Start::When(happening) => format!("when = \"{}\"", happening.name()),
    };
    let every = step.every.map(|every| format!("\nevery = \"{every}\"")).unwrap_or_default();
    let end = match step.end {
        End::Until(until) => format!("until = \"{until}\""),
        End::Lasting(wait) => format!("lasting = \"{wait}\""),
    };
    format!("{start}{every}\n{end}")
}

fn fields(aim: &Aim) -> String {
    match aim {
        Aim::Partition { shape, sever } => with_sever(&format!("shape = \"{shape}\""), *sever),
        Aim::Packets { route, weather } => format!("links = \"{route}\"\n{}", conditions_of(weather)),
        Aim::Membership { who } => format!("nodes = \"{who}\""),
        Aim::Harm { who, harm } => with_parameters(&format!("nodes = \"{who}\""), *harm),
        Aim::Exactly(fault) => exactly(fault),
    }
}

fn exactly(fault: &Fault) -> String {
    match fault {
        Fault::Partition { grudge: Grudge::Blocks(blocks), sever } => {
            with_sever(&format!("blocks = [{}]", itertools::join(blocks.iter().map(quoted), ", ")), *sever)
        }
        Fault::Partition { grudge: Grudge::Links(links), sever } => {
            with_sever(&format!("links = {}", quoted(links)), *sever)
        }
        Fault::Membership { node } => format!("nodes = {}", quoted([node])),
        Fault::Packets { links, weather } => format!("links = {}\n{}", quoted(links), conditions_of(weather)),
        _ => {
            let harm = fault
                .harm()
                .map(|(harm, nodes)| with_parameters(&format!("nodes = {}", quoted(nodes)), harm));
            harm.unwrap_or_default()
        }
    }
}

fn with_sever(cut: &str, sever: Sever) -> String {
    format!("{cut}\nsever = \"{sever}\"")
}

fn with_parameters(nodes: &str, harm: Harm) -> String {
    match harm {
        Harm::Clock(Skew::Jump { by }) => format!("{nodes}\nskew = {{ jump = \"{by}\" }}"),
        Harm::Clock(Skew::Drift { percent }) => format!("{nodes}\nskew = {{ drift = {percent} }}"),
        Harm::Clock(Skew::Strobe { by, every }) => {
            format!("{nodes}\nskew = {{ strobe = \"{by}\", every = \"{every}\" }}")
        }
        Harm::SlowDisk(pace) => format!("{nodes}\npace = \"{pace}\""),
        Harm::Kill
        | Harm::Pause
        | Harm::Power
        | Harm::FullDisk
        | Harm::FailedSync
        | Harm::BitFlip
        | Harm::Wipe
        | Harm::Restart
        | Harm::Transfer => nodes.to_owned(),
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

fn quoted<T: std::fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    format!("[{}]", itertools::join(items.into_iter().map(|item| format!("\"{item}\"")), ", "))
}
