use std::os::unix::process::ExitStatusExt as _;

use super::*;

const ABORT: i32 = 6;
const KILL: i32 = 9;
const SEGV: i32 = 11;

fn code(code: i32) -> ExitStatus {
    ExitStatus::from_raw(code << 8)
}

fn signal(number: i32) -> ExitStatus {
    ExitStatus::from_raw(number)
}

fn name(output: &str, status: ExitStatus) -> String {
    Crash::identify(&[output], status).signature()
}

/// Checks the signature of the output as it is, and with the decorations that loggers add to each line.
#[track_caller]
fn assert_named(output: &str, status: ExitStatus, expected: &str) {
    let decorations = [
        ("", "\n"),
        ("\x1b[1;31m", "\x1b[0m\r\n"),
        ("2026-01-02T15:04:05.123Z [n1] ", "\n"),
        ("Jan  2 15:04:05 host db[81]: ", "\n"),
        ("db-1  | ", "\n"),
    ];
    for (before, after) in decorations {
        let lines: Vec<String> = output.lines().map(|line| [before, line, after].concat()).collect();
        assert_eq!(name(&lines.concat(), status), expected, "with the prefix {before:?}");
    }
}

const GLIBC: &str = "caught signal 11
./db(on_signal+0x49)[0x55f851215242]
/lib/libc.so.6(+0x3c050)[0x7f937c85a050]
./db(_ZN2db5IndexIiE4loadEi+0x1b)[0x55f851215363]
./db(open_store+0x1c)[0x55f851215298]
/lib/libc.so.6(+0x2724a)[0x7f937c84524a]
/lib/libc.so.6(__libc_start_main+0x85)[0x7f937c845305]
./db(_start+0x21)[0x55f851215131]
";

const REDIS: &str = "=== VALKEY BUG REPORT START: Cut & paste starting from here ===
81:M 02 Jan 2026 15:04:05.943 # valkey 8.0.1 crashed by signal: 11, si_code: 2
------ STACK TRACE ------
EIP:
valkey-server *:7001(setKey+0x26f)[0x562f206c575f]

83 bio_aof
/lib/libc.so.6(pthread_cond_wait+0x1e8)[0x7f2deaa5a050]
valkey-server *:7001(bioProcessBackgroundJobs+0x1f)[0x562f206c575f]

81 valkey-server *
/lib/libc.so.6(+0x3c050)[0x7f2deaa5a050]
valkey-server *:7001(setKey+0x26f)[0x562f206c575f]
valkey-server *:7001(+0x13c334)[0x562f2072e334]
------ INFO OUTPUT ------
(info)
=== VALKEY BUG REPORT END. Make sure to include from START to END. ===
  Some other issues could be detected by valkey-server --check-system
";

const SANITIZER: &str = "==81==ERROR: AddressSanitizer: heap-use-after-free on address 0x6020 at pc 0x55d2
READ of size 4 at 0x6020 thread T0
    #0 0x7fc2e0aba3c8 in __interceptor_memcpy ../src/libsanitizer/common.inc:827
    #1 0x55d20ff25a00 in db::Index<int>::load(int) /src/index.cc:8
    #2 0x55d20ff25220 (/srv/db+0x3220)

freed by thread T0 here:
    #0 0x55d20ff25998 in evict /src/cache.cc:3
SUMMARY: AddressSanitizer: heap-use-after-free /src/index.cc:8
==81==ABORTING
";

const RUST: &str = "thread 'main' (81) panicked at src/log/mod.rs:12:5:
assertion `left == right` failed: key 7
  left: 1
 right: 0
";

const GO: &str = "panic: runtime error: invalid memory address or nil pointer dereference [recovered]
\tpanic: runtime error: invalid memory address or nil pointer dereference
[signal SIGSEGV: segmentation violation code=0x1 addr=0x0 pc=0x4608e9]

goroutine 7 [running]:
main.serve.func1()
\t/src/main.go:5 +0x65
panic({0x468040, 0x4d4800})
\t/usr/lib/go/src/runtime/panic.go:884 +0x212
example.com/db/store.(*Log).apply(0x60?, {0x7fff96b69a66?, 0x0?})
\t/src/store/log.go:40 +0x49
main.serve()
\t/src/main.go:9 +0x78
created by main.main
\t/src/main.go:20 +0x1

goroutine 1 [sleep]:
main.main()
\t/src/main.go:21 +0x78
";

