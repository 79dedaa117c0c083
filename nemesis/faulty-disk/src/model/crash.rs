//! The states that a power failure can leave.
//!
//! A power failure decides separately how much survives of each unsynced sector, of each file's length, and
//! of the directory entries. Each of these decisions is a *choice*, and its outcome is a *pick*: the number
//! of changes since the last sync that survive. For example, a sector that was overwritten twice has the
//! picks 0 (the synced contents), 1 (the first write) and 2 (the second write).
//!
//! A journal puts changes to names, permissions and truncations in a single order. The journal's pick
//! therefore constrains the picks for file lengths, and for sectors that need a new block.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use rand::{Rng, RngExt as _};

use super::file::{File, Version};
use super::{FileSystem, Image, Inode, NameModel};

/// The maximum number of lost byte ranges to list when describing a file.
const MAX_SHOWN_RANGES: usize = 3;

/// The possible outcomes of a power failure, as a list of choices about which unsynced changes survive.
#[derive(Debug)]
pub struct Crash<'a> {
    before: &'a FileSystem,
    choices: Vec<(Subject, Vec<Version>)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Subject {
    /// The number of directory changes, `chmod` calls and truncations that survive. Used with
    /// `NameModel::Journal`.
    Journal,
    /// Whether the directory change with this op number survives. Used with `NameModel::Posix`.
    Change(u64),
    Length(Inode),
    Sector(Inode, u64),
}

/// How much unsynced data a power failure loses (rule 6 in `docs/testing/disks.md`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pattern {
    /// Loses everything that is not synced.
    Everything,
    /// Loses nothing.
    Nothing,
    /// Loses each file's unsynced changes after a random point.
    Suffixes,
    /// Loses a random selection of unsynced sectors, length changes and directory changes.
    Mix,
}

/// The state after a power failure, and what was lost.
#[derive(Clone, Debug)]
pub struct CrashOutcome {
    /// The files that survived.
    pub image: Image,
    /// The sequence numbers of the ops that were lost, wholly or in part.
    pub lost_ops: BTreeSet<u64>,
    /// The writes in `lost_ops` that partly survived.
    pub torn_ops: BTreeSet<u64>,
    /// Descriptions of the creations, links, removals, renames and permission changes that were undone.
    pub lost_names: Vec<String>,
    /// The files that survived without their latest contents.
    pub lost_data: Vec<LostData>,
}

/// How a file differs from what programs read before the power failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LostData {
    /// The file's path before the power failure.
    pub path: String,
    /// The bytes that are missing, or have an earlier value.
    pub(crate) ranges: Vec<Range<u64>>,
    /// The file's length before the power failure.
    pub(crate) former_len: u64,
    /// The file's length after the power failure.
    pub(crate) len: u64,
    /// How many bytes of the `ranges` are still part of the file, but now read as zeros.
    pub zeroed: u64,
}

