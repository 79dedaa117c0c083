//! Decides which existing files a command may replace: only those that harness wrote.
//!
//! For example, `harness check --html *.jsonl` expands so that the first history becomes the path of the HTML
//! report. That history may be the only evidence of a run, so it must not be overwritten.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::formats;

/// The marker that ends every HTML report written to a user-supplied path.
pub const PAGE: &str = "<!-- harness check -->\n";

/// A CSS fragment that identifies our HTML reports, including reports from earlier releases.
const STYLE_MARK: &str = "--culprit-fill:";

/// Whether a file may be replaced: it is empty, written by harness, or a device such as `/dev/null`.
pub fn may_replace(file: &Path) -> io::Result<bool> {
    let size = match fs::metadata(file) {
        Ok(metadata) if metadata.is_file() => metadata.len(),
        Ok(_) => return Ok(true),
        Err(error) => return Err(error),
    };
    let mut start = Vec::new();
    File::open(file)?.take(MAX_HEADER_BYTES).read_to_end(&mut start)?;
    let start = String::from_utf8_lossy(&start).into_owned();
    if start.starts_with("<!doctype html>") {
        return Ok(start.contains(STYLE_MARK) || ends_with_report_marker(file, size)?);
    }
    Ok(size == 0 || formats::is_ours(&start))
}

/// The number of bytes at the start of a file to search for our markers.
const MAX_HEADER_BYTES: u64 = 4096;

fn ends_with_report_marker(file: &Path, size: u64) -> io::Result<bool> {
    use std::io::{Seek as _, SeekFrom};
    let mut file = File::open(file)?;
    let mut end = Vec::new();
    file.seek(SeekFrom::Start(size.saturating_sub(PAGE.len() as u64)))?;
    file.read_to_end(&mut end)?;
    Ok(end == PAGE.as_bytes())
}

/// True if standard output is redirected to this input file.
pub fn is_standard_output(file: &Path) -> bool {
    let same = |one: fs::Metadata, two: fs::Metadata| {
        one.is_file() && (one.dev(), one.ino()) == (two.dev(), two.ino())
    };
    match (fs::metadata("/dev/stdout"), fs::metadata(file)) {
        (Ok(out), Ok(file)) => same(out, file),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_empty_files_and_our_own_are_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        let page = format!("<!doctype html>\n<title>x</title>{PAGE}");
        let old = "<!doctype html>\n<style>:root { --culprit-fill: red }</style>";
        let report = "<?xml version=\"1.0\"?>\n<testsuite name=\"bugs-raft\" tests=\"1\">";
        for (text, ours) in [
            ("", true),
            (&page, true),
            (old, true),
            (report, true),
            ("{\"index\":0}\n", false),
            ("<!doctype html>\n<title>my homepage</title>", false),
            ("<?xml version=\"1.0\"?>\n<testsuite name=\"mine\">", false),
        ] {
            fs::write(&file, text).unwrap();
            assert_eq!(may_replace(&file).unwrap(), ours, "{text}");
        }
        assert!(may_replace(Path::new("/dev/null")).unwrap());
    }
}
