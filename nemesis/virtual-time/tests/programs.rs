//! Tests that run real shell, Python and C programs in virtual time.
#![cfg(target_arch = "x86_64")]
#![expect(clippy::unwrap_used, clippy::print_stderr, reason = "a test may panic, and shows why")]

use std::time::Duration;
use std::{fs, io, thread};

use virtual_time::{End, OneCore, Process, Program, Stream, check_machine};

const HOUR: Duration = Duration::from_hours(1);

fn shell(script: &str) -> Program {
    Program::new("/bin/sh", ["-c", script])
}

fn python(script: &str) -> Program {
    Program::new("python3", ["-u", "-c", script])
}

/// A running program, with its standard output and the time of its last step.
struct Run {
    process: Process,
    stdout: String,
    now: Duration,
    _core: Option<OneCore>,
}

impl Run {
    fn start(program: &Program, seed: u64) -> Run {
        let core = OneCore::claim();
        let process = Process::start(program, seed, Duration::ZERO).unwrap();
        Run { process, stdout: String::new(), now: Duration::ZERO, _core: core }
    }

    /// Runs a program to completion, and asserts that it succeeds.
    fn whole(program: &Program, seed: u64) -> Run {
        let mut run = Run::start(program, seed);
        run.until(24 * HOUR);
        let end = run.process.end();
        assert!(matches!(end, Some(End::Exited(status)) if status.success()), "{end:?} after {}", run.stdout);
        run
    }

    fn until(&mut self, end: Duration) {
        while let Some(time) = self.process.next_wakeup().filter(|time| *time <= end) {
            self.step(time);
        }
    }

    fn step(&mut self, time: Duration) {
        self.now = time;
        self.process.run(time).unwrap();
        for output in self.process.take_output() {
            let text = String::from_utf8_lossy(&output.bytes);
            match output.stream {
                Stream::Stdout => self.stdout += &text,
                Stream::Stderr => eprint!("{text}"),
            }
        }
    }
}

/// True if this machine doesn't allow tracing. Any other failure of the check is a tracer bug.
#[expect(clippy::print_stdout, reason = "a test that is skipped says why")]
fn is_skipped() -> bool {
    let Err(why) = check_machine() else { return false };
    assert_eq!(why.kind(), io::ErrorKind::Unsupported, "{why}");
    println!("skipped: {why}");
    true
}

#[test]
fn script_with_children_and_pipes_sleeps_in_virtual_time() {
    if is_skipped() {
        return;
    }
    let run = Run::whole(&shell("sleep 7200 & wait; date -u +%FT%R | cat; seq 100000 | tail -n 1"), 0);
    assert_eq!(run.stdout, "2030-01-01T02:00\n100000\n");
    assert_eq!(run.now.as_secs(), 7200);
    assert!(run.process.leaks().is_empty());
}

#[test]
fn seed_decides_threads_random_bytes_ids_and_addresses() {
    if is_skipped() {
        return;
    }
    let program = python(
        "import os, random, threading, time
def work(name):
    for _ in range(200):
        os.write(1, name)
        time.time()
threads = [threading.Thread(target=work, args=(name,)) for name in (b'a', b'b', b'c')]
for thread in threads: thread.start()
for thread in threads: thread.join()
print()
for value in random.random(), open('/dev/urandom', 'rb').read(8), os.getpid(), hash('x'), time.time_ns():
    print(value)
print(id(object()))",
    );
    let [first, again, other] = [1, 1, 2].map(|seed| Run::whole(&program, seed).stdout);
    assert_eq!(first, again);
    for (line, other) in first.lines().zip(other.lines()).take(6) {
        assert_ne!(line, other);
    }
}

#[test]
fn every_call_agrees_on_ids() {
    if is_skipped() {
        return;
    }
    let program = python(
        "import os, subprocess, threading, time
def fork():
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        os.write(writer, b'%d %d %d' % (os.getpid(), threading.get_native_id(), os.getppid()))
        os._exit(7)
    assert os.read(reader, 99) == b'%d %d %d' % (child, child, os.getpid())
    return child
child = fork()
time.sleep(1)
os.kill(child, 0)
assert os.getpgid(child) == os.getpgrp()
assert os.getpriority(os.PRIO_PROCESS, threading.get_native_id()) == os.nice(0)
assert os.waitpid(child, 0) == (child, 7 << 8)
assert fork() == os.wait()[0]
child = fork()
assert os.waitid(os.P_PID, child, os.WEXITED).si_pid == child
shell = subprocess.Popen('echo $$', shell=True, stdout=subprocess.PIPE)
assert int(shell.communicate()[0]) == shell.pid
thread = threading.Thread(target=lambda: print(child, threading.get_native_id()))
thread.start()
thread.join()",
    );
    assert_eq!(Run::whole(&program, 1).stdout, Run::whole(&program, 1).stdout);
}

