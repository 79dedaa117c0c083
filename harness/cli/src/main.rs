//! The `harness` binary, which tests distributed systems under faults and checks what their clients saw.
//!
//! The binary also contains the built-in servers, and uses `argv[0]` to decide which program to run. For
//! example, the runner starts a Raft node by running this binary under the name `raft-node`. A run therefore
//! needs only this one file, and by default tests the servers from the same build. Under the name
//! `maelstrom`, the binary acts as `harness maelstrom`.
//!
//! A panic means that the harness itself failed, so it has its own exit code, which no verdict uses.
//!
//! All `unsafe` code is in `abort`, `allocator` and `name_service`.
#![deny(unsafe_code)]

mod abort;
#[cfg(feature = "full")]
mod allocator;
mod args;
mod case;
mod check;
mod command_line;
#[cfg(feature = "full")]
mod completions;
mod conditions;
mod convert;
mod fault_sentences;
mod heal;
mod init;
mod list;
mod logging;
mod long_faults;
#[cfg(feature = "full")]
mod model;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod name_service;
#[cfg(any(test, not(feature = "full")))]
#[cfg_attr(feature = "full", expect(dead_code, reason = "only a partial build needs all of it"))]
mod partial_build;
mod passwords;
mod plan;
mod quick_build;
mod recheck;
mod run;
mod run_summary;
mod runs;
mod saved_findings;
mod script;
mod search;
#[cfg(feature = "full")]
mod sim;
mod source;
#[cfg(feature = "full")]
mod suite;
mod toxiproxy;

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

use report::exit::{self, Exit};

use command_line::{Command, Harness};

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    name_service::restrict_if_static();
    let arguments: Vec<OsString> = std::env::args_os().collect();

    // The harness starts copies of itself as helper processes. Check for those first, because entering a user
    // namespace requires a process that has no other threads yet.
    let helpers = [private_net::helper, faulty_disk::helper, wrong_clock::helper, runner::helper];
    if let Some(code) = helpers.iter().find_map(|helper| helper(&arguments)) {
        return code;
    }

    // Run a built-in server instead of the harness if this binary was invoked under that server's name.
    let called = arguments.first().map(Path::new).and_then(Path::file_name);
    match called.and_then(OsStr::to_str) {
        Some("raft-node") => return raft_node::main_from(arguments),
        #[cfg(feature = "full")]
        Some("cache-server") => return cache_server::main_from(arguments),
        #[cfg(feature = "full")]
        Some("event-store") => return event_store::main_from(arguments),
        _ => {}
    }

    nemesis_net::open_files::raise_limit();

    // Map aborts and panics to the exit code for a harness failure, so that scripts can't mistake them for a
    // verdict.
    abort::exit_on_abort();
    match std::panic::catch_unwind(|| harness(arguments)) {
        Ok(exit) => exit.into(),
        Err(_) => Exit::Internal.into(),
    }
}

fn words_of(arguments: &[OsString]) -> Vec<String> {
    arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect()
}

fn harness(mut arguments: Vec<OsString>) -> Exit {
    // The child processes of `--virtual-time` read their job from standard input, so they skip argument
    // parsing.
    if let Some(exit) = run::virtual_time::helper(&words_of(&arguments)) {
        return exit;
    }

    // Remove secrets from the arguments before any message can print them. `passwords::take` looks for
    // secrets in `--system`, so first expand any shorthand for that flag.
    command_line::expand_shorthands(&mut arguments);
    let json = arguments.iter().take_while(|word| *word != "--").any(|word| word == "--json");
    let password = match passwords::take(&mut arguments) {
        Ok(password) => password,
        Err(error) => return error.print_all(json),
    };
    let words = words_of(&arguments);
    if let Err(error) = passwords::move_secret_settings(&words) {
        return error.print_all(json);
    }

    // `search` runs each case in a child process, which starts here.
    if words.first().is_some_and(|name| name == search::process::NAME) {
        return search::process::run_case();
    }

    // A build without the `full` feature lacks some commands, and can't parse their flags. If the user asked
    // for one of those commands, switch to the full build before parsing.
    #[cfg(not(feature = "full"))]
    if let Some(command) = partial_build::command(&words) {
        return partial_build::build_and_continue(command).print_all(json);
    }
    #[cfg(feature = "full")]
    let arguments = maelstrom::with_implied_command(arguments);
    let command = match Harness::parse_from_words(&arguments) {
        Ok(Harness { command }) => command,
        Err(error) => return exit::of_clap(&error, json),
    };
    if let Some(threshold) = command.slow_after() {
        quick_build::hint_if_slow(threshold);
    }
    let result = match command {
        Command::Run(args) => run::run(&args, words, password),
        Command::Search(args) => search::search(&args, password),
        Command::Reduce(args) => search::reduce::reduce(&args, password),
        Command::Recheck(args) => recheck::recheck(&args, password.as_ref()),
        Command::Heal(args) => heal::heal(&args),
        Command::Runs(args) => runs::list(&args),
        Command::Show(args) => runs::show(&args),
        Command::Open(args) => runs::open(&args),
        Command::Clean(args) => runs::clean(&args),
        Command::Check(args) => check::check(&args),
        #[cfg(feature = "full")]
        Command::Crash(args) => crash::crash(args),
        #[cfg(feature = "full")]
        Command::Maelstrom(args) => maelstrom::maelstrom(args, &words),
        #[cfg(feature = "full")]
        Command::Challenge(args) => maelstrom::challenge(&args, &words),
        #[cfg(feature = "full")]
        Command::Course(args) => maelstrom::course(&args, &words),
        Command::Merge(args) => report::series::merge(args),
        Command::Convert(args) => convert::convert(&args),
        #[cfg(feature = "full")]
        Command::Bench(args) => bench::bench(args, source::read_for_benchmark),
        #[cfg(feature = "full")]
        Command::Sim(args) => sim::sim(&args),
        #[cfg(not(feature = "full"))]
        Command::Sim(args) => {
            Err(args.check().err().unwrap_or_else(|| partial_build::build_and_continue("sim")))
        }
        #[cfg(not(feature = "full"))]
        Command::Model(_) => Err(partial_build::build_and_continue("model")),
        Command::Script(args) => script::script(&args),
        #[cfg(feature = "full")]
        Command::Model(args) => model::model(&args),
        #[cfg(feature = "full")]
        Command::Suite(args) => suite::suite(&args),
        Command::Init(args) => init::init(args),
        Command::List(args) => list::list(&args),
        Command::Toxiproxy(args) => toxiproxy::toxiproxy(&args),
        #[cfg(feature = "full")]
        Command::Completions(args) => completions::completions(&args, Harness::organized()),
    };
    result.unwrap_or_else(|error| error.print_all(json))
}
