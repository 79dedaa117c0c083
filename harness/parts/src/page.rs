//! The merged results as a page for a browser.

use std::fmt::Write as _;
use std::path::{Path, PathBuf, absolute};

use itertools::Itertools as _;
use terminal::build_server::in_xml as text;
use terminal::overwrite::PAGE;
use terminal::render::abridged;

use crate::summary::Summary;

/// The files of a case that the page links to.
const LINKED: [&str; 5] = ["report.html", "small-trace.txt", "replay.json", "script.txt", "history.jsonl"];

/// The page that is saved at `path`.
pub(crate) fn page(summary: &Summary, path: &Path) -> String {
    let (verdict, title) = (summary.verdict(), text(&summary.title()));
    let mut out = format!(
        "{}<title>{verdict}: {title}</title>\n<header><b class=\"{verdict}\">{verdict}</b><h1>{}</h1></header>\n\
         <p class=\"soft\"><code>{title}</code><br>{}</p>\n",
        include_str!("page.html"),
        summary.totals(),
        text(&summary.facts()),
    );
    if !summary.doubts.is_empty() {
        let doubts = summary.doubts.iter().map(|doubt| text(doubt)).join("<li>");
        let _ = writeln!(
            out,
            "<section><header><b>unknown</b><h2>The search is not complete</h2></header><ul><li>{doubts}</ul></section>"
        );
    }
    for (verdict, reason, finding) in summary.findings() {
        let case = &finding.smallest;
        let link =
            |name: &&str| Some(format!("<a href=\"{}\">{name}</a>", address(&case.file(name)?, path)?));
        let _ = writeln!(
            out,
            "<section><header><b class=\"{verdict}\">{verdict}</b><h2>{}</h2></header>\n<p class=\"soft\">{}</p>\n\
             <p>The smallest is {}: {}</p>\n<pre>{}</pre>\n<p>Repeat it: <code>{}</code></p>\n<p>{}</p></section>",
            text(&abridged(reason)),
            finding.runs(),
            case.size(),
            text(&abridged(&case.sentence)),
            case.evidence.lines().map(text).join("\n"),
            text(&case.repeat),
            LINKED.iter().filter_map(link).join(" · "),
        );
    }
    out.push_str("<div class=\"coverage\">\n");
    for table in summary.coverage() {
        let row = |(number, cells): (usize, &[String; 3])| {
            let cell = if number == 0 { "<th>" } else { "<td>" };
            format!("<tr>{cell}{}", cells.iter().map(|content| text(content)).join(cell))
        };
        let _ = writeln!(
            out,
            "<section><table>{}</table></section>",
            table.iter().enumerate().map(row).join("\n")
        );
    }
    out + "</div>\n</html>\n" + PAGE
}

/// The link from a page to a file. It is relative, so that both can be moved together.
fn address(file: &Path, page: &Path) -> Option<String> {
    let (file, folder) = (file.canonicalize().ok()?, absolute(page).ok()?.parent()?.canonicalize().ok()?);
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
