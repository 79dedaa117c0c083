//! Reduces a failing state to the least loss that causes the same kind of failure.
//!
//! A greater pick never loses more. So picks are raised for as long as the check fails alike: first many at once, as in
//! delta debugging, and then each by bisection.

use terminal::exit::Refusal;

use crate::check::{Answer, Checker};
use crate::explore::Example;
use crate::recording::{Moment, Recording, position};

/// How many states are tried for one example.
const MAX_ATTEMPTS: usize = 200;

struct Shrinker<'a> {
    best: Example,
    checker: &'a Checker<'a>,
    attempts: usize,
}

pub(crate) fn shrink(
    example: Example,
    recording: &Recording,
    checker: &Checker<'_>,
) -> Result<Example, Refusal> {
    let greatest = example.moment.files.crash().greatest_picks();
    let mut shrinker = Shrinker { best: example, checker, attempts: 0 };
    shrinker.restore_groups(&greatest)?;
    shrinker.restore_versions(&greatest)?;

    // The failure may need no loss at all, but only a program that stops before the first lost op.
    if let Some(first) = shrinker.best.outcome.lost_ops.first() {
        let earlier = recording.replay().until(position(*first));
        let picks = earlier.files.crash().greatest_picks();
        shrinker.attempt(earlier, picks)?;
    }
    Ok(shrinker.best)
}

impl Shrinker<'_> {
    /// Lets ever smaller groups of choices lose nothing.
    fn restore_groups(&mut self, greatest: &[usize]) -> Result<(), Refusal> {
        let mut size = self.lossy_choices(greatest).len();
        while size > 0 {
            for group in self.lossy_choices(greatest).chunks(size) {
                if self.is_exhausted() {
                    return Ok(());
                }
                let mut picks = self.best.picks.clone();
                for choice in group {
                    picks[*choice] = greatest[*choice];
                }
                self.attempt(self.best.moment.clone(), picks)?;
            }
            size /= 2;
        }
        Ok(())
    }

    /// Gives each remaining choice a version that is as late as possible.
    fn restore_versions(&mut self, greatest: &[usize]) -> Result<(), Refusal> {
        for choice in self.lossy_choices(greatest) {
            let mut passing = greatest[choice];
            while self.best.picks[choice] + 1 < passing && !self.is_exhausted() {
                let middle = self.best.picks[choice].midpoint(passing);
                let mut picks = self.best.picks.clone();
                picks[choice] = middle;
                if !self.attempt(self.best.moment.clone(), picks)? {
                    passing = middle;
                }
            }
        }
        Ok(())
    }

    fn lossy_choices(&self, greatest: &[usize]) -> Vec<usize> {
        (0..greatest.len()).filter(|choice| self.best.picks[*choice] < greatest[*choice]).collect()
    }

    fn is_exhausted(&self) -> bool {
        self.attempts >= MAX_ATTEMPTS || self.checker.is_stopped()
    }

    /// Adopts this state if it fails alike, and returns whether it does.
    fn attempt(&mut self, moment: Moment, picks: Vec<usize>) -> Result<bool, Refusal> {
        self.attempts += 1;
        let outcome = moment.files.crash().outcome(&picks);
        match self.checker.check(&outcome.image, moment.printed)? {
            Answer::Failed(complaint) if complaint.kind == self.best.complaint.kind => {
                self.best = Example { moment, picks, outcome, complaint };
                Ok(true)
            }
            _ => Ok(false),
        }
    }
}
