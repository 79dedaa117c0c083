//! `harness course`: grades the steps of the course in which learners write a node.
//!
//! A step is a test with fixed flags and seeds, so on one machine a program gets the same grade every time.
//! The `rules` and `majority` modules hold the checks that a step adds to its workload's checker. `raft_node`
//! is the course's last example.

mod majority;
mod raft_node;
mod rules;

use std::io::{self, Write as _};
use std::path::PathBuf;

use clap::Args;
use report::exit::{CliError, Exit};
use report::words::program;
use report::{bugs, flags, render};
use serde::{Deserialize, Serialize};
use serde_json::json;

pub(crate) use self::majority::{MAJORITY_TIME, RequiredProgress, extended, has_served_without_minority};
pub(crate) use self::rules::Rule;
use crate::args::CommonArgs;
use crate::case::NodeCase;
use crate::seeds::Seeds;
use crate::test::{self, Test};

/// Grade a step of the course in which you write a node.
#[derive(Args, Clone, Debug, Serialize, Deserialize)]
#[command(
    after_help = "The program is ./STEP.py, unless you pass --bin. `harness init course` writes the skeletons.

Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness course gossip"
)]
#[command(
    mut_arg("seed", |arg| arg.help(
        "Run only this seed in virtual time, where it repeats exactly [default: all seeds of the step]"
    )),
    mut_arg("strict", |arg| arg.help("Has no effect, because every step already applies the strict checks"))
)]
pub struct CourseArgs {
    /// Step to grade, by name or number [default: list all steps]
    #[arg(value_name = "STEP")]
    pub(crate) step: Option<String>,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) common: CommonArgs,
}

/// Run our Raft core as a node program for the workload lin-kv.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 the input has ended, 254 wrong arguments, 255 a message cannot be read.
Example:   harness maelstrom test --bin harness --seeds 0..20 --nemesis all \\
             -- maelstrom example-node")]
pub(crate) struct ExampleArgs {
    /// Known Raft bugs to enable [see: harness list bugs] [default: none]
    #[arg(long, value_name = "BUGS", value_delimiter = ',')]
    bug: Vec<String>,
}

struct Step {
    name: &'static str,
    title: &'static str,
    /// The flags of `maelstrom test`.
    flags: &'static str,
    seeds: &'static str,
    rules: &'static [Rule],
    majority: Option<RequiredProgress>,
}

/// The step that grades our own Raft core.
const EXAMPLE: &str = "example";
const RAFT: &str = "-w lin-kv --node-count 3 --concurrency 4n --rate 30 --time-limit 20 --nemesis all";

const STEPS: [Step; 9] = [
    Step {
        name: "echo",
        title: "answer messages",
        flags: "-w echo --node-count 1 --time-limit 5",
        seeds: "0..3",
        rules: &[],
        majority: None,
    },
    Step {
        name: "gossip",
        title: "bring every value to every node",
        flags: "-w broadcast --node-count 5 --rate 10 --time-limit 10 --nemesis all",
        seeds: "0..20",
        rules: &[],
        majority: None,
    },
    Step {
        name: "counter",
        title: "count on both sides of a partition",
        flags: "-w g-counter --node-count 3 --rate 20 --time-limit 10 --nemesis partition,loss,late,duplicates \
                --availability total",
        seeds: "0..20",
        rules: &[],
        majority: None,
    },
    Step {
        name: "copies",
        title: "read from the copies of a primary",
        flags: "-w lin-kv --node-count 3 --concurrency 4n --rate 30 --time-limit 10 --latency 10 --nemesis all",
        seeds: "0..20",
        rules: &[rules::copies_answer_reads, rules::every_copy_serves_reads],
        majority: None,
    },
    Step {
        name: "election",
        title: "elect at most one leader per term",
        flags: "-w echo --node-count 3 --rate 1 --time-limit 20 --latency 40 --latency-dist uniform --nemesis all",
        seeds: "0..30",
        rules: &[rules::one_leader_per_term, rules::leader_was_elected, rules::nodes_talk],
        majority: Some(RequiredProgress::Elect),
    },
    Step {
        name: "log",
        title: "keep the logs equal",
        flags: RAFT,
        seeds: "0..50",
        rules: &[rules::one_leader_per_term],
        majority: None,
    },
    Step {
        name: "commit",
        title: "commit with a majority",
        flags: RAFT,
        seeds: "0..50",
        rules: &[rules::one_leader_per_term],
        majority: Some(RequiredProgress::Commit),
    },
    Step {
        name: "reads",
        title: "read without the log",
        flags: RAFT,
        seeds: "0..50",
        rules: &[rules::one_leader_per_term, rules::reads_bypass_the_log, rules::reads_are_confirmed],
        majority: Some(RequiredProgress::Commit),
    },
    Step {
        name: EXAMPLE,
        title: "our Raft core as a node",
        flags: RAFT,
        seeds: "0..50",
        rules: &[],
        majority: Some(RequiredProgress::Commit),
    },
];

