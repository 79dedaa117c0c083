//! Model-checks the cache's replication protocol for `harness model`.

use itertools::Itertools as _;
use model::cache_model::{self, Ask, CI, CacheModel, DEEP, Profile};
use model::{Figures, Limits, SearchVerdict, Step};
use report::bugs;
use report::exit::CliError;
use report::flags::unknown;

use super::{Core, SearchResult, Searched, table};
use crate::args::ModelArgs;

/// The profiles (bounded scenarios) to model-check, and the known bugs to enable in the cache.
pub(super) struct Request {
    profiles: Vec<Profile>,
    bugs: Vec<cache::Bug>,
}

impl Request {
    pub(super) fn from(args: &ModelArgs) -> Result<Request, CliError> {
        let bounds = match args.bounds.as_str() {
            "ci" => CI,
            "deep" => DEEP,
            other => return Err(unknown("--bounds", "bounds", other, &["ci", "deep"])),
        };
        if args.explore.is_some() {
            return Err(CliError::usage("--explore needs --system raft"));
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
        let model = CacheModel::new(profile, raft::Bugs::of(self.bugs.iter().copied()));
        let (verdict, figures, took) = model::check_model(&model, limits, progress);
        let counterexample = match &verdict {
            SearchVerdict::Invalid { failure, path } => {
                let setup: Vec<String> = profile.setup.lines().map(|line| line.trim().to_owned()).collect();
                let explained = |step: &cache_model::Step| Step {
                    command: step.to_string(),
                    effects: vec![meaning(*step)],
                };
                let steps = path.iter().map(explained).collect();
                let path: Vec<String> = path.iter().map(ToString::to_string).collect();
                Some(table::Counterexample {
                    profile: profile.name,
                    property: failure.property(),
                    message: failure.to_string(),
                    script: [&setup[..], &path].concat().join("\n"),
                    initial_nodes: setup,
                    steps,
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

/// Describes one step of a counterexample in plain English.
fn meaning(step: cache_model::Step) -> String {
    use cache_model::Step as S;
    match step {
        S::Learn(node) => format!("{node} reads the next version of the map"),
        S::LearnNewest(node) => format!("{node} reads the newest version of the map"),
        S::Arrive(from, to) => format!("the oldest message from {from} to {to} arrives"),
        S::Ask(node, asks) => {
            let asked = asks.iter().enumerate().filter(|(_, ask)| **ask != Ask::Nothing);
            let ops = asked.map(|(shard, ask)| format!("a {ask} for shard {shard}")).join(" and ");
            format!("{node} gets {ops} from a client")
        }
        S::Beat(node) => format!("{node} sends a heartbeat"),
        S::Copy(node, shard, to) => format!("{node} begins to copy shard {shard} to {to}"),
        S::GiveUp(node, shard) => format!("{node} gives up copying shard {shard}"),
        S::Add(node, shard, without) => {
            let replaced = without.map_or_default(|old| format!(", in place of {old}"));
            format!("{node} proposes the node with the copy as a member of shard {shard}{replaced}")
        }
        S::HandOver(node, shard, to) => {
            format!("{node} stops serving shard {shard}, to hand it over to {to}")
        }
        S::ProposeHandover(node, shard) => format!("{node} proposes the next primary of shard {shard}"),
        S::Repeat(node) => format!("{node} repeats its undecided proposals"),
        S::Commit(position) => format!("proposal {position} changes the map"),
        S::CommitTwice(position) => format!("proposal {position} changes the map, and stays in flight"),
        S::Lose(position) => format!("proposal {position} is lost"),
        S::Change(shard, primary, members) => {
            let members = (0..u8::BITS).filter(|bit| members & (1 << bit) != 0);
            let members = members.map(|bit| format!("n{}", bit + 1)).join(", ");
            format!("the map changes: shard {shard} gets the primary {primary} and the members {members}")
        }
        S::Restart(node) => format!("a new, empty process starts on {node}"),
        S::Register(node) => format!("{node} proposes to enter the map"),
        S::Expire(node) => format!("the keys on {node} reach their expiry"),
        S::Rest => "everything in flight arrives".to_owned(),
        S::RestExcept(from, to) => format!("everything in flight arrives, except from {from} to {to}"),
    }
}

/// Looks up a profile by name, regardless of `--bounds`.
fn profile(name: &str) -> Result<Profile, CliError> {
    let all = || CI.iter().chain(DEEP);
    all().find(|profile| profile.name == name).copied().ok_or_else(|| {
        let known: Vec<&str> = all().map(|profile| profile.name).collect();
        unknown("--profile", "profile", name, &known)
    })
}
