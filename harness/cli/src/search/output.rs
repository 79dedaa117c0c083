//! Prints the results of a search, as text or as JSON.

use std::collections::BTreeMap;
use std::path::Path;

use engine::{Example, Folder, Group};
use frontend::exit::Refusal;
use frontend::flags::{count, quote};
use frontend::render::{self, Lines};
use frontend::series::Summary;
use serde_json::{Value, json};

use super::novelty::Novelty;
use super::reduction::Reduction;

/// The reduction of each finding, by its signature.
pub(super) type Reductions = BTreeMap<String, Reduction>;

pub(super) fn print_json(
    summary: &Summary,
    reductions: &Reductions,
    error: Option<&Refusal>,
) -> Result<(), Refusal> {
    let totals = summary.totals();
    let finding = |(signature, group): (&String, &Group)| {
        let Example { seed, kind, sentence, evidence, repeat, folder, .. } = &group.smallest;
        json!({
            "name": signature,
            "kind": kind,
            "sentence": sentence,
            "evidence": evidence,
            "runs": group.seeds.len(),
            "seed": seed,
            "repeat": repeat,
            "folder": folder.as_deref().map(Path::to_string_lossy),
            "reduction": reductions.get(signature).map(Reduction::object),
        })
    };
    render::json(&json!({
        "verdict": summary.verdict(),
        "findings": totals.failures.iter().map(finding).collect::<Vec<Value>>(),
        "coverage": totals.coverage,
        "error": error.map(Refusal::why),
        "series": summary.object(),
    }))
}

pub(super) fn print_text(
    summary: &Summary,
    reductions: &Reductions,
    novelty: &Novelty,
) -> Result<(), Refusal> {
    let totals = summary.totals();
    let runs_of = |group: &Group| format!("in {} of {}", group.seeds.len(), count(totals.runs, "run"));
    let mut out = Lines::default();
    for (number, (signature, group)) in (1..).zip(&totals.failures) {
        let reduction = reductions.get(signature);
        let reduced = reduction.map(|reduction| format!("; {}", reduction.summary())).unwrap_or_default();
        out.add(format_args!("finding {number}: {signature}, {}{reduced}", runs_of(group)));
        out.add(format_args!("  {}", group.smallest.sentence));
        match reduction {
            Some(reduction) => reduction.add_lines(&mut out),
            None => add_pointers(&mut out, &group.smallest),
        }
    }
    for (signature, group) in &totals.unknown {
        out.add(format_args!("suspicious: {signature}, {}", runs_of(group)));
        out.add(format_args!("  seed {}: {}", group.smallest.seed, group.smallest.sentence));
        add_pointers(&mut out, &group.smallest);
    }

    for line in summary.notes().into_iter().chain(summary.doubts()) {
        out.add(line);
    }
    if let Some(first) = totals.first_inconclusive.as_ref().filter(|first| !first.repeat.is_empty()) {
        out.add_whole(format_args!("repeat the first inconclusive run: {}", first.repeat));
    }
    out.add(summary.counts());
    if novelty.last_new_run > 0 {
        out.add(novelty);
    }
    // Other series leave this out after a failure. A search may have more to find.
    totals.coverage.lines().iter().for_each(|line| out.add_whole(line));
    render::text(&format!("{out}{}verdict: {}\n", summary.page_line(), summary.verdict()))
}

/// Adds the HTML report of a run, and the command that repeats it.
fn add_pointers(out: &mut Lines, example: &Example) {
    if let Some(folder) = &example.folder {
        // A run whose cluster didn't start has no report.
        let page = folder.join(Folder::PAGE);
        let (label, path) = if page.exists() { ("page", &page) } else { ("folder", folder) };
        out.add_whole(format_args!("  {label}: {}", quote(&path.to_string_lossy())));
    }
    out.add_whole(format_args!("  repeat: {}", example.repeat));
}
