//! Tests the outcomes of ops, using shell scripts as client programs.

use checker::register::{Op, Ret};
use checker::set;
use history::Outcome;
use workload::{Registers, Sets};

use super::*;
use crate::execution::open_op;
use crate::testing::{DEADLINE, let_ops_time_out, stop_clock};

const START: Duration = Duration::from_secs(10);

/// A fixture that runs a script as the client program in a temporary directory.
struct Clients {
    directory: tempfile::TempDir,
    protocol: Command,
}

impl Clients {
    fn from_script(script: &str) -> Clients {
        let directory = tempfile::tempdir().unwrap();
        let launch = Launch {
            program: "sh".into(),
            arguments: vec!["-c".into(), script.into()],
            directory: Some(directory.path().to_owned()),
            ..Launch::default()
        };
        let protocol = Command::new(
            Box::new(move |_, _| launch.clone()),
            Programs::default(),
            Arc::default(),
            NodeId(1),
            START,
            false,
        );
        Clients { directory, protocol }
    }

    fn client(&self) -> Box<dyn protocol::Client> {
        let endpoints = Endpoints {
            directory: self.directory.path().to_owned(),
            ..Endpoints::at(([127, 0, 0, 1], 7001).into())
        };
        self.protocol.client(NodeId(1), &endpoints, Reads::default())
    }

    /// Waits until the process in the `pid` file has the expected `/proc` state. `None` means that it no
    /// longer exists.
    fn await_state(&self, is_expected: impl Fn(Option<char>) -> bool) {
        let pid = std::fs::read_to_string(self.directory.path().join("pid")).unwrap();
        let began = std::time::Instant::now();
        loop {
            let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.trim())).unwrap_or_default();
            if is_expected(stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next())) {
                return;
            }
            assert!(began.elapsed() < DEADLINE, "{stat}");
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

async fn ask(client: &mut dyn protocol::Client, op: Op) -> Result<Outcome<Ret>, ClientError> {
    open_op::perform(client, &Registers::cas_register(), Some(&Key::new("k1")), &op).await
}

/// Builds a script that responds with each of `responses` in turn. It then echoes one more request to stderr
/// and exits with status 7.
fn script(responses: &[&str]) -> String {
    let steps = responses.iter().map(|response| format!("read line; echo '{response}'; "));
    steps.chain(["read line; echo \"$line\" >&2; exit 7".to_owned()]).collect()
}

