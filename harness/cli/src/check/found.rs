//! Reads a history and checks it, as a whole or line by line.

use std::io::BufRead;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use checker::proof::unproven;
use checker::{
    Assessment, Budget, By, Caveat, Checker, Diagnosis, Property, TimeUse, Verdict, Witness, assess_fully,
};
use history::{
    Attempt, History, Invocation, Kind, Line, Observation, Operation, Pairing, Reader, TimeUnit, Txn, Untyped,
};
use maud::Html;
use report::exit::CliError;
use report::page::RunPage;
use report::{SavedEngine, overwrite, threads};
use runner::results::{CheckedHistory, html_of_stored_run};

use super::initial_hint::initial_value_hint;
use super::online::{self, Lag};
use super::{guesses, nil_reads, output, ties};
use crate::args::CheckArgs;
use crate::source::{self, OriginalRun, Remarks, Source};

/// The default for `--time-limit`.
pub(super) const DEFAULT_TIME_LIMIT: Duration = Duration::from_mins(1);

/// The result of a check.
pub(super) struct Findings {
    pub(super) verdict: Verdict,
    /// The diagnosis of a violation, if the whole history was available.
    pub(super) diagnosis: Option<Diagnosis>,
    /// The reason why the check is inconclusive, for example because no op was acknowledged.
    pub(super) unproven: Option<String>,
    pub(super) ops: usize,
    pub(super) lines: u64,
    pub(super) torn: bool,
    pub(super) took: Duration,
    /// How long lines waited between arriving and being checked. Only set with `--online`.
    pub(super) lag: Option<Lag>,
    /// Notes to print with the verdict.
    pub(super) notes: Vec<String>,
    /// The weaker properties that hold although the verdict is unknown.
    pub(super) verified: Vec<Property>,
}

impl Findings {
    /// Returns the checker's verdict, or *unknown* if the check is inconclusive (see `unproven`).
    pub(super) fn effective_verdict(&self) -> report::RunVerdict {
        if self.unproven.is_some() { report::RunVerdict::Unknown } else { (&self.verdict).into() }
    }

    /// Notes that `--online`, if given, had no effect because the history was checked as a whole.
    pub(super) fn with_unused_online_note(mut self, args: &CheckArgs) -> Findings {
        if args.online {
            self.notes
                .push("--online had no effect: such a history can only be checked as a whole".to_owned());
        }
        self
    }
}

/// A history that was read to its end.
pub(super) struct Loaded<O: Operation> {
    pub(super) path: PathBuf,
    pub(super) history: History<O, O::Ret>,
    /// The number of history lines that were read.
    pub(super) lines: u64,
    pub(super) remarks: Remarks,
}

/// Reads the whole history. Fails if `knows` returns false for an op, which means that the model doesn't
/// support it.
pub(super) fn load<O: Operation>(
    model: &str,
    args: &CheckArgs,
    source: Source,
    knows: impl Fn(&O) -> bool,
) -> Result<Loaded<O>, CliError> {
    let path = source.path.clone();
    let mut pairing = Pairing::default();
    let (lines, mut reader, remarks) = read_lines::<O>(model, args, source, &mut |line| pairing.push(line))?;
    let history = reader.finish(pairing);
    if let Some(unknown) = history.attempts.iter().find(|attempt| !knows(&attempt.op)) {
        return Err(unknown_op(model, &path, &unknown.op, unknown.invoked.index));
    }
    Ok(Loaded { path, history, lines, remarks })
}

/// Passes each parsed line to `keep`. Returns the number of lines, the exhausted reader, and the remarks
/// about the file.
pub(super) fn read_lines<O: Operation>(
    model: &str,
    args: &CheckArgs,
    source: Source,
    keep: &mut dyn FnMut(Line<O, O::Ret>),
) -> Result<(u64, Reader<impl BufRead + use<O>, O>, Remarks), CliError> {
    let path = source.path.clone();
    let format = source.format;
    let mut remarks = source.remarks();
    let mut reader = source.reader::<O>().with_impossible_results().ahead_on(threads::count());
    let mut lines = 0;
    while let Some(line) = reader.next() {
        let line =
            line.map_err(|error| source::unsupported_ops(&path, format, model, args.model(), &error))?;
        if reader.is_at_ambiguous_read()
            && let Line::Client(read) = &line
        {
            remarks.ambiguous_reads.push(read.index);
        }
        keep(line);
        lines += 1;
    }
    remarks.add(&path, &reader)?;
    Ok((lines, reader, remarks))
}

