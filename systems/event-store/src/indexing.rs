//! Keeps the index of categories and types up to date in the background.
//!
//! A reader computes what it lacks, so this only saves readers that time. It takes a small share of one core,
//! since a store that never reads a category should not pay for it.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::figures::Figures;
use crate::reading::Reader;

/// While events are appended, the task sleeps for this multiple of its working time.
const REST_FACTOR: u32 = 50;
/// How often the task looks for new events.
const INTERVAL: Duration = Duration::from_millis(250);

/// Runs as long as the process.
pub(crate) async fn extend_index(reader: Reader, figures: Figures) {
    loop {
        let Ok(view) = reader.view(false).await else {
            sleep(INTERVAL).await;
            continue;
        };
        let position = view.position();
        let files = figures.files();
        let began = Instant::now();
        // A damaged file is logged when it is read, and its readers get the error.
        let extended = reader.shelf().on_thread(true, move |archive| archive.extend_index(&view)).await;
        let has_more = matches!(extended, Ok(Ok(true) | Err(_)));

        // The rest ends early when appends stop.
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
