//! `harness convert`: writes a history in another format.
//!
//! Op values are copied without being interpreted. The structure is still validated, so a malformed history
//! is rejected in every format.

use std::io::{self, BufWriter, Write};

use history::{History, Pairing, Plain, Reader, WriteError, Writer, printable, write_porcupine};
use report::exit::{CliError, Exit};
use report::overwrite;

use crate::args::{ConvertArgs, Target};
use crate::source::{self, Source};

/// Writes the history to standard output.
pub(crate) fn convert(args: &ConvertArgs) -> Result<Exit, CliError> {
    let source =
        Source::open(&args.file, args.format, args.semantics)?.in_unit(args.time_unit.map(Into::into));
    if overwrite::is_standard_output(&source.path) {
        return Err(source::file_error(
            &source.path,
            "standard output is redirected into this file; redirect it to a different file",
        ));
    }
    source.require_real_time("converted")?;
    let path = source.path.clone();
    let format = source.format;
    let mut reader: Reader<_, Plain> = source.reader().for_copying();
    let mut out = BufWriter::new(io::stdout().lock());
    let written = match args.to {
        Target::Jsonl => copy(&mut reader, Writer::new(Unflushed(&mut out))),
        Target::Edn => copy(&mut reader, Writer::edn(Unflushed(&mut out))),
        Target::PorcupineJson => operations(&mut reader, &mut out),
    };
    let written = written.and_then(|()| out.flush().map_err(ConvertError::Out));
    match written {
        Err(ConvertError::Read(error)) => Err(source::unreadable(&path, format, &error)),
        Err(ConvertError::Unrepresentable(why)) => Err(source::file_error(&path, why)),
        // A closed pipe (`| head`) is not an error.
        Err(ConvertError::Out(error)) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(CliError::internal(format_args!("standard output: {error}")))
        }
        _ => {
            let mut gap = None;
            if let Some(torn) = reader.torn() {
                gap =
                    Some(format!("line {} is incomplete and was skipped ({} bytes)", torn.line, torn.bytes));
            } else if reader.unended() {
                gap = Some("the last line may be cut off: if it is complete, add its newline".to_owned());
            }
            // The output doesn't show that the input was cut off, so the exit code has to.
            let exit = if gap.is_some() { Exit::Unknown } else { Exit::Valid };
            for note in source::notes(&reader).into_iter().chain(gap) {
                // Ignore errors on stderr, because the converted history has already been written.
                let _ = writeln!(io::stderr(), "harness: {}: {note}", printable(&path.display().to_string()));
            }
            Ok(exit)
        }
    }
}

/// Why the conversion stopped.
enum ConvertError {
    Read(history::ReadError),
    /// The target format can't represent one of the history's lines.
    Unrepresentable(String),
    Out(io::Error),
}

fn copy<W: Write>(
    reader: &mut Reader<impl io::BufRead, Plain>,
    mut writer: Writer<W, Plain>,
) -> Result<(), ConvertError> {
    while let Some(line) = reader.next() {
        writer.copy(line.map_err(ConvertError::Read)?, reader.take_extras()).map_err(
            |error| match error {
                WriteError::Io(error) => ConvertError::Out(error),
                other => ConvertError::Out(io::Error::other(other)),
            },
        )?;
    }
    Ok(())
}

fn operations(
    reader: &mut Reader<impl io::BufRead, Plain>,
    out: &mut impl Write,
) -> Result<(), ConvertError> {
    let mut pairing = Pairing::default();
    while let Some(line) = reader.next() {
        let mut line = line.map_err(ConvertError::Read)?;
        if reader.is_at_ambiguous_read() {
            let why = "a read of nil is ambiguous, which Porcupine's JSON cannot represent; pass --semantics \
                literal to keep such reads, or --semantics knossos to omit them";
            return Err(ConvertError::Unrepresentable(why.to_owned()));
        }
        // Porcupine's format can only store extra fields inside an op's input and output.
        let merged = reader.take_extras().merge_into(&mut line);
        merged.map_err(|why| {
            ConvertError::Unrepresentable(format!(
                "{why}, which Porcupine's JSON cannot represent; use jsonl or edn"
            ))
        })?;
        pairing.push(line);
    }
    let history: History<Plain, _> = pairing.finish();
    write_porcupine(out, &history).map_err(ConvertError::Out)
}

/// A writer that ignores `flush`. The history writer flushes after each line to survive a kill, which would
/// only slow down a conversion.
struct Unflushed<W>(W);

impl<W: Write> Write for Unflushed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