#[test]
fn every_way_to_wait_takes_its_time() {
    if is_skipped() {
        return;
    }
    let program = python(
        "import asyncio, select, signal, subprocess, threading, time
def alarm():
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.alarm(60)
    signal.pause()
def poll():
    poller = select.poll()
    poller.register(0, select.POLLIN)
    assert poller.poll(60_000) == []
def spin():
    end = time.monotonic() + 60
    while time.monotonic() < end:
        assert select.select([0], [], [], 0) == ([], [], [])
def kill():
    child = subprocess.Popen(['sleep', '999'])
    time.sleep(60)
    child.kill()
    assert child.wait() == -9
for wait in (alarm, poll, spin, kill, lambda: select.select([0], [], [], 60), lambda: threading.Event().wait(60),
             lambda: asyncio.run(asyncio.sleep(60)), lambda: subprocess.run(['sleep', '60'])):
    start = time.time()
    wait()
    print(round(time.time() - start), end=' ')",
    );
    assert_eq!(Run::whole(&program, 0).stdout, "60 ".repeat(8));
}

#[test]
fn timer_file_and_cycle_counter_follow_virtual_time() {
    if is_skipped() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let executable = directory.path().join("timers");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/timers.c");
    // The compiler is traced too, because a child spawned by `Command` would briefly hold the pipes of other
    // tests.
    Run::whole(&Program::new("cc", [source, "-pthread", "-o", executable.to_str().unwrap()]), 0);

    let run = Run::whole(&Program::new(executable, [""; 0]), 0);
    assert_eq!(run.stdout, "100\n200\n300\n");
}

#[test]
fn program_inherits_no_other_descriptors() {
    if is_skipped() {
        return;
    }
    let _inheritable = nix::unistd::dup(tempfile::tempfile().unwrap()).unwrap();
    // Expect only the three standard streams, plus descriptor 3, which `ls` opens to list the directory.
    assert_eq!(Run::whole(&shell("ls /proc/self/fd"), 0).stdout, "0\n1\n2\n3\n");
}

#[test]
fn input_larger_than_a_pipe_arrives_whole() {
    if is_skipped() {
        return;
    }
    let mut run = Run::start(&shell("head -n 1 | wc -c"), 0);
    run.until(HOUR);
    assert_eq!(run.process.next_wakeup(), None);

    run.process.write(format!("{}\n", "x".repeat(999_999)).as_bytes());
    run.step(HOUR);
    run.until(2 * HOUR);
    assert_eq!(run.stdout.trim(), "1000000");
}

#[test]
fn crash_of_one_thread_ends_the_program() {
    if is_skipped() {
        return;
    }
    let program =
        python("import os, threading, time; threading.Thread(target=os.abort).start(); time.sleep(9)");
    let mut run = Run::start(&program, 0);
    run.until(HOUR);
    let end = run.process.end();
    let has_aborted = end.is_some_and(|end| end.to_string().contains("SIGABRT"));
    assert!(has_aborted, "{end:?} at {:?}, with {:?}", run.now, run.process.leaks());
}

/// Guards against a race: between `fork` and `exec`, a new program holds the write end of every other
/// program's input pipe, which could hide the end of that input.
#[test]
#[expect(clippy::disallowed_methods, reason = "the race needs a second thread")]
fn end_of_input_arrives_while_another_thread_starts_programs() {
    if is_skipped() {
        return;
    }
    let reader = thread::spawn(|| {
        for round in 0..30 {
            let mut run = Run::start(&shell("read line"), 0);
            run.until(HOUR);
            assert_eq!(run.process.end(), None);

            run.process.close_input();
            run.until(HOUR);
            assert!(run.process.end().is_some(), "the shell still waits for input in round {round}");
        }
    });
    while !reader.is_finished() {
        Run::start(&shell(""), 0);
    }
    reader.join().unwrap();
}

#[test]
fn libc_can_cancel_a_thread_and_change_the_user_of_all() {
    if is_skipped() {
        return;
    }
    let program = python(
        "import ctypes, os, time
libc = ctypes.CDLL(None)
thread = ctypes.c_ulong()
libc.pthread_create(ctypes.byref(thread), None, libc.pause, None)
time.sleep(1)
os.setuid(os.getuid())
libc.pthread_cancel(thread)
print(libc.pthread_join(thread, None))",
    );
    assert_eq!(Run::whole(&program, 0).stdout, "0\n");
}

