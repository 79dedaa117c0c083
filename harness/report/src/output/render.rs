//! Prints results on standard output.
//!
//! Keys, values and errors come from histories and from the systems under test, so they can't be trusted. All
//! control characters except newlines are escaped. Output is built with [`Lines`], which also escapes
//! embedded newlines, so that a value can't forge a line.

use std::fmt::{self, Display};
use std::io::{self, Write as _};

pub use checker::draw::text::abridged;
use checker::draw::text::{caption, draw};
use checker::{By, Verdict, Why, Witness};
use history::{printable, printable_lines};

use crate::exit::CliError;
use crate::words::truncate;

/// The maximum number of characters to show of an op's result.
const MAX_RESULT_CHARS: usize = 300;

/// Human-readable output, built line by line.
#[derive(Clone, Debug, Default)]
pub struct Lines(String);

impl Lines {
    /// Adds exactly one line, and shortens it if it is too long.
    pub fn add(&mut self, text: impl Display) {
        self.add_whole(abridged(&text.to_string()));
    }

    /// Adds exactly one line without shortening it. Use this for commands, which must be complete.
    pub fn add_whole(&mut self, text: impl Display) {
        self.0.push_str(&printable(&text.to_string()));
        self.0.push('\n');
    }

    /// Adds the [`evidence`] for a verdict, and prefixes its first line with `start`.
    pub fn add_evidence(&mut self, start: &str, verdict: &Verdict) {
        match verdict {
            Verdict::Valid { .. } => {}
            Verdict::Unknown { why } => {
                let limit = if *why == Why::OutOfTime { "time" } else { "memory" };
                self.add(format_args!("{start}no verdict: the {limit} limit was reached"));
            }
            Verdict::Invalid { witness } => describe(self, start, witness),
        }
    }

    /// Adds the same evidence as [`Lines::add_evidence`], for a witness that is drawn elsewhere.
    pub fn add_evidence_without_diagram(&mut self, start: &str, witness: &Witness) {
        self.add(format_args!("{start}{}", witness.sentence));
        add_facts(self, witness);
    }
}

impl Display for Lines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Prints text, escaping all control characters except newlines. A closed pipe (`| head`) is not an error.
pub fn text(text: &str) -> Result<(), CliError> {
    verbatim(&printable_lines(text))
}

/// Prints machine-readable output without escaping it. The output must not contain untrusted data.
pub fn verbatim(text: &str) -> Result<(), CliError> {
    let mut out = io::stdout().lock();
    ignore_closed_pipe(out.write_all(text.as_bytes()).and_then(|()| out.flush()))
}

/// Converts the result of a write to standard output. A closed pipe, as with `| head`, is not an error.
pub(super) fn ignore_closed_pipe(result: io::Result<()>) -> Result<(), CliError> {
    match result {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(CliError::internal(format_args!("standard output: {error}")))
        }
        _ => Ok(()),
    }
}

/// Escapes all control characters except newlines. The escapes are valid in JSON strings, so JSON keeps its
/// meaning.
pub fn without_controls(text: &str) -> String {
    printable_lines(text).into_owned()
}

/// Prints one JSON object.
pub fn json(value: &impl serde::Serialize) -> Result<(), CliError> {
    let line = serde_json::to_string_pretty(value).map_err(CliError::internal)?;
    text(&(line + "\n"))
}

/// The evidence for a verdict as text; empty for a valid one.
pub fn evidence(verdict: &Verdict) -> String {
    let mut lines = Lines::default();
    lines.add_evidence("", verdict);
    lines.0
}

/// Lists the ops that an invariant reported. Only the user knows which arguments matter, so all are shown.
fn list_ops(out: &mut Lines, witness: &Witness) {
    for op in &witness.ops {
        let result = op.result.as_ref().map_or_else(String::new, |result| format!(" = {result}"));
        let shown = truncate(&result, MAX_RESULT_CHARS);
        out.add(format_args!("index {}: {} {}{shown}", op.invoked, op.f, op.value));
    }
}

fn describe(out: &mut Lines, start: &str, witness: &Witness) {
    out.add(format_args!("{start}{}", witness.sentence));
    let is_invariant = witness.by.engine == By::INVARIANT;
    if is_invariant && witness.ops.is_empty() {
        return;
    }
    out.add("");
    draw(witness).lines().for_each(|row| out.add(row));
    out.add("");
    if !is_invariant {
        out.add(caption(witness));
    }
    add_facts(out, witness);
}

/// Adds the facts about a witness that its diagram doesn't show.
fn add_facts(out: &mut Lines, witness: &Witness) {
    if witness.by.engine == By::INVARIANT {
        return list_ops(out, witness);
    }
    if !witness.minimal && witness.ops.iter().any(|op| op.needed) {
        out.add("this example may not be minimal: there was no time to reduce it further");
    }
    let key = witness.key.as_ref().map_or_else(String::new, |key| format!(" of key {key}"));
    let ends = witness.prefix_ends;
    let shortest = witness.shortest;
    let without = if shortest { "; no shorter prefix fails" } else { "" };
    out.add(format_args!("up to index {ends} the history{key} cannot be explained{without}"));
    if !witness.states.is_empty() {
        out.add(format_args!("possible values before: {}", witness.states.join(", ")));
    }
}