const PYTHON: &str = r#"Traceback (most recent call last):
  File "/srv/node.py", line 30, in <module>
    main()
  File "/srv/node.py", line 21, in main
    Handlers
  File "/srv/node.py", line 12, in handle
    json.loads(body)
    ^^^^^^^^^^^^^^^^
  File "/usr/lib/python3.11/json/decoder.py", line 355, in raw_decode
    raise JSONDecodeError("Expecting value", s, err.value) from None
json.decoder.JSONDecodeError: Expecting value: line 1 column 1 (char 0)
"#;
const PYTHON_NAME: &str = "JSONDecodeError in handle, main (node.py:12)";

const JAVA: &str = "Exception in thread \"main\" java.lang.IllegalStateException: no
\tat db.Main.main(Main.java:3)
\tSuppressed: java.io.IOException: closed
\t\tat db.Log.close(Log.java:90)
Caused by: java.lang.NumberFormatException: For input string: \"x1\"
\tat java.base/java.lang.Integer.parseInt(Integer.java:668)
\tat db.Log.load(Log.java:17)
\t... 1 more
";

#[test]
fn native_crash_is_named_after_the_frames_below_the_handler() {
    let expected = "SIGSEGV in Index::load, open_store (offset 0x1b)";
    assert_named(GLIBC, signal(SEGV), expected);
    assert_named(GLIBC, code(1), expected);
    assert_named(&GLIBC.replace("caught signal 11", ""), code(128 + SEGV), expected);

    let stripped =
        GLIBC.replace("on_signal", "").replace("_ZN2db5IndexIiE4loadEi", "").replace("open_store", "");
    assert_named(&stripped, signal(SEGV), "SIGSEGV in db+0x1b, db+0x1c");

    let gdb = "Program received signal SIGBUS, Bus error.
#0  report (n=7) at main.c:3
#1  <signal handler called>
#2  0x00007f2d in __memmove_avx () from /lib/libc.so.6
#3  0x00005581 in load_index (path=0x55 \"/tmp/a\") at src/index.c:40
#4  0x00005582 in ?? ()
#5  0x00005583 in main () at main.c:9";
    assert_named(gdb, code(1), "SIGBUS in load_index, main (index.c:40)");
    let terse = "Segmentation fault\n#0  0x4a1 in replay+12\n#1  0x4f0 in main+30";
    assert_named(terse, signal(ABORT), "SIGSEGV in replay, main (offset 12)");
}

/// Returns the crash for a SIGSEGV stack with these space-separated frames, printed without module names.
fn crash_in(frames: &str) -> Crash {
    let lines = frames.split(' ').enumerate().map(|(number, frame)| format!("#{number} 0x4a1 in {frame}"));
    Crash::identify(&[&itertools::join(lines, "\n")], signal(SEGV))
}

#[test]
fn handler_is_skipped_however_its_trampoline_is_printed() {
    for handler in [
        "report+5 bail+e1 __sigaction+50",
        "report+5 bail+e1 killpg+4f",
        "report+5 bail+e1 __restore_rt()",
        "a b c d e f g h i funlockfile+0x60",
        "report+5 db::FatalSignalHandler(int)+e1 ??",
        "backtrace+1a print_stack+5 sig_handler+e1",
        "raise+1b abort+d3",
    ] {
        let crash = crash_in(&format!("{handler} evict+3d tick+a0 handle_signal+7 main+9"));
        assert_eq!(crash.signature(), "SIGSEGV in evict, tick (offset 3d)", "{handler}");
    }
    assert_eq!(crash_in("print_stack+5").signature(), "SIGSEGV in print_stack (offset 5)");
}

#[test]
fn renamed_crash_keeps_its_former_signature() {
    let crash = crash_in("report+5 bail+e1 __sigaction+50 evict+3d");
    assert_eq!(crash.former_signature(), Some("SIGSEGV in report, bail+e1 (offset 5)"));
    assert_eq!(Crash::identify(&[GLIBC], signal(SEGV)).former_signature(), None);

    let panic =
        "thread 'main' panicked at library/vec.rs:2:5:\nfull\nstack backtrace:\n 1: <db::Log>::append\n";
    assert_eq!(Crash::identify(&[panic], code(101)).former_signature(), Some("panic in append (vec.rs:2:5)"));
}

