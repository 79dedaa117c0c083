//! Checks real histories from other projects against the verdicts of other checkers.
//!
//! The files are not part of this repository, but in `../shared/histories`, with an `INDEX.tsv` (file,
//! format, model, number of ops, verdict). The checker must agree with the verdicts on all register, mutex
//! and key-value histories whose format it can read.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};

use checker::kv::{self, Kv};
use checker::mutex::{self, Mutex};
use checker::register::{self, Register};
use checker::{Budget, Checker, Model, RetOf, Verdict, verify_linearization};
use history::{Format, History, Opening};

/// An entry of `INDEX.tsv`: a history file and its expected verdict.
#[derive(Clone, Debug)]
struct Known {
    file: String,
    format: Format,
    mutex: bool,
    ops: usize,
    verdict: &'static str,
}

impl Known {
    /// Parses a line of `INDEX.tsv`. Returns `None` for formats and models that these tests don't cover.
    fn of_line(line: &str) -> Option<Known> {
        let columns: Vec<&str> = line.split('\t').collect();
        let [file, format, model, ops, verdict, ..] = columns[..] else { panic!("the index says `{line}`") };
        let format = match format {
            "jepsen-log" => Format::JepsenLog,
            "jepsen-edn-lines" => Format::PorcupineKv,
            "jepsen-edn" if !model.starts_with("txn") => Format::JepsenEdn,
            _ => return None,
        };
        let verdict = match verdict {
            "linearizable" => "valid",
            "not-linearizable" => "invalid",
            other => panic!("the index says `{other}` of {file}"),
        };
        let mutex = model.starts_with("mutex");
        Some(Known { mutex, file: file.to_owned(), format, ops: ops.parse().unwrap(), verdict })
    }

    /// Checks the file, and describes the mismatch if the result differs from this index entry.
    fn disagreement(&self, directory: &Path) -> Option<String> {
        let result = match self.format {
            Format::PorcupineKv => self.check(directory, &kv::kv(), &Kv::plain()),
            Format::JepsenEdn if self.mutex => self.check(directory, &mutex::mutex(), &Mutex),
            Format::JepsenLog | Format::JepsenEdn => {
                self.check(directory, &register::cas_register(), &Register)
            }
            Format::JsonLines => unreachable!("no line of the index has this format"),
        };
        result.err().map(|why| format!("{}: {why}", self.file))
    }

    /// Checks the file, and verifies the linearization if there is one.
    fn check<M: Model>(
        &self,
        directory: &Path,
        checker: &dyn Checker<M::Op, RetOf<M>>,
        model: &M,
    ) -> Result<(), String> {
        let file = BufReader::new(File::open(directory.join(&self.file)).map_err(|error| error.to_string())?);
        let opening = Opening::read(file, None).map_err(|error| error.to_string())?;
        // Detection fails for an empty file, so fall back to the format in the index.
        let format = opening.format().unwrap_or(self.format);
        if format != self.format {
            return Err(format!("read as {format}"));
        }
        let history = opening.into_reader::<M::Op>(format).read_all().map_err(|error| error.to_string())?;
        // For EDN files the index has Knossos's op count, which omits failed and uninformative ops, so ours
        // may be higher.
        let fits = match format {
            Format::JepsenEdn => self.ops <= history.attempts.len(),
            _ => self.ops == history.attempts.len(),
        };
        if !fits || history.torn.is_some() {
            return Err(format!("{} ops instead of {}", history.attempts.len(), self.ops));
        }
        let verdict = checker.check(&history, &Budget::default());
        if verdict.word() != self.verdict {
            return Err(format!("{} instead of {}", verdict.word(), self.verdict));
        }
        match verdict {
            Verdict::Valid { linearization } => {
                let order = linearization.ok_or("no linearization")?;
                verify_linearization(model, &history, &order).map_err(|error| error.to_string())
            }
            Verdict::Invalid { witness } => {
                let named = witness.ops.iter().filter(|op| op.named).count();
                if named < 2 {
                    Err(format!("the sentence names only {named} ops: {}", witness.sentence))
                } else {
                    Ok(())
                }
            }
            Verdict::Unknown { .. } => Ok(()),
        }
    }
}

/// Returns the corpus directory and its index entries.
fn known() -> (PathBuf, Vec<Known>) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/histories");
    let index = fs::read_to_string(directory.join("INDEX.tsv")).expect("../shared/histories has an index");
    (directory, index.lines().skip(1).filter_map(Known::of_line).collect())
}

#[test]
#[ignore = "needs ../shared; CI runs this test if that directory exists"]
fn shared_verdicts_agree_with_ours() {
    let (directory, known) = known();
    assert!(known.len() >= 60, "{} files", known.len());
    let wrong: Vec<String> = known.iter().filter_map(|known| known.disagreement(&directory)).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
#[ignore = "needs ../shared; CI runs this test if that directory exists"]
fn shared_files_are_all_in_the_index() {
    let (directory, known) = known();
    for part in ["porcupine-etcd", "porcupine-kv"] {
        for file in directory.join(part).read_dir().unwrap() {
            let name = format!("{part}/{}", file.unwrap().file_name().to_str().unwrap());
            assert!(known.iter().any(|known| known.file == name), "{name}");
        }
    }
}

#[test]
#[ignore = "needs ../shared; CI runs this test if that directory exists"]
fn shared_index_with_wrong_verdicts_is_noticed() {
    let (directory, known) = known();
    let kv = known.iter().filter(|known| known.format == Format::PorcupineKv);
    for known in kv.chain(known.iter().take(6)) {
        let verdict = if known.verdict == "valid" { "invalid" } else { "valid" };
        assert!(Known { verdict, ..known.clone() }.disagreement(&directory).is_some(), "{}", known.file);
        assert!(
            Known { ops: known.ops + 1, ..known.clone() }.disagreement(&directory).is_some(),
            "{}",
            known.file
        );
    }
}

/// Dropping timed-out ops must change at least one verdict, which shows that the corpus exercises their
/// handling.
#[test]
#[ignore = "needs ../shared; CI runs this test if that directory exists"]
fn shared_verdicts_depend_on_unanswered_ops() {
    let (directory, known) = known();
    let is_wrong_without_them = |known: &&Known| {
        let file = BufReader::new(File::open(directory.join(&known.file)).unwrap());
        let reader = Opening::read(file, None).unwrap().into_reader(known.format);
        let mut history: History<register::Op, register::Ret> = reader.read_all().unwrap();
        history.attempts.retain(|attempt| !attempt.is_open());
        register::cas_register().check(&history, &Budget::default()).word() != known.verdict
    };
    assert!(
        known
            .iter()
            .filter(|known| known.format == Format::JepsenLog)
            .any(|known| is_wrong_without_them(&known))
    );
}
