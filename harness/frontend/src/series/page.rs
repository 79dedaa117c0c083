//! The summary of a series as a page for a browser.

use std::fmt::Write as _;
use std::path::{Path, PathBuf, absolute};

use engine::{Folder, Group, Verdict};
use itertools::Itertools as _;

use super::summary::{Summary, file_of, runs_of, size_of};
use crate::page::{coverage_card, escape, escape_lines, frame};
use crate::render::abridged;

/// The files of an example that the page links to.
const LINKED: [&str; 6] =
    [Folder::PAGE, "small-trace.txt", "replay.json", "case.json", "script.txt", "history.jsonl"];

/// The page that is saved at `path`.
pub(super) fn page(summary: &Summary, path: &Path) -> String {
    let mut body = format!("<p class=\"facts\">{}</p>\n", escape(&summary.facts()));
    for note in summary.notes() {
        let _ = writeln!(body, "<p>{}</p>", escape(&abridged(&note)));
    }
    let doubts = summary.doubts();
    if !doubts.is_empty() {
        let list = format!("<ul><li>{}</ul>", doubts.iter().map(|doubt| escape(doubt)).join("<li>"));
        body.push_str(&card(Verdict::Unknown, "The runs prove too little", &list));
    }
    for (verdict, signature, group) in summary.groups() {
        body.push_str(&card(verdict, signature, &describe(group, path)));
    }

    body.push_str(&coverage_card(&summary.totals().coverage));
    body.push_str("<div class=\"coverage\">\n");
    for table in summary.tables() {
        body.push_str("<section class=\"card\"><table>\n");
        for (number, cells) in table.iter().enumerate() {
            let cell = if number == 0 { "<th>" } else { "<td>" };
            let _ = writeln!(body, "<tr>{cell}{}", cells.iter().map(|text| escape(text)).join(cell));
        }
        body.push_str("</table></section>\n");
    }
    body.push_str("</div>\n");
    frame(&summary.title(), summary.verdict(), &summary.counts(), include_str!("page.css"), &body)
}

fn card(verdict: Verdict, heading: &str, content: &str) -> String {
    format!(
        "<section class=\"card group\"><header><span class=\"badge {verdict}\">{verdict}</span><h2>{}</h2></header>\n\
         {content}</section>\n",
        escape(&abridged(heading))
    )
}

fn describe(group: &Group, page: &Path) -> String {
    let example = &group.smallest;
    let link =
        |name: &&str| Some(format!("<a href=\"{}\">{name}</a>", address(&file_of(example, name)?, page)?));
    format!(
        "<p class=\"facts\">{}</p>\n<p>The smallest is {}: {}</p>\n<pre>{}</pre>\n\
         <dl class=\"commands\"><dt>Repeat it</dt><dd><code>{}</code></dd></dl>\n<p>{}</p>",
        runs_of(group),
        size_of(example),
        escape(&abridged(&example.sentence)),
        escape_lines(&example.evidence),
        escape(&example.repeat),
        LINKED.iter().filter_map(link).join(" · "),
    )
}

/// The link from a page to a file. It is relative, so that both can be moved together.
fn address(file: &Path, page: &Path) -> Option<String> {
    let file = file.canonicalize().ok()?;
    let folder = absolute(page).ok()?.parent()?.canonicalize().ok()?;
    let common = file.iter().zip(&folder).take_while(|(one, other)| one == other).count();
    let way: PathBuf =
        folder.iter().skip(common).map(|_| "..".as_ref()).chain(file.iter().skip(common)).collect();
    let escaped = |byte: &u8| {
        if byte.is_ascii_alphanumeric() || b"/.-_".contains(byte) {
            char::from(*byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    Some(way.as_os_str().as_encoded_bytes().iter().map(escaped).collect())
}
