//! Model-checks the Raft implementation for `harness model`.

use std::net::{SocketAddr, TcpListener};

use model::{Bounds, Explorer, Figures, Limits, Profile, RaftModel, SearchVerdict};
use report::exit::{CliError, Exit};
use report::flags::unknown;
use report::{bugs, render};

use super::{Core, SearchResult, Searched, table};
use crate::args::ModelArgs;

/// The profiles (bounded scenarios) to model-check, and the known bugs to enable in Raft.
pub(super) struct Request {
    profiles: Vec<Profile>,
    bugs: Vec<raft::Bug>,
}

impl Request {
    pub(super) fn from(args: &ModelArgs) -> Result<Request, CliError> {
        let bounds = Bounds::named(&args.bounds).ok_or_else(|| {
            unknown("--bounds", "bounds", &args.bounds, &Bounds::ALL.map(|bounds| bounds.name))
        })?;
        let bugs = bugs::of_raft("--bug", &args.bug)?;
        if let Some(bug) = bugs.iter().find(|bug| bug.crate_name() != "raft") {
            return Err(CliError::usage(format_args!(
                "--bug {bug}: this bug is in the crate {}, and the model checker runs only the Raft core; try \
                 harness sim",
                bug.crate_name()
            )));
        }
        let chosen = args.profile.iter().map(|name| profile(name)).collect::<Result<Vec<_>, _>>()?;
        Ok(Request { profiles: if chosen.is_empty() { bounds.profiles.to_vec() } else { chosen }, bugs })
    }

    /// Serves the web explorer for the first profile. Only loopback addresses are accepted.
    pub(super) fn explore(&self, address: SocketAddr) -> Result<Exit, CliError> {
        if !address.ip().is_loopback() {
            return Err(CliError::usage(format_args!(
                "--explore {address}: expected a local address, such as 127.0.0.1:3000"
            )));
        }
        // Check that the address is free, because the explorer panics if it can't bind.
        let free = TcpListener::bind(address);
        let address = free
            .and_then(|listener| listener.local_addr())
            .map_err(|error| CliError::usage(format_args!("--explore {address}: {error}")))?;
        let profile = self.profiles[0];
        render::text(&format!("{}: {}\nhttp://{address}/\n", profile.name, profile.description))?;
        Explorer(RaftModel::new(profile, raft::Bugs::of(self.bugs.iter().copied()))).serve(address);
        Ok(Exit::Valid)
    }
}

impl Core for Request {
    fn name(&self) -> &'static str {
        "raft"
    }

    fn bugs(&self) -> Vec<&'static str> {
        self.bugs.iter().map(|bug| bug.name()).collect()
    }

    fn profiles(&self) -> Vec<&'static str> {
        self.profiles.iter().map(|profile| profile.name).collect()
    }

    fn search(&self, index: usize, limits: Limits<'_>, progress: &(dyn Fn(Figures) + Sync)) -> Searched {
        let report =
            model::check(self.profiles[index], raft::Bugs::of(self.bugs.iter().copied()), limits, progress);
        let counterexample = match &report.verdict {
            SearchVerdict::Invalid { failure, path } => Some(table::Counterexample {
                profile: report.profile.name,
                property: failure.property(),
                message: failure.to_string(),
                initial_nodes: report.model.initial_nodes(),
                steps: report.model.steps(path),
                script: report.model.script(path),
            }),
            _ => None,
        };
        Searched {
            profile: report.profile.name,
            description: report.profile.description,
            result: SearchResult::new(&report.verdict, |milestone| milestone.name()),
            figures: report.figures,
            took: report.took,
            stale_removed: report.stale_removed,
            stale_kept: !report.stale_removed && !report.profile.in_order,
            bytes: None,
            counterexample,
        }
    }
}

/// Looks up a profile by name, regardless of `--bounds`.
fn profile(name: &str) -> Result<Profile, CliError> {
    let mut all = Bounds::ALL.into_iter().flat_map(|bounds| bounds.profiles);
    all.find(|profile| profile.name == name).copied().ok_or_else(|| {
        let known = Bounds::ALL.into_iter().flat_map(|bounds| bounds.profiles).map(|profile| profile.name);
        unknown("--profile", "profile", name, &known.collect::<Vec<_>>())
    })
}
