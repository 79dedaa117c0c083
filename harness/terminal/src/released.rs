//! Adapters that keep programs written for earlier releases compiling. See
//! `docs/contributing/compatibility.md`.

use crate::source::Model;

/// The kind of ops that a history contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ops {
    /// Ops of this data type.
    Of(Model),
    /// Transactions.
    Txn,
}

/// Converts the result of [`Source::ops`](crate::source::Source::ops) to what release 0.1.1 returned.
impl From<Model> for Ops {
    fn from(model: Model) -> Ops {
        match model {
            Model::Transactions => Ops::Txn,
            other => Ops::Of(other),
        }
    }
}

/// True if `reason` says that the checker ran out of time or memory. This is the fallback for old
/// `results.json` files, which lack `checker_gave_up`.
pub(crate) fn gave_up(reason: Option<&str>) -> bool {
    reason.is_some_and(|reason| reason.starts_with("the checker ran out of "))
}

/// The old API for writing CI reports, which has one field per report format.
pub mod build_server {
    use std::path::PathBuf;
    use std::time::Duration;

    use engine::Verdict;
    use frontend::exit::Refusal;
    use frontend::formats::{Reports, TestCase};
    pub use frontend::page::escape as in_xml;

    /// Where to write the results.
    #[derive(clap::Args, Clone, Debug)]
    pub struct BuildServer {
        /// Write the verdicts to this file as JUnit XML
        #[arg(long, value_name = "FILE")]
        pub junit: Option<PathBuf>,

        /// Append a Markdown table of the verdicts to this file
        #[arg(long, value_name = "FILE")]
        pub summary: Option<PathBuf>,
    }

    /// The result of one run or one checked history.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct Case {
        /// The seed of the run, or the name of the history file.
        pub name: String,
        /// The duration of the run or check.
        pub took: Duration,
        /// The verdict.
        pub outcome: Outcome,
        /// The path of the HTML report in the run directory.
        pub page: Option<PathBuf>,
    }

    /// The verdict, with the reason if it is not valid.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub enum Outcome {
        /// Every guarantee held.
        Valid,
        /// A guarantee was violated.
        Invalid(String),
        /// No verdict, or an error.
        Unknown(String),
    }

    impl Outcome {
        /// Converts a verdict string, such as `valid`, and its reason to an outcome.
        pub fn of(verdict: &str, reason: Option<&str>) -> Outcome {
            let reason = reason.unwrap_or("no reason given").to_owned();
            match Verdict::of_word(verdict) {
                Verdict::Valid => Outcome::Valid,
                Verdict::Invalid => Outcome::Invalid(reason),
                Verdict::Unknown => Outcome::Unknown(reason),
            }
        }
    }

    impl BuildServer {
        /// Checks that the requested report files can be written.
        pub fn check(&self) -> Result<(), Refusal> {
            Reports::from(self).check()
        }

        /// Writes the requested report files.
        pub fn write(&self, suite: &str, cases: &[Case]) -> Result<(), Refusal> {
            let cases: Vec<TestCase> = cases.iter().map(test_case).collect();
            Reports::from(self).write(suite, &cases)
        }
    }

    impl From<&BuildServer> for Reports {
        fn from(BuildServer { junit, summary }: &BuildServer) -> Reports {
            let mut reports = Reports::default();
            for (flag, file) in [("junit", junit), ("summary", summary)] {
                if let Some(file) = file {
                    reports.request(flag, file.clone());
                }
            }
            reports
        }
    }

    fn test_case(Case { name, took, outcome, page }: &Case) -> TestCase {
        let mut case = match outcome {
            Outcome::Valid => TestCase::new(name, Verdict::Valid, ""),
            Outcome::Invalid(reason) => TestCase::new(name, Verdict::Invalid, reason),
            Outcome::Unknown(reason) => TestCase::new(name, Verdict::Unknown, reason),
        };
        case.took = *took;
        case.page.clone_from(page);
        case
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use crate::source::{FormatArg, Model, Ops, SemanticsArg, Source};

    /// Infers the kind of ops from a history that consists of a single invocation.
    fn ops_of(f: &str, value: &str) -> Ops {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ops.edn");
        fs::write(&path, format!("{{:process 0, :type :invoke, :f :{f}, :value {value}}}\n")).unwrap();
        let source = Source::open(&path, FormatArg::Auto, SemanticsArg::Auto).unwrap();
        source.ops(Model::Auto).unwrap().into()
    }

    #[test]
    fn ops_tell_transactions_from_other_data_types() {
        assert_eq!(ops_of("txn", "[[:append 1 2]]"), Ops::Txn);
        assert_eq!(ops_of("write", "1"), Ops::Of(Model::CasRegister));
    }

    #[cfg(feature = "simulated")]
    #[test]
    fn simulated_runs_are_described_in_this_crate() {
        use nemesis::{Kind, Kinds};

        use crate::simulated::{command, faults_flag, no_verdicts, only, seeds_run};

        let kinds = Kinds::of([Kind::Kill]);
        assert_eq!(faults_flag(&kinds), "kill");
        assert_eq!(faults_flag(&Kinds::of(Kind::SIMULATED)), "all");
        let time_limit = std::time::Duration::from_secs(2);
        let plan =
            sim::Plan { kinds, nodes: 3, concurrency: 4, rate: 50.0, time_limit, ..sim::Plan::default() };
        let flags = "--nemesis kill --nodes 3 --concurrency 4 --rate 50 --time-limit 2 --seeds 7..8";
        let expected = format!("{} sim --workload {} {flags}", crate::flags::program(), plan.workload);
        assert_eq!(command(&plan, None, only(7)), expected);
        assert_eq!(seeds_run(7, 1), "seed 7");
        let swept = sim::SweepResult { without_verdict: 2, ..sim::SweepResult::default() };
        assert_eq!(no_verdicts(&swept), ["no verdict on 2 more, for other reasons"]);
    }
}
