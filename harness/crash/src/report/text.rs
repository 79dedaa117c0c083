//! The text for a terminal. Its last lines are the coverage, the reason and the verdict.

use frontend::flags::quote;
use frontend::render::Lines;

use super::trace::Row;
use super::{Failure, Report, count};
use crate::args::Settings;

/// How many ops are listed for a failure.
pub(super) const MAX_OPS: usize = 12;
/// How many lost names and files are listed for a failure.
const MAX_LOST: usize = 4;

/// What is about to run.
pub(crate) fn announcement(settings: &Settings) -> String {
    let mut out = Lines::default();
    out.add(format_args!("seed: {}", settings.seed));
    let (model, sector) = (settings.rules.names.name(), settings.rules.sector.bytes());
    out.add(format_args!("program: {}", settings.program_line()));
    out.add(format_args!("crash model: {model}, with sectors of {sector} bytes"));
    out.to_string()
}

impl Report {
    pub(crate) fn text(&self) -> String {
        let mut out = Lines::default();
        let (ops, syncs) = (count(self.ops, "op"), count(self.syncs, "sync"));
        out.add(format_args!("recorded {ops} with {syncs}; checked {}", self.checked_states()));
        for (number, failure) in (1..).zip(&self.failures) {
            out.add("");
            add_failure(&mut out, number, failure);
        }
        if !self.failures.is_empty() {
            out.add("");
        }
        out.add(format_args!("page: {}", quote(&self.page_path().to_string_lossy())));
        out.add_whole(format_args!("repeat: {}", self.commands.repeat));
        for note in &self.notes {
            out.add(note);
        }
        out.add_coverage(&self.coverage, self.verdict);
        if let Some(reason) = &self.reason {
            out.add(format_args!("reason: {reason}"));
        }
        out.add(format_args!("verdict: {}", self.verdict));
        out.to_string()
    }
}

fn add_failure(out: &mut Lines, number: usize, failure: &Failure) {
    let doubt = if failure.certain { "" } else { ", not confirmed" };
    out.add(format_args!(
        "failure {number}, in {}{doubt}: {}",
        count(failure.states, "state"),
        failure.summary
    ));

    let width = failure.after_op.to_string().len();
    for row in &failure.short_trace {
        let (mark, number, text) = match row {
            Row::Op { number, description, fate, .. } => (*fate, number.to_string(), description.clone()),
            Row::Gap(ops) => ("", String::new(), format!("… {}", count(*ops, "op"))),
            Row::Printed(line) => ("", String::new(), format!("prints: {line}")),
            Row::MissingSync(sync) => ("add", String::new(), sync.clone()),
            Row::PowerFailure(None) => ("", String::new(), "the power fails".to_owned()),
            Row::PowerFailure(Some(next)) => ("", String::new(), format!("the power fails before {next}")),
        };
        out.add(format_args!("  {mark:>7}  {number:>width$}  {text}"));
    }

    for lost in failure.lost.iter().take(MAX_LOST) {
        out.add(format_args!("  lost: {lost}"));
    }
    if failure.lost.len() > MAX_LOST {
        out.add(format_args!("  … and {} more in results.json", failure.lost.len() - MAX_LOST));
    }
    if let Some(remedy) = &failure.remedy {
        out.add(format_args!("  remedy: {remedy}"));
    }
    out.add(format_args!("  state: {}", quote(&failure.folder.join("data").to_string_lossy())));
}
