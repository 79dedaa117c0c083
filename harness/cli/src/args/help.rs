//! Lays out the text of `--help` and `-h`, and defines flag aliases.
//!
//! Commands use consistent flag names. For example, `--seed` means the same thing everywhere. The tables in
//! this module can therefore identify a flag by its name alone. `--help` lists all flags under headings. For
//! the larger commands, `-h` lists only the flags that a new user needs.

use std::fmt::Write as _;

use clap::{Arg, Command};
use itertools::Itertools as _;
use report::formats;

/// The commands, grouped by task.
const GROUPS: &[(&str, &[&str])] = &[
    ("Test a system", &["run", "search", "reduce", "recheck", "init", "crash", "heal"]),
    ("Look at past runs", &["runs", "show", "open", "clean"]),
    ("Check recorded histories and results", &["check", "convert", "merge"]),
    ("Learn by writing a node", &["course", "challenge", "maelstrom"]),
    ("Test the built-in servers", &["sim", "model", "script", "suite", "bench"]),
    ("More", &["list", "toxiproxy", "completions"]),
];

pub(super) const WORKLOAD: &str = "Workload and checks";
pub(super) const FAULTS: &str = "Faults";
pub(super) const DISKS: &str = "Disks";
pub(super) const NETWORK: &str = "Network";
pub(super) const TIMEOUTS: &str = "Timeouts";
pub(super) const SEEDS: &str = "Seeds and series";
const OUTPUT: &str = "Output";

/// The help headings in display order, each with the flags that it has in every command. A flag can instead
/// name its heading where it is declared. `heading_of` adds the flags of workloads and report formats. Any
/// other flag is listed under "Options".
const HEADINGS: &[(&str, &str)] = &[
    ("System", "system nodes node-count bin set bug check"),
    (
        WORKLOAD,
        "workload model model-program concurrency rate time-limit isolation consistency-models expect initial \
         availability strict topology key-count max-txn-length max-writes-per-key max-messages max-memory online",
    ),
    ("Input", "format semantics time-unit together"),
    (FAULTS, "nemesis schedule nemesis-interval"),
    (DISKS, "crash-model sector"),
    (NETWORK, "latency latency-dist"),
    (TIMEOUTS, ""),
    (SEEDS, "seed seeds test-count part threads real-time replay no-shrink"),
    (OUTPUT, "out keep html json verbose trace log-stderr log-net-send log-net-recv"),
];

/// The flags that each of these commands lists under "Options", because their usual headings don't apply. For
/// example, `harness check` has `--threads`, but no seeds.
const FLAGS_WITHOUT_HEADING: &[(&str, &str)] = &[
    ("search", "threads no-shrink"),
    ("check", "threads"),
    ("crash", "check time-limit seed no-shrink threads"),
];

/// The flags that `-h` shows for each of these commands. Only `--help` shows the rest.
const COMMON_FLAGS: &[(&str, &str)] = &[
    ("run", "nodes workload time-limit nemesis seed json"),
    ("search", "set workload nemesis for fail-fast ignore known no-shrink json"),
    ("sim", "nodes workload time-limit nemesis bug seeds replay json"),
    ("check", "model model-program isolation time-unit html json"),
    ("crash", "check setup max-states json"),
    ("test", "bin node-count workload rate time-limit nemesis seed seeds json"),
    ("challenge", "bin strict seed seeds json"),
    ("course", "bin seed seeds replay json"),
    ("suite", "method only budget json"),
];

/// Groups of equivalent flag names. The first name in a group is the preferred one. The manual lists the
/// others, and some of them come from Maelstrom.
const SPELLINGS: &[&[&str]] = &[
    &["nemesis", "faults", "fault"],
    &["no-shrink", "no-reduce"],
    &["concurrency", "clients"],
    &["link-delay", "latency"],
    &["interval", "nemesis-interval"],
    &["isolation", "consistency-models"],
    // These two are not aliases in `maelstrom test`. As in Maelstrom, its `--nodes` takes node names instead
    // of a count.
    &["nodes", "node-count"],
];

/// The aliases that the help text lists. All others work but are hidden. An alias is listed if it is the
/// harness's name for a Maelstrom flag, or if the harness uses the term in its output.
const VISIBLE_SPELLINGS: &str = "concurrency link-delay interval isolation nodes faults";

