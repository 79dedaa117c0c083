//! The assertion that fails a test if its history isn't linearizable, and saves an HTML report of the
//! violation.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::{env, thread};

use super::{CheckError, History, Model};

/// The maximum length of the test name in a report's file name, to stay within file system limits.
const MAX_NAME_LENGTH: usize = 100;

/// Asserts that some order of the operations explains all of their results.
///
/// # Panics
///
/// Panics on every [`CheckError`], including an empty history and a check that gave up. For a violation, the
/// message shows the contradiction and the path of an HTML report. See [`Model::report_dir`].
#[track_caller]
pub fn assert_linearizable<Op, Ret>(model: &Model<Op, Ret>, history: &History<Op, Ret>) {
    let violation = match model.check(history) {
        Ok(()) => return,
        Err(CheckError::NotLinearizable(violation)) => violation,
        Err(error) => panic!("{error}"),
    };
    let directory = model.report_dir.clone().unwrap_or_else(default_directory);
    match save(&directory, violation.html()) {
        Ok(path) => panic!("{violation}\nreport: {}", path.display()),
        Err(error) => panic!("{violation}\ncouldn't save the report in {}: {error}", directory.display()),
    }
}

fn default_directory() -> PathBuf {
    // Cargo doesn't pass the target directory to a running test, so look for its `CACHEDIR.TAG` above the
    // executable.
    let program = env::current_exe().unwrap_or_default();
    let target = program.ancestors().find(|directory| directory.join("CACHEDIR.TAG").is_file());
    target.map_or_else(env::temp_dir, |target| target.join("linearizability"))
}

fn save(directory: &Path, html: &str) -> io::Result<PathBuf> {
    // Name the file after the current test, which is the name that the test runner gives the thread.
    let mut name =
        thread::current().name().unwrap_or("report").replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    name.truncate(MAX_NAME_LENGTH);

    fs::create_dir_all(directory)?;
    let mut number = 1_u64;
    loop {
        // Exclusive creation gives each failure its own file, even across processes.
        let path = directory.join(format!("{name}-{number}.html"));
        match File::create_new(&path) {
            Ok(mut file) => return file.write_all(html.as_bytes()).map(|()| path),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(error),
        }
    }
}
