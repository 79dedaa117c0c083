//! Keeps the index of categories and event types up to date in the background.
//!
//! This is only an optimization, because a read builds any missing part of the index itself. The task is
//! throttled to a small share of one core, so that it costs little in a store that never reads a category.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::metrics::Figures;
use crate::reading::Reader;

/// While events are appended, the task sleeps for this multiple of its working time.
const REST_FACTOR: u32 = 50;
/// How often the task looks for new events.
const INTERVAL: Duration = Duration::from_millis(250);

/// Indexes new events as they are appended. Never returns.
pub(crate) async fn extend_index(reader: Reader, figures: Figures) {
    loop {
        let Ok(view) = reader.view(false).await else {
            sleep(INTERVAL).await;
            continue;
        };
        let position = view.position();
        let files = figures.files();
        let began = Instant::now();
        // Errors aren't reported here. A damaged file is already logged by the code that reads it.
        let extended = reader.event_files().on_thread(true, move |archive| archive.extend_index(&view)).await;
        let has_more = matches!(extended, Ok(Ok(true) | Err(_)));

        // Throttle indexing by sleeping, but only while appends keep arriving.
        let rest_until = Instant::now() + began.elapsed() * REST_FACTOR;
        let mut seen = position;
        while figures.position() != seen && Instant::now() < rest_until {
            seen = figures.position();
            sleep(INTERVAL).await;
        }
        if has_more {
            continue;
        }
        sleep(INTERVAL).await;
        while (figures.position(), figures.files()) == (position, files) {
            sleep(INTERVAL).await;
        }
    }
}
