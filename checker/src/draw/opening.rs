//! The prose of a report: the headline, the sentences that explain it, and the cards below them.
//!
//! The text comes from a [`Synopsis`], so its wording matches the terminal summary.

use maud::{Html, html};

use crate::draw::text::abridged;
use crate::draw::words::{capitalized, counted, sentence};
use crate::story::{Story, StoryEvent};
use crate::synopsis::Synopsis;

/// Returns the headline of a synopsis as a heading.
pub fn headline(synopsis: &Synopsis) -> String {
    capitalized(&abridged(&synopsis.headline))
}

/// Renders the sentences and the figure below a report's headline. If there is a `proof`, the story and the
/// preformatted figure are shown only in a browser without JavaScript.
pub fn explanation(synopsis: &Synopsis, story: Option<&Story>, proof: Option<&Html>) -> Html {
    html! {
        section.synopsis { (sentences(synopsis)) }
        @if let Some(proof) = proof {
            (proof)
            noscript { (text_figures(synopsis, story)) }
        } @else {
            (text_figures(synopsis, story))
        }
    }
}

/// Renders a synopsis that isn't in the report's headline.
pub fn card(synopsis: &Synopsis, story: Option<&Story>) -> Html {
    html! {
        section.card.finding {
            h3 { (headline(synopsis)) }
            (sentences(synopsis))
            (text_figures(synopsis, story))
        }
    }
}

/// Renders the links to a report's sections, followed by `cards`. `links` lead to the sections between the
/// charts and the operations.
pub fn navigation(cards: &[Html], links: &Html) -> Html {
    html! {
        nav {
            @if !cards.is_empty() { a href="#other-findings" { (counted(cards.len(), "other finding")) } }
            a id="to-chart" href="#over-time" hidden { "Chart" }
            (links)
            a id="to-ops" href="#ops" hidden { "Operations" }
        }
        noscript { p { "The charts and logs need JavaScript." } }
        @if !cards.is_empty() {
            h2 id="other-findings" { "Other findings" }
            @for card in cards { (card) }
        }
    }
}

/// Renders a card with a paragraph for each line, or nothing if there are no lines.
pub fn remarks(heading: &str, lines: &[String]) -> Html {
    html! {
        @if !lines.is_empty() {
            h2 { (heading) }
            section.card.remarks {
                @for line in lines { p { (abridged(&sentence(line))) } }
            }
        }
    }
}

fn sentences(synopsis: &Synopsis) -> Html {
    html! {
        @for sentence in &synopsis.sentences { p { (abridged(sentence)) } }
        @if let Some(hint) = &synopsis.hint { p.hint { b { "Hint:" } " " (abridged(hint)) } }
    }
}

/// Renders the table of a story's events, and the preformatted figure of a synopsis.
fn text_figures(synopsis: &Synopsis, story: Option<&Story>) -> Html {
    html! {
        @if let Some(story) = story { (story_table(story)) }
        @if !synopsis.figure.is_empty() {
            pre.card.figure tabindex="0" { (synopsis.figure.trim_end().replace('\t', "    ")) }
        }
    }
}

fn story_table(story: &Story) -> Html {
    html! {
        section.card.events.story {
            h3 { (story.heading()) }
            @for event in &story.events {
                div.row.(class_of_event(story, event)) data-ms=(event.at_ms) data-op=[event.op] {
                    span.time { (event.time()) }
                    span.source { (event.source) }
                    span.text { (event.text) }
                }
            }
            @for note in &story.notes { p { (note) } }
        }
    }
}

fn class_of_event(story: &Story, event: &StoryEvent) -> &'static str {
    match event.fault_id {
        Some(id) if story.fault_ids.first() == Some(&id) => "mark suspect",
        Some(id) if story.fault_ids.contains(&id) => "mark",
        Some(_) => "minor",
        None if event.op.is_some() => "op",
        None => "output",
    }
}
