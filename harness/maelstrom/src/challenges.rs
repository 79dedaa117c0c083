//! Implements `harness challenge`, which runs a Gossip Glomers challenge with its prescribed Maelstrom flags
//! and checks its performance targets.

use clap::{Args, Parser};
use report::exit::{CliError, Exit};
use report::{flags, render};
use serde::{Deserialize, Serialize};

use crate::args::{CommonArgs, TestArgs};
use crate::case::NodeCase;
use crate::driver::{Record, Results};
use crate::test;

/// Grade a solution of a Gossip Glomers challenge.
#[derive(Args, Clone, Debug, Serialize, Deserialize)]
#[command(after_help = "Exit code: 0 valid, 1 invalid or a target is missed, 2 unknown, 254 wrong arguments,
           255 the harness itself failed.
Example:   harness challenge 3c --bin ./node.py")]
pub struct ChallengeArgs {
    /// Challenge to grade, from 1 to 6c [default: list all challenges]
    #[arg(value_name = "CHALLENGE")]
    pub(crate) name: Option<String>,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) common: CommonArgs,
}

struct Challenge {
    name: &'static str,
    title: &'static str,
    /// The `maelstrom test` flags for each run of the challenge.
    runs: &'static [&'static str],
    targets: Option<Targets>,
}

/// The performance targets of a broadcast challenge, as exclusive upper bounds. Latencies are in
/// milliseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Targets {
    messages_per_op: u32,
    median_latency: u32,
    max_latency: u32,
}

/// A measurement from a run, compared with its performance target.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Grade {
    pub(crate) name: &'static str,
    pub(crate) unit: &'static str,
    pub(crate) value: f64,
    pub(crate) below: u32,
    pub(crate) met: bool,
}

const EFFICIENT_BROADCAST: &[&str] =
    &["-w broadcast --node-count 25 --time-limit 20 --rate 100 --latency 100"];
const REPLICATED_LOG: &[&str] = &["-w kafka --node-count 2 --concurrency 2n --time-limit 20 --rate 1000"];

const CHALLENGES: [Challenge; 14] = [
    Challenge::new("1", "Echo", &["-w echo --node-count 1 --time-limit 10"]),
    Challenge::new(
        "2",
        "Unique ids",
        &[
            "-w unique-ids --node-count 3 --time-limit 30 --rate 1000 --availability total --nemesis partition",
        ],
    ),
    Challenge::new("3a", "Broadcast on one node", &["-w broadcast --node-count 1 --time-limit 20 --rate 10"]),
    Challenge::new(
        "3b",
        "Broadcast on five nodes",
        &["-w broadcast --node-count 5 --time-limit 20 --rate 10"],
    ),
    Challenge::new(
        "3c",
        "Broadcast under partitions",
        &["-w broadcast --node-count 5 --time-limit 20 --rate 10 --nemesis partition"],
    ),
    Challenge::new("3d", "Fast broadcast", EFFICIENT_BROADCAST).below(30, 400, 600),
    Challenge::new("3e", "Frugal broadcast", EFFICIENT_BROADCAST).below(20, 1000, 2000),
    Challenge::new(
        "4",
        "A counter that only grows",
        &["-w g-counter --node-count 3 --time-limit 20 --rate 100 --nemesis partition"],
    ),
    Challenge::new(
        "5a",
        "A log on one node",
        &["-w kafka --node-count 1 --concurrency 2n --time-limit 20 --rate 1000"],
    ),
    Challenge::new("5b", "A log on two nodes", REPLICATED_LOG),
    Challenge::new("5c", "An efficient log", REPLICATED_LOG),
    Challenge::new(
        "6a",
        "Transactions on one node",
        &["-w txn-rw-register --node-count 1 --concurrency 2n --time-limit 20 --rate 1000 \
         --consistency-models read-uncommitted --availability total"],
    ),
    Challenge::new(
        "6b",
        "Totally available, read uncommitted",
        &[
            "-w txn-rw-register --node-count 2 --concurrency 2n --time-limit 20 --rate 1000 \
         --consistency-models read-uncommitted",
            "-w txn-rw-register --node-count 2 --concurrency 2n --time-limit 20 --rate 1000 \
         --consistency-models read-uncommitted --availability total --nemesis partition",
        ],
    ),
    Challenge::new(
        "6c",
        "Totally available, read committed",
        &["-w txn-rw-register --node-count 2 --concurrency 2n --time-limit 20 --rate 1000 \
         --consistency-models read-committed --availability total --nemesis partition"],
    ),
];