/// The commands that also accept the system as a positional argument, as in `harness run postgres`.
pub(crate) const COMMANDS_WITH_SYSTEM: [&str; 3] = ["run", "search", "sim"];

/// Adds the command overview to the top-level help, and adds help headings and flag aliases to all
/// subcommands.
pub(crate) fn organize(harness: Command) -> Command {
    let template =
        format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n{}{{after-help}}", overview(&harness));
    harness.help_template(template).mut_subcommands(|command| organize_command(command, "harness"))
}

/// Returns the grouped list of commands for the top-level help.
fn overview(harness: &Command) -> String {
    let mut text = String::new();
    for (heading, names) in GROUPS {
        let _ = writeln!(text, "\n{heading}:");
        for command in names.iter().filter_map(|name| harness.find_subcommand(name)) {
            let about = command.get_about().map_or_default(ToString::to_string);
            let _ = writeln!(text, "  {:12} {about}", command.get_name());
        }
    }
    text + "\n`harness COMMAND -h` shows the most common flags, and `--help` shows all of them.\n`harness \
         --version` prints the version."
}

fn organize_command(command: Command, parent: &str) -> Command {
    let path = format!("{parent} {}", command.get_name());
    let mut command = with_all_spellings(command);

    if COMMANDS_WITH_SYSTEM.contains(&command.get_name()) {
        command = with_system_argument(command, &path);
    }

    // Only commands with many flags need headings and a shorter `-h`.
    if let Some((_, common_flags)) = COMMON_FLAGS.iter().find(|(name, _)| *name == command.get_name()) {
        command = with_headings(command).mut_args(|arg| {
            let is_hidden = arg.get_long().is_some_and(|flag| !has_flag(common_flags, flag));
            arg.hide_short_help(is_hidden)
        });
        let ending = command.get_after_help().cloned().unwrap_or_default();
        command = command.after_help(format!("All flags: {path} --help\n{ending}")).after_long_help(ending);
    }
    command.mut_subcommands(|inner| organize_command(inner, &path))
}

/// Adds `[SYSTEM]` to the usage line, and describes it. clap doesn't know this argument, because it is
/// rewritten to `--system` before parsing.
fn with_system_argument(command: Command, path: &str) -> Command {
    // clap doesn't wrap the text of a template, so these lines must fit into 80 columns.
    let [first_line, second_line] = if command.get_name() == "sim" {
        ["System to simulate: raft, event-store or cache;", "short for --system [default: raft]"]
    } else {
        [
            "System to test: a name [see: harness list systems], a system file,",
            "a Compose file or a cluster URL; short for --system [default: raft]",
        ]
    };
    let header = *command.get_styles().get_header();
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{header}Arguments:{header:#}\n  \
         [SYSTEM]  {first_line}\n            {second_line}\n\n{{all-args}}{{after-help}}"
    );
    command.override_usage(format!("{path} [SYSTEM] [OPTIONS]")).help_template(template)
}

fn with_headings(mut command: Command) -> Command {
    let with_heading = |arg: &Arg| Some((heading_of(command.get_name(), arg)?, arg.get_id().clone()));
    let mut ids_below = command.get_arguments().filter_map(with_heading).into_group_map();

    // clap orders headings by their first flag, and `mut_arg` moves a flag to the end. Visiting the flags in
    // the order of `HEADINGS` therefore sorts the headings.
    for (heading, _) in HEADINGS {
        for id in ids_below.remove(heading).unwrap_or_default() {
            command = command.mut_arg(id, |arg| arg.help_heading(heading));
        }
    }
    command
}

fn heading_of(command: &str, arg: &Arg) -> Option<&'static str> {
    let flag = arg.get_long()?;
    if FLAGS_WITHOUT_HEADING.iter().any(|(name, flags)| *name == command && has_flag(flags, flag)) {
        return None;
    }
    if formats::flags().any(|name| name == flag) {
        return Some(OUTPUT);
    }
    if workload::registry::flags().iter().any(|registered| registered.name() == flag) {
        return Some(WORKLOAD);
    }
    let declared = arg.get_help_heading();
    HEADINGS
        .iter()
        .find(|(heading, flags)| declared == Some(heading) || has_flag(flags, flag))
        .map(|(heading, _)| *heading)
}

