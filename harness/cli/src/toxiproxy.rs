//! `harness toxiproxy`: a Toxiproxy-compatible fault-injecting proxy, for use in other projects' tests.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
use report::exit::{CliError, Exit};
use report::signals::on_signal;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;
use toxiproxy::Server;

use crate::logging::log_warnings;

/// Run a Toxiproxy-compatible server, which delays, throttles and cuts connections.
///
/// Use it in place of `toxiproxy-server` in the tests of any project, with any Toxiproxy client. It runs
/// until you press Ctrl-C.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 stopped, 254 wrong arguments, 255 the harness itself failed.
Example:   harness toxiproxy --port 8474 --config proxies.json")]
pub(crate) struct ToxiproxyArgs {
    /// Port for the HTTP API; 0 picks a free port
    #[arg(long, default_value_t = 8474, value_name = "PORT")]
    port: u16,
    /// IP address or host name for the HTTP API. Any program that can reach the API can open ports on this
    /// machine
    #[arg(long, default_value = "127.0.0.1", value_name = "HOST")]
    host: String,
    /// File of proxies to create at startup: a JSON array of objects with name, listen, upstream and toxics
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Random seed for toxics, which decides, for example, which connections are affected [default: random]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
}

/// Runs `harness toxiproxy`.
pub(crate) fn toxiproxy(args: &ToxiproxyArgs) -> Result<Exit, CliError> {
    log_warnings();
    let runtime = Runtime::new().map_err(|error| CliError::internal(format_args!("no threads: {error}")))?;
    let stop = CancellationToken::new();
    let stopping = stop.clone();
    runtime.spawn(on_signal(move || stopping.cancel()));
    runtime.block_on(async {
        let seed = args.seed.unwrap_or_else(|| u64::from(rand::random::<u32>()));
        let bound = Server::bind((args.host.as_str(), args.port), seed).await;
        let server = bound.map_err(|error| cannot_listen(args, &error))?;
        if let Some(file) = &args.config {
            populate(&server, file).await?;
        }
        introduce(&server.url(), seed);
        stop.cancelled().await;
        server.stop().await;
        Ok(Exit::Valid)
    })
}

fn cannot_listen(args: &ToxiproxyArgs, error: &io::Error) -> CliError {
    let address = format!("{}:{}", args.host, args.port);
    CliError::usage(match error.kind() {
        io::ErrorKind::AddrInUse => {
            format!("--port {}: another program is listening on {address}", args.port)
        }
        _ => format!("cannot listen on {address} (--host, --port): {error}"),
    })
}

async fn populate(server: &Server, file: &Path) -> Result<(), CliError> {
    let usage_error = |error: String| CliError::usage(format_args!("--config {}: {error}", file.display()));
    let json = history::read_text(file).map_err(|error| usage_error(error.to_string()))?;
    server.populate(json.as_bytes()).await.map(drop).map_err(|error| match error {
        toxiproxy::ApiError::BadBody(cause) => usage_error(format!("not a JSON array of proxies: {cause}")),
        other => usage_error(other.to_string()),
    })
}

fn introduce(url: &str, seed: u64) {
    let example = r#"{"name":"redis","listen":"127.0.0.1:26379","upstream":"127.0.0.1:6379"}"#;
    // Ignore write errors, because the server works without stderr.
    let _ = writeln!(
        io::stderr(),
        "the Toxiproxy API is at {url} until Ctrl-C; seed: {seed}\nto open a proxy: curl {url}/proxies -d '{example}'"
    );
}
