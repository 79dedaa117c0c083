//! Writes verdicts in file formats that CI systems read.
//!
//! To add a format, add a module to this directory and an entry to `FORMATS`. Every command that uses
//! [`Output`](crate::Output) then gets a flag for the new format.

mod junit;
mod markdown;

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, value_parser};

use crate::RunVerdict;
use crate::exit::CliError;
use crate::flags::writable_file;

const FORMATS: &[Format] = &[junit::FORMAT, markdown::FORMAT];

/// A report file format.
#[derive(Debug)]
struct Format {
    /// The flag that names the file, without its dashes.
    flag: &'static str,
    help: &'static str,
    writing: Writing,
    /// Renders the contents of the file from a title and the test cases.
    render: fn(&str, &[TestCase]) -> String,
}

/// The policy for an output file that already exists.
#[derive(Debug)]
enum Writing {
    /// Append to the file.
    Append,
    /// Replace the file, but only if the harness wrote it, so that the user's own files aren't overwritten by
    /// mistake. The function receives the start of the existing file, and returns true if the harness wrote
    /// it.
    Replace(fn(&str) -> bool),
}

/// One verdict in a CI report. It can describe a run, a file, a group of runs with the same finding, or a
/// whole series of runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TestCase {
    /// The name of the thing that was tested, such as a seed or a file.
    pub name: String,
    /// The verdict. An error counts as unknown.
    pub verdict: RunVerdict,
    /// The reason for the verdict. It is usually empty for a valid case.
    pub reason: String,
    /// The duration of the test.
    pub took: Duration,
    /// The path of the HTML report that shows the evidence.
    pub page: Option<PathBuf>,
}

impl TestCase {
    /// Creates the test case of a run, named after its seed.
    pub fn from_record<Details>(record: &crate::RunRecord<Details>, took: Duration) -> TestCase {
        let name = format!("seed {}", record.seed);
        let reason = record.reason.as_deref().unwrap_or_default();
        TestCase { took, page: record.report(), ..TestCase::new(&name, record.verdict, reason) }
    }

    /// Creates a test case with a duration of zero and no HTML report.
    pub fn new(name: &str, verdict: RunVerdict, reason: &str) -> TestCase {
        TestCase {
            name: name.to_owned(),
            verdict,
            reason: reason.to_owned(),
            took: Duration::ZERO,
            page: None,
        }
    }

    /// Creates a test case for a test that ended with an error. Its verdict is unknown.
    pub fn of_error(name: &str, error: &CliError) -> TestCase {
        TestCase::new(name, RunVerdict::Unknown, error.why())
    }
}

/// The report files that were requested on the command line.
#[derive(Clone, Debug, Default)]
pub struct Reports {
    files: Vec<(&'static Format, PathBuf)>,
}

/// Returns the flag of each format, without its dashes. Each flag takes a file path.
pub fn flags() -> impl Iterator<Item = &'static str> {
    FORMATS.iter().map(|format| format.flag)
}

/// Checks the start of a file, and returns true if it is a report that the harness wrote and may overwrite.
pub(crate) fn is_ours(beginning: &str) -> bool {
    FORMATS.iter().any(|format| matches!(format.writing, Writing::Replace(is_ours) if is_ours(beginning)))
}

impl Reports {
    /// Returns each requested file, with the name of its flag.
    pub(crate) fn files(&self) -> impl Iterator<Item = (&'static str, &Path)> {
        self.files.iter().map(|(format, path)| (format.flag, path.as_path()))
    }

    /// Requests a report file, as if `--FLAG PATH` had been given.
    pub(crate) fn request(&mut self, flag: &str, path: PathBuf) {
        let format = FORMATS.iter().find(|format| format.flag == flag).expect("it is the flag of a format");
        self.files.push((format, path));
    }

    /// Checks that the files are writable, so that a bad path is reported before a long run starts.
    pub fn check(&self) -> Result<(), CliError> {
        for (format, path) in &self.files {
            match format.writing {
                Writing::Replace(_) => writable_file(&format!("--{}", format.flag), path)?,
                Writing::Append => check_append(path).map_err(|error| format.to_cli_error(path, &error))?,
            }
        }
        Ok(())
    }

