//! The top of a report: the headline, the sentences that explain it, and the figure that proves it.
//!
//! The report of a run opens with its first finding. The report of a standalone history uses the anomalies
//! from its diagnosis. In both cases, the wording matches the terminal summary.

use std::fmt::Write as _;

use serde_json::{Value, json};

use crate::assessment::Assessment;
use crate::evidence::diagnosis::{AnomalyReport, Diagnosis};
use crate::evidence::draw::details::{FindingKind, ReportedFinding};
use crate::evidence::draw::text::abridged;
use crate::evidence::draw::words::{capitalized, counted, escaped, sentence};
use crate::evidence::story::Story;
use crate::evidence::synopsis::Synopsis;
use crate::verdict::{By, Verdict, Why};

/// The findings of a report.
pub(super) struct Opening {
    /// The finding in the headline. If nothing was found, its synopsis says so.
    pub(super) main: ReportedFinding,
    pub(super) others: Vec<ReportedFinding>,
}

/// The outcome of a run or a check, for a report that was given no findings.
pub(super) struct Outcome<'a> {
    /// `valid`, `invalid` or `unknown`.
    pub(super) verdict: &'a str,
    pub(super) reason: Option<&'a str>,
    pub(super) ops: usize,
}

impl Opening {
    pub(super) fn new(
        findings: &[ReportedFinding],
        outcome: &Outcome<'_>,
        assessment: &Assessment,
        diagnosis: &Diagnosis,
    ) -> Opening {
        let mut findings = findings.to_vec();
        let has_witness_finding = findings
            .iter()
            .any(|finding| matches!(finding.kind, FindingKind::Contradiction | FindingKind::Invariant));
        if outcome.verdict == "invalid" && !has_witness_finding {
            findings.splice(..0, diagnosis.reports().iter().map(finding_of_anomaly));
        }
        if findings.is_empty() {
            return Opening { main: finding_of_verdict(outcome, &assessment.verdict), others: findings };
        }
        Opening { main: findings.remove(0), others: findings }
    }

    pub(super) fn headline(&self) -> String {
        capitalized(&abridged(&self.main.synopsis.headline))
    }

    /// Returns the HTML below the headline, without the figure.
    pub(super) fn sentences(&self) -> String {
        sentences(&self.main.synopsis)
    }

    /// Returns the event table and the preformatted figure of the main finding as HTML. The result is empty
    /// if the finding has neither.
    pub(super) fn text_figure(&self) -> String {
        story_table(self.main.story.as_deref()) + &text_figure(&self.main.synopsis)
    }

    /// Returns a section with the remaining findings, or an empty string.
    pub(super) fn other_findings(&self) -> String {
        if self.others.is_empty() {
            return String::new();
        }
        let mut html = "<h2 id=\"other-findings\">Other findings</h2>\n".to_owned();
        for ReportedFinding { synopsis, story, .. } in &self.others {
            let headline = escaped(&capitalized(&abridged(&synopsis.headline)));
            let body = sentences(synopsis) + &story_table(story.as_deref()) + &text_figure(synopsis);
            let _ = writeln!(html, "<section class=\"card finding\"><h3>{headline}</h3>\n{body}</section>");
        }
        html
    }

    /// Returns a link to the remaining findings, which may be below the first screen.
    pub(super) fn link_to_others(&self) -> String {
        if self.others.is_empty() {
            return String::new();
        }
        format!("<a href=\"#other-findings\">{}</a>", counted(self.others.len(), "other finding"))
    }

    /// Returns the time of the main finding on the clock of the history, in nanoseconds.
    pub(super) fn time(&self) -> Option<u64> {
        self.main.at.and_then(|at| at.as_nanos().try_into().ok())
    }

    /// Returns the data with which the figures mark the main finding, or `null` if it has no time.
    pub(super) fn mark(&self) -> Value {
        let Some(time) = self.time() else { return Value::Null };
        json!({ "time": time, "text": abridged(&self.main.synopsis.headline), "nodes": self.main.nodes })
    }
}

fn finding_of_anomaly(anomaly: &AnomalyReport) -> ReportedFinding {
    let witness = anomaly.witness();
    let kind =
        if witness.by.engine == By::INVARIANT { FindingKind::Invariant } else { FindingKind::Contradiction };
    ReportedFinding {
        kind,
        synopsis: anomaly.synopsis().clone(),
        at: anomaly.period().map(|(_, end)| end),
        nodes: witness.ops.iter().filter_map(|op| Some(op.node?.to_string())).collect(),
        story: None,
    }
}

fn finding_of_verdict(outcome: &Outcome<'_>, of_history: &Verdict) -> ReportedFinding {
    let headline = match (outcome.verdict, outcome.reason, of_history) {
        ("valid", ..) => format!("no violation in {}", counted(outcome.ops, "operation")),
        ("invalid", ..) => "the run found a violation".to_owned(),
        (_, None, Verdict::Unknown { why: Why::OutOfTime }) => "the checker ran out of time".to_owned(),
        (_, None, Verdict::Unknown { why: Why::OutOfMemory }) => "the checker ran out of memory".to_owned(),
        _ => "the result is inconclusive".to_owned(),
    };
    let mut synopsis = Synopsis::new(headline);
    synopsis.sentences.extend(outcome.reason.map(sentence));
    ReportedFinding::new(FindingKind::Other, synopsis)
}

fn sentences(synopsis: &Synopsis) -> String {
    let mut html = String::new();
    for sentence in &synopsis.sentences {
        let _ = writeln!(html, "<p>{}</p>", escaped(&abridged(sentence)));
    }
    if let Some(hint) = &synopsis.hint {
        let _ = writeln!(html, "<p class=\"hint\"><b>Hint:</b> {}</p>", escaped(&abridged(hint)));
    }
    html
}

fn story_table(story: Option<&Story>) -> String {
    let Some(story) = story else { return String::new() };
    let mut html = format!("<section class=\"card events story\"><h3>{}</h3>\n", escaped(&story.heading()));
    for event in &story.events {
        let class = match event.fault_id {
            Some(id) if story.fault_ids.first() == Some(&id) => "mark suspect",
            Some(id) if story.fault_ids.contains(&id) => "mark",
            Some(_) => "minor",
            None if event.op.is_some() => "op",
            None => "output",
        };
        let op = event.op.map_or_default(|index| format!(" data-op=\"{index}\""));
        let _ = writeln!(
            html,
            "<div class=\"row {class}\" data-ms=\"{}\"{op}><span class=\"time\">{}</span>\
             <span class=\"source\">{}</span><span class=\"text\">{}</span></div>",
            event.at_ms,
            event.time(),
            escaped(&event.source),
            escaped(&event.text)
        );
    }
    for note in &story.notes {
        let _ = writeln!(html, "<p>{}</p>", escaped(note));
    }
    html + "</section>\n"
}

fn text_figure(synopsis: &Synopsis) -> String {
    if synopsis.figure.is_empty() {
        return String::new();
    }
    let lines = synopsis.figure.trim_end().replace('\t', "    ");
    format!("<pre class=\"card figure\" tabindex=\"0\">{}</pre>\n", escaped(&lines))
}
