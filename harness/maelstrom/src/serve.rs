//! Implements `harness maelstrom serve`, which serves the saved runs over HTTP on localhost.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use axum::Router;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{Html, IntoResponse as _, Response};
use clap::Args;
use itertools::Itertools as _;
use maud::html;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use report::exit::{CliError, Exit};
use report::page::{frame, plain_line};
use report::{RunDirectory, past_runs, render, signals};
use tokio::net::TcpListener;

use crate::output::NODE_FILES;

const TITLE: &str = "harness maelstrom serve";
const STYLE: &str = "a { color: var(--ok); } .card { padding: 10px 20px; }";

/// Show the results of tests in a browser, on this machine only.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 stopped, 254 wrong arguments, 255 the harness itself failed.
Example:   harness maelstrom serve --port 8080")]
pub(crate) struct ServeArgs {
    /// Port on 127.0.0.1; 0 picks a free port
    #[arg(short, long, default_value = "8080")]
    port: u16,

    /// Output directory of the tests
    #[arg(long, value_name = "DIR", default_value = "store")]
    out: PathBuf,
}

pub(crate) fn serve(ServeArgs { port, out }: &ServeArgs) -> Result<Exit, CliError> {
    let store = fs::canonicalize(out).map_err(|error| {
        CliError::usage(format_args!("--out {}: {error}; a test creates this directory", out.display()))
    })?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(CliError::internal)?;
    runtime.block_on(async {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).await;
        let listener = listener.map_err(|error| CliError::usage(format_args!("--port {port}: {error}")))?;
        let address = listener.local_addr().map_err(CliError::internal)?;
        render::text(&format!("the runs in {} are at http://{address}/ until Ctrl-C\n", out.display()))?;

        let router =
            Router::new().fallback(async move |uri: Uri, headers: HeaderMap| respond(&store, &uri, &headers));
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        tokio::spawn(signals::on_signal(|| drop(stop)));
        tokio::select! {
            served = axum::serve(listener, router).into_future() => served.map_err(CliError::internal)?,
            _ = stopped => {}
        }
        Ok(Exit::Valid)
    })
}

fn respond(store: &Path, uri: &Uri, headers: &HeaderMap) -> Response {
    // Check the `Host` header, so that a remote website can't read the results through DNS rebinding.
    let host =
        headers.get(header::HOST).and_then(|host| host.to_str().ok()).and_then(|host| host.split(':').next());
    if !matches!(host, Some("localhost" | "127.0.0.1")) {
        return (StatusCode::FORBIDDEN, "use the name localhost\n").into_response();
    }
    let relative = percent_decode_str(uri.path().trim_start_matches('/')).decode_utf8_lossy();
    let path = fs::canonicalize(store.join(&*relative)).ok().filter(|path| path.starts_with(store));
    let content = path.ok_or(io::ErrorKind::NotFound.into()).and_then(|path| content(store, &path));
    content.unwrap_or_else(|error| (StatusCode::NOT_FOUND, format!("{error}\n")).into_response())
}

fn content(store: &Path, path: &Path) -> io::Result<Response> {
    if path == store {
        return Ok(Html(past_runs::index(TITLE, &past_runs::scan(store)?)).into_response());
    }
    if path.is_dir() {
        return Ok(Html(listing(store, path)?).into_response());
    }
    if !path.is_file() {
        return Err(io::ErrorKind::NotFound.into());
    }
    // Serve files written by the nodes as plain text, so that the browser never runs scripts in them.
    let is_of_nodes = path.strip_prefix(store).unwrap_or(path).iter().any(|part| part == NODE_FILES);
    let kind = if path.ends_with(RunDirectory::PAGE) && !is_of_nodes { "text/html" } else { "text/plain" };
    let headers = [
        (header::CONTENT_TYPE, format!("{kind}; charset=utf-8")),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".into()),
    ];
    Ok((headers, fs::read(path)?).into_response())
}

/// Renders a page with a link to each entry of a directory.
fn listing(store: &Path, directory: &Path) -> io::Result<String> {
    let files = entries(directory)?;
    let content = html! {
        section.card {
            @for file in &files { a href=(url(store, file)) { (plain_line(&name(file))) } br; }
        }
    };
    Ok(frame(TITLE, None, &name(directory), STYLE, &content))
}

fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    Ok(fs::read_dir(directory)?.flatten().map(|entry| entry.path()).sorted().collect())
}

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn url(store: &Path, path: &Path) -> String {
    let parts = path.strip_prefix(store).unwrap_or(path).iter().map(|part| part.to_string_lossy());
    let url = parts.map(|part| utf8_percent_encode(&part, NON_ALPHANUMERIC).to_string()).join("/");
    format!("/{url}")
}
