//! Determines this process's part of a series from `--part` or the job scheduler, and computes the part's
//! seeds.

use std::io::Write as _;
use std::ops::Range;
use std::{env, fmt};

use clap::Args;
use serde::{Deserialize, Serialize};

use crate::exit::CliError;

/// The environment variable that sets the total number of parts, for schedulers that don't provide it.
const COUNT: &str = "HARNESS_PARTS";
const SLURM: &str = "SLURM_ARRAY_TASK_ID";
const KUBERNETES: &str = "JOB_COMPLETION_INDEX";

/// One share of a series' seeds. `3/64` means the third of 64 parts, counting from 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Part {
    pub(crate) number: u32,
    pub(crate) count: u32,
}

impl Part {
    /// The only part of a series that is not divided.
    pub(crate) const WHOLE: Part = Part { number: 1, count: 1 };

    fn new(number: u32, count: u32) -> Result<Part, String> {
        if (1..=count).contains(&number) {
            Ok(Part { number, count })
        } else {
            Err(format!(
                "there is no part {number} of {count}: the part number must be between 1 and the number of \
                 parts"
            ))
        }
    }

    /// Returns this part's contiguous share of `all`. Shares differ in size by at most one seed, so parts
    /// take about equally long.
    pub(crate) fn seeds(self, all: &Range<u64>) -> Range<u64> {
        let after = |parts: u32| {
            let seeds = u128::from(length(all)) * u128::from(parts) / u128::from(self.count);
            all.start + u64::try_from(seeds).expect("it is a share of the seeds")
        };
        after(self.number - 1)..after(self.number)
    }
}

pub(crate) fn length(seeds: &Range<u64>) -> u64 {
    seeds.end.saturating_sub(seeds.start)
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.count)
    }
}

impl From<Part> for String {
    fn from(part: Part) -> String {
        part.to_string()
    }
}

impl TryFrom<String> for Part {
    type Error = String;

    fn try_from(text: String) -> Result<Part, String> {
        match text.split_once('/').map(|(number, count)| (number.trim().parse(), count.trim().parse())) {
            Some((Ok(number), Ok(count))) => Part::new(number, count),
            _ => Err("expected a part and the number of parts, such as 3/64".to_owned()),
        }
    }
}

/// The flag `--part`.
#[derive(Args, Clone, Debug, Default)]
pub struct PartArgs {
    /// Run one resumable part of --seeds, such as 3/64, and save its results in --out for `harness merge`
    /// [default: the task index in a Slurm array or a Kubernetes indexed job; otherwise none]
    #[arg(long, value_name = "N/COUNT|none", allow_hyphen_values = true)]
    part: Option<String>,
}

impl PartArgs {
    /// True if `--part` was given with a value other than `none`.
    pub fn is_given(&self) -> bool {
        self.part.as_deref().is_some_and(|text| text != "none")
    }

    /// Returns the part that `--part` or the job scheduler selects. The scheduler is ignored if there is only
    /// one seed.
    pub fn part(&self, seeds: &Range<u64>) -> Result<Option<Part>, CliError> {
        match self.part.as_deref() {
            None if length(seeds) > 1 => {
                part_from_scheduler(&|name| env::var(name).ok()).map_err(CliError::usage)
            }
            None | Some("none") => Ok(None),
            Some(text) => Part::try_from(text.to_owned())
                .map(Some)
                .map_err(|why| CliError::usage(format_args!("--part {text}: {why}"))),
        }
    }
}

fn part_from_scheduler(variable: &dyn Fn(&str) -> Option<String>) -> Result<Option<Part>, String> {
    let number = |name: &str| {
        let parse = |text: String| {
            text.trim().parse::<u32>().map_err(|_| format!("{name}={text}: expected a number"))
        };
        variable(name).filter(|text| !text.is_empty()).map(parse).transpose()
    };
    let part = match (number(SLURM)?, number(KUBERNETES)?, number(COUNT)?) {
        (Some(task), _, Some(count)) => {
            Part::new(task, count).map_err(|why| format!("{SLURM} and {COUNT}: {why}"))
        }
        (Some(task), _, None) => {
            let of_array = |what| number(&format!("SLURM_ARRAY_TASK_{what}"));
            let first = of_array("MIN")?;
            let last = of_array("MAX")?;
            let count = of_array("COUNT")?;
            let step = of_array("STEP")?;
            let place = |task: u32| task.checked_sub(first?)?.checked_div(step.unwrap_or(1))?.checked_add(1);
            match (place(task), count) {
                (Some(number), Some(count)) if last.is_none_or(|last| place(last) == Some(count)) => {
                    Part::new(number, count)
                }
                _ => Err(format!(
                    "the task ids of this Slurm array are unknown or not contiguous: set {COUNT} to the \
                     total number of parts, or use --part"
                )),
            }
        }
        (None, Some(index), Some(count)) => Part::new(index.saturating_add(1), count)
            .map_err(|why| format!("{KUBERNETES} and {COUNT}: {why}")),
        (None, Some(_), None) => {
            let _ = writeln!(
                std::io::stderr(),
                "note: this pod runs all seeds; to divide them, set {COUNT} to the job's completions"
            );
            return Ok(None);
        }
        (None, None, _) => return Ok(None),
    };
    let part = part?;
    let _ = writeln!(
        std::io::stderr(),
        "note: the job scheduler selected part {part}; --part none runs all seeds"
    );
    Ok(Some(part))
}

#[cfg(test)]
mod tests {
    use itertools::Itertools as _;

    use super::*;

    #[test]
    fn every_seed_belongs_to_one_part() {
        for (all, count) in itertools::iproduct!([5..6, 7..70, 0..1_000_000, 1..u64::MAX], [1, 3, 64]) {
            let shares: Vec<_> = (1..=count).map(|number| Part { number, count }.seeds(&all)).collect();
            assert_eq!(shares[0].start..shares.last().unwrap().end, all);
            assert!(shares.iter().tuple_windows().all(|(one, next)| one.end == next.start));
            let (min, max) = shares.iter().map(length).minmax().into_option().unwrap();
            assert!(max - min <= 1);
        }
    }

    #[test]
    fn schedulers_name_the_part() {
        for (variables, expected) in [
            ("ID=0 MIN=0 MAX=7 COUNT=8", "1/8"),
            ("ID=8 MIN=1 MAX=8 COUNT=8 STEP=1", "8/8"),
            ("ID=14 MIN=10 MAX=18 COUNT=3 STEP=4", "2/3"),
            ("ID=3 MIN=3 MAX=17 COUNT=2 STEP=1", "not contiguous"),
            ("ID=3 MIN=3 MAX=17 COUNT=2 HARNESS_PARTS=64", "3/64"),
            ("JOB_COMPLETION_INDEX=0 HARNESS_PARTS=64", "1/64"),
            ("JOB_COMPLETION_INDEX=64 HARNESS_PARTS=64", "there is no part 65 of 64"),
            ("JOB_COMPLETION_INDEX=1 HARNESS_PARTS=x", "HARNESS_PARTS=x: expected a number"),
            ("JOB_COMPLETION_INDEX=1", "none"),
        ] {
            let variable = |name: &str| {
                let name = format!("{}=", name.trim_start_matches("SLURM_ARRAY_TASK_"));
                variables.split(' ').find_map(|pair| pair.strip_prefix(&name)).map(str::to_owned)
            };
            let said = part_from_scheduler(&variable)
                .map_or_else(|why| why, |part| part.map_or("none".into(), String::from));
            assert!(said.contains(expected), "{variables}: {said}");
        }
    }
}
