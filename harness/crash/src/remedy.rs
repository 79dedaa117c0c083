//! Finds the syncs that would have prevented a failure, and verifies them.
//!
//! The candidate is a sync after the first lost op. It is inserted into the recording, also after all similar ops, as a
//! change to the program's code would do. Then the states of the new recording are checked. If one still fails alike,
//! its first lost op gives the next candidate. A sync is suggested only when no such failure is left, and only
//! if the failure returns without it.

use faulty_disk::model::{Inode, Op};
use frontend::exit::Refusal;

use crate::explore::{Example, Explored, Explorer};
use crate::recording::{Recording, Step, position};
use crate::shrink::shrink;

/// How many candidates are tried for one kind of failure.
const MAX_ROUNDS: usize = 5;
/// How many states are checked to verify a candidate.
const MAX_STATES: usize = 500;

/// What prevents a kind of failure.
pub(crate) enum Remedy {
    /// These syncs together. `is_complete` says whether all states were checked with them, or a sample.
    Syncs {
        syncs: Vec<AddedSync>,
        is_complete: bool,
        /// Whether a failure of another kind remains with them.
        leaves_failures: bool,
    },
    /// No sync, since the failure needs no loss.
    NothingLost,
    /// The failure remained with the syncs that were tried.
    NotFound,
    NotSearched,
}

/// A sync that the program lacks.
pub(crate) struct AddedSync {
    /// Such as `sync the folder logs`.
    pub(crate) description: String,
    /// The position of the op that it follows in the example.
    pub(crate) after: usize,
    /// How many similar ops need it, too.
    pub(crate) similar: usize,
}

/// The ops that probably come from the same line of the program.
#[derive(Clone, PartialEq, Eq)]
struct Site {
    action: &'static str,
    /// The path without its digits. For a file, it is the last path, since a temporary one can be random.
    path: String,
}

/// A sync after the ops of a site.
#[derive(Clone)]
struct Candidate {
    site: Site,
    /// The position of the lost op that has led to it.
    cause: usize,
    /// Whether it follows each of several consecutive ops, or only the last of them.
    follows_each: bool,
}

/// For each op, its site and the file or folder whose sync makes it durable; none if it cannot be lost.
struct Sites(Vec<Option<(Site, Inode)>>);

pub(crate) fn find(
    example: &Example,
    recording: &Recording,
    explorer: &Explorer<'_>,
    max_states: usize,
) -> Result<Remedy, Refusal> {
    let Some(first_lost) = example.outcome.lost_ops.first() else { return Ok(Remedy::NothingLost) };
    let kind = &example.complaint.kind;
    let mut cause = position(*first_lost);
    let sites = Sites::of(recording);
    let explore = |changed: &Recording| explorer.explore(changed, max_states.min(MAX_STATES), Some(kind));
    let mut candidates: Vec<Candidate> = Vec::new();
    for _ in 0..MAX_ROUNDS {
        // If the site has a sync already, the order of its consecutive ops may matter.
        let Some((site, _)) = &sites.0[cause] else { break };
        match candidates.iter_mut().find(|candidate| candidate.site == *site) {
            Some(candidate) if candidate.follows_each => break,
            Some(candidate) => (candidate.follows_each, candidate.cause) = (true, cause),
            None => candidates.push(Candidate { site: site.clone(), cause, follows_each: false }),
        }

        let (changed, origins) = with_syncs(recording, &sites, &candidates);
        let explored = explore(&changed)?;
        if explorer.checker.is_stopped() {
            return Ok(Remedy::NotSearched);
        }
        let Some(group) = explored.groups.iter().find(|group| group.complaint.kind == *kind) else {
            let explored = drop_needless(&mut candidates, explored, |fewer| {
                let explored = explore(&with_syncs(recording, &sites, fewer).0)?;
                let fails = explored.groups.iter().any(|group| group.complaint.kind == *kind);
                Ok((!fails && !explorer.checker.is_stopped()).then_some(explored))
            })?;
            candidates.sort_by_key(|candidate| candidate.cause);
            let syncs: Vec<AddedSync> =
                candidates.iter().filter_map(|candidate| candidate.describe(recording, &sites)).collect();
            // Without a new sync, the smaller sample has merely missed the failure.
            if syncs.is_empty() {
                break;
            }
            return Ok(Remedy::Syncs {
                syncs,
                is_complete: explored.is_complete,
                leaves_failures: explored.failed > 0,
            });
        };

        let remaining = shrink(Example::of(group, &changed), &changed, explorer.checker)?;
        let Some(first_lost) = remaining.outcome.lost_ops.first() else { break };
        cause = origins[position(*first_lost)];
    }
    Ok(Remedy::NotFound)
}

