//! `--virtual-time`: makes a run in a machine of its own, and finds out whether it repeats.
//!
//! ```text
//! harness run ─ starts ─▶ harness-machine ─ traces ─▶ harness-traced ─ starts ─▶ nodes and client programs
//! ```
//!
//! Both are this program, with that word as their argument, and read their [`Orders`] from standard input. The traced one
//! prints how its run has ended.

use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{self, Path};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs, thread};

use engine::{Finding, Folder, Kind};
use frontend::exit::{Exit, Refusal};
use frontend::render::{self, Lines};
use itertools::{EitherOrBoth, Itertools as _};
use runner::Plan;
use runner::virtual_time::{FILES, Machine, start_afresh};
use serde::{Deserialize, Serialize};
use serde_json::json;
use terminal::live::Screen;

use super::{Executor, Failure, Finished, Job, executor};
use crate::args::KeepArg;
use crate::case::{self, Case, run_command};

const MACHINE: &str = "harness-machine";
const TRACED: &str = "harness-traced";
const POLL: Duration = Duration::from_millis(10);
/// The files that are equal in two runs of a seed.
const COMPARED: [&str; 2] = ["history.jsonl", "nodes.log"];
/// Variables that describe a terminal or a login, and so differ between two shells of one user. A name that ends in `_`
/// stands for all that begin with it. Even a program that only copies its environment runs differently with another one.
const OF_THE_SHELL: &str = "COLORTERM COLUMNS DBUS_ DISPLAY GNOME_ HARNESS_RUN_LOG ITERM_ KITTY_ KONSOLE_ LINES LS_COLORS \
    SHLVL SSH_ STY TERM TERM_ TMUX TMUX_ VSCODE_ VTE_ WINDOW WINDOWID WT_ XDG_SESSION_ _";

/// The run to make.
#[derive(Clone, Serialize, Deserialize)]
struct Orders {
    machine: Machine,
    job: Job,
}

/// How a run has ended. The error says why the tracer could not carry it.
type Ended = Result<Finished, String>;

/// Makes a run. One that fails is made a second time.
pub(super) fn execute(executor: &Executor, plan: &Plan) -> Result<Finished, Failure> {
    refuse_hidden_paths(plan)?;
    let case = executor.case_of(plan);
    let job =
        Job { case: case.clone(), out: plan.out.clone(), argv: plan.argv.clone(), ..executor.job.clone() };
    let orders = Orders { machine: Machine::new(plan, &executor.settings.overrides), job };
    let save = |case: &Case, folder: &Folder| case.save(folder).map_err(|error| broken(error.why()));
    let mut finished = match start_machine(executor, &orders, Stdio::inherit())? {
        Ok(finished) => finished,
        Err(mut why) => {
            if let Ok(rescued) = Folder::open(orders.machine.rescue_folder())
                && rescued.path().is_dir()
            {
                save(&case, &rescued)?;
                why = format!("{why}; its files so far are in {}", rescued.path().display());
            }
            let doubt = Finding::new(
                Kind::Undecided,
                "no verdict in virtual time",
                format!("no verdict in virtual time: {why}"),
            );
            return Ok(Finished::without_history(plan.seed, doubt));
        }
    };
    let Some(folder) = finished.outcome.folder.as_deref() else { return Ok(finished) };
    let folder = Folder::open(folder).map_err(broken)?;
    // A node that crashes at startup leaves no history to compare.
    if !folder.file(COMPARED[0]).exists() {
        save(&case, &folder)?;
        return Ok(finished);
    }
    finished.outcome.checksum = checksum(folder.path()).map_err(broken)?;

    let mut repetition = None;
    if executor.job.is_trial || finished.has_found_bug && executor.job.repeats_failures {
        let repeated = repeat(executor, &orders, &folder)?;
        if !executor.cancel.is_cancelled() {
            repetition = Some(repeated);
        }
    }
    save(&Case { checksum: Some(format!("{:08x}", finished.outcome.checksum)), ..case }, &folder)?;
    describe(&mut finished, executor, &folder, repetition.as_ref())?;
    Ok(finished)
}

