//! An event-sourced application that manages a shop's orders. See `docs/systems/cqrs.md`.
//!
//! ```sh
//! cargo run -p event-store --example orders -- serve        # the store, with our projections
//! cargo run -p event-store --example orders -- place 1 alice 1999
//! ```
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a program for the command line")]

mod order;
mod read_models;
mod store;

use std::ffi::OsString;
use std::process::ExitCode;

use order::Command;
use store::Store;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

const USAGE: &str = "usage: orders serve [FLAGS OF event-store]
       orders setup
       orders place ORDER CUSTOMER CENTS
       orders pay ORDER
       orders ship ORDER";
/// The address of the event store.
const URL: &str = "http://127.0.0.1:2113";

fn main() -> ExitCode {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    if arguments.get(1).is_some_and(|command| command == "serve") {
        arguments.remove(1);
        return serve(arguments);
    }
    let strings: Vec<&str> = arguments.iter().skip(1).filter_map(|argument| argument.to_str()).collect();
    let runtime = tokio::runtime::Runtime::new().expect("failed to start the Tokio runtime");
    match runtime.block_on(run(URL, &strings)) {
        Ok(state) => println!("{state}"),
        Err(why) => {
            eprintln!("orders: {why}");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

/// Runs the event store with the projections of this program.
pub(crate) fn serve(arguments: Vec<OsString>) -> ExitCode {
    event_store::main_with(read_models::codes(), arguments)
}

/// Executes a command, and returns the new state of the order. `setup` creates the projections.
pub(crate) async fn run(url: &str, arguments: &[&str]) -> Result<String, String> {
    let (order, command) = match arguments {
        ["place", order, customer, cents] => {
            let cents = cents.parse().map_err(|_| format!("{cents}: not a number of cents"))?;
            (order, Command::Place { customer: (*customer).to_owned(), cents })
        }
        ["pay", order] => (order, Command::Pay),
        ["ship", order] => (order, Command::Ship),
        ["setup"] => return setup(Store::new(connect(url).await?)).await,
        _ => return Err(USAGE.to_owned()),
    };
    let mut store = Store::new(connect(url).await?);
    let stream = format!("order-{order}");
    loop {
        let (mut order, last) = store.load(&stream).await.map_err(|status| error_message(&status))?;
        let event = order.decide(&command)?;
        order.apply(event.0, &event.1);
        // If a concurrent command appended first, the append returns false. Reload the order and try again.
        if store.append(&stream, last, event).await.map_err(|status| error_message(&status))? {
            return Ok(format!("{stream}: {}, {} cents, {}", order.customer, order.cents, order.state));
        }
    }
}

async fn connect(url: &str) -> Result<Channel, String> {
    let endpoint = Endpoint::from_shared(url.to_owned()).map_err(|why| format!("{url}: {why}"))?;
    endpoint.connect().await.map_err(|why| format!("{url}: {why}"))
}

/// Creates the projections, or replaces those of an earlier version of this program.
async fn setup(mut store: Store) -> Result<String, String> {
    for definition in read_models::DEFINITIONS {
        store.create(definition).await.map_err(|status| error_message(&status))?;
    }
    Ok("the projections are set up".to_owned())
}

fn error_message(status: &Status) -> String {
    status.message().to_owned()
}
