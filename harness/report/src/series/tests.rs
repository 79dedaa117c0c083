//! Tests series with a fake engine, both unsplit and split into parts.

use tempfile::tempdir;

use super::*;
use crate::{Finding, Kind, Rule, RunVerdict};

/// A fake engine with one letter per seed:
///
/// - `v`: valid
/// - `n`: valid, but its fault had no effect
/// - `i`, `u`, `f`: inconclusive, undecided, or failed
/// - `s`: stopped by a signal
/// - `e`: the engine returns an error
struct Recorded(&'static str);

impl Engine for Recorded {
    type Run = u8;

    fn run(&self, seed: u64, _: &Path) -> Result<u8, CliError> {
        match self.0.as_bytes()[usize::try_from(seed).unwrap()] {
            b'e' => Err(CliError::internal("the disk is full")),
            letter => Ok(letter),
        }
    }

    fn outcome(&self, seed: u64, letter: &u8) -> Option<RunOutcome> {
        let kind = match letter {
            b's' => return None,
            b'i' => Some(Kind::Inconclusive),
            b'u' => Some(Kind::Undecided),
            b'f' => Some(Kind::History),
            _ => None,
        };
        let mut outcome = RunOutcome {
            seed,
            finding: kind.map(|kind| Finding::new(kind, "<signature>", "<sentence>")),
            ..RunOutcome::default()
        };
        outcome.requested_faults.insert("kill".to_owned());
        outcome.coverage.add_faults("kill", (*letter != b'n').into());
        outcome.coverage.add_faults("pause", 0);
        if *letter == b'n' {
            outcome.notes.insert("idle".to_owned(), format!("<idle\n  {seed}>\n"));
        }
        Some(outcome)
    }
}

fn open(out: &Path, engine: &Recorded, rule: Rule, part: Option<Part>) -> Series {
    let definition = Definition::new("test".to_owned(), 0, 0..engine.0.len() as u64, rule);
    Series::open(out, definition, part, &|| Ok(Inputs::default())).unwrap()
}

/// Runs a series as the real commands do: without `--part`, it stops at the first failure.
fn run(series: &mut Series, engine: &Recorded) -> Result<(), CliError> {
    let is_part = series.is_part();
    series.run(engine, &mut |_, letter| {
        Ok(if letter == b'f' && !is_part { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })
}

/// Returns the verdicts of the same series when run unsplit, as part 1/1, and as three merged parts.
fn verdicts(engine: &Recorded, rule: Rule) -> [RunVerdict; 3] {
    let in_directory = |out: &Path, part| {
        let mut series = open(out, engine, rule, part);
        run(&mut series, engine).unwrap();
        series.summary().verdict()
    };
    let [alone, one, three] = [(); 3].map(|()| tempdir().unwrap());
    for number in 1..=3 {
        in_directory(three.path(), Some(Part { number, count: 3 }));
    }
    let merged = merge::summarize(&[three.path().to_owned()]).unwrap();
    [in_directory(alone.path(), None), in_directory(one.path(), Some(Part::WHOLE)), merged.verdict()]
}

#[test]
fn verdict_does_not_depend_on_the_number_of_parts() {
    let strict = Rule { requires_every_run: true, ..Rule::default() };
    let without_faults = Rule { requires_faults: false, ..Rule::default() };

    for (runs, rule, expected) in [
        ("vvvvvv", Rule::default(), RunVerdict::Valid),
        ("nnnnnv", Rule::default(), RunVerdict::Valid),
        ("nnnnnn", Rule::default(), RunVerdict::Unknown),
        ("nnnnnn", without_faults, RunVerdict::Valid),
        ("iiivvv", Rule::default(), RunVerdict::Valid),
        ("iiiivv", Rule::default(), RunVerdict::Unknown),
        ("vvvvvi", strict, RunVerdict::Unknown),
        ("vvuvvv", Rule::default(), RunVerdict::Unknown),
        ("uuuuuv", Rule::default(), RunVerdict::Unknown),
        ("vvvsvv", Rule::default(), RunVerdict::Unknown),
        ("uiifnn", Rule::default(), RunVerdict::Invalid),
    ] {
        assert_eq!(verdicts(&Recorded(runs), rule), [expected; 3], "{runs}");
    }
}

#[test]
fn hint_blames_a_failed_command_only_if_it_is_the_cause() {
    let mut totals = Totals::default();
    let note = serde_json::json!({ "runs": 1, "seed": 0, "sentence": "exit 1" });
    totals.notes.insert("maintenance:compact".to_owned(), serde_json::from_value(note).unwrap());
    for (kind, expected) in [("maintenance", "fix the failing command"), ("kill", "raise --time-limit")] {
        let doubt = crate::Doubt::NoEffect(kind.to_owned());
        let hint = doubts::synopsis(&[doubt], &[], &totals).unwrap().hint.unwrap();
        assert!(hint.starts_with(expected), "{hint}");
    }
}

#[test]
fn coverage_and_notes_are_summed_over_parts() {
    let out = tempdir().unwrap();
    let engine = Recorded("vivnvn");
    for number in 1..=3 {
        run(&mut open(out.path(), &engine, Rule::default(), Some(Part { number, count: 3 })), &engine)
            .unwrap();
    }
    let merged = merge::summarize(&[out.path().to_owned()]).unwrap();
    assert_eq!(merged.notes(), ["seed 3 and 1 more: <idle 3>", "seed 1 was inconclusive: <sentence>"]);
    assert_eq!(merged.object()["coverage"]["faults"], serde_json::json!({ "kill": 4, "pause": 0 }));
    let page = page::page(&merged, &out.path().join("page"));
    assert!(page.contains(">4 kills<") && page.contains("&lt;idle 3&gt;"), "{page}");
}

#[test]
fn part_resumes_at_the_seed_of_an_error() {
    let out = tempdir().unwrap();
    let engine = Recorded("vfev");
    let mut series = open(out.path(), &engine, Rule::default(), Some(Part::WHOLE));
    assert_eq!(run(&mut series, &engine).unwrap_err().why(), "the disk is full");
    drop(series);

    let series = open(out.path(), &engine, Rule::default(), Some(Part::WHOLE));
    assert_eq!(series.unfinished(), 2..4);
    assert_eq!(series.totals().invalid_runs(), 1);
}

#[test]
fn only_an_interrupted_part_of_unchanged_code_resumes() {
    let open = |out: &Path, image: &str| {
        let inputs = || {
            let mut inputs = Inputs::default();
            inputs.add_id(image.to_owned());
            if image == "external" {
                inputs.add_external_system();
            }
            Ok(inputs)
        };
        let definition = Definition::new("test".to_owned(), 0, 0..3, Rule::default());
        Series::open(out, definition, Some(Part::WHOLE), &inputs).unwrap()
    };
    for (runs, images, unfinished) in [
        ("vvs", ["old", "old"], 2..3),
        ("vvs", ["old", "new"], 0..3),
        ("vvs", ["external", "external"], 0..3),
        ("vvv", ["old", "old"], 0..3),
    ] {
        let out = tempdir().unwrap();
        run(&mut open(out.path(), images[0]), &Recorded(runs)).unwrap();
        assert_eq!(open(out.path(), images[1]).unfinished(), unfinished, "{runs} {images:?}");
    }
}

#[test]
fn concluded_part_starts_over_and_keeps_its_bug_reports() {
    let out = tempdir().unwrap();
    let engine = Recorded("vf");
    let reopen = || open(out.path(), &engine, Rule::default(), Some(Part::WHOLE));
    run(&mut reopen(), &engine).unwrap();

    // The failure hasn't been reduced yet, so the part isn't finished.
    let series = reopen();
    assert_eq!(series.totals().runs, 2);
    let directory = series.out().to_owned();
    std::fs::create_dir(directory.join("finding-1")).unwrap();
    series.conclude_part(Ok(()), &Output::default()).unwrap();

    assert_eq!(reopen().totals().runs, 0);
    assert!(!directory.join("finding-1").exists());
    assert!(
        !std::fs::read_to_string(directory.join(RunDirectory::PAGE)).unwrap().contains("&lt;signature&gt;")
    );
    assert!(directory.read_dir().unwrap().any(|entry| entry.unwrap().path().join("finding-1").exists()));
}

#[test]
fn failure_in_a_part_of_an_earlier_release_counts() {
    let out = tempdir().unwrap();
    let engine = Recorded("vvf");
    let strict = Rule { requires_every_run: true, ..Rule::default() };
    for (number, rule) in [(1, strict), (2, strict), (3, Rule::default())] {
        run(&mut open(out.path(), &engine, rule, Some(Part { number, count: 3 })), &engine).unwrap();
    }
    assert_eq!(merge::summarize(&[out.path().to_owned()]).unwrap().verdict(), RunVerdict::Invalid);
}

#[test]
fn html_report_escapes_findings() {
    let out = tempdir().unwrap();
    let engine = Recorded("vf");
    let mut series = open(out.path(), &engine, Rule::default(), None);
    run(&mut series, &engine).unwrap();
    let object = series.saved_summary().object();
    let page = std::fs::read_to_string(object["page"].as_str().unwrap()).unwrap();
    assert!(
        page.contains("&lt;signature&gt;") && !page.contains("<signature>") && !page.contains("<sentence>")
    );
}

/// The seed and the verdict in each row of a report.
fn rows(summary: &Summary, out: &Path) -> Vec<String> {
    let page = page::page(summary, &out.join("page"));
    let rows = page.split("<tr>").filter_map(|row| row.strip_prefix("<td>")?.split_once("</td><td class="));
    rows.map(|(seed, rest)| format!("{seed} {}", rest.split(['>', '<']).nth(1).unwrap())).collect()
}

#[test]
fn report_lists_every_run_even_of_an_earlier_release() {
    let out = tempdir().unwrap();
    let engine = Recorded("vfiuiv");
    run(&mut open(out.path(), &engine, Rule::default(), Some(Part::WHOLE)), &engine).unwrap();
    let merged_rows = || rows(&merge::summarize(&[out.path().to_owned()]).unwrap(), out.path());
    assert_eq!(
        merged_rows(),
        ["0 valid", "1 invalid", "2 inconclusive", "3 unknown", "4 inconclusive", "5 valid"]
    );

    // Earlier releases recorded only the totals, which don't say that seed 4 was inconclusive.
    let file = out.path().join("part-1-of-1/part.json");
    let mut record: serde_json::Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    record.as_object_mut().unwrap().retain(|key, _| key != "listed_runs");
    std::fs::write(&file, record.to_string()).unwrap();
    assert_eq!(merged_rows()[1..5], ["1 invalid", "2 inconclusive", "3 unknown", "4 valid or inconclusive"]);
}

#[test]
fn long_series_lists_a_late_failure_but_not_every_valid_run() {
    let out = tempdir().unwrap();
    let engine = Recorded(format!("{}f", "v".repeat(5000)).leak());
    let mut series = open(out.path(), &engine, Rule::default(), None);
    run(&mut series, &engine).unwrap();

    let rows = rows(&series.summary(), out.path());
    assert_eq!((rows.len(), rows.last().unwrap().as_str()), (1000, "5000 invalid"));
    assert_eq!(series.record.listed_runs.len(), 1000);
    assert!(page::page(&series.summary(), &out.path().join("page")).contains("omits 4001 runs"));
}
