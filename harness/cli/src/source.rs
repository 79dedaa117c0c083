//! Opens histories: a file, the directory of a run, or standard input, in any format.

mod compressed;
mod infer;
mod model;
mod options;
mod original_run;
mod remarks;
mod stored;
mod together;
mod untimed;

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use compressed::{COMPRESSIONS, Compression};
use history::{Flaw, Format, Opening, Operation, ReadError, Reader, Reading, TimeUnit, printable};
use infer::Inference;
pub(crate) use model::Model;
pub(crate) use options::{FormatArg, SemanticsArg, UnitArg};
pub(crate) use original_run::OriginalRun;
use original_run::{SMALL, read_run};
pub(crate) use remarks::{Remarks, notes};
use report::exit::CliError;
use workload::registry::{Choice, Entry};

/// A history that was opened, and read far enough to know its format and data type.
pub(crate) struct Source {
    /// The file; `-` is standard input.
    pub(crate) path: PathBuf,
    opening: Opening<Box<dyn BufRead>>,
    inference: Inference,
    /// The file format, as specified by the user or detected.
    pub(crate) format: Format,
    /// How ambiguous lines are interpreted.
    pub(crate) reading: Reading,
    /// The interpretation that the user asked for, if any.
    chosen_reading: Option<Reading>,
    /// True if a reader [keeps](Reader::keeping_nil_reads) the reads of `nil` that `reading` ignores.
    keeps_nil_reads: bool,
    /// The run that recorded the history, if any.
    pub(crate) run: Option<OriginalRun>,
    /// The unit of the timestamps, if the user specified it.
    unit: Option<TimeUnit>,
    /// Remarks collected while opening the files.
    remarks: Remarks,
    /// The eventually consistent model that [`Source::look_for_final_reads`] selected, if any.
    eventual: Option<Model>,
}

/// Finds the history file in a run directory or a Jepsen test directory.
fn history_in(directory: &Path) -> Result<PathBuf, CliError> {
    let known = [HISTORY, "history.edn", "history.txt", "jepsen.log"];
    let found = known
        .iter()
        .flat_map(|name| plain_or_compressed(name))
        .map(|name| directory.join(name))
        .find(|path| path.is_file());
    found.ok_or_else(|| {
        file_error(directory, format_args!("contains no history: none of {}", known.join(", ")))
    })
}

/// Returns a file name, and then that name with the extension of each compression format.
fn plain_or_compressed(name: &str) -> impl Iterator<Item = String> {
    let compressed = COMPRESSIONS.iter().map(move |format| format!("{name}.{}", format.extension));
    std::iter::once(name.to_owned()).chain(compressed)
}

/// Opens a file, and decompresses it if necessary.
fn open_file(path: &Path) -> io::Result<Box<dyn BufRead>> {
    const BUFFER: usize = 64 << 10;
    let mut file = BufReader::with_capacity(BUFFER, File::open(path)?);
    // Only decompress regular files. The decompressor needs the file reopened from the start, which doesn't
    // work for a pipe.
    match Compression::detect(file.fill_buf()?) {
        Some(format) if path.is_file() => {
            Ok(Box::new(BufReader::with_capacity(BUFFER, format.open(File::open(path)?)?)))
        }
        _ => Ok(Box::new(file)),
    }
}

/// Returns the eventually consistent model for a Maelstrom history, if its workload has one. The workload's
/// name comes from the path, `store/WORKLOAD/TIME/`, because Maelstrom's `history.txt` doesn't mark final
/// reads.
fn eventual_in_maelstrom(history: &Path) -> Option<&'static str> {
    let path = history.canonicalize().ok().filter(|path| path.with_file_name("results.edn").exists())?;
    match path.ancestors().nth(2)?.file_name()?.to_str()? {
        "g-counter" | "pn-counter" => Some("eventual-counter"),
        "g-set" => Some("eventual-set"),
        _ => None,
    }
}

/// Returns advice if a file's first bytes show an unsupported format or encoding.
fn conversion_hint(start: &[u8]) -> Option<&'static str> {
    match start {
        _ if Compression::detect(start).is_some() => Some(
            "is compressed: pass the name of the file, or decompress it first, for example with `gunzip -c`",
        ),
        [b'P', b'K', 3, 4, ..] => {
            Some("is a zip archive (or a spreadsheet), not text: write one JSON object per line instead")
        }
        [0xFF, 0xFE, 0, 0, ..]
        | [0, 0, 0xFE, 0xFF, ..]
        | [1..=0x7F, 0, 0, 0, ..]
        | [0, 0, 0, 1..=0x7F, ..] => Some("is in UTF-32: save it as UTF-8"),
        [1..=0x7F, 0, ..] | [0, 1..=0x7F, ..] => {
            Some("is in UTF-16 without a byte-order mark: save it as UTF-8")
        }
        _ if is_for_porcupine(start) => Some(
            "is JSON for Porcupine, which is not supported because only its Go model knows what `Input` and `Output` \
             mean: write one JSON line for each call and each return, with the fields in docs/testing/histories.md",
        ),
        _ => None,
    }
}

