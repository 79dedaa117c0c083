//! Handles the commands and servers that are missing from a build without the `full` feature.
//!
//! `cargo harness` uses such a *partial build* because it halves the wait for the first test result. When the
//! user asks for a missing command or server, this module builds the full program with Cargo, and then
//! executes it in place of the current process. An installed binary never builds anything.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;
use std::{env, io, thread};

use report::exit::CliError;
use runner::Plan;

use crate::quick_build::IS_QUICK_BUILD;

/// The commands that are compiled out of a partial build, with their descriptions for `--help`.
pub(crate) const COMMANDS: [(&str, &str); 7] = [
    ("maelstrom", "Test node programs that were written for Maelstrom, with the same flags"),
    ("challenge", "Grade a solution of a Gossip Glomers challenge"),
    ("crash", "Check the states in which a power failure can leave a program's files"),
    ("course", "Grade a step of the course in which you write a node"),
    ("suite", "Search for known bugs, and print a table of the results"),
    ("bench", "Benchmark a system or the checker, optionally against another one"),
    ("completions", "Print a shell completion script"),
];

/// The Cargo configuration with which to build the full program.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Build {
    /// A build that saves time by reusing the libraries that were compiled for the partial build and the
    /// tests.
    Quick,
    /// The same binary that `cargo install` produces.
    Release,
}

impl Build {
    /// Chooses which build should run a command. `words` is the command line, including the program name.
    fn for_command_line(words: &[String], is_quick_build: bool) -> Build {
        // The quick build compiles fast but runs too slowly for meaningful benchmarks, so `bench` gets the
        // release build. `bench --help` measures nothing, so the quick build is enough.
        let is_help = words.iter().any(|word| ["help", "--help", "-h"].contains(&word.as_str()));
        let is_benchmark = command(words) == Some("bench") && !is_help;
        if is_quick_build && !is_benchmark { Build::Quick } else { Build::Release }
    }

    /// Returns Cargo's flags for this build. `.ci/shared-builds` reads the list for `Quick` from this file.
    fn flags(self) -> &'static [&'static str] {
        match self {
            Build::Quick => &["--features", "tokio/test-util"],
            Build::Release => &["--release"],
        }
    }

    fn name(self) -> &'static str {
        match self {
            Build::Quick => "the full build",
            Build::Release => "the release build",
        }
    }
}

/// Returns the name of the requested command if this build lacks it. Asking for help, as in
/// `harness help bench`, also counts as a request.
pub(crate) fn command(words: &[String]) -> Option<&str> {
    let mut words = words.iter().skip(1).map(String::as_str).skip_while(|word| *word == "help");
    words.next().filter(|first| COMMANDS.iter().any(|(name, _)| name == first))
}

/// Returns the name of a server or client that the plan needs and this build lacks, if any.
pub(crate) fn server(plan: &Plan) -> Option<&str> {
    let spec = plan.system.spec();
    if plan.nodes.bin.is_none() && spec.needs_full_build {
        return Some(&spec.name);
    }
    spec.missing_feature
}

/// Builds the full program with Cargo, and executes it with the same arguments. Returns only on failure.
pub(crate) fn build_and_continue(part: &str) -> CliError {
    // Only build if Cargo started this program from its own package. An installed harness also sees Cargo's
    // environment variables when another package's tests run it, so check the package name too.
    let is_ours = env::var("CARGO_PKG_NAME").is_ok_and(|name| name == env!("CARGO_PKG_NAME"));
    let (Some(cargo), Some(package), true) =
        (env::var_os("CARGO"), env::var_os("CARGO_MANIFEST_DIR"), is_ours)
    else {
        return CliError::usage(format_args!(
            "this program was built without `{part}`: use `cargo harness`, or build it with the feature `full`"
        ));
    };
    let arguments: Vec<_> = env::args_os().collect();
    let build = Build::for_command_line(&crate::words_of(&arguments), IS_QUICK_BUILD);
    let name = build.name();

    // Build in a separate step, so that a build failure is not mistaken for the exit code of the full
    // program.
    let notice = format!("`{part}` needs {name}, which takes several minutes the first time");
    let failure = match run_with_notice(cargo_command(&cargo, "build", build, &package), &notice) {
        Ok(status) if status.success() => None,
        Ok(status) => Some(status.to_string()),
        Err(error) => Some(error.to_string()),
    };
    if let Some(why) = failure {
        return CliError::internal(format_args!(
            "Cargo could not finish {name}, which `{part}` needs: {why}"
        ));
    }
    let mut program = cargo_command(&cargo, "run", build, &package);
    nemesis_net::open_files::restore_limit(&mut program);
    CliError::internal(program.args(["--quiet", "--"]).args(&arguments[1..]).exec())
}

