//! Tests clock skew on statically and dynamically linked programs, started directly and through scripts.
#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "this is a test with a `main` of its own")]

use std::ffi::OsString;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, ChildStdout, Command, ExitCode};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{env, fs, thread};

use nemesis_net::{Launch, Process, Supervisor};
use nix::libc;
use wrong_clock::{Clock, HELPER, Scope};

const SECOND: i64 = 1_000_000_000;
const DAY: i64 = 86_400 * SECOND;

/// Shell scripts that start the program `$0`, with `exec` or as a child process.
const EXECS: &str = r#"exec "$0" "$@""#;
const FORKS: &str = r#""$0" "$@"; exit $?"#;

type Test = (&'static str, fn(&Programs));

const TESTS: [Test; 7] = [
    ("machine_allows_wrong_clocks", |_| wrong_clock::check_machine().unwrap()),
    ("every_function_follows_the_offset", every_function_follows_the_offset),
    ("first_reading_behind_a_script_is_wrong", first_reading_behind_a_script_is_wrong),
    ("scope_can_leave_out_programs_with_libc", scope_can_leave_out_programs_with_libc),
    ("pause_stops_all_threads", pause_stops_all_threads),
    ("signals_reach_a_traced_program", signals_reach_a_traced_program),
    ("program_without_the_file_keeps_the_true_time", program_without_the_file_keeps_the_true_time),
];

fn main() -> ExitCode {
    let arguments: Vec<OsString> = env::args_os().collect();
    if let Some(code) = wrong_clock::helper(&arguments) {
        return code;
    }
    if cfg!(not(target_arch = "x86_64")) {
        println!("not run: the vDSO is patched only on x86-64");
        return ExitCode::SUCCESS;
    }
    let filter = env::args().skip(1).find(|word| !word.starts_with('-')).unwrap_or_default();
    let directory = tempfile::tempdir().unwrap();
    let programs = Programs::compile(directory.path());
    for (name, test) in TESTS.into_iter().filter(|(name, _)| name.contains(&filter)) {
        test(&programs);
        println!("test {name} ... ok");
    }
    ExitCode::SUCCESS
}

/// Static and dynamic builds of `reader.c`.
struct Programs {
    directory: PathBuf,
    linked_statically: PathBuf,
    linked_dynamically: PathBuf,
}

impl Programs {
    fn compile(directory: &Path) -> Programs {
        let compile = |name: &str, flags: &[&str]| {
            let (source, program) =
                (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/reader.c"), directory.join(name));
            let mut compiler = Command::new("cc");
            compiler.args([source, "-pthread", "-o"]).arg(&program).args(flags);
            assert!(compiler.status().unwrap().success());
            program
        };
        Programs {
            directory: directory.to_owned(),
            linked_statically: compile("static", &["-static"]),
            linked_dynamically: compile("dynamic", &[]),
        }
    }

    /// A new clock with this offset.
    fn clock(&self, offset: i64) -> Clock {
        let path = self.directory.join("clock");
        let _ = fs::remove_file(&path);
        let clock = Clock::open(&path).unwrap();
        clock.set_offset(offset);
        clock
    }

    fn start(&self, clock: &Clock, scope: Scope, command: &[&str]) -> Reader {
        let mut arguments = clock.helper_arguments(scope, command[0].as_ref(), command[0].as_ref());
        arguments.extend(command[1..].iter().map(OsString::from));
        let launch = Launch {
            program: "/proc/self/exe".into(),
            name: Some(HELPER.into()),
            arguments,
            stderr: self.directory.join("stderr"),
            ..Launch::default()
        };
        let (process, input, output) = Supervisor::start().unwrap().converse(launch).unwrap();
        Reader { process, input, output: BufReader::new(output) }
    }
}

struct Reader {
    process: Process,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Reader {
    fn ask(&mut self) -> String {
        writeln!(self.input).unwrap();
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        line
    }

    /// Asserts that each wall clock that the program reads is `offset` nanoseconds ahead. Returns the
    /// program's monotonic time.
    fn assert_ahead(&mut self, offset: i64) -> i64 {
        let now = || i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos()).unwrap();
        let (earliest, line, latest) = (now() + offset, self.ask(), now() + offset);
        let times: Vec<i64> = line.split_whitespace().map(|word| word.parse().unwrap()).collect();
        assert_eq!(times.len(), 6, "{line}");

        // The allowed lag of each wall clock, in nanoseconds. It is generous for the coarse clocks, which
        // only advance on kernel ticks.
        let resolutions = [0, 1000, 60 * SECOND, 60 * SECOND, 60 * SECOND];
        for (time, resolution) in times[1..].iter().zip(resolutions) {
            assert!(
                (earliest - resolution..=latest).contains(time),
                "{time} of {line} at {earliest}..{latest}"
            );
        }
        times[0]
    }

    fn exit_code(self) -> Option<i32> {
        let Reader { mut process, input, .. } = self;
        drop(input);
        process.wait(false).unwrap().status.code()
    }
}

fn word(program: &Path) -> &str {
    program.to_str().unwrap()
}

fn every_function_follows_the_offset(programs: &Programs) {
    for program in [&programs.linked_statically, &programs.linked_dynamically] {
        let clock = programs.clock(0);
        let mut reader = programs.start(&clock, Scope::All, &[word(program)]);
        let began = reader.assert_ahead(0);
        for offset in [DAY + 999_999_999, -DAY - 1, 0] {
            let before = clock.readings().count;
            clock.set_offset(offset);
            let monotonic = reader.assert_ahead(offset);
            assert!((began..began + DAY).contains(&monotonic), "the monotonic clock has jumped");
            assert_eq!((clock.readings().count - before, clock.readings().last_offset), (5, offset));
        }
        clock.set_offset(i64::MIN);
        assert!(reader.ask().ends_with(" 0 0 0 0 0\n"));
        assert_eq!(reader.exit_code(), Some(7));
    }
}

fn first_reading_behind_a_script_is_wrong(programs: &Programs) {
    let clock = programs.clock(DAY);
    for script in [EXECS, FORKS] {
        let mut reader =
            programs.start(&clock, Scope::All, &["sh", "-c", script, word(&programs.linked_statically)]);
        reader.assert_ahead(DAY);
        assert_eq!(reader.exit_code(), Some(7));
    }
}

fn scope_can_leave_out_programs_with_libc(programs: &Programs) {
    let clock = programs.clock(DAY);
    for (program, offset) in [(&programs.linked_statically, DAY), (&programs.linked_dynamically, 0)] {
        programs
            .start(&clock, Scope::BypassingLibc, &["sh", "-c", FORKS, word(program)])
            .assert_ahead(offset);
    }
}

fn pause_stops_all_threads(programs: &Programs) {
    let clock = programs.clock(DAY);
    for script in [EXECS, FORKS] {
        let command = ["sh", "-c", script, word(&programs.linked_statically), "with a thread"];
        let mut reader = programs.start(&clock, Scope::All, &command);
        for _ in 0..3 {
            reader.assert_ahead(DAY);
            reader.process.pause().unwrap();
            assert_eq!(reader.process.await_standstill().unwrap(), Some('T'));
            let readings = clock.readings();
            thread::sleep(Duration::from_millis(20));
            assert_eq!(clock.readings(), readings);
            reader.process.resume().unwrap();
        }
        reader.assert_ahead(DAY);
        reader.process.pause().unwrap();
        assert!(reader.process.kill().unwrap().killed());
        assert_eq!(reader.output.read_line(&mut String::new()).unwrap(), 0, "a process still has the pipe");
    }
}

fn signals_reach_a_traced_program(programs: &Programs) {
    let clock = programs.clock(0);
    let mut reader = programs.start(&clock, Scope::All, &[word(&programs.linked_statically)]);
    reader.assert_ahead(0);
    let ending = reader.process.stop(Duration::from_mins(1)).unwrap();
    assert_eq!(ending.status.signal(), Some(libc::SIGTERM));

    let script = format!("trap 'exit 5' {0}; kill -{0} $$", libc::SIGRTMAX());
    assert_eq!(programs.start(&clock, Scope::All, &["sh", "-c", &script]).exit_code(), Some(5));
}

fn program_without_the_file_keeps_the_true_time(programs: &Programs) {
    let clock = programs.clock(DAY);
    fs::remove_file(programs.directory.join("clock")).unwrap();
    programs.start(&clock, Scope::All, &[word(&programs.linked_statically)]).assert_ahead(0);
    let said = fs::read_to_string(programs.directory.join("stderr")).unwrap();
    assert!(said.contains("a program still sees the real time: cannot map the file of the clock"), "{said}");
}
