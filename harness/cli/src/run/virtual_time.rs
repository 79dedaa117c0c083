//! `--virtual-time`: makes a run in a machine of its own, and finds out whether it repeats.
//!
//! ```text
//! harness run ─ starts ─▶ harness-machine ─ traces ─▶ harness-traced ─ starts ─▶ nodes and client programs
//! ```
//!
//! Both are this program, with that word and the [`Orders`] as arguments. The traced one prints how its run has ended.

use std::io::{self, Read as _, Seek as _};
use std::os::unix::process::CommandExt as _;
use std::path::{self, Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs, thread};

use engine::{Finding, Folder, Kind, Verdict};
use frontend::exit::{Exit, Refusal};
use frontend::flags::{program, quote};
use frontend::render::{self, Lines};
use itertools::{EitherOrBoth, Itertools as _};
use runner::virtual_time::{FILES, Machine, start_afresh};
use runner::{Keep, Plan};
use serde::{Deserialize, Serialize};
use serde_json::json;
use terminal::live::Screen;

use super::Runs;
use super::case::{CaseFile, parse};
use super::finished::{Failure, Finished};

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
    argv: Vec<String>,
    seed: u64,
    out: PathBuf,
    keeps_data: bool,
}

/// How a run has ended. The error says why the tracer could not carry it.
type Ended = Result<Finished, String>;

