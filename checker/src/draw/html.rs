//! Renders histories as HTML: the [`Figures`] of a history, the text that explains a [`Synopsis`], and the
//! [`Document`] around them.
//!
//! A report is one file with its style, scripts and data, and loads nothing else. Its size is bounded,
//! however long the history is. The text is written here; the figures are drawn by scripts, from data in
//! JSON.
//!
//! `maud` escapes all text from a history. In the data it is JSON without `<`, and the scripts only ever set
//! text. So keys and values cannot inject markup.

use std::borrow::Cow;

use checker_core::Assessment;
use history::{History, Untyped, printable_lines};
use maud::{Html, html};
use serde_json::Value;

use crate::diagnosis::Diagnosis;
use crate::synopsis::Synopsis;

pub use crate::draw::figures::{FigureOptions, Figures, Highlight};
pub use crate::draw::opening::{card, explanation, headline, navigation, remarks};
pub use crate::draw::totals::Totals;
pub use crate::draw::words::{counted, sentence};

/// All releases recognize their own reports by this spelling, so `maud::DOCTYPE` can't replace it.
const DOCTYPE: Html = Html::from_already_escaped_const("<!doctype html>\n");
const STYLE: &str = include_str!("assets/page.css");

/// A complete HTML report.
pub struct Document<'a> {
    /// The title of the window, which is also shown next to the verdict.
    pub title: &'a str,
    /// `valid`, `invalid` or `unknown`, or `None` for a document without a verdict.
    pub verdict: Option<&'a str>,
    /// The main heading.
    pub headline: &'a str,
    /// Style sheets in addition to the common style.
    pub styles: &'a [&'static str],
    /// The content below the headline.
    pub content: &'a Html,
    /// The elements that follow `<main>`, such as scripts.
    pub end: &'a Html,
}

impl Document<'_> {
    /// Renders the document. Control characters, invisible characters and bidirectional marks become escape
    /// sequences such as `\u202e`, wherever they occur.
    pub fn render(&self) -> String {
        let document = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    title { (self.title) }
                    style {
                        (Html::from_already_escaped_const(STYLE))
                        @for style in self.styles { (Html::from_already_escaped_const(style)) }
                    }
                }
                body {
                    main {
                        header {
                            @if let Some(verdict) = self.verdict { span.badge.(verdict) { (verdict) } }
                            span { (self.title) }
                        }
                        h1 { (self.headline) }
                        (self.content)
                    }
                    (self.end)
                }
            }
            "\n"
        };
        printable_lines(&document.into_string()).into_owned()
    }
}

/// Renders the report of an invalid history, which starts with the most harmful anomaly.
pub(crate) fn report(title: &str, history: &History<Untyped<'_>, ()>, assessment: &Assessment) -> String {
    let verdict = assessment.verdict.word();
    let diagnosis = Diagnosis::from_assessment(history, assessment, None).unwrap_or_default();
    let highlight = diagnosis.reports().first().map_or_default(Highlight::from_anomaly);
    let options = FigureOptions {
        verdict,
        diagnosis: &diagnosis,
        highlight: &highlight,
        starts_at_zero: false,
        leaders: &[],
        totals: None,
    };
    layout(title, &options, &Figures::draw(history, assessment, &options))
}

/// Arranges the anomalies and figures of a history in a document.
fn layout(title: &str, options: &FigureOptions<'_>, figures: &Figures) -> String {
    let mut synopses = options.diagnosis.reports().iter().map(|anomaly| anomaly.synopsis().clone());
    let main =
        synopses.next().unwrap_or_else(|| Synopsis::new(format!("the history is {}", options.verdict)));
    let others: Vec<Html> = synopses.map(|synopsis| card(&synopsis, None)).collect();
    let content = html! {
        (explanation(&main, None, figures.proof.as_ref()))
        (navigation(&others, &Html::default()))
        (figures.over_time)
        (figures.operations)
        (remarks("Notes", &figures.caveats))
    };
    let document = Document {
        title,
        verdict: Some(options.verdict),
        headline: &headline(&main),
        styles: &[],
        content: &content,
        end: &figures.scripts,
    };
    document.render()
}

/// Renders a `<script>` element that holds data for other scripts.
pub fn json_script(id: &str, mut data: Value) -> Html {
    make_printable(&mut data);
    // A browser doesn't decode entities in a script. Without `<`, the JSON can't close its element or inject
    // markup.
    let json = Html::from_already_escaped(data.to_string().replace('<', r"\u003c"));
    html! { script id=(id) type="application/json" { (json) } }
}

/// Renders a `<script>` element that runs these source files in order.
pub fn script(sources: &[&'static str]) -> Html {
    html! {
        script { @for source in sources { "\n" (Html::from_already_escaped_const(source)) } }
    }
}

/// Escapes invisible and bidirectional control characters in all string values of `data`.
fn make_printable(data: &mut Value) {
    match data {
        Value::String(text) => {
            if let Cow::Owned(escaped) = printable_lines(text) {
                *text = escaped;
            }
        }
        Value::Array(all) => all.iter_mut().for_each(make_printable),
        Value::Object(fields) => fields.values_mut().for_each(make_printable),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests;
