//! Tests how replies, errors and timeouts map to op outcomes.

use checker::register::{Op, Ret};
use checker::set;
use history::Outcome;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use workload::{Registers, Sets};

use super::*;
use crate::execution::open_op;
use crate::testing::{let_ops_time_out, plan, stop_clock};

const WRITE: Op = Op::Write(1);

/// Starts a server that sends one of `responses` per connection, in response to the first command. An empty
/// string makes the op time out.
async fn server(responses: Vec<&'static str>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        for response in responses {
            let mut stream = listener.accept().await.unwrap().0;
            tokio::spawn(async move {
                let mut command = [0; 256];
                let _ = stream.read(&mut command).await;
                if response.is_empty() {
                    let_ops_time_out().await;
                }
                let _ = stream.write_all(response.as_bytes()).await;
                let _ = stream.read(&mut command).await;
            });
        }
    });
    address
}

async fn ask(client: &mut dyn protocol::Client, op: Op) -> Result<Outcome<Ret>, ClientError> {
    open_op::perform(client, &Registers::cas_register(), None, &op).await
}

#[tokio::test]
async fn only_definite_errors_mean_fail() {
    let _clock = stop_clock();
    for (error, definite) in [
        ("LOADING Redis is loading the dataset in memory", true),
        ("READONLY You can't write against a read only replica.", true),
        ("ERR Error running script", false),
        ("UNKILLABLE Sorry", false),
        ("LOADINGS", false),
    ] {
        let response: &'static str = format!("-{error}\r\n").leak();
        let address = server(vec![response, response]).await;
        let written = ask(
            &mut *Redis(Login::default()).client(NodeId(1), &Endpoints::at(address), Reads::Local),
            WRITE,
        )
        .await
        .unwrap();
        let why = error.to_owned();
        assert_eq!(written, if definite { Outcome::Fail(why.clone()) } else { Outcome::Info(why.clone()) });
        let read = ask(
            &mut *Redis(Login::default()).client(NodeId(1), &Endpoints::at(address), Reads::Local),
            Op::Read,
        )
        .await
        .unwrap();
        assert_eq!(read, Outcome::Fail(why), "a read changes nothing");
    }
}

#[tokio::test]
async fn late_response_is_not_used_for_the_next_command() {
    let _clock = stop_clock();
    let address = server(vec!["", "$1\r\n7\r\n"]).await;
    let mut client = Redis(Login::default()).client(NodeId(1), &Endpoints::at(address), Reads::Local);
    assert_eq!(ask(&mut *client, Op::Read).await.unwrap(), Outcome::Fail("no response within 1s".to_owned()));
    assert_eq!(ask(&mut *client, Op::Read).await.unwrap(), Outcome::Ok(Ret::Value(Some(7))));
}

#[tokio::test]
async fn write_is_in_doubt_if_its_connection_breaks() {
    let _clock = stop_clock();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoints = Endpoints::at(listener.local_addr().unwrap());
    tokio::spawn(async move {
        let mut stream = listener.accept().await.unwrap().0;
        let _command = stream.read(&mut [0; 256]).await;
    });
    let mut client = Redis(Login::default()).client(NodeId(1), &endpoints, Reads::Local);
    let written = ask(&mut *client, WRITE).await.unwrap();
    assert!(matches!(&written, Outcome::Info(why) if !why.contains("no response within")), "{written:?}");
}

#[tokio::test]
async fn connection_rejected_means_fail_and_wrong_data_is_invalid() {
    let _clock = stop_clock();
    let port = nemesis_net::Port::reserve().unwrap();
    let rejected = ask(
        &mut *Redis(Login::default()).client(NodeId(1), &Endpoints::at(port.address()), Reads::Local),
        WRITE,
    )
    .await
    .unwrap();
    assert!(matches!(&rejected, Outcome::Fail(why) if why.contains("refused")), "{rejected:?}");
    let address = server(vec!["$3\r\nabc\r\n"]).await;
    let error =
        ask(&mut *Redis(Login::default()).client(NodeId(1), &Endpoints::at(address), Reads::Local), Op::Read)
            .await
            .unwrap_err();
    assert!(error.to_string().ends_with("other than a number that a client wrote: `\"abc\"`"), "{error}");
}

/// Adds 7 to a set and then reads the set. The mock server supports only `APPEND` and `GET`, and rejects
/// other commands with `error`.
async fn add_and_read_without_sets(dialect: Dialect, error: &'static str) -> Outcome<set::Ret> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoints = Endpoints::at(listener.local_addr().unwrap());
    tokio::spawn(async move {
        let mut stream = listener.accept().await.unwrap().0;
        let mut value = String::new();
        let mut buffer = [0; 256];
        while let Ok(length @ 1..) = stream.read(&mut buffer).await {
            let words: Vec<_> =
                str::from_utf8(&buffer[..length]).unwrap().lines().skip(2).step_by(2).collect();
            let response = match words[..] {
                ["APPEND", _, suffix] => {
                    value += suffix;
                    format!(":{}\r\n", value.len())
                }
                ["GET", _] => format!("${}\r\n{value}\r\n", value.len()),
                _ => format!("-{error}\r\n"),
            };
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    let mut client = Client::new(endpoints.client, dialect, Reads::Local);
    let sets = Sets::default();
    open_op::perform(&mut client, &sets, None, &set::Op::Add(7)).await.unwrap();
    open_op::perform(&mut client, &sets, None, &set::Op::Read).await.unwrap()
}

#[tokio::test]
async fn set_is_a_string_only_on_a_cache_that_started_without_sets() {
    let _clock = stop_clock();
    // These are the errors that set commands get before, during and after an upgrade from a release without
    // sets.
    for error in [
        "ERR unknown command 'SADD'",
        "ERR unknown command 'SADD': cache-server has strings and hashes, and no sets",
        "ERR lists, sets, sorted sets and pub/sub are not enabled: upgrade n2",
        "WRONGTYPE Operation against a key holding the wrong kind of value",
    ] {
        let elements = set::Ret::Elements(Arc::new([7].into()));
        assert_eq!(add_and_read_without_sets(Dialect::Cache, error).await, Outcome::Ok(elements));
        assert_eq!(add_and_read_without_sets(Dialect::Redis, error).await, Outcome::Fail(error.to_owned()));
    }
    let error = "ERR the outcome is unknown";
    assert_eq!(add_and_read_without_sets(Dialect::Cache, error).await, Outcome::Fail(error.to_owned()));
}

#[tokio::test]
async fn client_of_an_unsharded_cache_reconnects_after_a_failover_and_rejects_redirects() {
    let _clock = stop_clock();
    let other = server(vec!["+OK\r\n"]).await;
    let redirect: &'static str = format!("-MOVED 0 {other}\r\n").leak();
    let address = server(vec!["-READONLY deposed\r\n", "-LOADING no primary\r\n", "+OK\r\n", redirect]).await;
    let mut plan = plan("cache", 3);
    plan.nodes.settings.insert("unsharded".to_owned(), "true".to_owned());
    let mut client = plan.system.client(NodeId(1), &Endpoints::at(address), &plan);

    for error in ["READONLY deposed", "LOADING no primary"] {
        assert_eq!(ask(&mut *client, WRITE).await.unwrap(), Outcome::Fail(error.to_owned()));
    }
    assert!(matches!(ask(&mut *client, WRITE).await, Ok(Outcome::Ok(_))));
    // This write's outcome is unknown, because the mock server closes the connection without responding.
    assert!(matches!(ask(&mut *client, WRITE).await, Ok(Outcome::Info(_))));
    assert!(ask(&mut *client, WRITE).await.is_err());
}
