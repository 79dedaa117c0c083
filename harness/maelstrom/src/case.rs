//! Defines [`NodeCase`], the command and flags behind a run. Each run saves its case, and `harness recheck`
//! loads it. The shell command that repeats a run is also built from the case.
//!
//! Flags that can't change a run, such as `--threads` and `--out`, aren't serialized. The operations and
//! faults of a reduced run are in a separate [`CaseFile`](crate::seeds::CaseFile).
//!
//! A new flag needs `#[serde(default)]`, because saved cases lack it.

use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use report::Output;
use report::exit::CliError;
use report::flag_words::{changed_flags, check_values};
use report::recheck::{SavedFinding, Variations};
use report::words::quote;
use serde::{Deserialize, Serialize, Serializer};

use crate::args::{Command, CommonArgs, DEFAULT_OUT, TestArgs};
use crate::seeds::{self, SeedArgs};
use crate::test::{Logging, Test};
use crate::{ChallengeArgs, CourseArgs, MaelstromArgs, challenges, course, is_drop_in};

/// The subcommand and flags that determine how a node program is tested.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeCase {
    #[serde(flatten)]
    flags: Flags,
    /// The name under which the user started the harness, such as `./maelstrom`.
    #[serde(skip)]
    pub(crate) invoked_as: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "lowercase")]
enum Flags {
    Test(Box<TestArgs>),
    Challenge(ChallengeArgs),
    Course(CourseArgs),
}

impl MaelstromArgs {
    /// Converts these arguments, which were parsed from `argv`, into a [`NodeCase`]. Fails for any subcommand
    /// other than `maelstrom test`.
    pub fn into_case(self, argv: &[String]) -> Result<NodeCase, CliError> {
        match self.command {
            Command::Test(args) => Ok(NodeCase::new(Flags::Test(args), argv)),
            _ => Err(CliError::usage("the saved command is not a test")),
        }
    }
}

impl ChallengeArgs {
    /// Converts these arguments, which were parsed from `argv`, into a [`NodeCase`].
    pub fn to_case(&self, argv: &[String]) -> NodeCase {
        NodeCase::new(Flags::Challenge(self.clone()), argv)
    }
}

impl CourseArgs {
    /// Converts these arguments, which were parsed from `argv`, into a [`NodeCase`].
    pub fn to_case(&self, argv: &[String]) -> NodeCase {
        NodeCase::new(Flags::Course(self.clone()), argv)
    }
}

impl NodeCase {
    fn new(flags: Flags, argv: &[String]) -> NodeCase {
        NodeCase { flags, invoked_as: argv.first().cloned().unwrap_or_default() }
    }

    /// Replaces the node program if `bin` is given, and its arguments if `arguments` isn't empty.
    pub fn change_program(&mut self, bin: Option<PathBuf>, arguments: &[String]) {
        let common = self.common_mut();
        if bin.is_some() {
            common.bin = bin;
        }
        if !arguments.is_empty() {
            common.arguments = arguments.to_vec();
        }
    }

    /// Returns runs similar to the failing run saved in `directory`, which `harness recheck` uses to test a
    /// fix. The commands printed for repeating these runs use `out` as their output directory.
    pub fn variations(
        mut self,
        out: &Path,
        directory: &Path,
        saved: &SavedFinding,
    ) -> Result<Box<dyn Variations>, CliError> {
        // Reset the seed and output flags, because `harness recheck` picks its own seeds and prints its own
        // results.
        "harness".clone_into(&mut self.invoked_as);
        let common = self.common_mut();
        common.seed = None;
        common.seeds = SeedArgs::default();
        common.logging = Logging::default();
        common.output = Output::default();
        common.out = out.into();
        if let Flags::Test(args) = &self.flags {
            check_values(&**args)?;
        }
        seeds::variations(&self, directory, saved)
    }

    /// Validates the case, and returns its tests. Only a challenge can have more than one.
    pub(crate) fn tests(&self) -> Result<Vec<Test>, CliError> {
        match &self.flags {
            Flags::Test(args) => Ok(vec![args.clone().into_test(self)?]),
            Flags::Challenge(args) => challenges::tests(args, self),
            Flags::Course(args) => Ok(vec![course::test_of_step(args, self)?]),
        }
    }

    pub(crate) fn common_mut(&mut self) -> &mut CommonArgs {
        match &mut self.flags {
            Flags::Test(args) => &mut args.common,
            Flags::Challenge(args) => &mut args.common,
            Flags::Course(args) => &mut args.common,
        }
    }

    /// Returns a copy with `--seeds` set to `seeds`, and with `--seed` removed.
    pub(crate) fn with_seeds(&self, seeds: Option<String>) -> NodeCase {
        let mut case = self.clone();
        case.common_mut().seed = None;
        case.common_mut().seeds.seeds = seeds;
        case
    }