#[test]
fn long_reports_are_named_after_the_crashing_stack() {
    let details = "name:value\n".repeat(200);
    let redis = REDIS.replace("(info)", &details);
    assert_named(&redis, signal(SEGV), "SIGSEGV in setKey, valkey-server+0x13c334 (offset 0x26f)");

    let sanitizer = SANITIZER.replace("==81==ABORTING", &format!("{details}==81==ABORTING"));
    assert_named(&sanitizer, code(1), "heap-use-after-free in Index::load, db+0x3220 (index.cc:8)");

    let mariadb = "260102 15:04:05 [ERROR] mysqld got signal 11 ;
stack_bottom = 0x7f2d thread_stack 0x49000
mysys/stacktrace.c:212(my_print_stacktrace)[0x55d20ff25a00]
sigaction.c:0(__restore_rt)[0x7f2deaa5a050]
sql/sql_select.cc:900(JOIN::exec(bool))[0x55d20ff25a10]
/usr/sbin/mariadbd(_Z10do_commandP3THDb+0x13) [0x55d20ff25a20]
";
    assert_named(
        &format!("{mariadb}{details}"),
        code(2),
        "SIGSEGV in JOIN::exec, do_command (sql_select.cc:900)",
    );
}

#[test]
fn assertion_is_named_after_its_source_line() {
    for line in [
        "db: /src/log.c:12: append: Assertion `n < 7' failed.",
        "Assertion failed: n < 7 (src/log.c: append: 12)",
        "TRAP: failed Assert(\"n < 7\"), File: \"log.c\", Line: 12, PID: 81",
        "InnoDB: Assertion failure in file /build/log.c line 12",
        "81:M 02 Jan 2026 15:04:05.475 # ==> log.c:12 'n < 7' is not true",
        "F0102 15:04:05.123 81 log.c:12] Check failed: n < 7",
    ] {
        assert_named(&format!("{line}\nAborted (core dumped)"), code(134), "assertion failure at log.c:12");
    }
    let thrown = "terminate called after throwing an instance of 'std::out_of_range'\n  what():  no slot 7\n";
    assert_named(thrown, signal(ABORT), "std::out_of_range: no slot");
    let with_stack = format!("{thrown}{}", GLIBC.replace("signal 11", "signal 6"));
    assert_named(&with_stack, signal(ABORT), "std::out_of_range in Index::load, open_store (offset 0x1b)");
}

#[test]
fn rust_panic_has_one_name_with_and_without_a_backtrace() {
    let backtrace =
        "stack backtrace:\n   0: core::panicking::panic_fmt\n   1: db::Log::apply\n      at ./a.rs:1:3\n";
    let poisoned =
        RUST.replace("'main'", "'w'") + "thread 'main' panicked at a.rs:1:1:\nPoisonError { .. }\n";
    let old = "thread 'main' panicked at 'key 9', /home/a/src/log/mod.rs:12:5";
    for output in [RUST, &format!("{RUST}{backtrace}"), &poisoned, old] {
        assert_named(output, code(101), "panic at log/mod.rs:12:5");
    }
    let in_std =
        format!("thread 'main' panicked at /rustc/59/library/alloc/src/vec.rs:2:5:\noverflow\n{backtrace}");
    assert_named(&in_std, signal(ABORT), "panic in Log::apply (vec.rs:2:5)");
}

#[test]
fn rust_panic_has_one_name_in_both_symbol_formats() {
    let assert_frames_named = |frames: &[&str], functions: &str| {
        let frames = frames.iter().map(|frame| format!("   1: {frame}\n")).collect::<Vec<_>>().concat();
        let output =
            format!("thread 'main' panicked at library/vec.rs:2:5:\nfull\nstack backtrace:\n{frames}");
        assert_named(&output, code(101), &format!("panic in {functions} (vec.rs:2:5)"));
    };
    for frames in [
        ["alloc::slice::<impl [T]>::repeat", "db::Log<T>::append", "db::run::{{closure}}"],
        ["__rust_try", "db::Log<T>::append::h1c9f23255c404a68", "db::run::{{closure}}::h2e75b762188ed0f5"],
        ["<u8 as core::fmt::Display>::fmt", "db::write::<impl db::Log>::append", "db::run::{{closure}}"],
        ["<[u8]>::repeat", "<db::Log<u8>>::append", "db::run::<u8>::{closure#0}"],
        ["<[db::Entry]>::repeat", "<db::Log<fn() -> u8>>::append::<u8>", "db::run::{closure#1}"],
        [
            "<str>::repeat",
            "<db[dc9da13e265c68e0]::Log<u8>>::append",
            "db[dc9da13e265c68e0]::run::{closure#0}",
        ],
    ] {
        assert_frames_named(&frames, "Log::append, run::{{closure}}");
    }
    let shim = "<db::run::{closure#0} as core::ops::function::FnOnce<()>>::call_once";
    for method in ["<u8 as db::Encode>::encode", "db::wire::<impl db::Encode for u8>::encode"] {
        assert_frames_named(&[shim, method, "db::main"], "encode, db::main");
    }
}