#[tokio::test]
async fn responses_map_to_history_outcomes() {
    let _clock = stop_clock();
    let clients = Clients::from_script(&script(&[
        r#"{"type": "ok", "value": 3}"#,
        r#"{"type": "ok"}"#,
        r#"{"type": "ok", "result": false}"#,
        r#"{"type": "fail", "error": "refused"}"#,
        r#"{"type": "info", "error": {"code": 5}}"#,
    ]));
    let mut client = clients.client();
    for (op, outcome) in [
        (Op::Read, Outcome::Ok(Ret::Value(Some(3)))),
        (Op::Write(4), Outcome::Ok(Ret::Written)),
        (Op::Cas { from: 1, to: 2 }, Outcome::Ok(Ret::Swapped(false))),
        (Op::Write(5), Outcome::Fail("refused".to_owned())),
        (Op::Write(6), Outcome::Info(r#"{"code":5}"#.to_owned())),
        // The script exited after reading the op, so the op may have taken effect.
        (Op::Write(7), {
            let said = r#"client program: it exited (exit 7); last line of its output: {"f":"write","key":"k1","value":7}"#;
            Outcome::Info(said.to_owned())
        }),
    ] {
        assert_eq!(ask(&mut *client, op).await, Ok(outcome));
    }
}

#[tokio::test]
async fn exit_before_any_response_aborts_the_run() {
    let _clock = stop_clock();
    let clients = Clients::from_script("echo 'no such driver' >&2; exit 1");
    let error = ask(&mut *clients.client(), Op::Read).await.unwrap_err();
    let said = "no op got a response: it exited (exit 1); last line of its output: no such driver";
    assert_eq!(error.to_string(), said);
}

#[tokio::test]
async fn invalid_line_is_a_program_error() {
    let _clock = stop_clock();
    for (response, said) in [
        ("hello", "with `hello`: expected a JSON line such as {\"type\":\"ok\"}"),
        (r#"{"type": "maybe"}"#, "unknown variant `maybe`"),
        (r#"{"type": "ok", "value": [1]}"#, "the value of `read` must be one value"),
    ] {
        let clients = Clients::from_script(&script(&[response]));
        let error = ask(&mut *clients.client(), Op::Read).await.unwrap_err().to_string();
        assert!(
            error.starts_with(r#"it responded to {"f":"read","key":"k1","value":null} with "#),
            "{error}"
        );
        assert!(error.contains(said), "{error}");
    }
}

/// An impossible result, such as a set with duplicates, is blamed on the system under test, because the
/// client program only relayed it.
#[tokio::test]
async fn impossible_result_is_a_violation() {
    let _clock = stop_clock();
    let clients = Clients::from_script(&script(&[
        r#"{"type": "ok", "value": [1, 2, 1]}"#,
        r#"{"type": "ok", "value": {}}"#,
    ]));
    let mut client = clients.client();
    let mut read =
        async || open_op::perform(&mut *client, &Sets::default(), None, &set::Op::Read).await.unwrap_err();
    let ClientError::InvalidResponse(what) = read().await else { panic!("the system's mistake") };
    assert!(what.to_string().ends_with("a list of values, each of them once, found [1,2,1]"), "{what}");
    assert!(matches!(read().await, ClientError::Program(_)), "no list at all");
}

#[tokio::test]
async fn op_of_a_silent_program_is_info_and_the_program_is_killed() {
    let _clock = stop_clock();
    let script = r#"echo $$ > pid; read line; echo '{"type": "ok"}'; exec sleep 600"#;
    let clients = Clients::from_script(script);
    let mut client = clients.client();
    assert_eq!(ask(&mut *client, Op::Write(1)).await, Ok(Outcome::Ok(Ret::Written)));
    let silent = Outcome::Info("client program: no response within 1s".to_owned());
    let (outcome, ()) = tokio::join!(biased; ask(&mut *client, Op::Write(2)), let_ops_time_out());
    assert_eq!(outcome, Ok(silent));
    clients.await_state(|state| matches!(state, None | Some('Z')));
}

#[tokio::test]
async fn first_op_of_a_later_program_times_out_like_any_other() {
    let _clock = stop_clock();
    let script =
        r#"read line; echo $$ > pid; test -e seen && exec sleep 600; touch seen; echo '{"type": "ok"}'"#;
    let clients = Clients::from_script(script);
    assert_eq!(ask(&mut *clients.client(), Op::Write(1)).await, Ok(Outcome::Ok(Ret::Written)));
    let pid = clients.directory.path().join("pid");
    std::fs::remove_file(&pid).unwrap();

    // Advance the paused clock only after the script has read the op and written `pid`, so that startup takes
    // no simulated time.
    let began = Instant::now();
    let pass_time = async {
        loop {
            tokio::time::advance(if pid.exists() { START_POLL } else { Duration::ZERO }).await;
        }
    };
    let mut client = clients.client();
    let outcome =
        tokio::select! { outcome = ask(&mut *client, Op::Write(2)) => outcome, never = pass_time => never };
    assert!(matches!(outcome, Ok(Outcome::Info(_))) && began.elapsed() < 2 * OP_TIMEOUT, "{outcome:?}");
}

#[tokio::test]
async fn startup_does_not_count_toward_op_timeout() {
    let _clock = stop_clock();
    let script = r#"echo $$ > pid; until test -e go; do sleep 0.01; done; read line; echo '{"type": "ok"}'"#;
    let clients = Clients::from_script(script);
    clients.protocol.program.note_first_response(Duration::ZERO);
    let start_slowly = async {
        while !clients.directory.path().join("pid").exists() {
            tokio::task::yield_now().await;
        }
        let_ops_time_out().await;
        std::fs::write(clients.directory.path().join("go"), "").unwrap();
    };
    let mut client = clients.client();
    let (outcome, ()) = tokio::join!(biased; ask(&mut *client, Op::Write(1)), start_slowly);
    assert_eq!(outcome, Ok(Outcome::Ok(Ret::Written)));
}

#[tokio::test]
async fn violation_that_the_program_reports_is_an_invalid_response() {
    let _clock = stop_clock();
    let clients =
        Clients::from_script(&script(&[r#"{"type": "info", "verdict": "invalid", "error": "overdrawn"}"#]));
    let error = ask(&mut *clients.client(), Op::Read).await.unwrap_err();
    assert!(matches!(&error, ClientError::InvalidResponse(what) if what.0.ends_with("overdrawn")), "{error}");
}

/// A truncated line does not count as a response.
#[tokio::test]
async fn op_is_info_if_the_program_ends_within_a_line() {
    let _clock = stop_clock();
    let script = r#"read line; echo '{"type": "ok"}'; read line; printf '{"type": "o'"#;
    let clients = Clients::from_script(script);
    let mut client = clients.client();
    assert_eq!(ask(&mut *client, Op::Write(1)).await, Ok(Outcome::Ok(Ret::Written)));
    let ended = Outcome::Info("client program: it exited (exit 0)".to_owned());
    assert_eq!(ask(&mut *client, Op::Write(2)).await, Ok(ended));
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_program_resumes_for_its_next_op() {
    let clients = Clients::from_script(r#"echo $$ > pid; while read line; do echo '{"type": "ok"}'; done"#);
    let Command { launch, program, .. } = &clients.protocol;
    let launch = launch(NodeId(1), &Endpoints::at(([127, 0, 0, 1], 7001).into()));
    let launch = Launch { stderr: clients.directory.path().join("clients"), ..launch };
    let mut client = Client { program: Arc::clone(program), launch, running: None };
    assert_eq!(ask(&mut client, Op::Write(1)).await, Ok(Outcome::Ok(Ret::Written)));
    protocol::Client::stand_still(&mut client);
    clients.await_state(|state| state == Some('T'));
    // Mark the process as new, so that the next op gets the longer timeout of a first op. This test runs in
    // real time, because a multi-threaded runtime's clock can't be paused.
    client.running.as_mut().unwrap().answered = false;
    assert_eq!(ask(&mut client, Op::Write(2)).await, Ok(Outcome::Ok(Ret::Written)));
}