/// Makes a run. One that fails is made a second time.
pub(super) fn carry_out(runs: &Runs, plan: &Plan) -> Result<Finished, Failure> {
    refuse_hidden_paths(plan)?;
    let orders = Orders {
        machine: Machine::new(plan, &runs.settings.overrides),
        argv: plan.argv.clone(),
        seed: plan.seed,
        out: plan.out.clone(),
        keeps_data: plan.keep != Keep::Never,
    };
    let mut finished = match start_machine(runs, &orders, Stdio::inherit())? {
        Ok(finished) => finished,
        Err(mut why) => {
            if let Ok(rescued) = Folder::open(orders.machine.rescue_folder())
                && rescued.path().is_dir()
            {
                save_case(runs, plan, &rescued, None)?;
                why = format!("{why}; its files so far are in {}", rescued.path().display());
            }
            return Ok(without_verdict(plan.seed, &why));
        }
    };
    let folder =
        Folder::open(finished.outcome.folder.as_deref().expect("a run has a folder")).map_err(broken)?;
    finished.outcome.checksum = checksum(folder.path()).map_err(broken)?;

    let has_failed = finished.findings.iter().any(|finding| finding.verdict() == Verdict::Invalid);
    let mut repetition = None;
    if runs.is_trial || has_failed && runs.repeats_failures {
        repetition = Some(repeat(runs, &orders, &folder)?).filter(|_| !runs.cancel.is_cancelled());
    }
    save_case(runs, plan, &folder, Some(finished.outcome.checksum))?;
    describe(&mut finished, runs, &folder, repetition.as_ref())?;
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

fn start_machine(runs: &Runs, orders: &Orders, progress: Stdio) -> Result<Ended, Failure> {
    let mut output = tempfile::tempfile().map_err(broken)?;
    let mut command = Command::new("/proc/self/exe");
    command.arg0("harness").args([MACHINE, &json!(orders).to_string()]);
    for (name, _) in env::vars_os().filter(|(name, _)| is_of_the_shell(&name.to_string_lossy())) {
        command.env_remove(name);
    }
    // The machine ends when its input does. Ctrl-C reaches only this process, which passes it on in that way.
    command
        .stdin(Stdio::piped())
        .stdout(output.try_clone().map_err(broken)?)
        .stderr(progress)
        .process_group(0);
    let mut machine = command.spawn().map_err(broken)?;
    let mut input = machine.stdin.take();
    while machine.try_wait().map_err(broken)?.is_none() {
        input.take_if(|_| runs.cancel.is_cancelled());
        thread::sleep(POLL);
    }

    let mut text = String::new();
    output.rewind().and_then(|()| output.read_to_string(&mut text)).map_err(broken)?;
    match serde_json::from_str::<Result<Ended, Failure>>(&text) {
        Ok(ended) => ended,
        Err(_) if runs.cancel.is_cancelled() => Ok(Err("it was interrupted".to_owned())),
        Err(_) => Err(broken("the run has ended without a result")),
    }
}

fn is_of_the_shell(variable: &str) -> bool {
    let is_prefix = |name: &str| name.len() > 1 && name.ends_with('_');
    OF_THE_SHELL.split(' ').any(|name| name == variable || is_prefix(name) && variable.starts_with(name))
}

/// The result of a run that did not get as far as a check.
fn without_verdict(seed: u64, why: &str) -> Finished {
    let reason = format!("no verdict in virtual time: {why}");
    let finding = Finding::new(Kind::Undecided, "no verdict in virtual time", &reason);
    let mut finished = Finished::default();
    finished.outcome.seed = seed;
    finished.outcome.finding = Some(finding.clone());
    finished.findings.push(finding);
    finished.object = json!({ "verdict": Verdict::Unknown, "reason": reason, "seed": seed });
    finished.line = format!("seed {seed}: unknown\n  reason: {reason}\n");
    finished.text = format!("reason: {reason}\nverdict: unknown\n");
    finished
}

fn checksum(folder: &Path) -> io::Result<u32> {
    COMPARED.iter().try_fold(0, |sum, name| Ok(crc32c::crc32c_append(sum, &fs::read(folder.join(name))?)))
}

/// Whether a second run was the same. The error says where the two first differ.
type Repetition = Result<(), String>;

/// Makes the run of this folder again. The second one is kept there only if it differs.
fn repeat(runs: &Runs, orders: &Orders, folder: &Folder) -> Result<Repetition, Failure> {
    let out = folder.file("second-run");
    let machine = orders.machine.rescuing_to(out.clone());
    let again = Orders { out: out.clone(), keeps_data: false, machine, ..orders.clone() };
    let second = match start_machine(runs, &again, Stdio::null())? {
        Ok(second) => second.outcome.folder.expect("a run has a folder"),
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

fn save_case(runs: &Runs, plan: &Plan, folder: &Folder, checksum: Option<u32>) -> Result<(), Failure> {
    let CaseFile { format, flags, schedule, ops, .. } = &runs.settings.case;
    // The default rate is another in real time.
    let is_other = |flag: &&String| !flag.starts_with("--seed=") && !flag.starts_with("--rate=");
    let own = [format!("--rate={}", plan.rate), format!("--seed={}", plan.seed)];
    let flags = flags.iter().filter(is_other).cloned().chain(own).collect();
    let checksum = checksum.map(|checksum| format!("{checksum:08x}"));
    let case = CaseFile { format: *format, flags, schedule: schedule.clone(), ops: ops.clone(), checksum };
    folder.write_json(CaseFile::NAME, &case).map_err(broken)
}

/// Adds the checksum and the repetition to each form of the report.
fn describe(
    finished: &mut Finished,
    runs: &Runs,
    folder: &Folder,
    repetition: Option<&Repetition>,
) -> Result<(), Failure> {
    let checksum = format!("{:08x}", finished.outcome.checksum);
    let recorded = runs.settings.case.checksum.as_ref();
    let sentence = repetition.map(|repetition| match repetition {
        Ok(()) => "a second run repeated it exactly".to_owned(),
        Err(difference) => format!("a second run was different: {difference}"),
    });
    let summary = [format!("checksum {checksum}")].into_iter().chain(sentence.clone()).join("; ");
    let case = quote(&folder.file(CaseFile::NAME).to_string_lossy());
    let replay = format!("{} run --virtual-time --replay {case}", program());

    let mut lines = Lines::default();
    lines.add(format_args!("virtual time: {summary}"));
    if runs.is_trial {
        let notes = finished.object["notes"].as_array().into_iter().flatten();
        notes.filter_map(|note| note.as_str()).for_each(|note| lines.add(format_args!("note: {note}")));
        finished.can_be_tested &= repetition == Some(&Ok(()));
        finished.text += &lines.to_string();
    } else {
        if runs.settings.case.ops.is_some()
            && finished.findings.iter().all(|one| one.verdict() != Verdict::Invalid)
        {
            lines.add(format_args!(
                "note: this case has only a few ops, so it proves no fix; for that, search again"
            ));
        }
        if let Some(recorded) = recorded.filter(|recorded| **recorded != checksum) {
            lines.add(format_args!(
                "note: this is not the recorded run (checksum {recorded}): a flag, a program, a file or the environment differs"
            ));
        }
        lines.add_whole(format_args!("replay: {replay}"));
        finished.text.insert_str(0, &lines.to_string());
    }
    let first_line = finished.line.find('\n').unwrap_or_default();
    finished.line.insert_str(first_line, &format!("; {summary}"));
    for finding in finished.findings.iter_mut().chain(&mut finished.outcome.finding) {
        finding.sentence.extend(sentence.iter().map(|sentence| format!("; {sentence}")));
    }

    finished.object["virtual_time"] = json!({
        "checksum": checksum,
        "repeated": repetition.map(Result::is_ok),
        "difference": repetition.and_then(|repetition| repetition.as_ref().err()),
        "replay": replay,
        "is_recorded_run": recorded.map(|recorded| *recorded == checksum),
    });
    folder.write_json(Folder::RESULTS, &finished.object).map_err(broken)
}

/// The side of the machine, or of the traced run, if these arguments ask for one.
pub(crate) fn helper(words: &[String]) -> Option<Exit> {
    let [_, role, text] = words else { return None };
    let orders = || serde_json::from_str::<Orders>(text).map_err(broken);
    let ended = match role.as_str() {
        MACHINE => match orders()
            .and_then(|orders| orders.machine.run(&[TRACED.to_owned(), text.clone()]).map_err(broken))
        {
            // The traced run has printed its result.
            Ok(None) => return Some(Exit::Valid),
            Ok(Some(why)) => Ok(Err(why)),
            Err(failure) => Err(failure),
        },
        TRACED => orders().and_then(run_traced),
        _ => return None,
    };
    Some(render::json(&ended).map_or_else(Refusal::tell, |()| Exit::Valid))
}

fn run_traced(Orders { argv, seed, out, keeps_data, .. }: Orders) -> Result<Ended, Failure> {
    let prepared = parse(&argv[2..]).and_then(|(args, _)| Runs::prepare(args, argv, None));
    let (runs, plan) = prepared.map_err(|error| Failure::new(error.why(), error.is_wrong()))?;
    let keep = if keeps_data { plan.keep } else { Keep::Never };
    let plan = Plan { seed, out, keep, ..plan };
    let Runs { runtime, cancel, output, settings, is_trial, repeats_failures } = runs;
    drop(runtime);
    let ended = start_afresh(|| {
        let runtime = super::runtime().map_err(broken)?;
        let runs = Runs { runtime, cancel, output, settings, is_trial, repeats_failures };
        runs.carry_out_here(&plan, Arc::new(Screen::new(plan.time_limit)))
    });
    match ended.map_err(broken)? {
        // The tracer may be the reason why a system does not start.
        Err(failure) if failure.is_of_system => Ok(Err(failure.why)),
        ended => ended.map(Ok),
    }
}
