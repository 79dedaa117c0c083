//! What a run shows and what it does not: its verdict, coverage, notes and remedies.

use engine::{Coverage, Fact, Verdict};
use faulty_disk::model::{NameModel, Sector};

use super::{Blindness, Finding, Findings, count};
use crate::args::{DATA, OUTPUT, Settings};
use crate::check::Checker;
use crate::explore::Explored;
use crate::record::Recorded;
use crate::remedy::{AddedSync, Remedy};
use crate::states::Moments;

/// A failure is a violation whatever else went wrong. Without one, all doubts count.
pub(super) fn verdict(
    recorded: &Recorded,
    findings: &Findings,
    checker: &Checker<'_>,
) -> (Verdict, Option<String>) {
    let explored = &findings.explored;
    if let Some(finding) = findings.kinds.iter().find(|finding| finding.is_certain) {
        let complaint = &finding.example.complaint;
        let said =
            if complaint.message.is_empty() { &complaint.ending.to_string() } else { &complaint.message };
        let states = count(explored.checked, "state");
        let for_example = if explored.groups.len() > 1 { ", for example" } else { "" };
        return (
            Verdict::Invalid,
            Some(format!("the check fails in {} of {states}{for_example}: {said}", explored.failed)),
        );
    }

    let doubt = if let Some(flaw) = &recorded.flaw {
        flaw.clone()
    } else if checker.is_interrupted() {
        "interrupted".to_owned()
    } else if let Some(Finding { example, .. }) = findings.kinds.first() {
        if example.complaint.is_undecided {
            format!("the check gave no answer ({}); see --check-timeout", example.complaint.ending)
        } else {
            "the check failed, but passed when it was repeated on the same state; if checks share a port or a \
             file, use --threads 1"
                .to_owned()
        }
    } else if let Some(cut) = &recorded.cut {
        format!("the program did not finish ({cut})")
    } else if !recorded.has_states() {
        format!("the program changed nothing in {DATA}; pass that folder among its arguments")
    } else if !explored.is_complete && explored.lossy == 0 {
        "no state of the sample has lost a write; raise --max-states".to_owned()
    } else if findings.blindness == Some(Blindness::ToEverything) {
        format!(
            "the check cannot fail: it also passes if all writes are lost, and if all files are overwritten. Look for a \
             pipe or a later command that hides its exit code, and for data outside {DATA}. If it fails only at rare \
             moments, raise --max-states"
        )
    } else {
        return (Verdict::Valid, None);
    };
    (Verdict::Unknown, Some(doubt))
}

/// What was checked, and what the flags have left out.
pub(super) fn coverage(settings: &Settings, explored: &Explored) -> Coverage {
    let mut coverage = Coverage::default();
    if explored.checked == 0 {
        return coverage;
    }
    coverage.add(Fact::CRASH_POINT, explored.checked_moments as u64);
    coverage.add(Fact::CRASH_STATE, explored.checked as u64);
    coverage.add(Fact::STATE_WITH_LOSS, explored.lossy as u64);

    if !explored.is_complete && explored.checked == explored.selected {
        coverage.leave_out("states outside of the sample (--max-states)");
    }
    if settings.rules.names == NameModel::Journal {
        coverage.leave_out("names that survive out of order (--crash-model posix)");
    }
    if settings.rules.sector == Sector::Page {
        coverage.leave_out("torn pages (--sector 512)");
    }
    coverage
}