/// Adds aliases to all of a command's flags.
pub(super) fn with_all_spellings(command: Command) -> Command {
    let taken: Vec<String> = command.get_arguments().filter_map(Arg::get_long).map(str::to_owned).collect();
    command.mut_args(|arg| with_spellings(arg, &taken))
}

/// Adds aliases to one flag. Skips the names in `taken`, which the command already uses for its flags.
fn with_spellings(mut arg: Arg, taken: &[String]) -> Arg {
    let spellings = SPELLINGS.iter().find(|all| arg.get_long().is_some_and(|flag| all.contains(&flag)));
    for other in spellings.copied().unwrap_or_default() {
        if !taken.iter().any(|flag| flag == other) {
            arg =
                if has_flag(VISIBLE_SPELLINGS, other) { arg.visible_alias(other) } else { arg.alias(other) };
        }
    }
    arg
}

/// True if the space-separated list `flags` contains `flag`.
fn has_flag(flags: &str, flag: &str) -> bool {
    // This runs for every flag at startup. The substring search rules out most lists much faster than
    // splitting.
    flags.contains(flag) && flags.split_whitespace().any(|name| name == flag)
}

#[cfg(feature = "full")]
#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::*;
    use crate::command_line::Harness;

    fn all_commands() -> Vec<Command> {
        let mut harness = Harness::organized().term_width(80);
        harness.build();
        let mut commands = vec![harness];
        let mut next = 0;
        while let Some(command) = commands.get(next) {
            let inner: Vec<Command> = command.get_subcommands().cloned().collect();
            commands.extend(inner.into_iter().filter(|inner| inner.get_name() != "help"));
            next += 1;
        }
        commands
    }

    #[test]
    fn short_help_fits_on_50_lines() {
        for mut command in all_commands() {
            let help = command.render_help().to_string();
            assert!(help.lines().count() <= 50, "{help}");
        }
    }

    #[test]
    fn overview_has_every_command() {
        let grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        let harness = Harness::organized();
        let commands: Vec<&str> = harness.get_subcommands().map(Command::get_name).collect();
        assert_eq!(
            itertools::sorted(grouped).collect::<Vec<_>>(),
            itertools::sorted(commands).collect::<Vec<_>>()
        );
    }

    #[test]
    fn tables_name_only_flags_that_exist() {
        let commands = all_commands();
        let has = |command: &Command, flag| command.get_arguments().any(|arg| arg.get_long() == Some(flag));
        for flag in HEADINGS.iter().flat_map(|(_, flags)| flags.split_whitespace()) {
            assert!(commands.iter().any(|command| has(command, flag)), "--{flag}");
        }
        for (name, flags) in COMMON_FLAGS.iter().chain(FLAGS_WITHOUT_HEADING) {
            let command = commands.iter().find(|command| command.get_name() == *name).unwrap();
            assert!(flags.split_whitespace().all(|flag| has(command, flag)), "{name}");
        }
    }

    #[test]
    fn every_flag_of_run_has_a_heading() {
        let harness = Harness::organized();
        for arg in harness.find_subcommand("run").unwrap().get_arguments() {
            assert!(arg.get_help_heading().is_some(), "{}", arg.get_id());
        }
    }

    #[test]
    fn search_help_says_which_defaults_are_sampled() {
        let harness = Harness::organized();
        let search = harness.find_subcommand("search").unwrap();
        for flag in ["workload", "nodes", "concurrency", "rate", "link-delay", "crash-model", "sector"] {
            let arg = search.get_arguments().find(|arg| arg.get_long() == Some(flag)).unwrap();
            let help = arg.get_long_help().or(arg.get_help()).unwrap().to_string();
            assert!(help.contains("[default: sampled for each run"), "--{flag}: {help}");
        }
    }

    #[test]
    fn each_spelling_is_accepted_in_every_command() {
        for line in [
            "run --node-count 5 --clients 4 --latency 10 --nemesis-interval 2 --consistency-models serializable",
            "maelstrom test --node-count 5 --clients 4 --link-delay 10 --interval 2 --isolation serializable",
            "bench raft --concurrency 1,4",
            "run --faults kill",
            "search --fault kill --no-reduce",
            "sim --faults kill --no-reduce",
            "maelstrom test --faults partition",
        ] {
            let words: Vec<OsString> = format!("harness {line}").split(' ').map(Into::into).collect();
            assert!(Harness::parse_from_words(&words).is_ok(), "{line}");
        }
    }
}
