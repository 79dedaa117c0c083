//! The HTML report of a failed run: the report of its history, followed by its steps and its trace.

use checker::Leadership;
use history::{Plain, ReadError, Reader};
use maud::html;
use report::page::{RunPage, plain_lines};
use report::{RunRecord, RunVerdict, SavedEngine, Source, Synopsis};
use sim::{RecordedRun, RunResult, SimOutcome};

use super::synopsis::{assessment, time_of_failure};
use super::{describe, findings};

/// The content of the HTML report that doesn't come from the recorded run.
pub(super) struct Context<'a> {
    pub(super) title: String,
    pub(super) seed: u64,
    pub(super) failure: &'a sim::FailedCheck,
    pub(super) synopsis: &'a Synopsis,
    /// A sentence about the result of the reduction, or `None` if it wasn't attempted.
    pub(super) reduction: Option<&'a str>,
    /// The operations, faults and settings of the reduced run. Empty if the run wasn't reduced.
    pub(super) steps: &'a [String],
    pub(super) trace_file: &'a str,
    pub(super) repeat: &'a str,
}

pub(super) fn page(recorded: &RecordedRun, context: &Context<'_>) -> Result<String, ReadError> {
    let RecordedRun { result, history } = recorded;
    let history = Reader::<_, Plain>::new(history.as_slice()).read_all()?;
    let record = record_of(result, context);
    let assessment = assessment(recorded);
    let page =
        RunPage::new(&record, &history.untyped(), &assessment, Some(&Leadership::default()), &[], None);

    let notes: Vec<String> = context.reduction.map(str::to_owned).into_iter().collect();
    let trace = describe::trace(result.trace.as_deref().unwrap_or_default(), context.trace_file);
    let sections = [("Steps of the reduced case", context.steps.join("\n")), ("Trace", trace)];
    let appendix = html! {
        main style="padding-top: 0" {
            @for (heading, text) in &sections {
                @if !text.is_empty() {
                    h2 { (heading) }
                    pre.card style="padding: 12px" { (plain_lines(text)) }
                }
            }
        }
    };
    Ok(page.render_plain(&context.title, &[], &notes, &appendix))
}

/// Returns a record of the run that the report shows. The saved record describes the original run, even if
/// the report shows the reduced run.
fn record_of(result: &RunResult, context: &Context<'_>) -> RunRecord {
    let mut finding = findings::convert(context.failure, result);
    finding.synopsis = Some(context.synopsis.clone());
    if matches!(result.outcome, SimOutcome::Invalid(_)) {
        // The figures point out the witness instead of the end of the run.
        finding.source = Source::Checker;
        finding.at_millis = None;
    } else {
        // Round up, so that the report lists every fault that came before the failure.
        let millis = time_of_failure(result).map(|time| time.as_nanos().div_ceil(1_000_000));
        finding.at_millis = millis.and_then(|millis| millis.try_into().ok());
    }

    let mut record = RunRecord::new(SavedEngine::Sim, context.seed, RunVerdict::Invalid);
    record.findings.push(finding);
    context.repeat.clone_into(&mut record.commands.repeat);
    record
}
