//! End-to-end tests of projections, through the CLI and the gRPC API.

use std::process::{Command, Output, Stdio};

use wire::read_models::moment::At;
use wire::read_models::queries_client::QueriesClient;
use wire::read_models::{Found, Moment, RangeRequest, RangeResponse, Wanted};

use super::*;

const TOTALS: &str = r#"
name = "totals"

[[rule]]
key = "data.account"
sum.total = "data.amount"
count = "events"
"#;

/// Part of the error for a query whose projection has not applied the latest events.
const BEHIND: &str = "has only reached position";

/// An event that adds an amount to one of 50 accounts.
fn amount(number: u64) -> ProposedMessage {
    event(number, &format!(r#"{{"account":"a{:02}","amount":{number}}}"#, number % 50))
}

impl Running {
    /// Runs a subcommand against this node, with `input` on stdin.
    pub(super) fn run(&self, arguments: &str, input: &str) -> Output {
        let mut child = Command::new(env!("CARGO_BIN_EXE_event-store"))
            .args(arguments.split(' '))
            .args(["--url", &format!("http://{}", self.address)])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        child.wait_with_output().unwrap()
    }

    /// Like `run`, but retries if the node or the client times out while a projection is catching up.
    fn run_when_caught_up(&self, arguments: &str, input: &str) -> Output {
        let is_behind = |output: &Output| {
            let error = String::from_utf8_lossy(&output.stderr);
            error.contains(BEHIND) || (arguments.starts_with("query") && error.contains("Timeout expired"))
        };
        poll(|| self.run(arguments, input), |output| !is_behind(output))
    }

    /// Repeats a query of a stuck projection until the error contains `text`.
    fn stays_behind(&self, arguments: &str, text: &str) {
        let rejection = || {
            let output = self.run(arguments, "");
            let rejection = String::from_utf8_lossy(&output.stderr).into_owned();
            assert!(output.status.code() == Some(1) && rejection.contains(BEHIND), "{arguments}: {output:?}");
            rejection
        };
        poll(rejection, |rejection| rejection.contains(text));
    }

    /// Polls until the last line of `projection list` consists of `words`. Polling is needed because the list
    /// can lag behind the latest events.
    fn lists(&self, words: [&str; 6]) {
        let has_words = |list: &String| list.lines().last().unwrap().split_whitespace().eq(words);
        poll(|| self.answer("projection list"), has_words);
    }

    /// Runs a subcommand that must succeed, and returns its stdout.
    pub(super) fn answer(&self, arguments: &str) -> String {
        let output = self.run_when_caught_up(arguments, "");
        assert!(output.status.success(), "{arguments}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
    }

    /// Runs a subcommand that must fail, and returns its stderr.
    pub(super) fn rejection(&self, arguments: &str, input: &str) -> String {
        let output = self.run_when_caught_up(arguments, input);
        assert_eq!(
            (output.status.code(), &output.stdout[..]),
            (Some(1), &b""[..]),
            "{arguments}: {output:?}"
        );
        String::from_utf8(output.stderr).unwrap()
    }

    pub(super) fn create(&self, definition: &str) {
        let output = self.run("projection create -", definition);
        assert!(output.status.success(), "{output:?}");
    }
}

#[tokio::test]
async fn queries_see_the_present_and_the_past() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "a", vec![amount(1), amount(51)]).await.unwrap();
    server.create(TOTALS);
    server.create(TOTALS);
    append(&mut client, "a", vec![amount(2), amount(101)]).await.unwrap();
    assert_eq!(server.answer("query totals --key a01"), r#"{"events":3,"total":153}"#);
    assert_eq!(server.answer("query totals --key a01 --as-of 1"), r#"{"events":1,"total":1}"#);
    assert_eq!(server.answer("query totals --key a01 --as-of 4"), r#"{"events":2,"total":52}"#);
    let both = "{\"key\":\"a01\",\"record\":{\"events\":3,\"total\":153}}\n{\"key\":\"a02\",\"record\":{\"events\":1,\"total\":2}}";
    assert_eq!(server.answer("query totals"), both);
    assert_eq!(server.answer("query totals --prefix a02"), both.lines().last().unwrap());
    assert_eq!(server.answer("query totals --as-of 0"), "");
    assert_eq!(server.answer("projection show totals"), TOTALS.trim_end());
    server.lists(["totals", "1", "5", "0", "2", "running"]);
    for (arguments, why) in [
        ("query total --key a01", "unknown projection `total`; known: totals"),
        ("query totals --key a03", "totals has no record with the key `a03` at position 5"),
        ("query totals --as-of 6", "position 6 does not exist yet; the last one is 5"),
        ("query totals --as-of 1970-01-02T00:00:00Z", "the time is before the first event"),
        ("query totals --as-of 2100-01-01T00:00:00Z", "the time is in the future"),
    ] {
        let rejection = server.rejection(arguments, "");
        assert!(rejection.contains(why), "{arguments}: {rejection}");
    }
    for (definition, why) in [
        (
            "name = 'totals'\n[[rule]]\ncount = 'events'",
            "`totals` already exists with a different definition",
        ),
        ("name = 'other'\n[[rule]]\ncont = 'events'", "standard input: line 3: unknown field `cont`"),
    ] {
        let rejection = server.rejection("projection create -", definition);
        assert!(rejection.contains(why), "{rejection}");
    }
}

#[tokio::test]
async fn pages_of_a_list_are_from_one_state() {
    let server = Running::start();
    let mut client = server.client().await;
    server.create(TOTALS);
    append(&mut client, "a", vec![amount(1), amount(2), amount(3)]).await.unwrap();
    let mut queries = QueriesClient::connect(format!("http://{}", server.address)).await.unwrap();
    let (mut as_of, mut behind) = (None, None);
    for (key, more_events) in [("a01", 50), ("a02", 100), ("a03", 150)] {
        let state = Some(Wanted { projection: "totals".to_owned(), after: 0, as_of });
        let request = RangeRequest { state, prefix: "a".to_owned(), behind, limit: 1 };
        let RangeResponse { state, rows, more } = queries.range(request).await.unwrap().into_inner();
        let [row] = &rows[..] else { panic!("{rows:?}") };
        assert_eq!((&row.key[..], row.record.contains(r#""events":1"#), more), (key, true, key != "a03"));
        // Every page comes from the state at position 4. That state is cached, so no events are replayed
        // (`folded` is 0).
        assert_eq!(state, Some(Found { position: 4, folded: 0 }), "{key}");
        (as_of, behind) = (Some(Moment { at: Some(At::Position(4)) }), Some(row.key.clone()));
        append(&mut client, "a", (1..=3).map(|number| amount(more_events + number)).collect()).await.unwrap();
    }
}

#[tokio::test]
async fn projection_can_be_paused_replaced_and_deleted() {
    let mut server = Running::start();
    let mut client = server.client().await;
    server.create(TOTALS);
    append(&mut client, "a", vec![amount(1), amount(51)]).await.unwrap();
    server.answer("projection pause totals");
    append(&mut client, "a", vec![amount(101)]).await.unwrap();
    let rejection = server.rejection("query totals --key a01", "");
    assert!(
        rejection.contains("`totals` is paused; ask for its state as of a position, or resume it"),
        "{rejection}"
    );
    assert_eq!(server.answer("query totals --key a01 --as-of 3"), r#"{"events":2,"total":52}"#);
    server.answer("projection resume totals");
    assert_eq!(server.answer("query totals --key a01"), r#"{"events":3,"total":153}"#);

    let changed = TOTALS.replace("count = \"events\"", "set.latest = \"data.amount\"");
    let output = server.run("projection replace -", &changed);
    assert!(output.stdout == b"totals: replaced\n", "{output:?}");
    for _ in 0..2 {
        assert_eq!(server.answer("query totals --key a01"), r#"{"latest":101,"total":153}"#);
        server.lists(["totals", "4", "8", "0", "1", "running"]);
        server.kill_and_restart(NO_FLAGS);
        server.client().await;
    }
    assert!(
        server
            .rejection("projection replace -", "name = 'x'\n[[rule]]\ncount = 'n'")
            .contains("unknown projection `x`")
    );

    // A paused projection can be replaced, even with a definition that it had before.
    assert_eq!(server.answer("projection pause totals"), "totals: paused");
    for (definition, said) in
        [(TOTALS, "replaced"), (&changed, "replaced"), (&changed, "this is already the current version")]
    {
        let output = server.run("projection replace -", definition);
        assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("totals: {said}\n"));
    }
    server.answer("projection resume totals");
    assert_eq!(server.answer("query totals --key a01"), r#"{"latest":101,"total":153}"#);
    assert!(server.answer("verify").contains("1 state matches the events"));

    let mut client = server.client().await;
    for stream in ["$projections", "$$$projections"] {
        let rejected = append(&mut client, stream, vec![event(7, "{}")]).await.unwrap_err();
        assert!(
            rejected.message().contains("only be changed through the service events.v1.Projections"),
            "{rejected}"
        );
    }

    server.answer("projection delete totals");
    assert!(
        server
            .rejection("query totals --key a01", "")
            .contains("unknown projection `totals`; there are none")
    );
    assert_eq!(server.answer("projection list"), "there are no projections");
}

#[tokio::test]
async fn projection_that_fails_stops_alone() {
    let server = Running::start();
    let mut client = server.client().await;
    server.create(TOTALS);
    server.create("name = 'all'\n[[rule]]\ncount = 'events'");
    append(&mut client, "a", vec![amount(1), event(2, r#"{"account":"a01"}"#), amount(3)]).await.unwrap();
    assert_eq!(server.answer("query all --key all"), r#"{"events":3}"#);
    let why = "`totals` has stopped at position 4, event `Tested` in stream `a`: it has no data.amount";
    assert!(server.rejection("query totals --key a01", "").contains(why));
    assert!(server.answer("projection list").contains("it has no data.amount"));
    assert_eq!(server.answer("query totals --key a01 --as-of 3"), r#"{"events":1,"total":1}"#);
}

#[tokio::test]
async fn projection_that_outgrows_its_memory_stops_alone() {
    let limit = ["--max-projection-state", "1048576"];
    let mut server = Running::start();
    server.kill_and_restart(&limit);
    let mut client = server.client().await;
    server.create("name = 'large'\n[[rule]]\nappend.all = 'data'");
    server.create("name = 'small'\n[[rule]]\ncount = 'events'");
    let large = format!("\"{}\"", "x".repeat(300_000));
    for number in 0..5 {
        append(&mut client, "a", vec![event(number, &large)]).await.unwrap();
    }
    let why = "`large` has stopped at position 6, event `Tested` in stream `a`: with it, the state would take more than 1 MiB of memory";
    for _ in 0..2 {
        assert!(server.rejection("query large", "").contains(why));
        assert_eq!(server.answer("query small --key all"), r#"{"events":5}"#);
        assert!(server.answer("projection list --digest").contains("--max-projection-state"));
        assert!(server.rejection("query large --as-of 7", "").contains("`large` had stopped at position 6"));
        assert!(server.answer("query large --as-of 3").len() > 300_000);
        assert!(server.answer("verify").contains("no damage up to position 7"));
        server.kill_and_restart(&limit);
        server.client().await;
    }
    // After a restart with the higher default limit, the projection continues.
    server.kill_and_restart(NO_FLAGS);
    server.client().await;
    assert!(server.answer("query large").len() > 1_500_000);
}

#[tokio::test]
async fn record_that_is_too_large_is_not_returned() {
    let server = Running::start();
    let mut client = server.client().await;
    server.create("name = 'large'\n[[rule]]\nappend.all = 'data'");
    let large = format!("\"{}\"", "x".repeat(900_000));
    for number in 0..40 {
        append(&mut client, "a", vec![event(number, &large)]).await.unwrap();
    }
    for arguments in ["query large", "query large --key all"] {
        let rejection = server.rejection(arguments, "");
        assert!(rejection.contains("a record exceeds the response limit of 32 MiB"), "{rejection}");
    }
}

#[tokio::test]
async fn paused_projection_keeps_its_place_after_a_restart() {
    let mut server = Running::start();
    let mut client = server.client().await;
    server.create(TOTALS);
    append(&mut client, "a", vec![amount(1), amount(51)]).await.unwrap();
    server.answer("projection pause totals");
    append(&mut client, "a", vec![amount(101)]).await.unwrap();
    for _ in 0..2 {
        server.lists(["totals", "1", "4", "1", "1", "paused"]);
        server.kill_and_restart(NO_FLAGS);
        server.client().await;
    }
    server.answer("projection resume totals");
    assert_eq!(server.answer("query totals --key a01"), r#"{"events":3,"total":153}"#);
}

#[tokio::test]
async fn unreadable_events_stop_only_the_projections_that_need_them() {
    let mut server = Running::start();
    server.kill_and_restart(&["--event-file-size", "4096"]);
    let mut client = server.client().await;
    server.create(TOTALS);
    append(&mut client, "a", (1..=100).map(amount).collect()).await.unwrap();
    append(&mut client, "a", (101..=200).map(amount).collect()).await.unwrap();
    server.answer("query totals --key a01");
    // Corrupt the second event file. The first must stay readable, because it contains the projection's
    // definition.
    let file = server.directory.path().join("data/000000000002.events");
    eventually("an event file is written", || async { file.metadata().ok() }).await;
    let mut damaged = std::fs::read(&file).unwrap();
    damaged[300] ^= 1;
    std::fs::write(&file, damaged).unwrap();
    server.create("name = 'late'\n[[rule]]\ncount = 'events'");
    // Append enough events to fill many pages.
    for first in (1_000..9_000).step_by(1_000) {
        append(&mut client, "a", (first..first + 1_000).map(amount).collect()).await.unwrap();
    }
    let sum: u64 = (1..=200).chain(1_000..9_000).filter(|number| number % 50 == 1).sum();
    assert_eq!(server.answer("query totals --key a01"), format!(r#"{{"events":164,"total":{sum}}}"#));
    server.stays_behind("query late --key all", "has only reached position 101, not");
}

#[tokio::test]
async fn stuck_disk_delays_only_projections() {
    let server = Running::start();
    let mut client = server.client().await;
    server.create(TOTALS);
    // Opening a FIFO for writing blocks until there is a reader, which simulates a hung disk.
    let directory = server.directory.path().join("data/projections/totals/1");
    std::fs::create_dir_all(&directory).unwrap();
    let draft = directory.join(format!("{:020}.part", 1 << 17));
    assert!(Command::new("mkfifo").arg(&draft).status().unwrap().success());
    for first in (0..132_000).step_by(4_000) {
        append(&mut client, "a", (first..first + 4_000).map(amount).collect()).await.unwrap();
    }
    server.stays_behind("query totals --key a07", ", not 132001");
    append(&mut client, "a", vec![amount(7)]).await.unwrap();
    assert_eq!(server.answer("read a --from 132000").lines().count(), 1);
    // Open and close the FIFO's read end. The node's blocked write fails, and the projection continues.
    drop(std::fs::File::open(&draft).unwrap());
    assert!(server.answer("query totals --key a07").contains(r#""events":2641"#));
}

#[tokio::test]
#[ignore = "night: takes long"]
async fn state_files_save_time_and_change_no_answer() {
    /// Enough events to produce a state file, which is first written at position 2^17.
    const EVENTS: u64 = 140_000;
    let mut server = Running::start();
    let mut client = server.client().await;
    server.create(TOTALS);
    for first in (0..EVENTS).step_by(4_000) {
        append(&mut client, "a", (first..first + 4_000).map(amount).collect()).await.unwrap();
    }
    // Run the query first. Unlike `projection list`, it waits until all events are applied.
    let total = server.answer("query totals --key a07");
    let digest = server.answer("projection list --digest");
    // Keep an intact copy of the state file. Its path is `projections/NAME/VERSION/POSITION.state`.
    let file = server.directory.path().join(format!("data/projections/totals/1/{:020}.state", 1 << 17));
    let sound = std::fs::read(&file).unwrap();
    let past = |server: &Running, position: u64, folded: &str| {
        let output = server.run(&format!("query totals --key a07 --as-of {position}"), "");
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(said.contains(&format!("as of position {position}; {folded} events")), "{said}");
        String::from_utf8(output.stdout).unwrap()
    };
    let late = past(&server, 132_000, "928");
    let early = past(&server, 131_000, "131000");
    for damage in [None, Some(sound.len() / 2)] {
        server.process.kill().unwrap();
        if let Some(place) = damage {
            let mut damaged = sound.clone();
            damaged[place] ^= 1;
            std::fs::write(&file, damaged).unwrap();
        }
        server.start_again(NO_FLAGS);
        server.client().await;
        assert_eq!(server.answer("query totals --key a07"), total);
        assert_eq!(server.answer("projection list --digest"), digest);
        assert_eq!(past(&server, 131_000, "131000"), early);
        assert_eq!(past(&server, 132_000, "928"), late, "a damaged file was written again");
    }
    assert_eq!(std::fs::read(&file).unwrap(), sound);

    let verified = server.answer("verify");
    assert!(verified.contains("totals, version 1: 2 stored and live states match the events"), "{verified}");
    server.process.kill().unwrap();
    let verify = || {
        let data = server.directory.path().join("data");
        let program = env!("CARGO_BIN_EXE_event-store");
        Command::new(program).args(["verify", "--data-dir"]).arg(data).output().unwrap()
    };
    let output = verify();
    let report = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && report.ends_with("no damage up to position 140001\n"), "{report}");
    let mut damaged = sound;
    damaged[900] ^= 1;
    std::fs::write(&file, damaged).unwrap();
    let output = verify();
    let why = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(3), "{why}");
    assert!(why.contains("position 131072: the state file of `totals`, version 1, cannot be used"), "{why}");
}
