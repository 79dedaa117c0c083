//! Merges the files recorded by several clients of one run, in timestamp order.

use std::collections::{BTreeMap, HashMap};
use std::io::Cursor;
use std::path::PathBuf;

use history::{Kind, Line, Plain, Process, TimeUnit, Writer, printable};
use report::exit::CliError;

use super::{FormatArg, Remarks, SemanticsArg, Source, file_error, unreadable};

/// A client, identified by its file index and process number.
type Client = (usize, Process);

/// The fields that determine a line's position in the merged history.
struct Entry {
    time: u64,
    /// The client that recorded the line, or `None` for a nemesis line.
    client: Option<Client>,
    begins: bool,
    /// True if the line completes an op with `ok` or `fail`.
    completes: bool,
}

impl Entry {
    fn new(file: usize, line: &Line<Plain, history::Completion>) -> Entry {
        match line {
            Line::Client(seen) => Entry {
                time: seen.time,
                client: Some((file, seen.process)),
                begins: matches!(seen.kind, Kind::Invoke(_)),
                completes: matches!(seen.kind, Kind::Ok(_) | Kind::Fail(_)),
            },
            Line::Nemesis(op) => Entry { time: op.time, client: None, begins: true, completes: false },
        }
    }
}

impl Source {
    /// Opens several clients' files as one history. Renumbers the clients if two files use the same process
    /// number.
    pub(crate) fn together(
        paths: &[PathBuf],
        format: FormatArg,
        semantics: SemanticsArg,
        unit: Option<TimeUnit>,
    ) -> Result<Source, CliError> {
        let (mut lines, mut entries) = (Vec::new(), Vec::new());
        let mut remarks = Remarks::default();
        let mut guessed: Option<(_, &PathBuf)> = None;
        for (file, path) in paths.iter().enumerate() {
            // Leave it to the reader of the merged history to interpret the reads of `nil`.
            let source = Source::open(path, format, semantics)?.in_unit(unit).keeping_nil_reads();
            source.require_real_time("joined with other files")?;
            let format = source.format;
            let mut reader = source.reader::<Plain>().in_any_order().for_copying().ahead();
            while let Some(line) = reader.next() {
                let line = line.map_err(|error| unreadable(path, format, &error))?;
                entries.push(Entry::new(file, &line));
                lines.push(Some((line, reader.take_extras())));
            }
            let earlier = remarks.notes.len();
            remarks.add(path, &reader)?;
            for note in &mut remarks.notes[earlier..] {
                *note = format!("{}: {note}", printable(&path.display().to_string()));
            }
            if let Some(unit) = reader.guessed_unit() {
                // If ops seem to take no time in only some files, those files probably use a different unit.
                let unit = (unit, reader.doubtful_times().is_some());
                let (first, other) = *guessed.get_or_insert((unit, path));
                if first != unit {
                    let why = format_args!(
                        "its timestamps seem to use a different unit than those in {}: specify the unit \
                         with --time-unit",
                        other.display()
                    );
                    return Err(file_error(path, why));
                }
            }
        }
        let names = names(&entries);
        let joined = PathBuf::from(itertools::join(paths.iter().map(|path| path.display()), " "));
        let mut writer = Writer::new(Vec::new());
        for number in order(&entries) {
            let Some((mut line, extras)) = lines[number].take() else { continue };
            if let (Line::Client(seen), Some(client)) = (&mut line, entries[number].client) {
                seen.process = names[&client];
            }
            writer.copy(line, extras).map_err(|error| file_error(&joined, error))?;
        }
        let from = Box::new(Cursor::new(writer.into_inner()));
        let source = Source::from_lines(from, joined, FormatArg::Jsonl, semantics, None)?;
        remarks.notes.push("line numbers refer to all files merged in timestamp order".to_owned());
        // Discard the per-file warning about implausibly short ops (`doubt`), because durations must be
        // judged on the merged history.
        let remarks = Remarks { doubt: None, ..remarks };
        let unit = unit.and(Some(TimeUnit::Nanoseconds));
        Ok(Source { unit, remarks, ..source })
    }
}

/// Returns the indexes of `entries`, sorted by timestamp.
///
/// Among lines with equal timestamps, invocations come first, and `ok` and `fail` completions come last, so
/// that the ops overlap. However, a completion always stays before the same client's next invocation.
///
/// If two clients each complete an op and invoke another at the same timestamp, several orders are possible.
/// The caller must make sure that a violation doesn't depend on the chosen order.
fn order(entries: &[Entry]) -> Vec<usize> {
    let mut turns: Vec<u32> = Vec::with_capacity(entries.len());
    // For each client, the index of its latest line, and the number of ops that it has invoked since its
    // first line with that timestamp.
    let mut last: HashMap<Client, (usize, u32)> = HashMap::new();
    for (number, Entry { time, client, begins, completes }) in entries.iter().enumerate() {
        let before = client.and_then(|client| last.get(&client).copied());
        let before = before.filter(|(before, _)| entries[*before].time == *time);
        let round = before.map_or(0, |(_, round)| round + u32::from(*begins));
        if let Some((before, _)) = before.filter(|_| *begins) {
            turns[before] = 2 * round - 1;
        }
        // Among equal timestamps, put `ok` and `fail` last. Put `info` as early as possible, because it
        // releases its client's locks and adds no ordering constraint.
        turns.push(if *completes { u32::MAX } else { 2 * round });
        last.extend(client.map(|client| (client, (number, round))));
    }
    let mut order: Vec<usize> = (0..entries.len()).collect();
    order.sort_by_key(|number| (entries[*number].time, turns[*number]));
    order
}

/// Assigns process numbers. Keeps the original numbers unless any of them collide.
fn names(entries: &[Entry]) -> BTreeMap<Client, Process> {
    let clients = entries.iter().filter_map(|entry| entry.client);
    let mut names: BTreeMap<Client, Process> = clients.map(|client| (client, client.1)).collect();
    let mut used: Vec<Process> = names.values().copied().collect();
    used.sort_unstable();
    if used.windows(2).any(|pair| pair[0] == pair[1]) {
        names.values_mut().zip(0..).for_each(|(name, number)| *name = Process(number));
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ops_with_equal_timestamps_overlap() {
        let entry = |time, client, begins| Entry {
            time,
            client: Some((client, Process(0))),
            begins,
            completes: !begins,
        };
        // At time 5, the first client completes an op and invokes another, and the second runs a whole op.
        let first = [entry(1, 0, true), entry(5, 0, false), entry(5, 0, true), entry(9, 0, false)];
        let second = [entry(5, 1, true), entry(5, 1, false)];
        let all: Vec<Entry> = first.into_iter().chain(second).collect();
        assert_eq!(order(&all), [0, 4, 1, 2, 5, 3]);
        assert_eq!(names(&all).into_values().collect::<Vec<_>>(), [Process(0), Process(1)]);
        assert_eq!(names(&all[4..]).into_values().collect::<Vec<_>>(), [Process(0)]);
    }
}
