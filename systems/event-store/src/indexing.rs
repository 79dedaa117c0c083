//! Keeps the index of categories and types up to date in the background.
//!
//! A reader computes what it lacks, so this only saves readers that time. It takes a small share of one core, since a
//! store that never reads a category should not pay for it.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::reading::Reader;

/// After each piece of work, the task rests so many times as long. It rests less while no events are appended.
const REST_WHILE_BUSY: u32 = 50;
const REST_WHILE_QUIET: u32 = 1;
/// How often the task looks for new events.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs as long as the process.
pub(crate) async fn extend_index(reader: Reader) {
    let mut seen = 0;
    loop {
        let Ok(view) = reader.view(false).await else {
            sleep(INTERVAL).await;
            continue;
        };
        let (position, began) = (view.position(), Instant::now());
        // A damaged file is logged when it is read, and its readers get the error.
        let extended = reader.shelf().on_thread(true, move |archive| archive.extend_index(&view)).await;
        let has_more = matches!(extended, Ok(Ok(true)));

        let factor = if position == seen { REST_WHILE_QUIET } else { REST_WHILE_BUSY };
        let rest = began.elapsed() * factor;
        seen = position;
        sleep(if has_more { rest } else { rest.max(INTERVAL) }).await;
    }
}
