//! Groups similar crash points, so that a sample doesn't miss the rare ones.
//!
//! For example, a database may commit a thousand times per checkpoint, and have its bug in the checkpoint.
//! The *shape* of a crash point is the sequence of distinct actions since the previous crash point. Files are
//! numbered in order of appearance, because their names can be random.
//!
//! Two crash points are in the same group if both their own shapes and their predecessors' shapes match. The
//! predecessor matters because its ops may still be unsynced.

use std::collections::HashMap;
use std::hash::Hash;

use itertools::Itertools as _;
use rand::Rng;
use rand::seq::SliceRandom as _;

use crate::recording::Recording;
use crate::steps::Action;

/// The number of files that a `Shape` distinguishes. All further files share one number, so touching 10 files
/// has the same shape as touching 11.
const MAX_FILES: usize = 3;

/// The distinct ops between two crash points. Each tuple holds whether the program printed just before the
/// op, the op's action, and the number of its file.
type Shape = Vec<(bool, Action, usize)>;

/// Returns the crash points in groups of the same shape, smallest group first. Each group is shuffled, and
/// interleaves crash points that involve different paths.
pub(crate) fn of(recording: &Recording, rng: &mut impl Rng) -> Vec<Vec<usize>> {
    let mut classified = Vec::new();
    let mut first = recording.uncertain_ops();
    let mut previous = Shape::new();
    for point in recording.crash_points() {
        // Include the sync that follows the crash point. The last crash point has no such sync, and gets its
        // own group.
        let positions = first..recording.steps.len().min(point + 1);
        let shape = shape(recording, positions.clone());
        let strings = recording.steps[positions].iter().map(|step| without_digits(&step.description));
        let is_end = point == recording.steps.len();
        classified.push(((is_end, previous, shape.clone()), (strings.unique().collect_vec(), point)));
        first = point + 1;
        previous = shape;
    }

    // Keep the last crash point first among groups of equal size, because everything has been acknowledged by
    // then.
    classified.reverse();
    classified[1..].shuffle(rng);
    let mut groups =
        grouped(classified).into_iter().map(|members| interleave(grouped(members))).collect_vec();
    groups.sort_by_key(Vec::len);
    groups
}

/// Removes all digits, so that strings such as `log-1` and `log-2` compare equal.
pub(crate) fn without_digits(text: &str) -> String {
    text.replace(|letter: char| letter.is_ascii_digit(), "")
}

fn shape(recording: &Recording, positions: impl Iterator<Item = usize>) -> Shape {
    let mut files = Vec::new();
    let mut shape = Shape::new();
    for at in positions {
        let step = &recording.steps[at];
        if files.len() < MAX_FILES && !files.contains(&step.subject) {
            files.push(step.subject);
        }
        let file = files.iter().position(|file| *file == step.subject).unwrap_or(MAX_FILES);
        let has_printed = at > 0 && step.printed > recording.steps[at - 1].printed;
        shape.push((has_printed, step.action, file));
    }
    shape.into_iter().unique().collect()
}

/// Groups values by key, in order of first appearance. A hash map's order would vary between runs with the
/// same seed.
fn grouped<K: Eq + Hash, V>(pairs: Vec<(K, V)>) -> Vec<Vec<V>> {
    let mut positions = HashMap::new();
    let mut groups: Vec<Vec<V>> = Vec::new();
    for (key, value) in pairs {
        let position = *positions.entry(key).or_insert(groups.len());
        groups.resize_with(positions.len(), Vec::new);
        groups[position].push(value);
    }
    groups
}

/// Interleaves lists: returns the first item of each list, then the second item of each, and so on.
pub(crate) fn interleave<T>(lists: Vec<Vec<T>>) -> Vec<T> {
    let ranked = lists.into_iter().flat_map(|list| list.into_iter().enumerate());
    ranked.sorted_by_key(|(rank, _)| *rank).map(|(_, item)| item).collect()
}
