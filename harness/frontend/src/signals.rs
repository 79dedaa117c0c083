//! Interrupts and termination signals: the first ends the work, so that its result is still printed.

use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::exit;

/// Calls `stop` at the first interrupt or termination signal, so that the run cleans up and still prints a
/// verdict. A second signal ends the program at once, and the kernel ends the nodes with it.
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
    std::process::exit(exit::BROKEN.into());
}

/// Whether [`stop_on_signal`] has seen a signal.
pub fn is_interrupted() -> bool {
    stop_on_signal().load(Ordering::Relaxed)
}

/// Becomes true at Ctrl-C or SIGTERM: the runs in progress end. A second signal ends the program.
pub fn stop_on_signal() -> &'static AtomicBool {
    static STOP: AtomicBool = AtomicBool::new(false);
    static LISTENING: Once = Once::new();
    LISTENING.call_once(|| {
        std::thread::spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
            // Without a runtime, Ctrl-C ends the program at once, which does no harm.
            if let Ok(runtime) = runtime {
                runtime.block_on(on_signal(|| STOP.store(true, Ordering::Relaxed)));
            }
        });
    });
    &STOP
}
