//! Decides which existing files a command may replace: only those that harness wrote.
//!
//! With `harness check --html *.jsonl`, the shell passes the first history as the page. That file may be the
//! only evidence of a run, so it must not be replaced.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::formats;

/// The last line of every page that a flag can name.
pub const PAGE: &str = "<!-- harness check -->\n";

/// A part of the style of all pages, also of those of earlier releases.
const STYLE_MARK: &str = "--culprit-fill:";

/// Whether a file may be replaced: it is empty, written by harness, or a device such as `/dev/null`.
pub fn may_replace(file: &Path) -> io::Result<bool> {
    let size = match fs::metadata(file) {
        Ok(metadata) if metadata.is_file() => metadata.len(),
        Ok(_) => return Ok(true),
        Err(error) => return Err(error),
    };
    let mut start = Vec::new();
    File::open(file)?.take(START).read_to_end(&mut start)?;
    let start = String::from_utf8_lossy(&start).into_owned();
    if start.starts_with("<!doctype html>") {
        return Ok(start.contains(STYLE_MARK) || ends_as_page(file, size)?);
    }
    Ok(size == 0 || formats::is_ours(&start))
}

/// How many bytes of a file are searched for the marks of harness.
const START: u64 = 4096;

fn ends_as_page(file: &Path, size: u64) -> io::Result<bool> {
    use std::io::{Seek as _, SeekFrom};
    let mut file = File::open(file)?;
    let mut end = Vec::new();
    file.seek(SeekFrom::Start(size.saturating_sub(PAGE.len() as u64)))?;
    file.read_to_end(&mut end)?;
    Ok(end == PAGE.as_bytes())
}

/// Whether standard output is redirected into this file, which is still to be read.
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
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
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