/// What else the verdict does not cover.
pub(super) fn notes(recorded: &Recorded, findings: &Findings, checker: &Checker<'_>) -> Vec<String> {
    let explored = &findings.explored;
    let mut notes = Vec::new();
    if !recorded.has_states() {
        return notes;
    }
    if explored.groups.len() > findings.kinds.len() {
        let more = count(explored.groups.len() - findings.kinds.len(), "more kind");
        notes.push(format!("not shown: {more} of failure"));
    }
    if explored.checked < explored.selected {
        let why = if checker.is_interrupted() { "the interrupt" } else { "several checks without an answer" };
        notes.push(format!(
            "not tested: {}, after {why}",
            count(explored.selected - explored.checked, "state")
        ));
    }
    let Moments { total, skipped, groups, skipped_groups } = explored.moments;
    if skipped > 0 {
        let covered = groups - skipped_groups;
        notes.push(format!(
            "not tested: {skipped} of {total} crash points; the sample covers {covered} of {} of similar points",
            count(groups, "group")
        ));
    }
    if let [first, others @ ..] = &recorded.recording.mapped_files[..] {
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        notes.push(format!(
            "not tested: the order of stores into the mapped file {first}{more}; they are seen only at each sync"
        ));
    }
    if let Some(cut) = &recorded.cut {
        let ops = recorded.recording.steps.len();
        notes.push(format!("not tested: what the program does after op {ops} ({cut})"));
    }
    if recorded.was_outlived {
        notes.push(
            "not tested: what the program's other processes do after it has exited; they were killed then"
                .to_owned(),
        );
    }
    let recording = &recorded.recording;
    if recording.uncertain_ops() > 0 {
        notes.push(format!(
            "not tested: power failures before op {}, since a signal interrupted a call of `sync` or `syncfs`",
            recording.uncertain_ops()
        ));
    }
    // Output that is not flushed arrives at the end. The program may print a banner before, and clean up afterwards.
    let last_sync = recording.steps.iter().rfind(|step| step.op.is_sync()).or(recording.steps.last());
    let [before, until_sync] =
        [recording.steps.first(), last_sync].map(|step| step.map_or(0, |step| step.printed));
    let is_output_late = before == until_sync && recorded.output[until_sync..].trim_ascii().contains(&b'\n');
    if !checker.reads_output() {
        notes.push(format!(
            "not tested: whether acknowledged writes survive, since the check has no {OUTPUT}"
        ));
    } else if recorded.output.is_empty() {
        notes.push(
            "not tested: whether acknowledged writes survive, since the program printed nothing".to_owned(),
        );
    } else if is_output_late {
        notes.push(
            "not tested: whether writes are acknowledged too early, since the output came after the last sync; flush each line".to_owned(),
        );
    } else if findings.blindness == Some(Blindness::ToLosses) {
        notes.push(
            "not tested: whether acknowledged writes survive, since the check also passes if all are lost"
                .to_owned(),
        );
    }
    notes
}

pub(super) fn describe_remedy(remedy: &Remedy) -> Option<String> {
    let describe_sync = |sync: &AddedSync| {
        let similar = match sync.similar {
            0 => String::new(),
            similar => format!(" and {}", count(similar, "similar op")),
        };
        format!("{} after op {}{similar}", sync.description, sync.after + 1)
    };
    match remedy {
        Remedy::Syncs { syncs, is_complete, leaves_failures, precedes_stores } => {
            let syncs: Vec<String> = syncs.iter().map(describe_sync).collect();
            let states = if *is_complete { "all states" } else { "a sample of states" };
            let rest = if *leaves_failures { "; another failure remains" } else { "" };
            let order = if *precedes_stores { ", and make the next stores into mappings only after that" } else { "" };
            Some(format!("{}{order} (prevents this failure in {states}{rest})", syncs.join(", and ")))
        }
        Remedy::NothingLost { has_mappings: true } => {
            Some("no sync helps, since the failure needs no loss; make the change atomic".to_owned())
        }
        Remedy::NothingLost { has_mappings: false } => {
            Some("no sync helps, since a kill at this moment leaves the same files; make the change atomic".to_owned())
        }
        Remedy::SyncEverything => {
            Some("a sync after every op prevents it in the states that were tried, but no short list of syncs was found".to_owned())
        }
        Remedy::NoSync => Some(
            "no added sync prevented it, not even one after every op; recovery must detect incomplete writes, or the \
             change must be atomic"
                .to_owned(),
        ),
        Remedy::HiddenByMapping => Some(
            "probably, sync the mapped file after its stores and before they are acknowledged or relied on (not \
             verified, since the time of a store is not seen)"
                .to_owned(),
        ),
        Remedy::OutOfTime => Some("not found in time; see --reduce-for".to_owned()),
        Remedy::NotSearched => None,
    }
}