/// Reads a whole file of transactions in a format that has no real-time order.
pub(super) fn load_untimed(args: &CheckArgs, source: Source) -> Result<Loaded<Txn>, CliError> {
    let path = source.path.clone();
    let (history, lines, mut remarks) = source.read_untimed()?;
    if args.online {
        remarks.notes.push("--online had no effect: such a file can only be checked as a whole".to_owned());
    }
    Ok(Loaded { path, history, lines, remarks })
}

/// Checks a whole history.
pub(super) fn check_whole<O: Operation>(
    checker: &dyn Checker<O, O::Ret>,
    args: &CheckArgs,
    Loaded { path, mut history, lines, remarks }: Loaded<O>,
    run: Option<&OriginalRun>,
    budget: &Budget,
) -> Result<Findings, CliError> {
    let times =
        history.attempts.iter().map(|attempt| checker.time_use(&attempt.op)).max().unwrap_or(TimeUse::None);
    guesses::require_times(checker.name(), &path, times, &remarks)?;
    let mut with_nil_reads = None;
    if !remarks.ambiguous_reads.is_empty() {
        with_nil_reads = Some(history.clone());
        nil_reads::ignore(&mut history, &remarks.ambiguous_reads);
    }
    let unchecked = audit(checker, &path, &history)?;
    let started = Instant::now();
    // If timestamps are optional and some are missing, ignore all of them, because durations would be
    // unreliable.
    let ignores_times = times == TimeUse::Optional && remarks.lacks_some_times;
    let assess = |history: &mut History<O, O::Ret>| {
        if args.together {
            ties::assess_merged(checker, history, budget)
        } else {
            assess_fully(checker, history, budget)
        }
    };
    let as_read = (args.together && times != TimeUse::None).then(|| history.clone());
    let assess_as_read = |history: &mut History<O, O::Ret>| {
        if ignores_times { assess(&mut guesses::with_times(history, &|_| 0)) } else { assess(history) }
    };
    let mut assessment = assess_as_read(&mut history);
    let mut nil_doubt = None;
    if let (Verdict::Valid { .. }, Some(mut literal)) = (&assessment.verdict, with_nil_reads) {
        nil_doubt = nil_reads::doubt(Some(&assess_as_read(&mut literal).verdict));
    }
    let took = started.elapsed();
    let unchecked = unchecked.or(reject_if_unsupported(assessment.caveat.clone(), checker.name(), &path)?);

    // If the time unit was guessed, verify that the verdict doesn't depend on the guess. This is unnecessary
    // for:
    //
    // - the harness's own runs, which always record nanoseconds;
    // - times that are implausibly short as nanoseconds, because the verdict then didn't rely on them.
    let are_too_short = remarks.doubt.is_some() && matches!(remarks.units, Some((TimeUnit::Nanoseconds, _)));
    let may_depend_on_unit = times != TimeUse::None && run.is_none() && !ignores_times && !are_too_short;
    if may_depend_on_unit && let Some(units) = remarks.units {
        guesses::require_same_verdict(
            &path,
            as_read.as_ref().unwrap_or(&history),
            &assessment,
            units,
            assess,
        )?;
    }
    if remarks.impossible_result.is_some() {
        // Keep only the verdict and the initial state. The other fields would mislead, because the checker
        // never saw the impossible response.
        let Assessment { verdict, initial, .. } = assessment;
        assessment = Assessment::new(verdict, Vec::new());
        assessment.initial = initial;
    }
    let mut of_checker = std::mem::take(&mut assessment.remarks);
    of_checker.extend(run.and_then(OriginalRun::note_on_service));
    assessment.verdict = with_impossible_result(assessment.verdict, &remarks);
    assessment.names = run.map_or_default(OriginalRun::names);
    let verdict = &assessment.verdict;
    let unproven = if matches!(verdict, Verdict::Valid { .. }) {
        nil_doubt.or_else(|| doubt_about_valid(&history, unchecked.clone(), &remarks))
    } else {
        doubt_about_invalid(checker.name(), args, verdict, lines, &remarks)
    };

    let doubt = if ignores_times { Some("some of its lines have no time") } else { remarks.doubt };
    let has_all_times = remarks.has_times && !remarks.lacks_some_times;
    let mut notes = notes_with_unused_flags(args, remarks);
    if let Verdict::Invalid { witness } = verdict
        && has_all_times
        && !args.together
        && run.is_none()
    {
        notes.extend(ties::note_on_line_order(&history.untyped(), witness));
    }
    if let Some(doubt) = doubt {
        if times != TimeUse::None && unchecked.is_some() {
            notes.push(format!("times could decide this, but {doubt}"));
        } else if args.html.is_some() {
            notes.push(format!("the report shows times, and {doubt}"));
        }
    }
    notes.extend(of_checker.iter().cloned());
    notes.extend(note_on_writes(checker.name(), args, &history, verdict, unchecked.is_some()));
    let diagnosis = if matches!(verdict, Verdict::Invalid { .. }) {
        Diagnosis::from_assessment(&history.untyped(), &assessment, run.map(OriginalRun::leadership))
    } else {
        None
    };
    let found = Findings {
        diagnosis,
        unproven,
        verdict: verdict.clone(),
        ops: history.attempts.len(),
        lines,
        torn: history.torn.is_some(),
        took,
        lag: None,
        notes,
        verified: assessment.verified.clone(),
    };
    if let Some(page) = &args.html {
        write_page(page, &path, &history.untyped(), &found, &of_checker, &assessment, run)?;
    }
    // Leak the history if it is the only one. The program is about to exit, and freeing millions of ops would
    // only delay that.
    if args.together || args.files.len() == 1 {
        std::mem::forget(history);
    }
    Ok(found)
}