fn refuse_hidden_paths(plan: &Plan) -> Result<(), Failure> {
    let paths = [Path::new("."), &plan.out, Path::new(&plan.system)].into_iter().chain(plan.bin.as_deref());
    match paths.filter_map(|path| path::absolute(path).ok()).find(|path| path.starts_with(FILES)) {
        Some(path) => {
            let why =
                format!("--virtual-time cannot use {}, since it has a {FILES} of its own", path.display());
            Err(Failure::new(why, true))
        }
        None => Ok(()),
    }
}

fn broken(why: impl std::fmt::Display) -> Failure {
    Failure::new(format_args!("virtual time: {why}"), false)
}

fn start_machine(executor: &Executor, orders: &Orders, progress: Stdio) -> Result<Ended, Failure> {
    let mut output = tempfile::tempfile().map_err(broken)?;
    let mut command = Command::new("/proc/self/exe");
    command.arg0("harness").arg(MACHINE);
    for (name, _) in env::vars_os().filter(|(name, _)| is_of_the_shell(&name.to_string_lossy())) {
        command.env_remove(name);
    }
    // The machine ends when its input does. Ctrl-C reaches only this process, which passes it on in that way.
    command
        .stdin(Stdio::piped())
        .stdout(output.try_clone().map_err(broken)?)
        .stderr(progress)
        .process_group(0);
    let orders = serde_json::to_string(orders).map_err(broken)?;
    let mut machine = command.spawn().map_err(broken)?;
    let mut input = machine.stdin.take();
    if let Some(input) = &mut input {
        // If the machine has ended already, its output says why.
        let _ = writeln!(input, "{orders}");
    }
    while machine.try_wait().map_err(broken)?.is_none() {
        input.take_if(|_| executor.cancel.is_cancelled());
        thread::sleep(POLL);
    }

    let mut text = String::new();
    output.rewind().and_then(|()| output.read_to_string(&mut text)).map_err(broken)?;
    match serde_json::from_str::<Result<Ended, Failure>>(&text) {
        Ok(ended) => ended,
        Err(_) if executor.cancel.is_cancelled() => Ok(Err("it was interrupted".to_owned())),
        Err(_) => Err(broken("the run has ended without a result")),
    }
}

fn is_of_the_shell(variable: &str) -> bool {
    let is_prefix = |name: &str| name.len() > 1 && name.ends_with('_');
    OF_THE_SHELL.split(' ').any(|name| name == variable || is_prefix(name) && variable.starts_with(name))
}

fn checksum(folder: &Path) -> io::Result<u32> {
    COMPARED.iter().try_fold(0, |sum, name| Ok(crc32c::crc32c_append(sum, &fs::read(folder.join(name))?)))
}

/// Whether a second run was the same. The error says where the two first differ.
type Repetition = Result<(), String>;

/// Makes the run of this folder again. The second one is kept there only if it differs.
fn repeat(executor: &Executor, orders: &Orders, folder: &Folder) -> Result<Repetition, Failure> {
    let out = folder.file("second-run");
    let machine = orders.machine.rescuing_to(out.clone());
    let again = Orders { machine, job: Job { out: out.clone(), keep: KeepArg::Never, ..orders.job.clone() } };
    let second = match start_machine(executor, &again, Stdio::null())? {
        Ok(Finished { outcome: engine::Outcome { folder: Some(folder), .. }, .. }) => folder,
        Ok(second) => return Ok(Err(second.reason)),
        Err(why) => return Ok(Err(format!("it did not end: {why}"))),
    };
    for name in COMPARED {
        let [one, other] =
            [folder.path(), &second].map(|folder| fs::read(folder.join(name)).unwrap_or_default());
        let [one, other] = [&one, &other].map(|bytes| String::from_utf8_lossy(bytes));
        let mut pairs = one.lines().zip_longest(other.lines());
        if let Some((position, pair)) =
            pairs.find_position(|pair| !matches!(pair, EitherOrBoth::Both(a, b) if a == b))
        {
            let (one, other) = pair.or("nothing", "nothing");
            let path = second.join(name);
            return Ok(Err(format!(
                "line {} of {} has `{other:.200}` for `{one:.200}`",
                position + 1,
                path.display()
            )));
        }
    }
    fs::remove_dir_all(out).map_err(broken)?;
    Ok(Ok(()))
}

