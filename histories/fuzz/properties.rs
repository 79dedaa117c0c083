//! Properties that hold for every input of a reader. Used by the fuzz targets, and by `checker/tests`,
//! which replays their corpora on stable Rust.

use history::{Format, MutexOp, Opening, Operation, Plain, ReadError, Reader, Reading, Txn, Writer};

/// Reads `bytes` as a history and panics if a property is violated. Detects the format if `format` is `None`.
pub(crate) fn check(format: Option<Format>, bytes: &[u8]) {
    match format {
        Some(format) => check_format(format, bytes),
        None => check_detected(bytes),
    }
}

fn check_detected(bytes: &[u8]) {
    let opening = Opening::read(bytes, None).expect("bytes in memory can be read");
    let format = opening.format();
    let first_f = opening.first_f().map(str::to_owned);
    check_untimed(bytes);
    let Some(format) = format else { return };
    let ahead: Vec<_> = opening.into_reader::<Plain>(format).ahead().collect();
    let straight: Vec<_> = Reader::<_, Plain>::with_format(format, bytes).collect();
    // Format detection and read-ahead must yield the same lines as a plain reader.
    assert_eq!(format!("{ahead:?}"), format!("{straight:?}"));
    assert!(first_f.is_none() || !straight.is_empty());
    check_format(format, bytes);
}

/// Checks that all transactions are concurrent if the file has no real-time order.
fn check_untimed(bytes: &[u8]) {
    let opening = Opening::read(bytes, None).expect("bytes in memory can be read");
    let history = match (opening.untimed(), opening.format()) {
        (None, _) => return,
        (Some(_), None) => opening.read_steps(),
        (Some(_), Some(format)) => opening.into_reader::<Txn>(format).read_completions(),
    };
    let attempts = history.map_or_default(|history| history.attempts);
    let last = attempts.last().map(|attempt| attempt.invoked);
    assert!(attempts.iter().all(|attempt| attempt.completed > last));
}

/// Checks that reading does not panic, that errors have valid positions, and that the parsed lines can be
/// exported.
fn check_format(format: Format, bytes: &[u8]) {
    for reading in [Reading::Literal, Reading::Knossos] {
        check_positions::<Plain>(format, reading, bytes);
        check_positions::<MutexOp>(format, reading, bytes);
        check_positions::<Txn>(format, reading, bytes);
        check_exports(format, reading, bytes);
    }
}

fn check_positions<O: Operation>(format: Format, reading: Reading, bytes: &[u8]) {
    let decoded = decode(bytes);
    let mut reader = Reader::<_, O>::with_format(format, bytes).by(reading);
    for line in reader.by_ref() {
        let Err(ReadError { line, column, what }) = line else { continue };
        let text = decoded.split(|&byte| byte == b'\n').zip(1..).find(|(_, number)| *number == line);
        let (text, _) = text.unwrap_or_else(|| panic!("line {line} is not there: {what}"));
        assert!(
            column.is_none_or(|column| column >= 1 && column <= text.len() as u64 + 1),
            "{line}:{column:?} {what}"
        );
        assert!(
            what.to_string().len() < 1_000 + text.len() * 8,
            "the length of an error is bounded by that of its line"
        );
    }
    if let Some(torn) = reader.torn() {
        assert!(torn.bytes <= decoded.len() && torn.line >= 1);
    }
}

/// Returns the text that positions refer to: UTF-8 with LF line endings and no byte-order mark.
fn decode(bytes: &[u8]) -> Vec<u8> {
    let utf8 = match bytes {
        [0xFF, 0xFE, ..] => String::from_utf16le_lossy(bytes).into_bytes(),
        [0xFE, 0xFF, ..] => String::from_utf16be_lossy(bytes).into_bytes(),
        _ => bytes.to_vec(),
    };
    let mut decoded = Vec::new();
    let mut previous = 0;
    for &byte in utf8.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&utf8) {
        match (previous, byte) {
            (b'\r', b'\n') => {}
            (_, b'\r') => decoded.push(b'\n'),
            _ => decoded.push(byte),
        }
        previous = byte;
    }
    decoded
}

/// Checks that exporting as JSON lines or EDN, then reading the export, preserves the number of lines.
fn check_exports(format: Format, reading: Reading, bytes: &[u8]) {
    let (mut ours, mut edn) = (Writer::<_, Plain>::new(Vec::new()), Writer::<_, Plain>::edn(Vec::new()));
    let mut lines = 0;
    for line in Reader::<_, Plain>::with_format(format, bytes).by(reading).map_while(Result::ok) {
        ours.line(line.clone()).expect("the writer accepts every line that a reader returns");
        edn.line(line).expect("the writer accepts every line that a reader returns");
        lines += 1;
    }
    for (format, written) in [(Format::JsonLines, ours.into_inner()), (Format::JepsenEdn, edn.into_inner())] {
        let read = Reader::<_, Plain>::with_format(format, written.as_slice()).collect::<Result<Vec<_>, _>>();
        assert_eq!(read.map(|read| read.len()).map_err(|error| error.to_string()), Ok(lines));
    }
}