/// Removes the candidates that later ones have made needless, and returns the result for the rest. `verify` returns none
/// if the failure is back.
fn drop_needless(
    candidates: &mut Vec<Candidate>,
    mut explored: Explored,
    verify: impl Fn(&[Candidate]) -> Result<Option<Explored>, Refusal>,
) -> Result<Explored, Refusal> {
    for index in (0..candidates.len() - 1).rev() {
        let mut fewer = candidates.clone();
        fewer.remove(index);
        if let Some(verified) = verify(&fewer)? {
            (*candidates, explored) = (fewer, verified);
        }
    }
    Ok(explored)
}

/// The recording with these syncs, and for each of its ops the position in the original.
fn with_syncs(recording: &Recording, sites: &Sites, candidates: &[Candidate]) -> (Recording, Vec<usize>) {
    let (mut steps, mut origins) = (Vec::new(), Vec::new());
    for (at, step) in recording.steps.iter().enumerate() {
        steps.push(step.clone());
        if let Some(sync) = candidates.iter().find_map(|candidate| candidate.sync_after(at, recording, sites))
        {
            // The program would wait for the sync before it prints anything more.
            steps.push(Step { op: sync, description: String::new(), time: step.time, printed: step.printed });
        }
        origins.resize(steps.len(), at);
    }
    (Recording { start: recording.start.clone(), steps, printed: recording.printed }, origins)
}

impl Candidate {
    /// The sync that it adds after the op at this position, if any.
    fn sync_after(&self, at: usize, recording: &Recording, sites: &Sites) -> Option<Op> {
        let (_, inode) = sites.0[at].as_ref().filter(|(site, _)| *site == self.site)?;
        let sync = Op::Sync(*inode);
        let Some(next) = recording.steps.get(at + 1) else { return Some(sync) };

        // A later sync serves as well, unless the program acknowledges something before it.
        let is_continued = !self.follows_each && sites.0[at + 1] == sites.0[at];
        let is_silent = next.printed == recording.steps[at].printed;
        let is_redundant = is_silent && (is_continued || next.op == sync);
        (!is_redundant).then_some(sync)
    }

    /// None if the program has all its syncs already.
    fn describe(&self, recording: &Recording, sites: &Sites) -> Option<AddedSync> {
        let added =
            (0..recording.steps.len()).filter_map(|at| Some((at, self.sync_after(at, recording, sites)?)));
        let added: Vec<(usize, Op)> = added.collect();
        let (after, sync) = added.iter().find(|(at, _)| *at >= self.cause).or(added.last())?;
        let description = recording.replay().until(after + 1).files.describe(sync);
        Some(AddedSync { description, after: *after, similar: added.len() - 1 })
    }
}

impl Sites {
    fn of(recording: &Recording) -> Sites {
        let end = recording.replay().until(recording.steps.len()).files;
        let site = |step: &Step| {
            let (action, path, synced) = match &step.op {
                Op::Write(file, ..) | Op::Resize(file, _) => ("write", end.path(*file), *file),
                Op::SetMode(file, _) => ("chmod", end.path(*file), *file),
                Op::Create { name: Some(name), .. } | Op::Link(_, name) => {
                    ("create", end.path_of(name), name.0)
                }
                Op::Rename(_, name) | Op::Exchange(_, name) => ("rename", end.path_of(name), name.0),
                Op::Remove(name) => ("remove", end.path_of(name), name.0),
                _ => return None,
            };
            let path = path.replace(|letter: char| letter.is_ascii_digit(), "");
            Some((Site { action, path }, synced))
        };
        Sites(recording.steps.iter().map(site).collect())
    }
}