/// Runs a command, and prints the notice if it takes more than a second.
#[expect(clippy::print_stderr, reason = "standard output is for results")]
fn run_with_notice(mut command: Command, notice: &str) -> io::Result<ExitStatus> {
    let mut child = command.spawn()?;
    // Cargo exits quickly if the build is already up to date, so wait a second before printing the notice.
    for _ in 0..10 {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        thread::sleep(Duration::from_millis(100));
    }
    eprintln!("{notice}");
    child.wait()
}

/// Returns a Cargo command for the full program.
fn cargo_command(cargo: &OsStr, subcommand: &str, build: Build, package: &OsStr) -> Command {
    let mut cargo = Command::new(cargo);
    cargo.arg(subcommand).args(build.flags()).args(["--bin", "harness", "--manifest-path"]);
    cargo.arg(Path::new(package).join("Cargo.toml"));
    // The build script of `ring` depends on variables that Cargo set for this process. If the nested Cargo
    // inherited them, the next `cargo test` would recompile `ring` and everything that depends on it.
    for (name, _) in env::vars_os() {
        if ["CARGO_MANIFEST_", "CARGO_PKG_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    cargo
}

#[cfg(test)]
mod tests {
    use runner::systems::Lookup;

    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn missing_parts_are_recognized() {
        let asked = |line: &str| command(&words(line)).map(str::to_owned);
        assert_eq!(asked("harness bench raft").as_deref(), Some("bench"));
        assert_eq!(asked("harness help suite").as_deref(), Some("suite"));
        for line in
            ["harness", "harness --help", "harness run --out bench", "harness search", "harness reduce x"]
        {
            assert_eq!(asked(line), None, "{line}");
        }
        let plan = |system: &str, bin: Option<&str>| {
            let system = runner::systems::find(system, &Lookup::default()).unwrap();
            let mut plan = Plan::new(system, None, [].into()).unwrap();
            plan.nodes.bin = bin.map(Into::into);
            plan
        };
        assert_eq!(server(&plan("event-store", None)), Some("event-store"));
        assert_eq!([server(&plan("raft", None)), server(&plan("cache", Some("/opt/cache")))], [None, None]);
        let is_missing = !cfg!(feature = "full");
        assert_eq!(server(&plan("mariadb", Some("/opt/mariadbd"))), is_missing.then_some("mysql"));
    }

    #[test]
    fn client_of_every_role_is_needed() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("system.toml");
        let text = "protocol = 'http'\nconnect-to = 'api'\nop.pay.request = 'POST /'\n\
                    invariant = [{ name = 'holds', command = ['true'] }]\n\
                    role.db = { system = 'mariadb' }\nrole.api = { start = ['api', '{host}', '{port}'] }";
        std::fs::write(&file, text).unwrap();
        let system = runner::systems::find(file.to_str().unwrap(), &Lookup::default()).unwrap();
        let is_missing = !cfg!(feature = "full");
        assert_eq!(system.spec().missing_feature, is_missing.then_some("mysql"));
    }

    #[test]
    fn only_benchmarks_leave_the_quick_build() {
        let build = |line: &str| Build::for_command_line(&words(line), true);
        assert_eq!(build("harness bench raft"), Build::Release);
        for line in ["harness sim", "harness bench --help", "harness help bench", "harness sim --out bench"] {
            assert_eq!(build(line), Build::Quick, "{line}");
        }
        assert_eq!(Build::for_command_line(&words("harness sim"), false), Build::Release);
    }

    #[test]
    fn cargo_does_not_inherit_the_variables_of_this_package() {
        // Cargo sets the same variables for a test as for `cargo harness`.
        let cargo = cargo_command("cargo".as_ref(), "build", Build::Quick, "cli".as_ref());
        for name in ["CARGO_MANIFEST_DIR", "CARGO_PKG_NAME", "CARGO_PKG_VERSION_MAJOR"] {
            assert!(cargo.get_envs().any(|variable| variable == (name.as_ref(), None)), "{name}");
        }
    }

    #[cfg(feature = "full")]
    #[test]
    fn missing_commands_are_described_alike() {
        use clap::CommandFactory as _;
        let whole = crate::command_line::Harness::command();
        for (name, about) in COMMANDS {
            let command = whole.find_subcommand(name).expect("the whole program has it");
            assert_eq!(command.get_about().map(ToString::to_string).as_deref(), Some(about));
        }
    }
}
