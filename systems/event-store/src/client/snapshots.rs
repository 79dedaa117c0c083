//! `event-store projection snapshot` and `snapshots`: takes and lists the snapshots of a projection on one
//! node.

use clap::Args;
use history::printable;
use serde_json::{Value, json};

use super::time::shown;
use super::{Node, connect, error_message};
use crate::admin;
use crate::projections::{ListSnapshots, Snapshot, TakeSnapshot};

#[derive(Args, Clone, Debug)]
pub(crate) struct Snapshots {
    /// The projection's name
    projection: String,
    /// Print a JSON object instead of text
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    node: Node,
}

impl Snapshots {
    pub(super) async fn take(self) -> Result<String, String> {
        let name = &self.projection;
        let taken = admin::send(connect(&self.node).await?, TakeSnapshot { name: name.clone() }).await;
        let snapshot = taken.map_err(|status| error_message(&status))?;
        if let Err(why) = &snapshot.header {
            return Err(format!("{}: the snapshot was written, but cannot be read: {why}", snapshot.file));
        }
        if self.json {
            return Ok(to_json(&snapshot).to_string());
        }
        Ok(format!(
            "{name}: saved the state at position {} to {}",
            snapshot.position,
            printable(&snapshot.file)
        ))
    }

    pub(super) async fn list(self) -> Result<String, String> {
        let name = &self.projection;
        let listed = admin::send(connect(&self.node).await?, ListSnapshots { name: name.clone() }).await;
        let snapshots = listed.map_err(|status| error_message(&status))?;
        if self.json {
            return Ok(json!({ "snapshots": snapshots.iter().map(to_json).collect::<Value>() }).to_string());
        }
        if snapshots.is_empty() {
            return Ok(format!(
                "{name} has no snapshots on this node; `event-store projection snapshot {name}` takes one"
            ));
        }
        let rows: Vec<Vec<String>> = snapshots.iter().map(row).collect();
        Ok(node::table(&["POSITION", "LAST EVENT", "RECORDS", "BYTES", "FILE"], &rows))
    }
}

fn row(snapshot: &Snapshot) -> Vec<String> {
    let position = snapshot.position.to_string();
    let file = &snapshot.file;
    match &snapshot.header {
        Ok(header) => {
            let whole_seconds = header.time - header.time % 1_000_000_000;
            vec![
                position,
                shown(whole_seconds),
                header.records.to_string(),
                header.bytes.to_string(),
                file.clone(),
            ]
        }
        Err(why) => vec![position, "-".into(), "-".into(), "-".into(), format!("{file} (unusable: {why})")],
    }
}

fn to_json(snapshot: &Snapshot) -> Value {
    let header = snapshot.header.as_ref().ok();
    json!({
        "position": snapshot.position,
        "time": header.map(|header| shown(header.time)),
        "records": header.map(|header| header.records),
        "bytes": header.map(|header| header.bytes),
        "file": snapshot.file,
        "error": snapshot.header.as_ref().err(),
    })
}
