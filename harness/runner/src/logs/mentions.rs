//! Finds the lines of the nodes' output that mention certain IDs.
//!
//! This reads the original output, because `nodes.log` omits lines if a node prints too much. Memory stays
//! bounded because only a few lines of each *shape* are kept. Lines have the same shape if they differ only
//! in their IDs and numbers.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use nemesis::NodeId;

use super::format::{read_line, shortened, without_cut_word, without_escapes};
use super::growth::Growth;
use super::id_matcher::IdMatcher;

/// The maximum number of distinct line shapes for one ID in one file. Any further shapes are treated as a
/// single one.
const MAX_SHAPES: usize = 24;
const MAX_LINES_PER_SHAPE: usize = 3;
/// The maximum number of bytes to quote from a line.
const MAX_TEXT: usize = 300;

/// A line that mentions an ID.
pub(crate) struct Mention {
    pub(crate) at: Duration,
    pub(crate) node: NodeId,
    /// The redacted line.
    pub(crate) text: String,
    /// The line without its ID and numbers, for grouping similar lines. It isn't redacted, so it must never
    /// be displayed.
    pub(crate) shape: String,
}

/// The lines that mention one ID. `lines` has the first and last lines of each shape in chronological order,
/// and `total` counts all matches.
#[derive(Default)]
pub(crate) struct Mentions {
    pub(crate) lines: Vec<Mention>,
    pub(crate) total: usize,
    /// True if there were too many shapes to keep a line of each.
    pub(crate) has_dropped_shapes: bool,
}

/// The output files of a run.
pub(crate) struct Output<'a> {
    pub(crate) files: &'a [Growth],
    /// The start of the history, to which all timestamps are relative.
    pub(crate) zero: Instant,
    pub(crate) conceal: &'a dyn Fn(&str) -> String,
    /// The maximum number of bytes to search in each file.
    pub(crate) max_bytes: u64,
}

impl Output<'_> {
    /// Finds the lines that mention each ID `i` during `periods[i]`. The flag is true if all output was
    /// searched.
    pub(crate) fn search(&self, matcher: &IdMatcher, periods: &[Range<Duration>]) -> (Vec<Mentions>, bool) {
        let mut found = periods.iter().map(|_| Mentions::default()).collect_vec();
        let mut is_complete = true;
        for file in self.files.iter().filter(|file| file.exists()) {
            is_complete &= self.search_file(file, matcher, periods, &mut found).is_ok();
            is_complete &= file.length() <= self.max_bytes;
        }
        for mentions in &mut found {
            mentions.lines.sort_by_key(|line| line.at);
        }
        (found, is_complete)
    }

    fn search_file(
        &self,
        file: &Growth,
        matcher: &IdMatcher,
        periods: &[Range<Duration>],
        found: &mut [Mentions],
    ) -> io::Result<()> {
        let mut reader = file.reader(0);
        // For each ID and shape, the lines with their positions in the file.
        let mut kept: BTreeMap<usize, BTreeMap<String, Vec<(u64, Mention)>>> = BTreeMap::new();
        let mut position = 0;
        let mut bytes = Vec::new();
        for (seen, end) in &file.samples {
            let at = seen.checked_duration_since(self.zero);
            while position < self.max_bytes.min(*end) {
                match read_line(&mut reader, &mut bytes)? {
                    0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    length => position += length,
                }
                let Some(at) = at else { continue };
                let line = String::from_utf8_lossy(&bytes);
                let line = without_escapes(&line);
                for (id, place) in
                    matcher.find(&line).into_iter().filter(|(id, _)| periods[*id].contains(&at))
                {
                    found[id].total += 1;
                    let shape = shape(&line, &place);
                    let shapes = kept.entry(id).or_default();
                    let has_room = shapes.len() < MAX_SHAPES || shapes.contains_key(&shape);
                    found[id].has_dropped_shapes |= !has_room;
                    let similar =
                        shapes.entry(if has_room { shape.clone() } else { String::new() }).or_default();
                    similar.truncate(MAX_LINES_PER_SHAPE - 1);
                    let text = self.quote(&line, &line[place]);
                    similar.push((position, Mention { at, node: file.node, text, shape }));
                }
            }
        }
        for (id, shapes) in kept {
            let lines = shapes.into_values().flatten().sorted_by_key(|(position, _)| *position);
            found[id].lines.extend(lines.map(|(_, line)| line));
        }
        Ok(())
    }

    /// Returns the part of a line around the ID. Redacts before truncating, so that no partial secret
    /// remains.
    fn quote(&self, line: &str, id: &str) -> String {
        let line = without_cut_word((self.conceal)(line.trim_end())).replace('\t', "    ");
        let line = history::printable(&line);
        match line.find(id) {
            Some(start) if start + id.len() > MAX_TEXT => {
                let start = line.floor_char_boundary(start.saturating_sub(MAX_TEXT / 2));
                format!("…{}", shortened(&line[start..], MAX_TEXT))
            }
            _ => shortened(&line, MAX_TEXT),
        }
    }
}

fn shape(line: &str, id: &Range<usize>) -> String {
    let is_separator = |letter: char| !letter.is_alphanumeric() && letter != '-';
    let words = line[..id.start].split(is_separator).chain(line[id.end..].split(is_separator));
    let mut words = words.filter(|word| !word.is_empty() && !word.contains(char::is_numeric));
    shortened(&words.join(" "), MAX_TEXT)
}
