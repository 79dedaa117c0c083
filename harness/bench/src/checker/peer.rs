//! Compares our checker with an external checker, the *peer*.
//!
//! The peer can be any program. It is called as
//!
//! ```text
//! PEER MODEL HISTORY.jsonl HISTORY.json
//! ```
//!
//! where both files hold the same history, the first as JSON lines, the second as Porcupine's operations. It
//! must print one JSON object on standard output and exit with 0:
//!
//! ```text
//! {"verdict": "valid", "ms": 1.25}
//! ```
//!
//! The verdict is `valid`, `invalid` or `unknown`. `ms` is the check time as measured by the peer. Like ours,
//! it excludes parsing. The two checkers run alternately, and the report shows the median time ratio of
//! adjacent runs.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::str::FromStr;
use std::thread;
use std::time::{Duration, Instant};

use report::RunVerdict;
use report::exit::CliError;
use runner::results::figures::median;
use serde::Deserialize;

use super::measure::{Options, TimedCheck};
use super::typed_history::TypedHistory;

/// An external checker to compare with, parsed from `--against NAME=BINARY`.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(crate) name: String,
    pub(crate) program: PathBuf,
}

impl FromStr for Peer {
    type Err = String;

    fn from_str(text: &str) -> Result<Peer, String> {
        match text.split_once('=') {
            Some((name, program)) if !name.is_empty() && !program.is_empty() => {
                Ok(Peer { name: name.to_owned(), program: program.into() })
            }
            _ => Err("expected NAME=BINARY".to_owned()),
        }
    }
}

/// The JSON result that the external checker prints for one history.
#[derive(Clone, PartialEq, Debug, Deserialize)]
struct PeerResult {
    verdict: RunVerdict,
    ms: f64,
}

/// The verdicts and times of our checker and the external checker for one history.
#[derive(Clone, Debug)]
pub(super) struct Compared {
    pub(crate) ours: RunVerdict,
    pub(crate) theirs: RunVerdict,
    pub(crate) our_ms: f64,
    pub(crate) peer_ms: f64,
    /// The external checker's time divided by ours, as the median over all runs.
    pub(crate) ratio: f64,
}

/// The input files for the external checker: the same history as JSON Lines and in Porcupine's format.
#[derive(Debug)]
pub(super) struct Files {
    lines: PathBuf,
    operations: PathBuf,
    dir: PathBuf,
}

impl Files {
    pub(super) fn write(history: &TypedHistory, dir: &Path) -> io::Result<Files> {
        let files = Files {
            lines: dir.join("history.jsonl"),
            operations: dir.join("history.json"),
            dir: dir.to_owned(),
        };
        history.write_lines(File::create(&files.lines)?)?;
        history.write_operations(File::create(&files.operations)?)?;
        Ok(files)
    }
}

/// The maximum number of bytes read from the peer's output.
const MAX_OUTPUT_BYTES: u64 = 1 << 16;

impl Peer {
    /// Checks that the program exists.
    pub(super) fn check_exists(&self) -> Result<(), CliError> {
        match fs::metadata(&self.program) {
            Ok(file) if file.is_file() => Ok(()),
            Ok(_) => Err(CliError::usage(format_args!("--against {self}: not a file"))),
            Err(error) => Err(CliError::usage(format_args!("--against {self}: {error}"))),
        }
    }