#[test]
fn go_crash_is_named_after_the_original_panic_in_the_first_goroutine() {
    let idle = "goroutine 9 [select]:\nmain.tick()\n\t/src/main.go:50 +0x1\n".repeat(20);
    assert_named(&format!("{GO}{idle}"), code(2), "panic in Log.apply, serve (log.go:40)");
    assert_named(
        &format!("fatal error: concurrent map writes\n{idle}"),
        code(2),
        "fatal error in tick (main.go:50)",
    );
    assert_named(&format!("SIGQUIT: quit\nPC=0x45 m=0\n{idle}rax    0x0\n"), code(2), "SIGQUIT");
    assert_named("panic: no slot 7", signal(ABORT), "panic: no slot");
}

#[test]
fn python_exception_is_named_after_its_innermost_application_frames() {
    assert_named(PYTHON, code(1), PYTHON_NAME);

    let second =
        "Traceback (most recent call last):\n  File \"node.py\", line 32, in <module>\nOSError: no\n";
    let wrapped =
        format!("{PYTHON}\nThe above exception was the direct cause of the following exception:\n\n{second}");
    assert_named(&wrapped, code(1), PYTHON_NAME);
    let during =
        format!("{PYTHON}\nDuring handling of the above exception, another exception occurred:\n\n{second}");
    assert_named(&during, code(1), "OSError in <module> (node.py:32, after node.py:12)");

    let segfault = "Fatal Python error: Segmentation fault\n
Thread 0x7f1 (most recent call first):\n  File \"node.py\", line 5 in tick\n
Current thread 0x7f2 (most recent call first):\n  File \"node.py\", line 9 in read\n
start.sh: line 3:    81 Segmentation fault      python3 node.py";
    assert_named(segfault, code(139), "SIGSEGV in read (node.py:9)");
}

#[test]
fn stack_overflow_has_one_name_wherever_the_recursion_stops() {
    for cycle in [["even", "odd"], ["odd", "even"]] {
        let frames = cycle.map(|function| format!("\tat A.{function}(A.java:{})\n", function.len()));
        let output = format!("java.lang.StackOverflowError\n{}", frames.concat().repeat(3));
        assert_named(&output, code(1), "StackOverflowError in A.even, A.odd");
    }
}

#[test]
fn jvm_node_and_ruby_crashes_are_named() {
    assert_named(JAVA, code(1), "NumberFormatException in Log.load, Main.main (Log.java:17)");
    let fatal = "# A fatal error has been detected by the Java Runtime Environment:\n#
#  SIGSEGV (0xb) at pc=0x00007f0462ad27f4, pid=81, tid=82\n# Problematic frame:
# V  [libjvm.so+0xed27f4]  Unsafe_PutInt+0x124\n#";
    assert_named(fatal, signal(ABORT), "SIGSEGV in Unsafe_PutInt (offset 0x124)");

    let node =
        "TypeError: no x\n    at handle (/srv/node.js:3:9)\n    at emit (node:events:5:2)\n\nNode.js v20.1.0";
    assert_named(node, code(1), "TypeError in handle (node.js:3:9)");
    let ruby = "/srv/node.rb:3:in `handle': no key 7 (KeyError)\n\tfrom /srv/node.rb:9:in `<main>'";
    assert_named(ruby, code(1), "KeyError in handle, <main> (node.rb:3)");
}

#[test]
fn exit_without_a_trace_is_named_after_its_stable_words() {
    for line in [
        "cannot open the log /tmp/a1/log",
        "81:M 02 Jan 2026 15:04:05.475 # cannot open the log 'wal'",
        "2026-01-02 15:04:05 UTC [81] FATAL:  cannot open the log \"a b\"\n2026-01-02 15:04:05 UTC [81] LOG:  bye",
        r#"{"level":"fatal","ts":17.5,"msg":"cannot open the log","node":"east"}"#,
    ] {
        assert_named(line, code(3), "exit 3: cannot open the log");
    }
    assert_named("error: key apple is bad\n\nUsage: db", code(2), "exit 2: error key is bad");
    assert_named("free(): invalid pointer", signal(ABORT), "SIGABRT: free invalid pointer");
}

