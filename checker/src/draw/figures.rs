//! The figures of a history, as sections that an HTML report can arrange.
//!
//! Most figures are empty and hidden elements, which [`Figures::scripts`] fill in.

use std::time::Duration;

use checker_core::proof::INVARIANTS;
use checker_core::{Assessment, By};
use history::{History, Operation as _, Untyped};
use maud::{Html, html};
use serde_json::{Value, json};

use crate::diagnosis::{AnomalyReport, Diagnosis};
use crate::draw::answers::Answers;
use crate::draw::charts::{charts, start};
use crate::draw::html::{json_script, script};
use crate::draw::text::abridged;
use crate::draw::totals::Totals;
use crate::draw::words::{details, facts, footer};
use crate::draw::{contradiction, cycle, locks, timeline};

/// The shared helpers, followed by one script per figure.
const SCRIPTS: [&str; 7] = [
    include_str!("assets/common.js"),
    include_str!("assets/contradiction.js"),
    include_str!("assets/cycle.js"),
    include_str!("assets/locks.js"),
    include_str!("assets/charts.js"),
    include_str!("assets/overview.js"),
    include_str!("assets/timeline.js"),
];

/// The CSS class and the label of each entry in the timeline's legend.
const LEGEND: [(&str, &str); 8] = [
    ("ok", "acknowledged"),
    ("info", "outcome unknown"),
    ("fail", "failed or rejected"),
    ("needed", "part of the finding"),
    ("culprit", "shows the violation"),
    ("hold", "holds the lock"),
    ("fault", "fault"),
    ("dot", "when an operation took effect"),
];

/// The figures of a history.
pub struct Figures {
    /// The figure that proves the highlighted anomaly, if there is one.
    pub proof: Option<Html>,
    /// The charts, the answers to questions such as "Was anything lost?", and the remaining figures.
    pub over_time: Html,
    /// The timeline of the operations, and the table of the witness.
    pub operations: Html,
    /// The data and the scripts that draw the figures. They must come after all other sections.
    pub scripts: Html,
    /// Warnings about conclusions that the figures don't support.
    pub caveats: Vec<String>,
    /// The number of operations in the whole history.
    pub ops: usize,
}

/// The choices that determine how a history is drawn.
pub struct FigureOptions<'a> {
    /// `valid`, `invalid` or `unknown`. It can differ from the checker's verdict, for example after a crash.
    /// The figures rule out lost writes only if it is `valid`.
    pub verdict: &'a str,
    /// The anomalies of the history.
    pub diagnosis: &'a Diagnosis,
    /// The moment to point out.
    pub highlight: &'a Highlight,
    /// Whether the time axis starts at time 0. Otherwise it starts at the first op or fault.
    pub starts_at_zero: bool,
    /// The leader changes to mark, each with its time and the new leader's ID.
    pub leaders: &'a [(Duration, String)],
    /// Statistics for the whole history, if only some of its keys are drawn.
    pub totals: Option<&'a Totals>,
}

/// The moment of a history that the figures point out. The default points out nothing.
#[derive(Default)]
pub struct Highlight {
    /// The time on the history's clock, if it is known.
    pub at: Option<Duration>,
    /// A few words about what happened, such as `stale read of k0`.
    pub label: String,
    /// The IDs of the nodes involved.
    pub nodes: Vec<String>,
    /// True if the ops of the main anomaly prove what happened. They are then drawn as [`Figures::proof`].
    pub is_contradiction: bool,
}

impl Highlight {
    /// Points out the end of an anomaly.
    pub fn from_anomaly(anomaly: &AnomalyReport) -> Highlight {
        let witness = anomaly.witness();
        Highlight {
            at: anomaly.period().map(|(_, end)| end),
            label: anomaly.synopsis().headline.clone(),
            nodes: witness.ops.iter().filter_map(|op| Some(op.node?.to_string())).collect(),
            is_contradiction: witness.by.engine != By::INVARIANT,
        }
    }

    /// Returns the time in nanoseconds.
    fn time(&self) -> Option<u64> {
        self.at.and_then(|at| at.as_nanos().try_into().ok())
    }

    /// Returns the data for the scripts, or `null` if the time is unknown.
    fn data(&self) -> Value {
        let Some(time) = self.time() else { return Value::Null };
        json!({ "time": time, "text": abridged(&self.label), "nodes": self.nodes })
    }
}

