//! Handles SIGINT and SIGTERM. The first signal stops the work gracefully, so that results are still printed.

use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::exit;

/// Calls `stop` on the first SIGINT or SIGTERM, so that the run cleans up and still prints a verdict. On a
/// second signal, the program exits immediately and the kernel kills the nodes.
pub async fn on_signal(stop: impl FnOnce()) {
    use tokio::signal::unix::{SignalKind, signal};
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return;
    };
    let mut asked = async || {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };
    asked().await;
    stop();
    asked().await;
    std::process::exit(exit::INTERNAL.into());
}

/// Whether [`stop_on_signal`] has seen a signal.
pub fn is_interrupted() -> bool {
    stop_on_signal().load(Ordering::Relaxed)
}

/// Returns a flag that Ctrl-C or SIGTERM sets to stop the runs in progress. A second signal exits the
/// program.
pub fn stop_on_signal() -> &'static AtomicBool {
    static STOP: AtomicBool = AtomicBool::new(false);
    static LISTENING: Once = Once::new();
    LISTENING.call_once(|| {
        std::thread::spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
            // Without a runtime, Ctrl-C terminates the program immediately, which is harmless.
            if let Ok(runtime) = runtime {
                runtime.block_on(on_signal(|| STOP.store(true, Ordering::Relaxed)));
            }
        });
    });
    &STOP
}