    /// Writes the files.
    pub fn write(&self, title: &str, cases: &[TestCase]) -> Result<(), CliError> {
        for (format, path) in &self.files {
            let text = (format.render)(title, cases);
            let written = match format.writing {
                Writing::Replace(_) => fs::write(path, text),
                Writing::Append => append(path, &text),
            };
            written.map_err(|error| format.to_cli_error(path, &error))?;
        }
        Ok(())
    }
}

impl Format {
    fn to_cli_error(&self, path: &Path, error: &io::Error) -> CliError {
        CliError::usage(format_args!("--{} {}: {error}", self.flag, path.display()))
    }
}

fn append(path: &Path, text: &str) -> io::Result<()> {
    OpenOptions::new().create(true).append(true).open(path)?.write_all(text.as_bytes())
}

fn check_append(path: &Path) -> io::Result<()> {
    let existed = path.exists();
    append(path, "")?;
    if !existed {
        // Don't leave an empty file behind. The file is created again when there is a result to write.
        let _ = fs::remove_file(path);
    }
    Ok(())
}

impl Args for Reports {
    fn augment_args(command: Command) -> Command {
        command.args(FORMATS.iter().map(|Format { flag, help, .. }| {
            Arg::new(flag).long(flag).value_name("FILE").help(help).value_parser(value_parser!(PathBuf))
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Reports::augment_args(command)
    }
}

impl FromArgMatches for Reports {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Reports, clap::Error> {
        let given =
            |format: &'static Format| Some((format, matches.get_one::<PathBuf>(format.flag)?.clone()));
        Ok(Reports { files: FORMATS.iter().filter_map(given).collect() })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Reports::from_arg_matches(matches)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cases() -> Vec<TestCase> {
        let case = |name: &str, verdict, reason| TestCase {
            took: Duration::from_millis(1500),
            page: (name != "a|b").then(|| format!("runs/{name}/report.html").into()),
            ..TestCase::new(name, verdict, reason)
        };
        vec![
            case("seed 1", RunVerdict::Valid, ""),
            case("seed 2", RunVerdict::Invalid, "read <3> & \"4\"\u{1b}"),
            case("a|b", RunVerdict::Unknown, "no `op`\nwas answered"),
        ]
    }

    #[test]
    fn junit_has_a_case_for_each_verdict() {
        assert_eq!(
            junit::render("runs", &cases()),
            r#"<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="runs" tests="3" failures="1" errors="1">
  <testcase classname="runs" name="seed 1" time="1.500"/>
  <testcase classname="runs" name="seed 2" time="1.500">
    <failure message="read &lt;3&gt; &amp; &quot;4&quot;">page: runs/seed 2/report.html</failure>
  </testcase>
  <testcase classname="runs" name="a|b" time="1.500">
    <error message="no `op` was answered"></error>
  </testcase>
</testsuite>
"#
        );
    }

    #[test]
    fn messages_are_short_and_have_no_invisible_marks() {
        let marks = "a\u{202e}b\u{200f}c\u{200b}d\u{2028}e\u{2066}f\u{e0041}";
        let reason = format!("{marks}{}", " T1 before T2;".repeat(100_000));
        let cases =
            [TestCase { page: Some(marks.into()), ..TestCase::new(marks, RunVerdict::Invalid, &reason) }];
        for format in FORMATS {
            let text = (format.render)(marks, &cases);
            assert!(text.len() < 3000 && text.contains("characters are left out"), "{} bytes", text.len());
            assert!(text.replace('…', "").is_ascii() && text.contains(r"a\u202eb\u200fc"), "{text}");
        }
    }

    #[test]
    fn markdown_summary_escapes_text() {
        assert_eq!(
            markdown::render("runs", &cases()),
            "### runs: 1 of 3 verdicts valid\n\n| | Verdict | Reason |\n|---|---|---|\n| seed 1 | valid |  |\n\
             | seed 2 | **invalid** | read &lt;3> &amp; \"4\" ; page: runs/seed 2/report.html |\n\
             | a\\|b | unknown | no \\`op\\` was answered |\n\n"
        );
    }
}
