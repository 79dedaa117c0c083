//! The page of a failed run: that of every history, and below it the cause and the trace.

use checker::draw::html::{self, Commands, RunSummary};
use checker::{Assessment, Budget, Checker as _, IsolationAnomaly, Why};
use engine::Verdict;
use frontend::page::escape_lines;
use history::{Plain, ReadError, Reader, Txn};
use sim::{RecordedRun, RunOutcome};
use transactions::{Check, Isolation};

use super::describe;

/// What the page shows beside the run.
pub(super) struct Context<'a> {
    pub(super) title: String,
    /// The ops, faults and settings of a minimized run; otherwise only its faults.
    pub(super) cause: &'a str,
    pub(super) is_minimized: bool,
    pub(super) trace_file: &'a str,
    pub(super) repeat: &'a str,
}

/// The cycle behind an invalid verdict on transactions. A run keeps only the witness, so the check is repeated.
fn isolation_anomaly(lines: &[u8], verdict: &checker::Verdict) -> Option<IsolationAnomaly> {
    if !matches!(verdict, checker::Verdict::Invalid { .. }) {
        return None;
    }
    let history = Reader::<_, Txn>::new(lines).read_all().ok()?;
    let assessment = Check::new(Isolation::StrictSerializable).assess(&history, &Budget::default());
    if assessment.verdict == *verdict { assessment.isolation_anomaly } else { None }
}

pub(super) fn page(recorded: &RecordedRun, context: &Context<'_>) -> Result<String, ReadError> {
    let RecordedRun { result, history: lines } = recorded;
    let history = Reader::<_, Plain>::new(lines.as_slice()).read_all()?;
    // After any other failure, the history may not have been checked.
    let of_history = match &result.outcome {
        RunOutcome::Invalid(witness) => checker::Verdict::Invalid { witness: witness.clone() },
        _ => checker::Verdict::Unknown { why: Why::OutOfTime },
    };
    let summary = RunSummary {
        verdict: Verdict::Invalid.to_string(),
        reason: Some(result.outcome.to_string()),
        commands: Commands { repeat: context.repeat.to_owned(), ..Commands::default() },
        ..RunSummary::default()
    };
    let mut assessment = Assessment::new(of_history, Vec::new());
    assessment.isolation_anomaly = isolation_anomaly(lines, &assessment.verdict);
    let mut page = html::report(&context.title, &history.untyped(), &assessment, &summary, None);

    let trace = describe::trace(result.trace.as_deref().unwrap_or_default(), context.trace_file);
    let heading = if context.is_minimized { "What the failure needs" } else { "Faults" };
    page.push_str("<main style=\"padding-top: 0\">\n");
    for (heading, text) in [(heading, context.cause), ("What happened", &trace)] {
        if !text.is_empty() {
            page += &section(heading, text);
        }
    }
    Ok(page + "</main>\n")
}

fn section(heading: &str, text: &str) -> String {
    format!("<h2>{heading}</h2>\n<pre class=\"card\" style=\"padding: 12px\">{}</pre>\n", escape_lines(text))
}
