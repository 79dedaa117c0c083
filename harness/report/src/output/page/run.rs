//! The HTML report of a run. It starts with the main finding and its evidence, and then shows the whole run.
//!
//! This module renders what every [`RunRecord`] has. An engine arranges these parts, and puts sections with
//! its own results between them. See `runner::results::html` for an example.

use std::time::Duration;

use checker::draw::html::{
    Document, FigureOptions, Figures, Highlight, Totals, card, counted, explanation, headline, navigation,
    remarks, script, sentence,
};
use checker::{Assessment, Diagnosis, Leadership, Why};
use history::{History, Untyped};
use maud::{Html, html};

use super::STYLE;
use crate::{Commands, Finding, InjectedFault, RunRecord, RunVerdict, Source, Synopsis};

/// The scripts that run after the scripts of the figures.
const SCRIPTS: [&str; 3] =
    [include_str!("assets/log-lines.js"), include_str!("assets/context.js"), include_str!("assets/logs.js")];

/// The parts of a run's HTML report, in their order: [`opening`](RunPage::opening),
/// [`operations`](RunPage::operations) and [`closing`](RunPage::closing).
pub struct RunPage<'a, Details> {
    record: &'a RunRecord<Details>,
    assessment: &'a Assessment,
    /// The headline, and the explanation and figure below it.
    headline: String,
    explanation: Html,
    /// A card for each finding that isn't in the headline.
    other_findings: Vec<Html>,
    has_violation: bool,
    figures: Figures,
}

impl<'a, Details> RunPage<'a, Details> {
    /// Draws the history of a run. The record's verdict takes precedence over the assessment's, because a run
    /// can fail even if its history is valid.
    ///
    /// With a `leadership`, even an empty one, the report shows the history's timestamps unchanged, as all
    /// other output of a run does. Without it, the time axis starts at the first op or fault. The charts mark
    /// the changes in `leaders`.
    ///
    /// Pass `totals` if `history` has only some of the run's keys.
    pub fn new(
        record: &'a RunRecord<Details>,
        history: &History<Untyped<'_>, ()>,
        assessment: &'a Assessment,
        leadership: Option<&Leadership>,
        leaders: &[(Duration, String)],
        totals: Option<&Totals>,
    ) -> RunPage<'a, Details> {
        // If no finding describes the witness, as after a new check, the report starts with its anomalies.
        let diagnosis = Diagnosis::with_totals(history, assessment, leadership, totals).unwrap_or_default();
        let has_witness = assessment.witness().is_some();
        let is_invalid = record.verdict == RunVerdict::Invalid;
        let is_described = record
            .problems()
            .any(|finding| is_contradiction(finding, has_witness) || finding.source == Source::Invariant);
        let anomalies = if is_invalid && !is_described { diagnosis.reports() } else { &[] };
        let highlight = match (anomalies.first(), record.problems().next()) {
            (Some(anomaly), _) => Highlight::from_anomaly(anomaly),
            (None, Some(finding)) => highlight_of(finding, has_witness),
            (None, None) => Highlight::default(),
        };

        let options = FigureOptions {
            verdict: record.verdict.word(),
            diagnosis: &diagnosis,
            highlight: &highlight,
            starts_at_zero: leadership.is_some(),
            leaders,
            totals,
        };
        let figures = Figures::draw(history, assessment, &options);

