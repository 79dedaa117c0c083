//! Notes and caveats collected while reading a history.

use std::borrow::Cow;
use std::io::BufRead;
use std::path::Path;

use history::{Attempt, Completion, FINAL_READ, Operation, Plain, Reader, TimeUnit, printable};
use report::exit::CliError;

use super::file_error;

/// The maximum number of unknown fields to list.
const MAX_LISTED_FIELDS: usize = 8;

/// Caveats about a history's verdict, and the options that affected how its files were read.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts about a file")]
pub(crate) struct Remarks {
    /// Notes to show to the user.
    pub(crate) notes: Vec<String>,
    /// True if the meaning of any line depends on the `--semantics` flag.
    pub(crate) has_ambiguous_lines: bool,
    /// The indexes of the lines at which a read returned `nil` that may mean either no value or no response,
    /// in ascending order. The history has these reads as successful.
    pub(crate) ambiguous_reads: Vec<u64>,
    /// True if a file ends in the middle of a line, which was skipped.
    pub(crate) is_truncated: bool,
    /// True if the last line was used although it [may be incomplete](Reader::unended).
    pub(crate) is_unended: bool,
    /// True if any timestamp in the history was used.
    pub(crate) has_times: bool,
    /// True if some lines have a timestamp and others don't.
    pub(crate) lacks_some_times: bool,
    /// The reason why the timestamps may not measure elapsed time, if any.
    pub(crate) doubt: Option<&'static str>,
    /// The guessed time unit and a plausible alternative, if the guess is ambiguous.
    pub(crate) units: Option<(TimeUnit, TimeUnit)>,
    /// The modifier fields, such as `final?`, that were ignored because the model doesn't support them. Each
    /// comes with the index of the first op that has it.
    pub(crate) unread_modifiers: Vec<(String, u64)>,
    /// A value on a lock op that the model ignored, although it [may name a
    /// lock](Reader::possible_lock_name).
    pub(crate) possible_lock_name: Option<String>,
    /// The first read with a result that [no correct system returns](Reader::with_impossible_results).
    pub(crate) impossible_result: Option<Attempt<Plain, Completion>>,
}

impl Remarks {
    /// Adds the notes and caveats that `reader` collected. Fails if some ops have a key and others don't.
    pub(crate) fn add<R: BufRead, O: Operation>(
        &mut self,
        path: &Path,
        reader: &Reader<R, O>,
    ) -> Result<(), CliError> {
        self.notes.extend(remarks(path, reader)?);
        self.is_truncated |= reader.torn().is_some();
        self.is_unended |= reader.unended();
        self.has_ambiguous_lines |= reader.has_ambiguous_lines();
        self.unread_modifiers.extend(reader.unread_modifiers().map(|(name, index)| (name.to_owned(), index)));
        self.impossible_result = self.impossible_result.take().or(reader.impossible_result().cloned());
        self.possible_lock_name =
            self.possible_lock_name.take().or(reader.possible_lock_name().map(str::to_owned));
        self.has_times |= reader.has_times();
        self.lacks_some_times |= reader.lacks_some_times();
        self.doubt = self.doubt.or(reader.doubtful_times());
        self.units = self.units.or(reader.guessed_unit().zip(reader.other_unit()));
        Ok(())
    }
}

/// Returns the reader's [`notes`]. Fails if some ops have a key and others don't.
pub(crate) fn remarks<R: BufRead, O: Operation>(
    path: &Path,
    reader: &Reader<R, O>,
) -> Result<Vec<String>, CliError> {
    if let Some(mixed) = reader.mixed_keys() {
        return Err(file_error(
            path,
            format_args!(
                "line {} has a key and line {} has none: give every op a key, or none (in EDN, `:key nil` says that a \
                 pair is a value)",
                mixed.with, mixed.without
            ),
        ));
    }
    Ok(notes(reader))
}

/// Returns notes on what a reader skipped or guessed.
pub(crate) fn notes<R: BufRead, O: Operation>(reader: &Reader<R, O>) -> Vec<String> {
    let mut notes = reader.remarks();
    // Don't report the final-read marker as unknown. A model that checks every read can safely ignore it.
    let modifiers = reader.unread_modifiers().map(|(name, _)| name).filter(|name| *name != FINAL_READ);
    let unknown: Vec<Cow<'_, str>> =
        reader.unknown_fields().chain(modifiers).take(MAX_LISTED_FIELDS).map(printable).collect();
    if !unknown.is_empty() {
        notes.push(format!("unknown fields were ignored: {}", unknown.join(", ")));
    }
    notes
}
