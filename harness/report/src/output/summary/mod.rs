//! The summary that a command prints at the end of its output to report the verdict.
//!
//! ```text
//! INVALID  stale read of k0
//!   n1 returned 105 at 5.42 s, but n2 had acknowledged a write of 228 at 5.31 s.
//! report: histories/runs/latest/report.html
//! repeat: harness run --nemesis partition --bug skip-read-quorum --seed 36374
//! ```
//!
//! A command adds its information in order of importance, and [`layout`] fits it into a few rows.
//!
//! Strings may come from the system under test, so control characters are escaped when a string is added. As
//! a result, only this module can start a new line or set a color.

mod layout;
#[cfg(test)]
mod tests;

use std::fmt::{self, Display};
use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use history::printable;

use self::layout::{Block, Screen, Section};
use crate::exit::CliError;
use crate::render::{self, abridged};
use crate::words::quote;
use crate::{Coverage, RunDirectory, RunVerdict, Synopsis};

/// The result of a command, formatted for a terminal.
///
/// A summary consists of sections, each with a verdict and a headline. A section normally takes at most 16
/// rows of 100 columns, or 10 rows if its verdict is valid. Methods that add text append it to the last
/// section.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct TerminalSummary {
    verdict: RunVerdict,
    sections: Vec<Section>,
}

impl TerminalSummary {
    /// Creates an empty summary with the given overall verdict. Start a [section](Self::section) before
    /// adding text.
    pub fn new(verdict: RunVerdict) -> TerminalSummary {
        TerminalSummary { verdict, sections: Vec::new() }
    }

    /// Starts a section, such as `VALID  no violation in 900 operations`.
    pub fn section(&mut self, verdict: RunVerdict, headline: impl Display) {
        self.sections.push(Section {
            verdict,
            badge: None,
            headline: one_line(headline),
            blocks: Vec::new(),
        });
    }

    /// Replaces the verdict label of the last section with another word, such as `fixed`. The color doesn't
    /// change.
    pub(crate) fn set_badge(&mut self, badge: &str) {
        self.sections.last_mut().expect("a summary starts with a section").badge = Some(badge.to_owned());
    }

    /// Starts a section that explains a finding, or the reason for an unknown verdict.
    pub fn finding(&mut self, verdict: RunVerdict, synopsis: &Synopsis) {
        self.section(verdict, &synopsis.headline);
        for sentence in &synopsis.sentences {
            self.sentence(sentence);
        }
        self.figure(&synopsis.figure);
        if let Some(hint) = &synopsis.hint {
            self.field("hint", hint);
        }
    }

    /// Adds an `also:` line that mentions another finding by its headline and first sentence.
    pub fn also(&mut self, synopsis: &Synopsis) {
        let sentence = synopsis.sentences.first().map_or("", String::as_str);
        self.field("also", format_args!("{}. {sentence}", synopsis.headline));
    }

    /// Adds a sentence, which is wrapped and may be shortened.
    pub fn sentence(&mut self, text: impl Display) {
        self.add(Block::Text { label: None, text: one_line(text) });
    }

    /// Adds a `label: text` line, which is wrapped and may be shortened.
    pub fn field(&mut self, label: &str, text: impl Display) {
        self.add(Block::Text { label: Some(one_line(label)), text: one_line(text) });
    }

    /// Adds preformatted lines. If the section runs out of rows, these lines are truncated to leave room for
    /// its prose.
    pub fn figure(&mut self, lines: &str) {
        let rows: Vec<String> = lines.lines().map(|line| one_line(line.replace('\t', "    "))).collect();
        if !rows.is_empty() {
            self.add(Block::Figure(rows));
        }
    }

    /// Adds the counts of failed commands and automatic restarts, if there were any.
    pub fn setbacks(&mut self, coverage: &Coverage) {
        for (label, text) in coverage.setbacks.fields() {
            self.field(label, text);
        }
    }

    /// Adds the `tested:` and `not tested:` lines.
    pub fn coverage(&mut self, coverage: &Coverage) {
        if let Some(tested) = coverage.tried() {
            self.field("tested", tested);
        }
        if let Some(untested) = coverage.not_tried() {
            self.field("not tested", untested);
        }
    }

    /// Adds a command for the user to copy. It is never wrapped or shortened.
    pub fn command(&mut self, label: &str, command: &str) {
        self.add(Block::Pointer { label: one_line(label), text: printable(command).into_owned() });
    }

    /// Adds a path. A path inside the working directory is shown as a relative path.
    pub fn path(&mut self, label: &str, path: &Path) {
        let working_directory = std::env::current_dir().unwrap_or_default();
        let relative = path.strip_prefix(working_directory).ok().filter(|rest| *rest != Path::new(""));
        self.command(label, &quote(&relative.unwrap_or(path).to_string_lossy()));
    }

    /// Adds the path of a file in a run directory or search directory. If the `latest` or `latest-search`
    /// symlink points to that directory, the path uses the symlink.
    pub fn file_of_run(&mut self, label: &str, directory: &Path, file: &str) {
        let link = link_to(directory);
        self.path(label, &link.as_deref().unwrap_or(directory).join(file));
    }

    /// Prints the summary on standard output. If `is_complete` is true, nothing is shortened.
    ///
    /// Output to a terminal is colored, unless `NO_COLOR` is set. Output to a file or pipe ends with a
    /// `verdict: …` line for scripts.
    pub fn print(&self, is_complete: bool) -> Result<(), CliError> {
        let stdout = io::stdout();
        let columns = terminal_size::terminal_size_of(&stdout).map(|(width, _)| usize::from(width.0));
        let text = self.render(Screen { is_terminal: stdout.is_terminal(), columns, is_complete });
        let mut out = anstream::AutoStream::auto(stdout.lock());
        render::ignore_closed_pipe(out.write_all(text.as_bytes()).and_then(|()| out.flush()))
    }

    fn render(&self, screen: Screen) -> String {
        let sections: Vec<String> = self.sections.iter().map(|section| section.render(screen)).collect();
        let text = sections.join("\n");
        if screen.is_terminal { text } else { format!("{text}verdict: {}\n", self.verdict) }
    }

    fn add(&mut self, block: Block) {
        self.sections.last_mut().expect("a summary starts with a section").blocks.push(block);
    }
}

/// Formats the complete summary without colors, in the same form that is written to a pipe.
impl Display for TerminalSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.render(Screen { is_terminal: false, columns: None, is_complete: true });
        write!(f, "{}", anstream::adapter::strip_str(&text))
    }
}

/// Returns the text as a single line, with control characters escaped and its length limited.
fn one_line(text: impl Display) -> String {
    printable(&abridged(&text.to_string())).into_owned()
}

/// Returns the `latest` or `latest-search` symlink if it points to `directory`.
fn link_to(directory: &Path) -> Option<PathBuf> {
    let target = directory.canonicalize().ok()?;
    // The symlinks are in the output directory, which is at most two levels above `directory`.
    let parents = directory.ancestors().skip(1).take(2);
    let mut links = parents
        .flat_map(|parent| [RunDirectory::LATEST, RunDirectory::LATEST_SEARCH].map(|name| parent.join(name)));
    links.find(|link| link.canonicalize().is_ok_and(|resolved| resolved == target))
}