/// Returns why a history without a violation is inconclusive. `unchecked` is the checker's own reason.
pub(super) fn doubt_about_valid<O: Operation>(
    history: &History<O, O::Ret>,
    unchecked: Option<String>,
    remarks: &Remarks,
) -> Option<String> {
    match unproven(history) {
        Some(why) if !remarks.ambiguous_reads.is_empty() => Some(nil_reads::explain_unproven(&why)),
        why => why.or(unchecked).or_else(|| guesses::truncation(remarks)),
    }
}

/// Returns a hint about a missing initial value, or a note about writes that never got a response.
fn note_on_writes<O: Operation>(
    model: &str,
    args: &CheckArgs,
    history: &History<O, O::Ret>,
    verdict: &Verdict,
    has_unchecked_results: bool,
) -> Option<String> {
    match verdict {
        Verdict::Invalid { witness } if args.initial.is_none() && model.ends_with("register") => {
            initial_value_hint(&history.untyped(), witness)
        }
        Verdict::Valid { .. } if !has_unchecked_results => unanswered_writes_note(history),
        _ => None,
    }
}

/// Returns why a violation in a history of `lines` lines may be a false alarm.
fn doubt_about_invalid(
    model: &str,
    args: &CheckArgs,
    verdict: &Verdict,
    lines: u64,
    remarks: &Remarks,
) -> Option<String> {
    guesses::ignored_field(model, args, verdict, remarks)
        .or_else(|| guesses::unended_line(verdict, lines, remarks))
}

/// Makes the verdict invalid if the reader found an impossible response that it couldn't pass to the model.
fn with_impossible_result(verdict: Verdict, remarks: &Remarks) -> Verdict {
    let Some(op) = &remarks.impossible_result else { return verdict };
    let by = By { engine: "the reader".into(), since: "no op writes null".into() };
    let index = op.completed.unwrap_or(op.invoked).index;
    let sentence =
        format!("the response to process {}'s {} (index {index}) contains null", op.process, op.op.0.f);
    // Replace the model's verdict, which was reached without the values in that response.
    Verdict::Invalid { witness: Box::new(Witness::of_rule(by, sentence, &[op])) }
}

