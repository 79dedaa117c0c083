//! Returns disk space and memory to the system after the store has shrunk.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use kv::auth::AuthStore;
use node::{Handle, Machine, ReclaimError};
use replica::Reclaim;
use tokio::sync::Notify;

/// The number of bytes by which the store must shrink to trigger an early snapshot.
const MIN_FREED: usize = 16 << 20;

/// Detects that compactions have made most of the files on disk obsolete.
#[derive(Debug, Default)]
pub(crate) struct Shrinkage {
    /// The largest size of the store since space was last reclaimed.
    peak: AtomicUsize,
    detected: Notify,
}

impl Shrinkage {
    /// Records the size of the store after entries were applied.
    pub(crate) fn note(&self, bytes: usize) {
        let peak = self.peak.fetch_max(bytes, Relaxed);
        // Waiting until the store has halved ensures that the snapshot writes less than it frees.
        if bytes <= peak / 2 && peak - bytes >= MIN_FREED {
            self.peak.store(bytes, Relaxed);
            self.detected.notify_one();
        }
    }
}

/// Reclaims space whenever the store has shrunk. Every node runs this, because each has its own files.
pub(crate) async fn run(node: Handle<AuthStore>, shrinkage: Arc<Shrinkage>) {
    loop {
        shrinkage.detected.notified().await;
        match reclaim(&node, Reclaim::Shrunk).await {
            Ok(()) => tracing::info!("freed the space of the compacted history"),
            Err(ReclaimError::Stopped) => return,
            Err(error) => tracing::warn!(%error, "cannot free the space of the compacted history"),
        }
    }
}

/// Replaces the node's files with a new snapshot, and releases unused memory.
pub(crate) async fn reclaim(node: &Handle<impl Machine>, amount: Reclaim) -> Result<(), ReclaimError> {
    #[cfg(feature = "mimalloc")]
    allow_small_purges();
    let result = node.reclaim(amount).await;
    // Force a collection. mimalloc normally returns free pages during later allocations, which are rare on an
    // idle node.
    #[cfg(feature = "mimalloc")]
    mimalloc::collect(true);
    result
}

/// Lets mimalloc return memory to the OS in small units. By default, it only returns whole 2 MiB pages. That
/// is faster, but a few live allocations could then pin hundreds of megabytes after a large compaction.
#[cfg(feature = "mimalloc")]
fn allow_small_purges() {
    const MIN_PURGE_KIB: std::ffi::c_long = 64;
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_min_size, MIN_PURGE_KIB);
}
