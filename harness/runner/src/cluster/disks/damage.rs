//! Decides how much a power failure loses, and records the result.

use std::fmt::Write as _;
use std::path::Path;
use std::{fs, io};

use faulty_disk::model::{CrashOutcome, LostData, Pattern};
use itertools::Itertools as _;
use rand::Rng;
use rand::seq::IndexedRandom as _;
use serde::{Deserialize, Serialize};

/// The patterns of data loss in a power failure, with their sampling weights. A node's first power failure
/// always loses all unsynced data, and later failures sample from this list.
const PATTERNS: [(Pattern, u32); 4] =
    [(Pattern::Everything, 2), (Pattern::Nothing, 1), (Pattern::Suffixes, 3), (Pattern::Mix, 4)];

/// How many of a node's most recent disk images to keep. The image after its first power failure is always
/// kept.
const LAST_STATES_KEPT: u32 = 2;

/// Chooses how much unsynced data a node loses in its `number`th power failure, counting from 1.
pub(crate) fn choose_pattern(number: u32, rng: &mut impl Rng) -> Pattern {
    let (sampled, _) =
        PATTERNS.choose_weighted(rng, |(_, weight)| *weight).expect("the weights are positive");
    if number == 1 { Pattern::Everything } else { *sampled }
}

/// A summary of what one power failure has lost.
#[derive(Serialize, Deserialize)]
pub(crate) struct Damage {
    /// The files that lost bytes. The greatest loss comes first.
    pub(super) files: Vec<String>,
    /// A description of each loss: first the data lost from each of `files`, then the lost directory changes.
    pub(super) losses: Vec<String>,
    pub(super) bytes: u64,
    pub(super) names: u64,
}

impl Damage {
    /// Summarizes a power failure. Also saves the surviving files and a list of the losses in the directory
    /// `record`.
    pub(crate) fn record(outcome: &CrashOutcome, number: u32, record: &Path) -> io::Result<Damage> {
        let data =
            outcome.lost_data.iter().sorted_by_key(|lost| std::cmp::Reverse(lost.bytes())).collect_vec();
        let names = outcome.lost_names.iter().map(|change| format!("`{change}`"));
        let damage = Damage {
            files: data.iter().map(|lost| lost.path.clone()).collect(),
            losses: data.iter().copied().map(describe).chain(names).collect(),
            bytes: outcome.lost_data.iter().map(LostData::bytes).sum(),
            names: outcome.lost_names.len() as u64,
        };

        fs::create_dir_all(record)?;
        let mut list = String::new();
        for loss in &damage.losses {
            let _ = writeln!(list, "lost {loss}");
        }
        fs::write(record.join(format!("{number}.txt")), list)?;

        let outdated = number.saturating_sub(LAST_STATES_KEPT);
        if outdated > 1 {
            fs::remove_dir_all(record.join(outdated.to_string()))?;
        }
        outcome.image.save(&record.join(number.to_string()))?;
        Ok(damage)
    }
}

/// Describes lost data in a phrase that follows the word "lost". Mentions zeroed bytes explicitly, because
/// many servers tolerate a truncated log but not a zero-filled one.
fn describe(lost: &LostData) -> String {
    match lost.zeroed {
        0 => lost.to_string(),
        zeroed if zeroed == lost.bytes() => format!("the data in {lost}, which now read as zeros"),
        zeroed => format!("the data in {lost}, with zeros in place of {zeroed} of these bytes"),
    }
}