/// Returns a note if reads succeeded but no write was acknowledged. Such a history can't be *valid*, because
/// a write with an unknown outcome may be lost without a violation.
fn unanswered_writes_note<O: Operation>(history: &History<O, O::Ret>) -> Option<String> {
    let mut writes = history.attempts.iter().filter(|attempt| attempt.op.is_write());
    let is_unanswered = writes.clone().all(|write| write.ret().is_none()) && writes.any(Attempt::is_open);
    let has_answers = history.attempts.iter().any(|attempt| attempt.ret().is_some());
    let note = "the results contradict nothing, but a write that timed out may be lost without a violation: \
        valid needs at least one write that ends with `ok`";
    (is_unanswered && has_answers).then(|| note.to_owned())
}

/// Rejects a history that violates the checker's assumptions. If some results go unchecked, returns the
/// reason.
fn audit<O: Operation>(
    checker: &dyn Checker<O, O::Ret>,
    path: &Path,
    history: &History<O, O::Ret>,
) -> Result<Option<String>, CliError> {
    reject_if_unsupported(checker.audit().and_then(|audit| audit(history)), checker.name(), path)
}

fn reject_if_unsupported(
    caveat: Option<Caveat>,
    model: &str,
    path: &Path,
) -> Result<Option<String>, CliError> {
    match caveat {
        None => Ok(None),
        Some(Caveat::Unchecked(why)) => Ok(Some(why)),
        Some(uncheckable_reason) => {
            Err(source::file_error(path, format_args!("for {}, {uncheckable_reason}", the_model(model))))
        }
    }
}

/// Formats a model's name for use in a sentence, as in `the model queue` or `the user's model`.
pub(super) fn the_model(name: &str) -> String {
    if name.ends_with(" model") { format!("the {name}") } else { format!("the model {name}") }
}

/// The notes about the file, and one for each flag that had no effect on how it was read.
pub(super) fn notes_with_unused_flags(args: &CheckArgs, remarks: Remarks) -> Vec<String> {
    let mut notes = remarks.notes;
    if args.semantics.chosen().is_some() && !remarks.has_ambiguous_lines {
        let why = "it concerns only failed compare-and-sets and reads of nil in Jepsen's formats, and there are none";
        notes.push(format!("--semantics had no effect: {why}"));
    }
    if args.time_unit.is_some() && !remarks.has_times {
        notes.push("--time-unit had no effect: no op has both a start time and an end time".to_owned());
    }
    notes
}

/// Writes the HTML report, with the checker's notes and the record of the run that recorded the history.
fn write_page(
    page: &Path,
    path: &Path,
    history: &History<Untyped<'_>, ()>,
    found: &Findings,
    remarks: &[String],
    assessment: &Assessment,
    run: Option<&OriginalRun>,
) -> Result<(), CliError> {
    let (verdict, reason) = output::summary(found, run);
    let title = path.display().to_string();
    let text = if let Some(run) = run {
        let diagnosis = found.diagnosis.as_ref();
        let checked = CheckedHistory { history, totals: None, assessment, diagnosis, remarks };
        html_of_stored_run(run.record.clone(), run.directory(), &title, checked, verdict, reason)
    } else {
        let mut record = report::RunRecord::new(SavedEngine::Run, 0, verdict);
        record.reason = reason.map(str::to_owned);
        let page = RunPage::new(&record, history, assessment, None, &[], None);
        page.render_plain(&title, &[], remarks, &Html::default())
    };
    let text = text + overwrite::PAGE;
    std::fs::write(page, text)
        .map_err(|error| CliError::usage(format_args!("--html {}: {error}", page.display())))
}

