//! The HTML report of a failed run: the report of its history, followed by its steps and its trace.

use checker::draw::html::{self, Commands, FindingKind, ReportedFinding, RunDetails, RunSummary};
use history::{Plain, ReadError, Reader};
use report::page::escape_lines;
use report::{Synopsis, Verdict};
use sim::{RecordedRun, RunOutcome};

use super::describe;
use super::synopsis::{assessment, time_of_failure};

/// The content of the HTML report that doesn't come from the recorded run.
pub(super) struct Context<'a> {
    pub(super) title: String,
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
    let summary = RunSummary {
        verdict: Verdict::Invalid.to_string(),
        reason: Some(result.outcome.to_string()),
        remarks: context.reduction.map(str::to_owned).into_iter().collect(),
        commands: Commands { repeat: context.repeat.to_owned(), ..Commands::default() },
        ..RunSummary::default()
    };
    let mut finding = ReportedFinding::new(FindingKind::Contradiction, context.synopsis.clone());
    if !matches!(result.outcome, RunOutcome::Invalid(_)) {
        finding.kind = FindingKind::Other;
        finding.at = time_of_failure(result);
    }
    let details = RunDetails::default().with_findings(vec![finding]);
    let mut page =
        html::report(&context.title, &history.untyped(), &assessment(recorded), &summary, Some(&details));

    let trace = describe::trace(result.trace.as_deref().unwrap_or_default(), context.trace_file);
    page.push_str("<main style=\"padding-top: 0\">\n");
    for (heading, text) in [("Steps of the reduced case", &context.steps.join("\n")), ("Trace", &trace)] {
        if !text.is_empty() {
            page += &section(heading, text);
        }
    }
    Ok(page + "</main>\n")
}

fn section(heading: &str, text: &str) -> String {
    format!("<h2>{heading}</h2>\n<pre class=\"card\" style=\"padding: 12px\">{}</pre>\n", escape_lines(text))
}
