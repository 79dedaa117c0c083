//! Tests of event timestamps under clock skew.

use std::process::Command;

use hooks::clock::{ClockFiles, WrongClocks};

use super::*;

/// A day, in nanoseconds.
const DAY: i64 = 86_400_000_000_000;

/// Starts a node whose clock the test controls through the returned files.
fn start(ahead: i64) -> (Running, ClockFiles, TempDir) {
    let faults = tempfile::tempdir().unwrap();
    let clock = ClockFiles::open(faults.path()).unwrap();
    clock.set_wrong(&WrongClocks::default().jump(0, ahead)).unwrap();
    let server = Running::start_with(&["--fault-dir", &faults.path().display().to_string()]);
    (server, clock, faults)
}

/// Runs `read --as-of` with the current time. Returns the number of events, and stderr.
fn read_as_of_now(server: &Running) -> (usize, String) {
    let now = Command::new("date").args(["-u", "+%FT%T.%NZ"]).output().unwrap();
    let now = String::from_utf8(now.stdout).unwrap();
    let output = server.run(&format!("read a --as-of {}", now.trim()), "");
    (String::from_utf8(output.stdout).unwrap().lines().count(), String::from_utf8(output.stderr).unwrap())
}

#[tokio::test]
async fn event_times_ignore_a_short_jump_of_the_clock() {
    let (server, clock, _faults) = start(0);
    let mut client = server.client().await;
    for (number, ahead) in [(1, 0), (2, DAY), (3, 0)] {
        clock.set_wrong(&WrongClocks::default().jump(0, ahead)).unwrap();
        append(&mut client, "a", vec![event(number, "1")]).await.unwrap();
    }
    assert_eq!(read_as_of_now(&server), (3, String::new()));
    assert_eq!(server.metric("event_store_seconds_ahead"), 0);
}

#[tokio::test]
async fn event_times_ahead_of_the_clock_are_reported() {
    let (mut server, clock, _faults) = start(DAY);
    append(&mut server.client().await, "a", vec![event(1, "1")]).await.unwrap();
    server.process.kill().unwrap();
    clock.set_wrong(&WrongClocks::default()).unwrap();
    server.start_again(NO_FLAGS);
    append(&mut server.client().await, "a", vec![event(2, "1")]).await.unwrap();
    assert!(server.metric("event_store_seconds_ahead") > 80_000);
    server.until_logged("ahead of this node's clock");
    let (events, messages) = read_as_of_now(&server);
    assert!(events == 0 && messages.contains("this result may omit them"), "{messages}");
}