/// Checks the history while it is read.
pub(super) fn check_online<O: Operation>(
    checker: &dyn Checker<O, O::Ret>,
    args: &CheckArgs,
    source: Source,
    run: Option<&OriginalRun>,
    budget: &Budget,
    knows: impl Fn(&O) -> bool,
) -> Result<Findings, CliError> {
    let path = source.path.clone();
    let format = source.format;
    let mut remarks = source.remarks();
    let mut unknown = None;
    let mut times = TimeUse::None;
    let look = |line: &Line<O, O::Ret>| {
        let Line::Client(Observation { kind: Kind::Invoke(op), index, .. }) = line else { return };
        times = times.max(checker.time_use(op));
        if unknown.is_none() && !knows(op) {
            unknown = Some(unknown_op(checker.name(), &path, op, *index));
        }
    };
    let started = Instant::now();

    // A stream can't be read twice, so keep its lines for a second check with the reads of `nil`.
    let is_register = O::read_invocation(&Invocation { f: "write".to_owned(), value: 0.into() }).is_ok();
    let mut with_nil_reads = (is_register && source.has_ambiguous_nil()).then(Pairing::default);
    let mut reader = source.reader::<O>().with_impossible_results();
    let lines = std::iter::from_fn(|| {
        let mut next = reader.next()?;
        if let Ok(line) = &mut next {
            if let Some(literal) = &mut with_nil_reads {
                literal.push(line.clone());
            }
            if reader.is_at_ambiguous_read()
                && let Line::Client(read) = &*line
            {
                remarks.ambiguous_reads.push(read.index);
                nil_reads::ignore_line::<O>(line);
            }
        }
        Some(next)
    });
    let watched = online::watch(checker, lines, budget.memory, look);
    let mut watched = watched
        .map_err(|error| source::unsupported_ops(&path, format, checker.name(), args.model(), &error))?;
    if let Some(error) = unknown {
        return Err(error);
    }
    remarks.add(&path, &reader)?;
    guesses::require_times(checker.name(), &path, times, &remarks)?;
    // Ask for `--time-unit` if the unit is ambiguous. An online check discards its lines, so it can't repeat
    // the check with the other unit.
    if let Some(units) = remarks.units
        && times != TimeUse::None
        && run.is_none()
    {
        return Err(source::file_error(&path, guesses::ask_for_unit(units)));
    }
    watched.verdict = with_impossible_result(watched.verdict, &remarks);
    let unchecked = audit(checker, &path, &watched.excerpt)?;
    let model = checker.name();
    let unproven = match &watched.verdict {
        Verdict::Valid { .. } => {
            let mut nil_doubt = None;
            if !remarks.ambiguous_reads.is_empty() {
                let budget = Budget { time: Duration::MAX, ..*budget };
                let literal = with_nil_reads.map(|lines| checker.check(&lines.finish(), &budget));
                nil_doubt = nil_reads::doubt(literal.as_ref());
            }
            nil_doubt.or_else(|| doubt_about_valid(&watched.excerpt, unchecked, &remarks))
        }
        // The final reads that would select the eventually consistent model are still in the pipe.
        Verdict::Invalid { .. } if guesses::may_be_eventual(model, args) && !path.is_file() => Some(format!(
            "a read contradicts the model {model}, but perhaps only the final reads must be up to date: choose \
             --model {model} or eventual-{model}"
        )),
        verdict => doubt_about_invalid(model, args, verdict, watched.lines, &remarks),
    };
    let mut notes = notes_with_unused_flags(args, remarks);
    notes.extend(watched.remarks);
    notes.extend(run.and_then(OriginalRun::note_on_service));
    if budget.time != DEFAULT_TIME_LIMIT {
        notes.push("--time-limit had no effect: --online checks for as long as lines arrive".to_owned());
    }
    if matches!(watched.verdict, Verdict::Invalid { .. }) && checker.name() != "transactions" {
        notes.push("--online keeps no earlier lines; without it, the evidence is more detailed".to_owned());
    }
    Ok(Findings {
        verdict: watched.verdict,
        diagnosis: None,
        unproven,
        ops: watched.ops,
        lines: watched.lines,
        torn: reader.torn().is_some(),
        took: started.elapsed(),
        lag: Some(watched.lag),
        notes,
        verified: Vec::new(),
    })
}

fn unknown_op<O: Operation>(model: &str, path: &Path, op: &O, index: u64) -> CliError {
    source::file_error(
        path,
        format_args!("the model {model} has no op `{}` (index {index})", op.invocation().f),
    )
}