impl Challenge {
    const fn new(name: &'static str, title: &'static str, runs: &'static [&'static str]) -> Challenge {
        Challenge { name, title, runs, targets: None }
    }

    const fn below(self, messages_per_op: u32, median_latency: u32, max_latency: u32) -> Challenge {
        Challenge { targets: Some(Targets { messages_per_op, median_latency, max_latency }), ..self }
    }
}

impl Targets {
    /// Compares the run's measurements with the targets. Skips a target if the run has no measurement for it.
    pub(crate) fn grade(self, record: &Record, results: &Results) -> Vec<Grade> {
        let latency =
            |percentile| Some(f64::from(u32::try_from(results.set.as_ref()?.latency(percentile)?).ok()?));
        let figures = [
            ("messages per op", "", results.ops.per_op(record.journal.servers.sent), self.messages_per_op),
            ("median latency", " ms", latency(50), self.median_latency),
            ("maximum latency", " ms", latency(100), self.max_latency),
        ];
        let grade = |(name, unit, value, below): (_, _, Option<f64>, u32)| {
            value.map(|value| Grade { name, unit, value, below, met: value < below.into() })
        };
        figures.into_iter().filter_map(grade).collect()
    }
}

#[derive(Parser)]
#[command(no_binary_name = true)]
struct Flags {
    #[command(flatten)]
    test: TestArgs,
}

pub(crate) fn parse(flags: &str) -> TestArgs {
    Flags::try_parse_from(flags.split(' ')).expect("a test parses the flags of every challenge").test
}

/// Runs `harness challenge`. `argv` is the command line, of which only the program's name is used.
pub fn challenge(args: &ChallengeArgs, argv: &[String]) -> Result<Exit, CliError> {
    if args.name.is_none() {
        return list(args.common.output.json);
    }
    test::command(args.to_case(argv).tests()?)
}

pub(crate) fn tests(args: &ChallengeArgs, origin: &NodeCase) -> Result<Vec<test::Test>, CliError> {
    let name = args.name.as_deref().unwrap_or_default();
    let Some(challenge) = CHALLENGES.iter().find(|challenge| challenge.name.eq_ignore_ascii_case(name))
    else {
        return Err(flags::unknown("challenge", "name", name, &CHALLENGES.map(|challenge| challenge.name)));
    };
    let mut tests = Vec::new();
    for flags in challenge.runs {
        let mut test_args = parse(flags);
        test_args.common = args.common.clone();
        let title = Some(format!("challenge {}: {} ({flags})", challenge.name, challenge.title));
        let mut test = test::Test { title, targets: challenge.targets, ..test_args.into_test(origin)? };
        // Let seeds vary only the fault interval, because the challenge's targets assume its prescribed load.
        test.settings.choices.retain(|choice| *choice == crate::driver::Choice::Interval);
        // Don't require faults to take effect. The best solution to some challenges sends no messages between
        // nodes, so a partition has nothing to drop.
        test.seeds.iter_mut().for_each(|seeds| seeds.rule.requires_faults = false);
        tests.push(test);
    }
    Ok(tests)
}

fn list(json: bool) -> Result<Exit, CliError> {
    if json {
        let objects = CHALLENGES.map(|Challenge { name, title, runs, .. }| serde_json::json!({ "name": name, "title": title, "runs": runs }));
        return render::json(&serde_json::json!({ "challenges": objects })).map(|()| Exit::Valid);
    }
    let mut lines = render::Lines::default();
    for Challenge { name, title, runs, targets } in CHALLENGES {
        let targets = targets.map(|Targets { messages_per_op, median_latency, max_latency }| {
            format!(": below {messages_per_op} messages per op, {median_latency} ms median and {max_latency} ms maximum latency")
        });
        lines.add(format_args!("{name:3} {title}{}", targets.unwrap_or_default()));
        for flags in runs {
            lines.add(format_args!("      {flags}"));
        }
    }
    render::text(&lines.to_string()).map(|()| Exit::Valid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_of_every_challenge_are_accepted() {
        for flags in CHALLENGES.iter().flat_map(|challenge| challenge.runs) {
            parse(flags).settings().unwrap();
        }
    }
}
