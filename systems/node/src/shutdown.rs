//! The reasons why a node stops, and their exit codes.

use replica::Halt;
use tokio::signal::unix::{SignalKind, signal};

use crate::security::RejectedError;

/// The reason why a node stopped.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum End {
    /// The node was asked to stop, and closed its log cleanly.
    #[error("stopped")]
    Stopped,
    /// The node was asked to stop, but the disk failed while it was closing the log. This loses no
    /// acknowledged writes.
    #[error("stopped, but closing the log failed: {0}")]
    Untidy(wal::DiskError),
    /// The node stopped itself: its state can no longer be trusted, or the cluster has removed it.
    #[error("halted: {0}")]
    Halted(Halt),
    /// The node had never worked with its cluster, which turned out to reject its credentials.
    #[error(transparent)]
    Rejected(RejectedError),
    /// One of the node's tasks panicked.
    #[error("stopped by a bug in this program: see the panic above")]
    Broken,
}

/// The exit code of a server whose disk is full.
pub const NO_ROOM: u8 = 4;

impl End {
    /// The exit code of a server that ends for this reason: 0 for stopped or removed from the cluster, 4 for
    /// a full disk, 3 for any other halt, such as for damaged data or a failed disk, 254 for wrong
    /// credentials, and 1 for anything else.
    pub fn exit_code(&self) -> u8 {
        match self {
            End::Stopped | End::Halted(Halt::Removed) => 0,
            End::Halted(Halt::Disk(why)) | End::Untidy(why) if why.is_for_lack_of_room() => NO_ROOM,
            End::Halted(_) => 3,
            End::Rejected(_) => 254,
            End::Untidy(_) | End::Broken => 1,
        }
    }
}

/// Waits for a request to stop: SIGTERM or SIGINT (Ctrl-C).
pub async fn asked_to_stop() -> std::io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::select! {
        _ = terminate.recv() => tracing::info!("stopping: SIGTERM received"),
        _ = interrupt.recv() => tracing::info!("stopping: SIGINT received"),
    }
    Ok(())
}
