//! Groups the critical moments by what the program does there, so that a sample does not miss the rare ones.
//!
//! A database commits a thousand times for each checkpoint, and its bugs are in the checkpoint. The *shape*
//! of a moment is the sequence of actions since the previous moment, with files numbered as they appear:
//! names can be random. Two moments are in one group if they have the same shape, and so have their
//! predecessors, whose ops may be unsynced still.

use std::collections::HashMap;
use std::hash::Hash;

use itertools::Itertools as _;
use rand::Rng;
use rand::seq::SliceRandom as _;

use crate::recording::Recording;
use crate::steps::Action;

/// Further files of a shape count as one, or each number of files would make a new group.
const MAX_FILES: usize = 3;

/// For each op: whether the program has printed something before it, its action, and the number of its file.
type Shape = Vec<(bool, Action, usize)>;

/// The critical moments in groups, the smallest group first. Within a group, moments with different paths
/// take turns, and the order is otherwise random.
pub(crate) fn of(recording: &Recording, rng: &mut impl Rng) -> Vec<Vec<usize>> {
    let mut classified = Vec::new();
    let (mut first, mut previous) = (recording.uncertain_ops(), Shape::new());
    for moment in recording.critical_moments() {
        // This includes the sync that follows the moment. The end has none, which gives it a group of its
        // own.
        let positions = first..recording.steps.len().min(moment + 1);
        let shape = shape(recording, positions.clone());
        let texts = recording.steps[positions].iter().map(|step| without_digits(&step.description));
        let is_end = moment == recording.steps.len();
        classified.push(((is_end, previous, shape.clone()), (texts.unique().collect_vec(), moment)));
        (first, previous) = (moment + 1, shape);
    }

    // On a tie, the end comes first, since everything has been acknowledged by then.
    classified.reverse();
    classified[1..].shuffle(rng);
    let mut groups = grouped(classified).into_iter().map(|members| in_turns(grouped(members))).collect_vec();
    groups.sort_by_key(Vec::len);
    groups
}

/// Numbers in a path or a description mostly count, and say nothing about its kind.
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

/// The values of each key. Unlike a map, it keeps their order, so that a seed repeats its sample.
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

/// The first item of each list, then the second one of each, and so on.
pub(crate) fn in_turns<T>(lists: Vec<Vec<T>>) -> Vec<T> {
    let ranked = lists.into_iter().flat_map(|list| list.into_iter().enumerate());
    ranked.sorted_by_key(|(rank, _)| *rank).map(|(_, item)| item).collect()
}
