//! Tests the `orders` example against an in-process server.

use std::process::Command;

use nemesis_net::Port;
use tokio::runtime::Runtime;

use crate::fixtures::wait::{poll, retry};
use crate::own_process::in_own_process;

#[expect(dead_code, reason = "the test has another main function")]
#[path = "../../examples/orders/main.rs"]
mod example;

/// Runs in its own process, because the server installs a global logger, panic hook and signal handlers.
#[test]
fn commands_are_decided_by_the_events_so_far() {
    in_own_process(|| Runtime::new().unwrap().block_on(place_pay_and_ship()));
}

async fn place_pay_and_ship() {
    let (port, directory) = (Port::reserve().unwrap(), tempfile::tempdir().unwrap());
    let number = port.address().port().to_string();
    let data = directory.path().join("data").display().to_string();
    let flags = ["orders", "--port", &number, "--data-dir", &data].map(Into::into);
    // The server thread is never joined. It ends with the test's process.
    std::thread::spawn(move || example::serve(flags.into()));
    let url = format!("http://{}", port.address());
    let orders = async |command: &str| {
        let words: Vec<&str> = command.split(' ').collect();
        example::run(&url, &words).await
    };
    retry(async || orders("setup").await).await;
    for (command, response) in [
        ("pay 1", Err("there is no such order")),
        ("place 1 alice 1999", Ok("order-1: alice, 1999 cents, placed")),
        ("place 1 bob 5", Err("the order exists already")),
        ("ship 1", Err("the order is placed")),
        ("pay 1", Ok("order-1: alice, 1999 cents, paid")),
        ("ship 1", Ok("order-1: alice, 1999 cents, shipped")),
        ("place 2 alice 1", Ok("order-2: alice, 1 cents, placed")),
        ("pay 2", Ok("order-2: alice, 1 cents, paid")),
    ] {
        assert_eq!(orders(command).await, response.map(str::to_owned).map_err(str::to_owned), "{command}");
    }
    let query = |arguments: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_event-store"));
        let output = command.args(arguments.split(' ')).args(["--url", &url]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    assert_eq!(query("query customers --key alice"), "{\"cents\":2000,\"orders\":2}\n");
    poll(
        || query("projection list"),
        |list| list.contains("order-mails") && list.contains("1 events emitted"),
    );
}