fn is_for_porcupine(start: &[u8]) -> bool {
    let text = String::from_utf8_lossy(start);
    let first_op = text.trim_start().strip_prefix('[').and_then(|ops| ops.trim_start().strip_prefix('{'));
    first_op.is_some_and(|op| op.trim_start().starts_with(r#""ClientId""#) && !op.contains(r#""process""#))
}

impl Source {
    /// Opens a file, the history in a directory, or standard input for `-`.
    pub(crate) fn open(path: &Path, format: FormatArg, reading: SemanticsArg) -> Result<Source, CliError> {
        let directory = path.is_dir();
        let path = if directory { history_in(path)? } else { path.to_owned() };
        let recorded = plain_or_compressed(HISTORY).any(|name| path.ends_with(name)) || path.ends_with(SMALL);
        let run = if recorded { read_run(&path, directory)? } else { None };
        let from: Box<dyn BufRead> = if path == Path::new("-") {
            Box::new(BufReader::new(io::stdin()))
        } else {
            open_file(&path).map_err(|error| file_error(&path, error))?
        };
        Source::from_lines(from, path, format, reading, run)
    }

    fn from_lines(
        mut from: Box<dyn BufRead>,
        path: PathBuf,
        format: FormatArg,
        reading: SemanticsArg,
        run: Option<OriginalRun>,
    ) -> Result<Source, CliError> {
        let hint = conversion_hint(from.fill_buf().map_err(|error| file_error(&path, error))?);
        if let Some(hint) = hint {
            return Err(file_error(&path, hint));
        }
        let mut inference = Inference::default();
        let opening = Opening::read_until(from, format.chosen(), |line| inference.observe(line));
        let opening = opening.map_err(|error| file_error(&path, error))?;
        let format = match (opening.format(), opening.begins()) {
            (Some(format), _) => format,
            // An empty file is an empty history in any format.
            (None, None) => Format::JsonLines,
            // Use JSON Lines as a placeholder, because `Format` has no variant for this untimed format.
            // `format_name` returns the real name.
            (None, _) if opening.untimed().is_some() => Format::JsonLines,
            (None, Some(begins)) => {
                let known = FormatArg::names();
                let why = format_args!(
                    "begins with `{begins}`, which matches no known format ({known}); to record a history, \
                     write one JSON object per line, with the fields in docs/testing/histories.md"
                );
                return Err(file_error(&path, why));
            }
        };
        let usual = opening.reading().unwrap_or(format.reading());
        let chosen_reading = reading.chosen();
        Ok(Source {
            path,
            opening,
            inference,
            format,
            reading: chosen_reading.unwrap_or(usual),
            chosen_reading,
            keeps_nil_reads: chosen_reading.is_none(),
            run,
            unit: None,
            remarks: Remarks::default(),
            eventual: None,
        })
    }

    /// Sets the unit of the file's timestamps. `None` lets the reader determine it.
    #[must_use]
    pub(crate) fn in_unit(self, unit: Option<TimeUnit>) -> Source {
        Source { unit, ..self }
    }

    /// Keeps every read of `nil`, even if the user asked to ignore such reads.
    #[must_use]
    pub(crate) fn keeping_nil_reads(self) -> Source {
        Source { keeps_nil_reads: true, ..self }
    }

    /// True if a read of `nil` is ambiguous in this format, and the user hasn't said what it means.
    pub(crate) fn has_ambiguous_nil(&self) -> bool {
        self.chosen_reading.is_none() && self.reading == Reading::Knossos
    }

    /// Selects an eventually consistent model for a set or counter history that has final reads, or that
    /// comes from an eventually consistent Maelstrom workload. This may read the whole file. Does nothing if
    /// the history has a run record.
    pub(crate) fn look_for_final_reads(&mut self) -> Result<(), CliError> {
        if self.run.is_some() {
            return Ok(());
        }
        let (model, why) = match (eventual_in_maelstrom(&self.path), self.inference.eventual_model()) {
            (Some(model), _) if self.format != Format::JsonLines => {
                (model, "Maelstrom requires only convergence")
            }
            (_, Some(model))
                if self.opening.has_final_reads().map_err(|error| file_error(&self.path, error))? =>
            {
                (model, "it has final reads")
            }
            _ => return Ok(()),
        };
        self.eventual = Some(Model::workload(model));
        let strict = model.trim_start_matches("eventual-");
        let note = format!(
            "{why}, so only the final reads must be up to date; use --model {strict} to check all reads"
        );
        self.remarks.notes.push(note);
        Ok(())
    }

    /// Returns the model to check the history against. Unless the user has `chosen` one, the model comes from
    /// the run's workload, or is inferred from the ops.
    pub(crate) fn model(&self, chosen: Option<Model>) -> Result<Model, CliError> {
        if let Some(model) = chosen {
            if model != Model::Transactions {
                self.require_real_time(&format!("checked as {model}"))?;
            }
            return Ok(model);
        }
        if self.is_untimed() {
            return Ok(Model::Transactions);
        }
        // Prefer the model of the recorded workload to inference, because several data types share the same
        // ops.
        let recorded = self.run.as_ref().and_then(|run| run.model);
        if let Some(model) = recorded.or(self.eventual) {
            return Ok(model);
        }
        self.inference.model().map_err(|why| file_error(&self.path, why))
    }

    /// Returns `workload` configured with the flags of the run that recorded the history.
    pub(crate) fn as_recorded(&self, workload: &'static Entry) -> Choice {
        let names = self.run.as_ref().map_or(&[][..], |run| &run.workload_flags);
        let flags =
            workload.flags().iter().filter_map(|flag| names.iter().find_map(|name| flag.recorded(name)));
        Choice::new(workload).with_flags(flags)
    }

    /// Returns the remarks collected while opening the files.
    pub(crate) fn remarks(&self) -> Remarks {
        self.remarks.clone()
    }

    /// Reads the whole history with ops of type `O`, as the format's own checker would. In EDN, that ignores
    /// reads of `nil`, so use the result only to compare checkers.
    #[cfg(feature = "full")]
    fn read<O: Operation>(mut self, model: Model) -> Result<history::History<O, O::Ret>, CliError> {
        self.keeps_nil_reads = false;
        let (path, format) = (self.path.clone(), self.format);
        self.reader()
            .ahead()
            .read_all()
            .map_err(|error| unsupported_ops(&path, format, model.name(), None, &error))
    }

    /// Returns a reader that parses the history line by line, with ops of type `O`.
    pub(crate) fn reader<O: Operation>(self) -> Reader<impl BufRead, O> {
        let mut reader = self.opening.into_reader(self.format);
        if let Some(reading) = self.chosen_reading {
            reader = reader.by(reading);
        }
        if self.keeps_nil_reads {
            reader = reader.keeping_nil_reads();
        }
        if let Some(unit) = self.unit { reader.in_unit(unit) } else { reader }
    }
}

/// The name of the history file in a run directory.
const HISTORY: &str = "history.jsonl";

/// The error for a history that cannot be parsed.
pub(crate) fn unreadable(path: &Path, format: Format, error: &ReadError) -> CliError {
    file_error(path, format_args!("as {format}: {error}"))
}

/// Builds the error for ops that don't fit the model, and says how the model was chosen.
pub(crate) fn unsupported_ops(
    path: &Path,
    format: Format,
    model: &str,
    chosen: Option<Model>,
    error: &ReadError,
) -> CliError {
    // Only name the chosen model if it is a data type. Other workloads get the general hint.
    let chosen = chosen.filter(|model| model.data_type().is_some());
    match (&error.what, chosen) {
        (Flaw::Unreadable(_), Some(chosen)) => {
            file_error(path, format_args!("as {format} for the model {chosen}: {error}"))
        }
        (Flaw::Unreadable(_), None) => file_error(
            path,
            format_args!(
                "as {format}: {error} (its first ops match the model {model}; use --model to choose another)"
            ),
        ),
        _ => unreadable(path, format, error),
    }
}

/// Builds an error about a file. Escapes control characters, because file names and contents are untrusted.
pub(crate) fn file_error(path: &Path, why: impl Display) -> CliError {
    CliError::usage(printable(&format!("{}: {why}", path.display())))
}

/// Reads a history file for `harness bench checker`. Returns `None` if its data type has no benchmark.
#[cfg(feature = "full")]
pub(crate) fn read_for_benchmark(path: &Path) -> Result<Option<bench::TypedHistory>, CliError> {
    use bench::TypedHistory;

    let source = Source::open(path, FormatArg::Auto, SemanticsArg::Auto)?;
    let model = source.model(None)?;
    Ok(match model.name() {
        "kv" => Some(TypedHistory::Kv(source.read(model)?)),
        "lock" | "lease" | "mutex" => Some(TypedHistory::Mutex(source.read(model)?)),
        "transactions" | "set" | "eventual-set" | "counter" | "eventual-counter" | "unique-ids" | "bank" => {
            None
        }
        _ => Some(TypedHistory::CasRegister(source.read(model)?)),
    })
}
