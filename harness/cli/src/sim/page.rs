//! The page of a failed run: that of every history, and below it the cause and the trace.

use checker::Why;
use checker::draw::html::{self, Commands, RunSummary};
use engine::Verdict;
use frontend::page::escape_lines;
use history::{Plain, ReadError, Reader};
use sim::{RecordedRun, RunOutcome};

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

pub(super) fn page(recorded: &RecordedRun, context: &Context<'_>) -> Result<String, ReadError> {
    let RecordedRun { result, history } = recorded;
    let history = Reader::<_, Plain>::new(history.as_slice()).read_all()?;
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
    let mut page = html::run_page(&context.title, &history.untyped(), &of_history, &summary);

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