    /// Runs both checkers on a history in alternating order: ours, theirs, theirs, ours, and so on.
    pub(super) fn compare(
        &self,
        history: &TypedHistory,
        files: &Files,
        options: &Options,
    ) -> Result<Compared, String> {
        let one = Options { runs: 1, ..options.bare() };
        let (mut ours, mut theirs): (Vec<TimedCheck>, Vec<PeerResult>) = (Vec::new(), Vec::new());
        for turn in 0..options.runs {
            if turn % 2 == 0 {
                ours.push(TimedCheck::measure(history, &one));
                theirs.push(self.ask(history, files, options.budget.time)?);
            } else {
                theirs.push(self.ask(history, files, options.budget.time)?);
                ours.push(TimedCheck::measure(history, &one));
            }
            if theirs.last().is_some_and(|response| response.verdict == RunVerdict::Unknown) {
                break;
            }
        }
        let of = |figure: &dyn Fn(&TimedCheck, &PeerResult) -> f64| {
            let figures: Vec<f64> = ours.iter().zip(&theirs).map(|(our, their)| figure(our, their)).collect();
            median(figures).expect("at least one run")
        };
        Ok(Compared {
            our_ms: of(&|our, _| our.ms),
            peer_ms: of(&|_, their| their.ms),
            ratio: of(&|our, their| their.ms / our.ms),
            ours: RunVerdict::from(&ours.last().expect("at least one run").verdict),
            theirs: theirs.pop().expect("at least one run").verdict,
        })
    }

    /// Runs the external checker once. If it exceeds `timeout`, kills it and returns an unknown verdict.
    fn ask(&self, history: &TypedHistory, files: &Files, timeout: Duration) -> Result<PeerResult, String> {
        let describe = |error: io::Error| format!("{}: {error}", self.name);
        let mut out = File::options()
            .create(true)
            .truncate(true)
            .read(true)
            .write(true)
            .open(files.dir.join("answer"))
            .map_err(describe)?;
        let started = Instant::now();
        let mut child = Command::new(&self.program)
            .arg(history.model())
            .args([&files.lines, &files.operations])
            .stdin(Stdio::null())
            .stdout(out.try_clone().map_err(describe)?)
            .spawn()
            .map_err(describe)?;
        let status = loop {
            if let Some(status) = child.try_wait().map_err(describe)? {
                break status;
            }
            if started.elapsed() > timeout {
                child.kill().and_then(|()| child.wait()).map_err(describe)?;
                return Ok(PeerResult {
                    verdict: RunVerdict::Unknown,
                    ms: super::measure::milliseconds(started.elapsed()),
                });
            }
            thread::sleep(Duration::from_millis(1));
        };
        if !status.success() {
            return Err(format!("{} ended with {status}", self.name));
        }
        let mut text = String::new();
        out.rewind().and_then(|()| out.take(MAX_OUTPUT_BYTES).read_to_string(&mut text)).map_err(describe)?;
        self.parse(&text)
    }

    fn parse(&self, text: &str) -> Result<PeerResult, String> {
        let sane = |response: &PeerResult| response.ms.is_finite() && response.ms >= 0.0;
        let response = serde_json::from_str(text).ok();
        response.filter(sane).ok_or_else(|| {
            let begins: String = text.trim().chars().take(80).collect();
            format!(
                "{} printed `{begins}`, which is not a result such as {{\"verdict\": \"valid\", \"ms\": 1.25}}",
                self.name
            )
        })
    }
}

impl std::fmt::Display for Peer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}={}", self.name, self.program.display())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answer_has_a_verdict_and_a_time() {
        let peer: Peer = "other=/bin/other".parse().expect("a valid peer");
        let good = peer.parse("{\"verdict\": \"invalid\", \"ms\": 2, \"more\": true}\n");
        assert_eq!(good, Ok(PeerResult { verdict: RunVerdict::Invalid, ms: 2.0 }));
        for wrong in [
            "",
            "yes",
            "{\"verdict\":\"valid\"}",
            "{\"verdict\":\"ok\",\"ms\":1}",
            "{\"verdict\":\"valid\",\"ms\":-1}",
        ] {
            let why = peer.parse(wrong).expect_err("an invalid answer");
            assert!(why.starts_with("other printed"), "{why}");
        }
    }

    #[test]
    fn peer_needs_a_name_and_a_program() {
        for wrong in ["porcupine", "=x", "x="] {
            assert!(wrong.parse::<Peer>().is_err(), "{wrong}");
        }
    }
}
