//! Runs a test in its own process.
//!
//! When another test spawns a child, that child holds a copy of every socket in this process between `fork`
//! and `exec`. A test that needs a socket to close immediately must therefore run alone.

use std::process::Command;

/// The environment variable that marks the child process, which runs a single test.
const IS_CHILD: &str = "TEST_IN_OWN_PROCESS";

/// Runs `body` in a new process of this program, in which the calling test is the only one.
pub(crate) fn in_own_process(body: impl FnOnce()) {
    if std::env::var_os(IS_CHILD).is_some() {
        body();
        return;
    }
    let thread = std::thread::current();
    let test = thread.name().expect("the thread of a test has the name of the test");
    let mut child = Command::new(std::env::current_exe().expect("this program has a path"));
    let output = child.args(["--exact", test]).env(IS_CHILD, "1").output().expect("this program starts");
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success() && stdout.contains(" 1 passed"), "{stdout}{stderr}");
}