#[test]
fn ordinary_last_line_is_not_part_of_the_name() {
    assert_named("stored apple", signal(SEGV), "SIGSEGV");
    assert_named("stored apple", signal(ABORT), "SIGABRT");
    assert_named("FATAL: too many clients", code(128 + KILL), "SIGKILL");
    assert_named("INFO stored apple", code(1), "exit 1");
    assert_named("stored apple", code(0), "exit 0");
}

#[test]
fn survived_trace_is_not_blamed() {
    let later = "serving\n".repeat(20);
    for trace in [GLIBC, REDIS, SANITIZER, RUST, GO, PYTHON, JAVA] {
        assert_eq!(name(&format!("{trace}{later}disk full"), code(1)), "exit 1: disk full");
        assert_eq!(name(trace, signal(KILL)), "SIGKILL");
    }
    assert_eq!(name(PYTHON, signal(SEGV)), "SIGSEGV");
    assert_eq!(name(&format!("{PYTHON}disk full"), code(3)), "exit 3: disk full");
    assert_eq!(Crash::identify(&[PYTHON, "FATAL disk full"], code(3)).signature(), "exit 3: disk full");

    assert_eq!(name(&format!("{PYTHON}worker died, exiting"), code(3)), PYTHON_NAME);
    assert_eq!(name(&format!("{RUST}{later}"), code(101)), "panic at log/mod.rs:12:5");
}

#[test]
fn is_signal_or_panic_excludes_ordinary_errors() {
    let counts = |output: &str, status| Crash::identify(&["", output], status).is_signal_or_panic();
    for output in [GLIBC, REDIS, SANITIZER, RUST, GO, "Segmentation fault (core dumped)"] {
        assert!(counts(output, code(1)), "{output}");
    }
    for output in
        [PYTHON, JAVA, "fatal error: bad flag", "handler for SIGSEGV installed", "Aborted connection 7"]
    {
        assert!(!counts(output, code(2)), "{output}");
    }
    assert!(counts("", code(128 + SEGV)));
    assert!(!counts("", signal(KILL)));
}

#[test]
fn find_all_returns_each_trace_with_its_lines() {
    let traces = [PYTHON, RUST, JAVA, PYTHON];
    let found = Crash::find_all(&traces.join("serving\nchild killed by signal 11\n"));
    let expected = traces.map(|trace| trace.trim_end().replace('\t', "    "));
    assert_eq!(found.iter().map(Crash::trace).collect::<Vec<_>>(), expected);
}

#[test]
fn signature_is_short_printable_and_still_distinct() {
    let long = PYTHON.replace("handle", &"h\x07\u{202e}".repeat(500));
    let signature = name(&long, code(1));
    assert!(signature.len() <= MAX_SIGNATURE_CHARS && signature.is_ascii() && !signature.contains('\x07'));
    assert_ne!(signature, name(&long.replace("line 12", "line 13"), code(1)));
    assert!(
        Crash::identify(&[&GO.repeat(2).replace("0x60?", &"x".repeat(9999))], code(2)).trace().len() < 2000
    );
}

#[test]
fn truncated_output_does_not_panic() {
    for trace in [GLIBC, REDIS, SANITIZER, RUST, GO, PYTHON, JAVA] {
        for cut in (0..trace.len()).step_by(7) {
            let (start, end) = trace.split_at(cut);
            Crash::identify(&[start, end, &format!("{start}é{end}")], signal(ABORT));
        }
    }
}

#[test]
fn description_keeps_the_values_of_a_message() {
    let describe = |output: &str| Crash::identify(&[output], code(3)).description();
    assert_eq!(
        describe("db: '/srv/runs/7/n3/data': I/O failed at byte 0 of /dev/sda\n"),
        "exit 3: db: '…/data': I/O failed at byte 0 of /dev/sda"
    );
    assert_eq!(describe(r#"{"level":"fatal","msg":"entry 7 is missing"}"#), "exit 3: entry 7 is missing");
    assert_eq!(describe("wrong key \u{202e}\n"), "exit 3: wrong key ?");
    assert_eq!(describe(&format!("bad value {}\n", "x".repeat(200))), "exit 3: bad value …");
    assert_eq!(describe("no dir=/a/b/c/d/ for http://a/b/c\n"), "exit 3: no dir=…/d for http://a/b/c");
    assert_eq!(describe(""), "exit 3");
}
