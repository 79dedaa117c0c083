//! `event-store projection rebuild`: requests a rebuild, and shows its progress until every node has
//! finished.

use std::io::Write as _;
use std::time::{Duration, Instant};

use history::printable;
use tokio::time::sleep;

use super::{Node, connect, error_message};
use crate::admin;
use crate::projections::{NodeProgress, StartRebuild};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The minimum time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(name: &str, node: &Node) -> Result<String, String> {
    let channel = connect(node).await?;
    let started = admin::send(channel.clone(), StartRebuild { name: name.to_owned() }).await;
    let rebuild = started.map_err(|status| error_message(&status))?;
    show_progress(&format!("{name}: replaying all events from the start"));

    let mut next_line = Instant::now();
    loop {
        let nodes = admin::send(channel.clone(), rebuild.clone()).await;
        let nodes = nodes.map_err(|status| match status.code() {
            tonic::Code::Aborted => error_message(&status),
            _ => {
                format!(
                    "cannot follow the rebuild, which continues without this command: {}",
                    error_message(&status)
                )
            }
        })?;
        let Some(progress) = progress(&nodes) else { return result(name, &nodes) };
        if Instant::now() >= next_line {
            show_progress(&format!("{name}: {progress}"));
            next_line = Instant::now() + PROGRESS_INTERVAL;
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn show_progress(line: &str) {
    // Ignore a write error, because the rebuild continues even if its progress can't be printed.
    let _ = writeln!(std::io::stderr(), "{}", printable(line));
}

/// Describes the progress of the slowest node. None if no node is replaying.
fn progress(nodes: &[(String, NodeProgress)]) -> Option<String> {
    let replaying = nodes.iter().filter_map(|(node, progress)| match progress {
        NodeProgress::Replaying { position, last } => Some((*position, *last.max(position), node)),
        _ => None,
    });
    let (position, last, node) = replaying.min()?;
    let percent = position * 100 / last.max(1);
    let place = if nodes.len() > 1 { format!(" on {node}, the slowest node") } else { String::new() };
    Some(format!("replayed {position} of {last} events ({percent}%){place}"))
}

/// Formats the result of the rebuild on each node. Returns an error if the rebuild failed on any node.
fn result(name: &str, nodes: &[(String, NodeProgress)]) -> Result<String, String> {
    let mut lines = Vec::new();
    let mut failures = Vec::new();
    for (node, progress) in nodes {
        let place = if nodes.len() > 1 { format!(" on {}", printable(node)) } else { String::new() };
        match progress {
            NodeProgress::Done { position, records } => {
                let unit = if *records == 1 { "record" } else { "records" };
                lines
                    .push(format!("{name}: rebuilt{place} up to position {position}, with {records} {unit}"));
            }
            NodeProgress::Unknown { reason } => lines.push(format!(
                "{name}: not confirmed{place} ({}); the node rebuilds it once it is running and up to date",
                printable(reason)
            )),
            NodeProgress::Failed { reason } => {
                failures.push(format!("the rebuild of `{name}` failed{place}: {reason}"));
            }
            NodeProgress::Replaying { .. } => {}
        }
    }
    if failures.is_empty() {
        return Ok(lines.join("\n"));
    }
    for line in &lines {
        show_progress(line);
    }
    Err(failures.join("; "))
}
