//! The report as a page for a browser: one file without scripts, in which all text of users is escaped.

use std::fmt::Write as _;

use engine::Verdict;
use frontend::page::{coverage_card, escape, frame};
use frontend::render::abridged;

use super::trace::Row;
use super::{Failure, Report, count};

/// How many ops a list shows.
pub(super) const MAX_OPS: usize = 60;
/// How many lost names and files are listed for a failure.
const MAX_LOST: usize = 20;

impl Report {
    pub(super) fn page(&self) -> String {
        let headline = match self.verdict {
            Verdict::Valid if self.states.complete => "The check passes after every power failure",
            Verdict::Valid => "The check passes after each power failure that was tried",
            Verdict::Invalid => "A power failure can leave files that fail the check",
            Verdict::Unknown => "There is no verdict",
        };
        let mut out = String::new();
        if let Some(reason) = &self.reason {
            let _ = writeln!(out, "<p class=\"sentence\">{}</p>", escaped(&capitalized(reason)));
        }
        out.push_str(&self.answers());
        if self.verdict != Verdict::Invalid {
            out.push_str(&coverage_card(&self.coverage));
        }
        out.push_str("<section class=\"remarks\">\n");
        for note in &self.notes {
            let _ = writeln!(out, "<p>{}.</p>", escaped(&capitalized(note)));
        }
        out.push_str("</section>\n");

        for (number, failure) in (1..).zip(&self.failures) {
            out.push_str(&failure_section(number, failure));
        }
        if self.failures.is_empty() && !self.trace.is_empty() {
            let _ = writeln!(
                out,
                "<h2>What the program did</h2>\n<div class=\"card\">{}</div>",
                table(&self.trace)
            );
        }
        let _ = writeln!(
            out,
            "<h2>Commands</h2>\n<dl class=\"commands\"><dt>Repeat the run</dt><dd><code>{}</code></dd></dl>\n\
             <p class=\"foot\">All ops are listed in ops.txt, next to this page.</p>",
            escape(&self.commands.repeat)
        );
        let title = format!("Power failures: {}", abridged(&self.program));
        frame(&title, self.verdict, headline, include_str!("page.css"), &out)
    }

    /// The figures at the top.
    fn answers(&self) -> String {
        let (mood, failed) = match (self.verdict, self.states.failed) {
            (Verdict::Valid, _) => ("good", "None".to_owned()),
            (_, 0) => ("", "None".to_owned()),
            (Verdict::Invalid, failed) => ("bad", failed.to_string()),
            (_, failed) => ("warning", failed.to_string()),
        };
        let answers = [
            (mood, "States that fail the check", failed, format!("Checked {}.", self.checked_states())),
            ("", "Recorded", count(self.ops, "op"), format!("With {}.", count(self.syncs, "sync"))),
            ("", "Crash model", self.crash_model.to_owned(), format!("Sectors of {} bytes.", self.sector)),
        ];
        let mut out = "<section class=\"card answers\">\n".to_owned();
        for (mood, question, answer, detail) in answers {
            let _ = writeln!(
                out,
                "<div class=\"{mood}\"><h2>{question}</h2><b>{answer}</b><p>{detail}</p></div>"
            );
        }
        out + "</section>\n"
    }
}

fn failure_section(number: usize, failure: &Failure) -> String {
    let doubt = if failure.certain { "" } else { " It is not confirmed." };
    let mut out = format!(
        "<h2>Failure {number}: {}</h2>\n<p class=\"facts\">Found in {}; this one loses least.{doubt}</p>\n\
         <div class=\"card failure\">\n<div>{}</div>\n<div class=\"details\">\n",
        escaped(&failure.summary),
        count(failure.states, "state"),
        table(&failure.trace)
    );
    if let Some(remedy) = &failure.remedy {
        let _ = writeln!(out, "<h3>Remedy</h3><p>{}.</p>", escaped(&capitalized(remedy)));
    }

    out.push_str("<h3>Lost</h3>");
    for lost in failure.lost.iter().take(MAX_LOST) {
        let _ = writeln!(out, "<pre>{}</pre>", escaped(lost));
    }
    match failure.lost.len() {
        0 => out.push_str("<p>Nothing.</p>\n"),
        lost if lost > MAX_LOST => out.push_str("<p>More is listed in results.json.</p>\n"),
        _ => {}
    }
    if !failure.check_output.is_empty() {
        let lines: Vec<String> = failure.check_output.lines().map(escaped).collect();
        let _ = writeln!(out, "<h3>Output of the check</h3><pre>{}</pre>", lines.join("\n"));
    }
    let _ = writeln!(
        out,
        "<h3>Check this state again</h3><dl class=\"commands\"><dd><code>{}</code></dd></dl>\n</div>\n</div>",
        failure.check_again.lines().map(escape).collect::<Vec<_>>().join("<br>")
    );
    out
}

fn table(rows: &[Row]) -> String {
    let mut out = "<table class=\"trace\">\n".to_owned();
    for row in rows {
        let (class, text, mark) = match row {
            Row::Op { description, fate, .. } if !fate.is_empty() => ("lost", description.clone(), *fate),
            Row::Op { description, is_sync: true, .. } => ("sync", description.clone(), ""),
            Row::Op { description, .. } => ("kept", description.clone(), ""),
            Row::Gap(ops) => ("gap", format!("… {}", count(*ops, "op")), ""),
            Row::Printed(line) => ("printed", line.clone(), "printed"),
            Row::MissingSync(sync) => ("missing", sync.clone(), "add this sync"),
            Row::PowerFailure(None) => ("power", "The power fails".to_owned(), ""),
            Row::PowerFailure(Some(next)) => ("power", format!("The power fails before {next}"), ""),
        };
        let number = if let Row::Op { number, .. } = row { number.to_string() } else { String::new() };
        let text = escaped(&text);
        let _ = writeln!(out, "<tr class=\"{class}\"><td>{number}</td><td>{text}</td><td>{mark}</td></tr>");
    }
    out + "</table>"
}

fn escaped(text: &str) -> String {
    escape(&abridged(text))
}

fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}
