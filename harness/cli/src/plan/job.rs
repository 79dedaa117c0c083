//! A case together with the circumstances in which it runs, such as the output directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use runner::{Capabilities, Keep, LoadOptions, NetworkKind, OutputOptions, Password};
use serde::{Deserialize, Serialize};

use crate::args::KeepArg;
use crate::case::Case;

/// A test case, together with options for running it and storing its results. It is serializable, so that a
/// child process can execute it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) case: Case,
    /// The output directory, in which each run gets a subdirectory.
    pub(crate) out: PathBuf,
    pub(crate) keep: KeepArg,
    /// True if the run is only a smoke test of the system (`--check`).
    pub(crate) is_trial: bool,
    /// True to execute a failed run in virtual time a second time, to verify that it is deterministic.
    pub(crate) repeats_failures: bool,
    /// The container image ID of each Compose service, as built by the parent process.
    pub(crate) images: BTreeMap<String, String>,
    /// The command line that the run records.
    pub(crate) argv: Vec<String>,
    /// The password of the system's URL. A child process gets it separately.
    #[serde(skip)]
    pub(crate) password: Option<Password>,
    /// The network that this process has entered for the job's runs, if any.
    #[serde(skip)]
    pub(crate) network: Option<NetworkKind>,
}

impl Job {
    pub(crate) fn new(case: Case, out: PathBuf, keep: KeepArg) -> Job {
        let argv = ["harness", "run"].map(str::to_owned).into_iter().chain(case.words()).collect();
        Job {
            case,
            out,
            keep,
            is_trial: false,
            repeats_failures: true,
            images: BTreeMap::new(),
            argv,
            password: None,
            network: None,
        }
    }

    /// Returns the case to save for the run with this seed.
    pub(crate) fn saved_case(&self, seed: u64, load: &LoadOptions, capabilities: Capabilities) -> Case {
        let mut case = self.case.clone();
        if case.flags().seed != Some(seed) {
            case = case.with_seed(seed);
        }
        // Save the rate explicitly if it is the default of a special mode such as virtual time. Otherwise, a
        // replay in real time would use a different rate.
        if capabilities.default_rate().is_some() && case.flags().common.rate.is_none() {
            case.generated.common.rate = Some(load.rate);
        }
        if self.is_trial {
            case.clear_faults();
            case.generated.common.time_limit = Some(load.time_limit.as_secs_f64());
        }
        Case { checksum: None, environment: None, ..case }
    }

    /// Returns the output options for a run that saves `case` in a subdirectory of `directory`.
    pub(super) fn output_options(&self, case: &Case, directory: &Path) -> OutputOptions {
        let mut out_flag = Vec::new();
        if self.out != Path::new(OutputOptions::DEFAULT_DIRECTORY) {
            let out = std::path::absolute(&self.out).unwrap_or_else(|_| self.out.clone());
            out_flag = vec!["--out".to_owned(), out.to_string_lossy().into_owned()];
        }

        // For the command that replays the faults, omit the faults and the time limit, because the runner
        // adds its own `--schedule` and `--time-limit`.
        let case = case.with_absolute_paths();
        let mut without_faults = case.clone();
        without_faults.clear_faults();
        OutputOptions {
            directory: directory.to_owned(),
            keep: if self.is_trial { Keep::Never } else { self.keep.into() },
            argv: self.argv_without_password(),
            case_file: Some(case.to_json()),
            repeat_flags: [case.words(), out_flag.clone()].concat(),
            flags_without_faults: [without_faults.flags().words(), out_flag].concat(),
        }
    }

    /// Returns the command line without the password of the system's URL, which a handwritten case may have.
    fn argv_without_password(&self) -> Vec<String> {
        let system = self.case.chosen.common.system();
        match runner::systems::take_password(system) {
            Ok((url, Some(_))) => self.argv.iter().map(|word| word.replace(system, &url)).collect(),
            _ => self.argv.clone(),
        }
    }
}