impl Figures {
    /// Draws a history with its checker's assessment.
    pub fn draw(
        history: &History<Untyped<'_>, ()>,
        assessment: &Assessment,
        options: &FigureOptions<'_>,
    ) -> Figures {
        let verdict = &assessment.verdict;
        let witness = assessment.witness();
        let answers = Answers::measure(history, assessment, options);
        let cycle = cycle::Figure::from_assessment(assessment);
        let drawn = timeline::choose(history, witness, options.highlight.time());
        let anomaly = options.diagnosis.reports().first().filter(|main| !main.witness().ops.is_empty());
        let proof = match anomaly {
            Some(main) if options.highlight.is_contradiction => {
                Some(choose_proof(main, &answers, cycle.is_some()))
            }
            _ => None,
        };
        let scene = json!({
            "start": answers.start.unwrap_or_else(|| start(history)),
            "finding": options.highlight.data(),
            "faults": answers.faults,
            "leaders": answers.leaders,
            "contradiction": anomaly.map(|main| contradiction::figure(history, main, answers.names)),
            "cycle": cycle,
            "locks": locks::figure(&answers.holds, witness, answers.names),
            "charts": charts(history, &answers),
            "isApplication": history.nemesis.iter().any(|line| line.f == INVARIANTS),
            "timeline": timeline::figure(history, verdict, witness, &drawn, &answers),
        });

        let mut caveats = Vec::new();
        let has_transactions = history.attempts.first().is_some_and(|op| op.op.invocation().f == "txn");
        if has_transactions && answers.loss.lost > 0 {
            let caveat =
                "isolation levels don't promise durability, so a level that is not refuted is not a pass";
            caveats.push(caveat.to_owned());
        }
        let facts = facts(history, verdict, answers.totals);
        let footer = footer(history, &drawn, answers.totals);
        Figures {
            proof: proof.map(placeholder),
            over_time: over_time(&answers, proof),
            operations: operations(&answers, &facts, &footer),
            scripts: scripts(scene),
            caveats,
            ops: answers.totals.map_or(history.attempts.len(), |totals| totals.ops),
        }
    }
}

/// Returns the ID of the figure that best proves the main anomaly.
fn choose_proof(main: &AnomalyReport, answers: &Answers<'_>, has_cycle: bool) -> &'static str {
    // Use the cycle only if the anomaly has the checker's own witness. A missed write also causes a cycle,
    // but that cycle is only a symptom.
    if has_cycle && Some(main.witness()) == answers.witness {
        "cycle"
    } else if answers.is_held_twice() {
        "locks"
    } else {
        "contradiction"
    }
}

fn placeholder(id: &str) -> Html {
    html! { figure id=(id) class="card" hidden {} }
}

/// Renders the charts and the answers, followed by the figures other than `proof`.
fn over_time(answers: &Answers<'_>, proof: Option<&str>) -> Html {
    html! {
        section id="over-time" hidden {
            h2 { "The run over time" }
            div id="charts" class="card" {}
        }
        section.card.answers { (answers.html()) }
        @for id in ["cycle", "locks"] {
            @if proof != Some(id) { (placeholder(id)) }
        }
    }
}

/// Renders the timeline between the sentences `facts` and `footer`, followed by the witness.
fn operations(answers: &Answers<'_>, facts: &str, footer: &str) -> Html {
    html! {
        section id="ops" hidden {
            h2 { "Operations" }
            p.facts { (abridged(facts)) }
            div id="overview" class="card" {}
            div.card {
                div.toolbar {
                    span.buttons {
                        button id="zoom-in" title="Zoom in" { "+" }
                        button id="zoom-out" title="Zoom out" { "−" }
                        button id="zoom-reset" { "Reset" }
                        button id="zoom-all" { "Fit all" }
                    }
                    select id="scope" aria-label="Which operations to show" {}
                    span id="jumps" class="buttons" { "Go to" }
                }
                div id="timeline" {}
                div id="legend" class="toolbar" {
                    @for (class, label) in LEGEND { span class=(class) { i {} (label) } }
                }
            }
            p.facts { (footer) }
        }
        @if let Some(witness) = answers.witness { (details(witness, answers.names)) }
    }
}

fn scripts(scene: Value) -> Html {
    let data = json_script("scene", scene);
    html! {
        div id="tip" hidden {}
        (data)
        (script(&SCRIPTS))
    }
}