#[test]
fn missing_program_exits_as_in_a_shell() {
    if is_skipped() {
        return;
    }
    let mut run = Run::start(&Program::new("/no/such/program", [""; 0]), 0);
    run.until(HOUR);
    assert!(matches!(run.process.end(), Some(End::Exited(status)) if status.code() == Some(127)));
}

#[test]
fn endless_computation_is_ended() {
    if is_skipped() {
        return;
    }
    let mut run = Run::start(&shell("while :; do :; done"), 0);
    run.until(HOUR);
    assert_eq!(run.process.end(), Some(End::Computing));
}

#[test]
fn signal_just_before_a_wait_ends_it() {
    if is_skipped() {
        return;
    }
    let program = python(
        "import os, signal
signal.signal(signal.SIGALRM, lambda *_: None)
reader, writer = os.pipe()
os.set_blocking(writer, False)
signal.set_wakeup_fd(writer)
for turn in range(1000):
    signal.setitimer(signal.ITIMER_REAL, 0.000_002 * (1 + turn % 8))
    for _ in range(10): os.getpid()
    os.read(reader, 1)",
    );
    Run::whole(&program, 0);
}

#[test]
fn signal_reaches_the_main_thread_a_group_and_a_masked_wait() {
    if is_skipped() {
        return;
    }
    let program = python(
        "import ctypes, os, signal, subprocess, threading, time
signal.signal(signal.SIGUSR1, signal.default_int_handler)
threading.Timer(1, os.kill, (os.getpid(), signal.SIGUSR1)).start()
try: os.read(0, 1)
except KeyboardInterrupt: print('main')

child = subprocess.Popen('sleep 999999 | cat', shell=True, start_new_session=True, stdout=subprocess.PIPE)
time.sleep(1)
os.killpg(child.pid, signal.SIGTERM)
print(child.communicate()[0], child.returncode)

signal.signal(signal.SIGALRM, lambda *_: print('unblocked'))
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])
signal.alarm(1)
ctypes.CDLL(None).ppoll(None, ctypes.c_ulong(0), None, bytes(128))
time.sleep(1)",
    );
    assert_eq!(Run::whole(&program, 0).stdout, "main\nb'' -15\nunblocked\n");
}

#[test]
fn socket_times_out_and_closed_pipe_is_not_urgent() {
    if is_skipped() {
        return;
    }
    let program = python(
        "import os, select, socket, struct, time
start = time.time()
near, far = socket.socketpair()
near.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack('ll', 60, 0))
try: near.recv(1)
except BlockingIOError: print(round(time.time() - start))
reader, writer = os.pipe()
os.close(writer)
print(select.select([], [], [reader], 60), round(time.time() - start))",
    );
    assert_eq!(Run::whole(&program, 0).stdout, "60\n([], [], []) 120\n");
}

#[test]
fn reading_at_the_end_of_a_file_counts_as_spinning() {
    if is_skipped() {
        return;
    }
    let program =
        python("import os, tempfile\nfile = tempfile.TemporaryFile()\nwhile True: os.read(file.fileno(), 1)");
    let mut run = Run::start(&program, 0);
    run.until(Duration::from_secs(1));
    assert_eq!(run.process.end(), None);
    assert!(run.process.calls() < 200_000, "{}", run.process.calls());
}

#[test]
#[ignore = "night: takes long"]
fn endless_calls_are_ended() {
    if is_skipped() {
        return;
    }
    let program = python(
        "import os\nreader, writer = os.pipe()\nwhile True: os.write(writer, b'x'); os.read(reader, 1)",
    );
    let mut run = Run::start(&program, 0);
    run.until(Duration::from_secs(2));
    assert_eq!(run.process.end(), Some(End::Busy));
}

#[test]
fn socket_counts_as_a_leak() {
    if is_skipped() {
        return;
    }
    let run = Run::whole(&python("import socket; socket.socket().close()"), 0);
    assert_eq!(run.process.leaks().get("socket"), Some(&1));
}

#[test]
fn drop_ends_the_descendants() {
    if is_skipped() {
        return;
    }
    // Read the real PID from `/proc`, because `$$` would be a virtual ID.
    let script = "setsid sh -c 'read id rest < /proc/self/stat; echo $id; exec sleep 99999' & wait";
    let mut run = Run::start(&shell(script), 0);
    run.until(HOUR);
    let path = format!("/proc/{}/cmdline", run.stdout.trim());
    assert!(fs::read_to_string(&path).unwrap().contains("99999"));

    drop(run);
    assert_eq!(fs::read_to_string(&path).unwrap_or_default(), "");
}
