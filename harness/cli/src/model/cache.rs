//! The core of the cache, for `harness model`.

use model::cache_model::{CI, CacheModel, DEEP, Profile};
use model::{Figures, Limits, Step, Verdict};
use terminal::bugs;
use terminal::exit::Refusal;
use terminal::flags::unknown;

use super::{Core, SearchResult, Searched, table};
use crate::args::ModelArgs;

/// The requested profiles and bugs.
pub(super) struct Request {
    profiles: Vec<Profile>,
    bugs: Vec<cache::Bug>,
}

impl Request {
    pub(super) fn from(args: &ModelArgs) -> Result<Request, Refusal> {
        let bounds = match args.bounds.as_str() {
            "ci" => CI,
            "deep" => DEEP,
            other => return Err(unknown("--bounds", "bounds", other, &["ci", "deep"])),
        };
        if args.explore.is_some() {
            return Err(Refusal::wrong("--explore needs --system raft"));
        }
        let chosen = args.profile.iter().map(|name| profile(name)).collect::<Result<Vec<_>, _>>()?;
        let profiles = if chosen.is_empty() { bounds.to_vec() } else { chosen };
        let bugs = bugs::named("--bug", "cache", &args.bug)?;
        let bugs = bugs.iter().map(|name| name.parse().expect("a known bug has a valid name")).collect();
        Ok(Request { profiles, bugs })
    }
}

impl Core for Request {
    fn name(&self) -> &'static str {
        "cache"
    }

    fn bugs(&self) -> Vec<&'static str> {
        self.bugs.iter().map(|bug| bug.name()).collect()
    }

    fn profiles(&self) -> Vec<&'static str> {
        self.profiles.iter().map(|profile| profile.name).collect()
    }

    fn search(&self, index: usize, limits: Limits<'_>, progress: &(dyn Fn(Figures) + Sync)) -> Searched {
        let profile = self.profiles[index];
        let model = CacheModel::new(profile, bugs_of(&self.bugs));
        let (verdict, figures, took) = model::check_model(&model, limits, progress);
        let counterexample = match &verdict {
            Verdict::Invalid { failure, path } => {
                let setup: Vec<String> = profile.setup.lines().map(|line| line.trim().to_owned()).collect();
                let path: Vec<String> = path.iter().map(ToString::to_string).collect();
                Some(table::Counterexample {
                    profile: profile.name,
                    property: failure.property(),
                    message: failure.to_string(),
                    script: [&setup[..], &path].concat().join("\n"),
                    initial_nodes: setup,
                    steps: path.into_iter().map(|command| Step { command, effects: Vec::new() }).collect(),
                })
            }
            _ => None,
        };
        Searched {
            profile: profile.name,
            description: profile.description,
            result: SearchResult::new(&verdict, |milestone| milestone.name()),
            figures,
            took,
            stale_removed: false,
            stale_kept: false,
            bytes: None,
            counterexample,
        }
    }
}

#[cfg(feature = "bugs")]
fn bugs_of(bugs: &[cache::Bug]) -> cache::Bugs {
    cache::Bugs::of(bugs.iter().copied())
}

/// This build has no bugs to enable.
#[cfg(not(feature = "bugs"))]
fn bugs_of(_: &[cache::Bug]) -> cache::Bugs {
    cache::Bugs::none()
}

/// The profile of this name, from all bounds.
fn profile(name: &str) -> Result<Profile, Refusal> {
    let all = || CI.iter().chain(DEEP);
    all().find(|profile| profile.name == name).copied().ok_or_else(|| {
        let known: Vec<&str> = all().map(|profile| profile.name).collect();
        unknown("--profile", "profile", name, &known)
    })
}
