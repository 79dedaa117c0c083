//! The invariant that acknowledged writes survive.
//!
//! Each write has a value that identifies it. At the end of the run, a query or a final op lists the values
//! that exist. This module fetches the writes and the listings, and `compare` decides.

mod compare;
mod listing;
#[cfg(test)]
mod tests;
pub(super) mod value;
mod writes;

use std::path::Path;
use std::time::Duration;

use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};
use workload::application::Anomaly;

use self::compare::Comparison;
use self::listing::Listing;
use self::writes::Writes;
use super::programs::read_history;
use super::queries::Watched;
use super::{RETRY_INTERVAL, Results};
use crate::cluster::interface::invariant::{Source, Subject};

/// How long a replica may lack a write that another node has.
const MAX_LAG: Duration = Duration::from_secs(5);

/// Evaluates a durability rule against the history file. `limit` is the timeout for each query.
pub(super) async fn check(watched: &Watched, history: &Path, limit: Duration) -> Results {
    let Subject::Durability { rule, source } = &watched.invariant.subject else {
        unreachable!("only a durability rule is checked here");
    };
    let name = &watched.invariant.name;
    let secrets = &*watched.secrets;
    let history = block_in_place(|| read_history(history))?;

    let query = match source {
        Source::Query(query) => query,
        Source::FinalOp { field, pages } => {
            let listing = Listing::from_final_op(&history, field, pages.get(&field.op), secrets)?;
            let writes = Writes::new(&history, rule, listing.final_op, secrets);
            let before = Listing::default();
            return Comparison { name, rule, writes: &writes, before: &before, secrets }
                .judge(&[Ok(listing)]);
        }
    };

    let writes = Writes::new(&history, rule, None, secrets);
    let before = Listing::from_rows(String::new(), watched.old_rows(), rule, secrets)?;
    let comparison = Comparison { name, rule, writes: &writes, before: &before, secrets };
    let deadline = Instant::now() + MAX_LAG;
    loop {
        let is_last = Instant::now() >= deadline;
        let mut listings = Vec::new();
        for (node, rows) in query.run_everywhere(limit).await {
            let rows = rows.map_err(|why| format!("at the end, its query failed at {node}: {why}"));
            let source = format!("the result of its query at {node}");
            listings.push(rows.and_then(|rows| Listing::from_rows(source, &rows, rule, secrets)));
        }
        let results = comparison.judge(&listings);
        let may_lag = results.iter().flatten().any(|finding| finding.anomaly == Some(Anomaly::MissedWrite));
        if !may_lag || is_last {
            return results;
        }
        sleep(RETRY_INTERVAL).await;
    }
}