/// Runs `harness course`. `argv` is the command line, of which only the program's name is used.
pub fn course(args: &CourseArgs, argv: &[String]) -> Result<Exit, CliError> {
    let Some(name) = &args.step else { return list(args.common.output.json) };
    let test = test_of_step(args, &args.to_case(argv))?;

    // Suggest the next step only after a pass on all default seeds. A single seed, a replay or a `--part`
    // doesn't complete the step.
    let is_part = test.seeds.as_ref().is_some_and(Seeds::is_part);
    let is_full_grade = args.uses_default_seeds() && !is_part;

    let exit = test::command([test])?;
    if exit == Exit::Valid && is_full_grade && !args.common.output.json {
        let (number, _) = find_step(name)?;
        // This goes to standard error, because scripts expect the verdict on the last line of standard
        // output.
        let _ = writeln!(io::stderr(), "{}", next_step_hint(number));
    }
    Ok(exit)
}

/// Tells the learner how to continue after passing the step with this number.
fn next_step_hint(passed: usize) -> String {
    // Steps are numbered from 1, so `passed` is also the index of the next step.
    match STEPS.get(passed) {
        Some(Step { name, title, .. }) => {
            format!("next: step {} ({title}): {} course {name}", passed + 1, program())
        }
        None => "next: part two of the course, in docs/learning/course.md".to_owned(),
    }
}

impl CourseArgs {
    fn uses_default_seeds(&self) -> bool {
        self.common.seed.is_none() && !self.common.seeds.chooses_runs()
    }
}

/// Looks up a step by its name or number, and returns it with its number.
fn find_step(name: &str) -> Result<(usize, Step), CliError> {
    (1_usize..)
        .zip(STEPS)
        .find(|(number, step)| step.name == name || number.to_string() == name)
        .ok_or_else(|| flags::unknown("course", "step", name, &STEPS.map(|step| step.name)))
}

pub(crate) fn test_of_step(args: &CourseArgs, origin: &NodeCase) -> Result<Test, CliError> {
    let (number, step) = find_step(args.step.as_deref().unwrap_or_default())?;

    let mut common = args.common.clone();
    common.strict = !common.maelstrom_rules;
    if args.uses_default_seeds() {
        common.seeds.seeds = Some(step.seeds.to_owned());
    }
    if common.bin.is_none() && step.name == EXAMPLE {
        common.bin = Some(std::env::current_exe().map_err(CliError::internal)?);
        common.arguments.splice(..0, ["maelstrom", "example-node"].map(str::to_owned));
    } else if common.bin.is_none() {
        common.bin = Some(own_file(&step)?);
    }
    let mut test_args = crate::challenges::parse(step.flags);
    test_args.common = common;
    let title = Some(format!("step {number}, {}: {}", step.name, step.title));
    Ok(Test { title, rules: step.rules, majority: step.majority, ..test_args.into_test(origin)? })
}

fn own_file(step: &Step) -> Result<PathBuf, CliError> {
    let path = PathBuf::from(format!("./{}.py", step.name));
    if path.exists() {
        return Ok(path);
    }
    let hint = "change to the directory that `harness init course` creates, or pass your program with --bin";
    Err(CliError::usage(format_args!("there is no {}: {hint}", path.display())))
}

fn list(json: bool) -> Result<Exit, CliError> {
    if json {
        let object = |Step { name, title, flags, seeds, .. }| json!({ "name": name, "title": title, "flags": flags, "seeds": seeds });
        return render::json(&json!({ "steps": STEPS.map(object) })).map(|()| Exit::Valid);
    }
    let mut lines = render::Lines::default();
    for (number, Step { name, title, flags, seeds, .. }) in (1..).zip(STEPS) {
        lines.add(format_args!("{number} {name:9} {title}"));
        lines.add(format_args!("            {flags} --strict --seeds {seeds}"));
    }
    render::text(&lines.to_string()).map(|()| Exit::Valid)
}

/// Runs `harness maelstrom example-node`.
pub(crate) fn example_node(args: &ExampleArgs) -> Result<Exit, CliError> {
    let bugs = bugs::of_raft("--bug", &args.bug)?;
    raft_node::run(raft::Bugs::of(bugs)).map_err(CliError::internal)?;
    Ok(Exit::Valid)
}