impl<'a> Crash<'a> {
    pub(super) fn new(before: &'a FileSystem) -> Crash<'a> {
        let dirty = &before.dirty & &before.names.reachable([]);
        let changes = before.names.pending.iter().map(|change| Version { op: change.op, end: 0 });
        let mut choices: Vec<(Subject, Vec<Version>)> = match before.rules.names {
            NameModel::Journal => {
                let resizes = dirty.iter().flat_map(|inode| before.node(*inode).file.resizes());
                let mut journal: Vec<Version> = changes.chain(resizes).collect();
                journal.sort_unstable();
                vec![(Subject::Journal, journal)]
            }
            NameModel::Posix => changes.map(|version| (Subject::Change(version.op), vec![version])).collect(),
        };
        for inode in dirty {
            let file = &before.node(inode).file;
            choices.push((Subject::Length(inode), file.lengths()));
            let sectors = file.sectors(before.rules.sector.bytes()).into_iter();
            choices.extend(sectors.map(|(sector, versions)| (Subject::Sector(inode, sector), versions)));
        }
        choices.retain(|(_, versions)| !versions.is_empty());
        Crash { before, choices }
    }

    /// Returns the maximum pick for each choice, which is its number of unsynced versions. Passing these
    /// picks to [`Crash::outcome`] loses nothing. The list is empty if everything is durable.
    pub fn greatest_picks(&self) -> Vec<usize> {
        self.choices.iter().map(|(_, versions)| versions.len()).collect()
    }

    /// Chooses how many unsynced versions survive for each choice, according to `pattern`. Pass the result to
    /// [`Crash::outcome`].
    pub fn draw(&self, pattern: Pattern, rng: &mut impl Rng) -> Vec<usize> {
        let greatest = self.greatest_picks();
        match pattern {
            Pattern::Everything => vec![0; greatest.len()],
            Pattern::Nothing => greatest,
            Pattern::Suffixes => self.draw_suffixes(rng),
            // Keep most sectors. If many were lost, a recovering program would stop at the first damage and
            // never reach later holes.
            Pattern::Mix => {
                let pick = |greatest| match rng.random_range(0..4) {
                    0 => 0,
                    1 => rng.random_range(0..=greatest),
                    _ => greatest,
                };
                greatest.into_iter().map(pick).collect()
            }
        }
    }

    fn draw_suffixes(&self, rng: &mut impl Rng) -> Vec<usize> {
        // Group the choices by file. All directory changes form one extra group, with the key `None`.
        let file_of = |subject: &Subject| match subject {
            Subject::Length(inode) | Subject::Sector(inode, _) => Some(*inode),
            Subject::Journal | Subject::Change(_) => None,
        };
        let mut points: BTreeMap<Option<Inode>, Vec<Version>> = BTreeMap::new();
        for (subject, versions) in &self.choices {
            points.entry(file_of(subject)).or_insert_with(|| vec![Version::default()]).extend(versions);
        }
        let last: BTreeMap<Option<Inode>, Version> = points
            .into_iter()
            .map(|(file, points)| (file, points[rng.random_range(0..points.len())]))
            .collect();
        let pick = |(subject, versions): &(Subject, Vec<Version>)| {
            versions.partition_point(|version| *version <= last[&file_of(subject)])
        };
        self.choices.iter().map(pick).collect()
    }

    /// Returns the state after the power failure. `picks[i]` is the number of unsynced versions that survive
    /// for choice `i`.
    pub fn outcome(&self, picks: &[usize]) -> CrashOutcome {
        assert_eq!(picks.len(), self.choices.len(), "each choice has a pick");
        let before = self.before;
        let kept = self.choices.iter().zip(picks).filter(|(_, pick)| **pick > 0);
        let kept: BTreeMap<Subject, Version> =
            kept.map(|((subject, versions), pick)| (*subject, versions[pick - 1])).collect();
        let last_op = |subject| kept.get(&subject).map_or(0, |version| version.op);

        let survives = |op| op <= last_op(Subject::Journal) || op == last_op(Subject::Change(op));
        let (tree, lost_changes) = before.names.after_crash(survives);
        let mut lost_ops: BTreeSet<u64> = lost_changes.iter().map(|change| change.op).collect();
        let lost_names = lost_changes.iter().map(|change| change.description.clone()).collect();

        let first_lost = match self.choices.first() {
            Some((Subject::Journal, journal)) => journal.get(picks[0]).map_or(u64::MAX, |lost| lost.op),
            _ => u64::MAX,
        };
        let mut arrived = BTreeSet::new();
        let mut lost_data = BTreeMap::new();
        let mut image = before.image_of(&tree, |inode| {
            let file = &before.node(inode).file;
            if file.is_clean() {
                return file.current.clone();
            }
            let picked = kept.get(&Subject::Length(inode)).copied();
            let length = match before.rules.names {
                NameModel::Journal => length_in_journal(file, picked, first_lost),
                NameModel::Posix => picked,
            };
            let of_sector = |sector| last_op(Subject::Sector(inode, sector));
            let left = file.after_crash(
                length,
                first_lost,
                before.rules.sector.bytes(),
                of_sector,
                &mut lost_ops,
                &mut arrived,
            );
            if left != file.current {
                let path = before.path(inode);
                let ranges = file.current.missing_in(&left);
                let zeroed = ranges.iter().map(|range| left.zeroed_in(range)).sum();
                lost_data.insert(
                    inode,
                    LostData { path, ranges, former_len: file.current.len(), len: left.len(), zeroed },
                );
            }
            left
        });

        // If several `chmod` calls on a file are lost, restore the mode from before the earliest.
        let modes: BTreeMap<Inode, u16> =
            lost_changes.iter().rev().filter_map(|change| change.former_mode).collect();
        for entry in &mut image.entries {
            entry.mode = modes.get(&entry.inode).copied().unwrap_or(entry.mode);
        }
        let torn_ops = &lost_ops & &arrived;
        CrashOutcome { image, lost_ops, torn_ops, lost_names, lost_data: lost_data.into_values().collect() }
    }
}

/// Clamps the picked length to those that are possible if the journal ends before the op `first_lost`.
/// Earlier truncations survive, and later length changes don't. `None` means the durable length.
fn length_in_journal(file: &File, picked: Option<Version>, first_lost: u64) -> Option<Version> {
    let earliest = file.resizes().take_while(|resize| resize.op < first_lost).last();
    let latest = file.lengths().into_iter().rfind(|length| length.op < first_lost);
    picked.clamp(earliest, latest)
}

impl LostData {
    /// Returns the number of bytes that are missing, have an older value, or reappeared because a truncation
    /// was lost.
    pub fn bytes(&self) -> u64 {
        let returned = self.len.saturating_sub(self.former_len);
        returned + self.ranges.iter().map(|range| range.end - range.start).sum::<u64>()
    }
}

impl fmt::Display for LostData {
    /// For example, "bytes 4096 to 8191 of `log`", or "the truncation of `log` to 0 bytes".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LostData { path, ranges, former_len, len, .. } = self;
        let mut parts: Vec<String> = ranges
            .iter()
            .take(MAX_SHOWN_RANGES)
            .map(|range| format!("{} to {}", range.start, range.end - 1))
            .collect();
        if ranges.len() > MAX_SHOWN_RANGES {
            parts.push(format!("{} more ranges", ranges.len() - MAX_SHOWN_RANGES));
        }
        let ranges = parts.join(", ");
        match (parts.is_empty(), len > former_len) {
            (true, _) => write!(f, "the truncation of `{path}` to {former_len} bytes"),
            (false, true) => {
                write!(f, "bytes {ranges} of `{path}`, and its truncation to {former_len} bytes")
            }
            (false, false) => write!(f, "bytes {ranges} of `{path}`"),
        }
    }
}
