//! Converts a Maelstrom run into the engine-independent [`RunRecord`].

use nemesis::{Grudge, Link, NodeId, Time};
use report::{Coverage, Finding, InjectedFault, Kind, RunDirectory, RunRecord, SavedEngine, Targets};

use super::{seconds, typed};
use crate::driver::{DriverVerdict, Fault, PlannedFault, Record, Results};
use crate::test::Test;

pub(super) fn new(
    test: &Test,
    directory: &RunDirectory,
    run: &Record,
    results: &Results,
    coverage: Coverage,
) -> RunRecord {
    let mut record = RunRecord::new(SavedEngine::Maelstrom, test.settings.seed, typed(&results.verdict));
    record.reason = results.verdict.reason().map(str::to_owned);
    record.findings = results.findings().map(|broken| crate::finding::convert(broken, run)).collect();
    if let DriverVerdict::Unknown(why) = &results.verdict {
        record.add_finding(Finding::new(Kind::Undecided, "the run has no verdict", why));
    }
    // Store null if the case can't be serialized. `harness recheck` then falls back to the saved command
    // line.
    record.case = serde_json::to_value(test.saved_case()).unwrap_or_default();
    record.add_role(RunRecord::DEFAULT_ROLE, test.settings.nodes.iter().map(|node| NodeId(node.0)));
    for (recorded, node) in record.nodes.iter_mut().zip(&test.settings.nodes) {
        recorded.label = Some(node.to_string()).filter(|label| *label != recorded.name.to_string());
    }
    record.faults = run.script.faults.iter().map(|played| convert(played, run.began)).collect();
    record.coverage = coverage;
    record.directory = Some(directory.path().to_owned());
    record.commands.repeat = test.repeat();
    record
}

/// Converts a fault into an [`InjectedFault`]. The fault's times are relative to `began`, the start of the
/// workload.
fn convert(PlannedFault { from, until, fault, .. }: &PlannedFault, began: u64) -> InjectedFault {
    let mut targets = Targets::default();
    match fault {
        Fault::Pause { node } | Fault::Kill { node } => targets.nodes = [NodeId(node.0)].into(),
        Fault::Cut { links } => {
            targets.links = links.iter().map(|(from, to)| Link::new(NodeId(from.0), NodeId(to.0))).collect();
        }
        Fault::Partition { blocks } => {
            let blocks = blocks.iter().map(|block| block.iter().map(|node| NodeId(node.0)).collect());
            targets.links = Grudge::Blocks(blocks.collect()).links();
        }
        _ => {}
    }
    // The nemesis doesn't define the faults of this engine, so they count as custom faults.
    let custom = nemesis::Fault::Custom { name: fault.name().to_owned(), nodes: targets.nodes.clone() };
    InjectedFault {
        targets,
        description: Some(format!("{:.1} s to {:.1} s: {fault}", seconds(*from), seconds(*until))),
        ..InjectedFault::new(custom, Time(began + from), Time(began + until))
    }
}