        let of_anomalies = anomalies.iter().map(|anomaly| (anomaly.synopsis().clone(), None));
        let of_findings = record.problems().map(|finding| (finding.synopsis(), finding.story.as_deref()));
        let mut findings = of_anomalies.chain(of_findings);
        let (main, story) = findings.next().unwrap_or_else(|| {
            (synopsis_of_verdict(record.verdict, record.reason.as_deref(), assessment, figures.ops), None)
        });
        RunPage {
            record,
            assessment,
            headline: headline(&main),
            explanation: explanation(&main, story, figures.proof.as_ref()),
            other_findings: findings.map(|(synopsis, story)| card(&synopsis, story)).collect(),
            has_violation: is_invalid || highlight.at.is_some(),
            figures,
        }
    }

    /// Renders the findings and the charts. Each line of `coverage` says what was or wasn't tested. If there
    /// is no violation, these lines are shown here, because they tell how thorough the test was.
    pub fn opening(&self, coverage: &[String]) -> Html {
        let link_to_logs = html! { a id="to-logs" href="#logs" hidden { "Logs" } };
        html! {
            (self.explanation)
            @if !self.has_violation { (remarks("Coverage", coverage)) }
            section id="context" class="card events" hidden {}
            (navigation(&self.other_findings, &link_to_logs))
            (self.figures.over_time)
        }
    }

    /// Returns the timeline of the operations, and the table of the witness.
    pub fn operations(&self) -> &Html {
        &self.figures.operations
    }

    /// Renders the faults, the `coverage` unless the opening has it, the notes and the commands.
    pub fn closing(&self, coverage: &[String], notes: &[String]) -> Html {
        let mut notes = [notes, &self.figures.caveats].concat();
        let of_history = self.assessment.verdict.word();
        if self.figures.ops > 0 && of_history != self.record.verdict.word() {
            notes.push(format!("the verdict on the history alone is {of_history}"));
        }
        html! {
            (fault_list(&self.record.faults))
            @if self.has_violation { (remarks("Coverage", coverage)) }
            (remarks("Notes", &notes))
            (command_list(&self.record.commands))
        }
    }

    /// Renders a report that has no sections between its parts. See [`RunPage::render`] for `appendix`.
    pub fn render_plain(
        &self,
        title: &str,
        coverage: &[String],
        notes: &[String],
        appendix: &Html,
    ) -> String {
        let content = html! {
            (self.opening(coverage))
            (self.operations())
            (self.closing(coverage, notes))
        };
        self.render(title, &content, appendix)
    }

    /// Renders the report with `content` below the headline. `appendix` comes last, so its scripts can use
    /// the helpers of the figures.
    pub fn render(&self, title: &str, content: &Html, appendix: &Html) -> String {
        let document = Document {
            title,
            verdict: Some(self.record.verdict.word()),
            headline: &self.headline,
            styles: &[STYLE],
            content,
            end: &html! { (self.figures.scripts) (script(&SCRIPTS)) (appendix) },
        };
        document.render()
    }
}

/// True if the witness proves the finding, so that the report draws its ops instead of the text figure.
fn is_contradiction(finding: &Finding, has_witness: bool) -> bool {
    finding.source == Source::Checker && has_witness
}

fn highlight_of(finding: &Finding, has_witness: bool) -> Highlight {
    Highlight {
        at: finding.at_millis.map(Duration::from_millis),
        label: finding.synopsis().headline,
        nodes: finding.nodes.clone(),
        is_contradiction: is_contradiction(finding, has_witness),
    }
}

/// Describes the result of a run that has no findings.
fn synopsis_of_verdict(
    verdict: RunVerdict,
    reason: Option<&str>,
    assessment: &Assessment,
    ops: usize,
) -> Synopsis {
    let headline = match (verdict, reason, &assessment.verdict) {
        (RunVerdict::Valid, ..) => format!("no violation in {}", counted(ops, "operation")),
        (RunVerdict::Invalid, ..) => "the run found a violation".to_owned(),
        (_, None, checker::Verdict::Unknown { why: Why::OutOfTime }) => {
            "the checker ran out of time".to_owned()
        }
        (_, None, checker::Verdict::Unknown { why: Why::OutOfMemory }) => {
            "the checker ran out of memory".to_owned()
        }
        _ => "the result is inconclusive".to_owned(),
    };
    let mut synopsis = Synopsis::new(headline);
    synopsis.sentences.extend(reason.map(sentence));
    synopsis
}

/// Renders the list of injected faults. The oldest records have no descriptions, and get no list.
fn fault_list(faults: &[InjectedFault]) -> Html {
    let lines: Vec<String> = faults.iter().map(ToString::to_string).filter(|line| !line.is_empty()).collect();
    html! {
        @if !lines.is_empty() {
            h2 { "Faults" }
            ul.faults { @for line in &lines { li { (line) } } }
        }
    }
}

fn command_list(commands: &Commands) -> Html {
    let mut named = vec![
        ("Repeat the run", commands.repeat.as_str()),
        ("Inject the same faults again", commands.same_faults.as_deref().unwrap_or_default()),
        ("Check the history again", commands.check.as_str()),
    ];
    named.retain(|(_, command)| !command.is_empty());
    html! {
        @if !named.is_empty() {
            h2 id="commands" { "Commands" }
            dl.commands {
                @for (purpose, command) in &named { dt { (purpose) } dd { code { (command) } } }
            }
        }
    }
}