    /// Returns the command line of this case, starting with the name of the harness.
    pub(crate) fn words(&self) -> Vec<String> {
        let (command, name, flags, common) = match &self.flags {
            Flags::Test(args) => ("maelstrom", Some("test"), changed_flags(&**args), &args.common),
            Flags::Challenge(args) => ("challenge", args.name.as_deref(), changed_flags(args), &args.common),
            Flags::Course(args) => ("course", args.step.as_deref(), changed_flags(args), &args.common),
        };
        let mut words = vec![self.invoked_as.clone()];
        if !is_drop_in(&self.invoked_as) {
            words.push(command.to_owned());
        }
        words.extend(name.map(str::to_owned));
        words.extend(flags);
        words.extend(changed_flags(&common.output));
        if common.out != Path::new(DEFAULT_OUT) {
            words.push(format!("--out={}", common.out.display()));
        }
        if !common.arguments.is_empty() {
            words.push("--".to_owned());
            words.extend_from_slice(&common.arguments);
        }
        words
    }

    /// Returns the shell command that runs this case.
    pub(crate) fn command(&self) -> String {
        self.words().iter().map(|word| quote(word)).join(" ")
    }

    /// Returns the subcommand and its flags, without the seed and output flags. This string identifies a
    /// series of seeds, so it must be equal for every `--part` of the series.
    pub(crate) fn series_name(&self) -> String {
        let mut case = self.with_seeds(None);
        case.common_mut().output = Output::default();
        case.common_mut().out = DEFAULT_OUT.into();
        case.words()[1..].iter().map(|word| quote(word)).join(" ")
    }
}

/// Serializes a path lossily, so that a non-UTF-8 path doesn't prevent a run from saving its results.
#[expect(clippy::ref_option, reason = "serde requires this signature")]
pub(crate) fn lossy_path<S: Serializer>(path: &Option<PathBuf>, serializer: S) -> Result<S::Ok, S::Error> {
    path.as_deref().map(Path::to_string_lossy).serialize(serializer)
}

#[cfg(test)]
mod tests {
    use strum::VariantNames as _;

    use super::*;
    use crate::driver::{Topology, Workload};

    fn case(invoked_as: &str, flags: &str) -> NodeCase {
        NodeCase::new(Flags::Test(Box::new(challenges::parse(flags))), &[invoked_as.to_owned()])
    }

    fn saved_and_loaded(case: &NodeCase) -> NodeCase {
        serde_json::from_str(&serde_json::to_string(case).unwrap()).unwrap()
    }

    #[test]
    fn saved_case_keeps_every_flag_that_decides_a_run() {
        let flags = "--workload g-set --bin node --strict --log-stderr --real-time --no-mix --replay a.json \
                     --shrink --node-count 3 --nodes a,b --nodes-file names --concurrency 2n \
                     --time-limit 0.5 --rate 7 --latency 9 --latency-dist uniform --nemesis kill,loss \
                     --nemesis-interval 3 --settle 1 --topology tree3 --availability 1 \
                     --consistency-models read-committed \
                     --key-count 2 --max-txn-length 3 --max-writes-per-key 5 --max-messages 99 -- --seed 1";
        let case = case("harness", &format!("--threads 2 --junit a.xml --json --out x {flags}"));
        assert_eq!(saved_and_loaded(&case).series_name(), format!("maelstrom test {flags}"));
    }

    #[test]
    fn loaded_case_has_the_limits_of_the_command_line() {
        let mut stored = serde_json::json!(case("harness", "--bin sh"));
        stored["key-count"] = 0.into();
        let saved = SavedFinding::new(report::SavedEngine::Maelstrom, "", &report::Coverage::default());
        let loaded: NodeCase = serde_json::from_value(stored).unwrap();
        let error = loaded.variations(Path::new("."), Path::new("."), &saved).err().unwrap();
        assert!(error.why().contains("damaged: invalid value '0' for '--key-count"), "{}", error.why());
    }

    #[test]
    fn saved_names_are_the_names_on_the_command_line() {
        for name in Workload::VARIANTS {
            assert_eq!(serde_json::json!(name.parse::<Workload>().unwrap()), *name);
        }
        for name in Topology::VARIANTS {
            assert_eq!(serde_json::json!(name.parse::<Topology>().unwrap()), *name);
        }
    }

    #[test]
    fn repeat_command_selects_one_run_in_the_same_mode() {
        for (flags, expected) in [
            ("--test-count 3", "--seed 7 --real-time --no-mix"),
            ("--seeds 0..9 --part 1/2 --json", "--seed 7 --json"),
            ("--seeds 7 argument", "--seeds 7 -- argument"),
        ] {
            let tests = case("./maelstrom", &format!("--bin sh {flags}")).tests().unwrap();
            assert_eq!(tests[0].with_seed(7).repeat(), format!("./maelstrom test --bin sh {expected}"));
        }
    }

    #[test]
    fn new_arguments_replace_those_given_without_dashes() {
        let mut case = case("harness", "--bin old buggy");
        case.change_program(Some("new".into()), &["fixed".to_owned()]);
        assert_eq!(case.command(), "harness maelstrom test --bin new -- fixed");
    }
}