/// Adds the checksum and the repetition to each form of the report.
fn describe(
    finished: &mut Finished,
    executor: &Executor,
    folder: &Folder,
    repetition: Option<&Repetition>,
) -> Result<(), Failure> {
    let checksum = format!("{:08x}", finished.outcome.checksum);
    let recorded = executor.job.case.checksum.as_ref();
    let sentence = repetition.map(|repetition| match repetition {
        Ok(()) => "a second run repeated it exactly".to_owned(),
        Err(difference) => format!("a second run was different: {difference}"),
    });
    let summary = [format!("checksum {checksum}")].into_iter().chain(sentence.clone()).join("; ");
    let replay = run_command(&executor.job.case.replay_words(&folder.file(case::FILE)));

    let mut lines = Lines::default();
    let mut notes = Vec::new();
    if executor.job.is_trial {
        lines.add(format_args!("virtual time: {summary}"));
        let of_run = finished.object["notes"].as_array().into_iter().flatten();
        of_run.filter_map(|note| note.as_str()).for_each(|note| lines.add(format_args!("note: {note}")));
        finished.can_be_tested &= repetition == Some(&Ok(()));
        finished.text += &lines.to_string();
    } else {
        if let Some(recorded) = recorded.filter(|recorded| **recorded != checksum) {
            notes.push(format!(
                "this is not the recorded run (checksum {recorded}): a flag, a program, a file or the environment differs"
            ));
        }
        lines.add(format_args!("virtual time: checksum {checksum}"));
        finished.text.insert_str(0, &lines.to_string());
    }
    let engine::Outcome { finding, other_findings, .. } = &mut finished.outcome;
    let sentences = finding.iter_mut().chain(other_findings).map(|finding| &mut finding.sentence);
    for text in sentences.chain([&mut finished.reason]).filter(|text| !text.is_empty()) {
        text.extend(sentence.iter().map(|sentence| format!("; {sentence}")));
    }

    finished.object["virtual_time"] = json!({
        "checksum": checksum,
        "repeated": repetition.map(Result::is_ok),
        "difference": repetition.and_then(|repetition| repetition.as_ref().err()),
        "replay": replay,
        "notes": notes,
        "is_recorded_run": recorded.map(|recorded| *recorded == checksum),
    });
    folder.write_json(Folder::RESULTS, &finished.object).map_err(broken)
}

/// The side of the machine, or of the traced run, if these arguments ask for one.
pub(crate) fn helper(words: &[String]) -> Option<Exit> {
    let ended = match words {
        [_, role] if role == MACHINE => match run_machine() {
            // The traced run has printed its result.
            Ok(None) => return Some(Exit::Valid),
            Ok(Some(why)) => Ok(Err(why)),
            Err(failure) => Err(failure),
        },
        [_, role] if role == TRACED => read_orders().and_then(|(orders, _)| run_traced(orders.job)),
        _ => return None,
    };
    Some(render::json(&ended).map_or_else(Refusal::tell, |()| Exit::Valid))
}

/// Returns the orders of this process, and the line that they came in.
fn read_orders() -> Result<(Orders, String), Failure> {
    let mut line = String::new();
    io::stdin().read_line(&mut line).map_err(broken)?;
    Ok((serde_json::from_str(&line).map_err(broken)?, line))
}

fn run_machine() -> Result<Option<String>, Failure> {
    let (orders, line) = read_orders()?;
    orders.machine.run_with_input(&[TRACED.to_owned()], line.as_bytes()).map_err(broken)
}

fn run_traced(job: Job) -> Result<Ended, Failure> {
    let prepared = Executor::prepare(job, None);
    let (executor, plan) = prepared.map_err(|error| Failure::new(error.why(), error.is_wrong()))?;
    let Executor { runtime, cancel, settings, job } = executor;
    drop(runtime);
    let ended = start_afresh(|| {
        let runtime = executor::runtime().map_err(broken)?;
        let executor = Executor { runtime, cancel, settings, job };
        executor.execute_here(&plan, Arc::new(Screen::new(plan.time_limit)))
    });
    match ended.map_err(broken)? {
        // The tracer may be the reason why a system does not start.
        Err(failure) if failure.is_of_system => Ok(Err(failure.why)),
        ended => ended.map(Ok),
    }
}
