//! The commands and servers that are missing in a build without the feature `full`.
//!
//! `cargo harness` builds without that feature, so that a first run needs only half of the time. When something is asked
//! for that is missing, Cargo builds the whole program, and it continues there. An installed program never builds
//! anything.

use std::env;
use std::ffi::OsStr;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use frontend::exit::Refusal;
use runner::Plan;

/// The missing commands whose flags are missing too, with their descriptions for `--help`.
pub(crate) const COMMANDS: [(&str, &str); 9] = [
    ("search", "Look hard for bugs in many short runs, and reduce each finding"),
    ("reduce", "Reduce a failed run, and write a bug report"),
    ("maelstrom", "Test node programs that were written for Maelstrom, with its command line"),
    ("challenge", "Grade a solution of a Gossip Glomers challenge"),
    ("crash", "Check every state in which a power failure can leave a program's files"),
    ("course", "Grade a step of the course in which you write a node"),
    ("suite", "Search for known bugs, and print a table of the results"),
    ("bench", "Benchmark a system or the checker, optionally against another one"),
    ("completions", "Print a shell completion script"),
];

/// The missing command that these words ask for, or ask for help with.
pub(crate) fn command(words: &[String]) -> Option<&str> {
    let mut words = words.iter().skip(1).map(String::as_str).skip_while(|word| *word == "help");
    words.next().filter(|first| COMMANDS.iter().any(|(name, _)| name == first))
}

/// The missing server or client that this plan needs.
pub(crate) fn server(plan: &Plan) -> Option<&str> {
    let server = Some(&*plan.system).filter(|system| ["cache", "event-store"].contains(system));
    let client = || runner::system::find(&plan.system).ok()?.missing_feature();
    server.filter(|_| plan.bin.is_none()).or_else(client)
}

/// Has Cargo build the whole program, and continues there with the same arguments. Returns only if that fails.
#[expect(clippy::print_stderr, reason = "standard output is for results")]
pub(crate) fn build_and_continue(part: &str) -> Refusal {
    // Cargo sets these for every program that it starts. If another package's tests start this one, it is installed.
    let is_ours = env::var("CARGO_PKG_NAME").is_ok_and(|name| name == env!("CARGO_PKG_NAME"));
    let (Some(cargo), Some(package), true) =
        (env::var_os("CARGO"), env::var_os("CARGO_MANIFEST_DIR"), is_ours)
    else {
        return Refusal::wrong(format_args!(
            "this program was built without `{part}`: use `cargo harness`, or build it with the feature `full`"
        ));
    };
    let built = cargo_with(&cargo, &["build"], &package).spawn().and_then(|mut build| {
        // If all is built already, there is nothing to say.
        for _ in 0..10 {
            if let Some(status) = build.try_wait()? {
                return Ok(status);
            }
            thread::sleep(Duration::from_millis(100));
        }
        eprintln!("`{part}` needs the full build, which takes a few minutes the first time");
        build.wait()
    });
    let failed = match built {
        Ok(status) if status.success() => None,
        Ok(status) => Some(status.to_string()),
        Err(error) => Some(error.to_string()),
    };
    if let Some(why) = failed {
        return Refusal::broken(format_args!(
            "Cargo could not build the full program, which `{part}` needs: {why}"
        ));
    }
    let mut program = cargo_with(&cargo, &["run", "--quiet"], &package);
    Refusal::broken(program.arg("--").args(env::args_os().skip(1)).exec())
}

/// Cargo with this command for the whole program, in the profile of this build.
fn cargo_with(cargo: &OsStr, command: &[&str], package: &OsStr) -> Command {
    let profile = if cfg!(debug_assertions) { "dev" } else { "release" };
    let mut cargo = Command::new(cargo);
    cargo.args(command).args(["--profile", profile, "--bin", "harness", "--manifest-path"]);
    cargo.arg(Path::new(package).join("Cargo.toml"));
    cargo
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_parts_are_recognized() {
        let asked =
            |line: &str| command(&line.split(' ').map(str::to_owned).collect::<Vec<_>>()).map(str::to_owned);
        assert_eq!(asked("harness bench raft").as_deref(), Some("bench"));
        assert_eq!(asked("harness help suite").as_deref(), Some("suite"));
        assert_eq!(
            [asked("harness"), asked("harness --help"), asked("harness run --out bench")],
            [None, None, None]
        );
        let plan = |system: &str, bin: Option<&str>| Plan {
            system: system.to_owned(),
            bin: bin.map(Into::into),
            ..Plan::default()
        };
        assert_eq!(server(&plan("event-store", None)), Some("event-store"));
        assert_eq!([server(&plan("raft", None)), server(&plan("cache", Some("/opt/cache")))], [None, None]);
        let is_missing = !cfg!(feature = "full");
        assert_eq!(server(&plan("mariadb", Some("/opt/mariadbd"))), is_missing.then_some("mysql"));
    }

    #[cfg(feature = "full")]
    #[test]
    fn missing_commands_are_described_alike() {
        use clap::CommandFactory as _;
        let whole = crate::args::Harness::command();
        for (name, about) in COMMANDS {
            let command = whole.find_subcommand(name).expect("the whole program has it");
            assert_eq!(command.get_about().map(ToString::to_string).as_deref(), Some(about));
        }
    }
}
