//! The target size of event files. The size is part of the replicated state, and a node changes it by
//! attaching a new value to its next write.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use events::{Limits, Store, View};

/// The file size for new stores without `--event-file-size`, in bytes. At startup, a node reads up to about
/// three times this amount.
pub(crate) const DEFAULT: u64 = 32 << 20;

/// The event file size from this node's `--event-file-size`, and the size that the store currently uses.
/// Clones share `current`.
#[derive(Clone, Debug)]
pub(crate) struct FileSize {
    requested: Option<u64>,
    /// 0 if the size is unknown: no entry of the log has set it yet, or this node has not applied that entry.
    current: Arc<AtomicU64>,
}

impl FileSize {
    pub(crate) fn new(requested: Option<u64>) -> FileSize {
        FileSize { requested, current: Arc::default() }
    }

    /// Refreshes the current size. Call this whenever the store changes.
    pub(crate) fn update(&self, store: &Store) {
        self.current.store(store.limits().map_or(0, |limits| limits.bytes), Ordering::Relaxed);
    }

    /// Returns the limits to attach to the next command, if the size must change. If the current size is
    /// unknown, awaits `latest` for the cluster's state.
    pub(crate) async fn change<E>(
        &self,
        latest: impl Future<Output = Result<View, E>>,
    ) -> Result<Option<Limits>, E> {
        let (known, default) = match self.current.load(Ordering::Relaxed) {
            0 => {
                let view = latest.await?;
                // A store that has events but no recorded size was written by an older release, so keep that
                // release's default.
                let default = if view.position() == 0 { DEFAULT } else { Limits::default().bytes };
                (view.limits().map(|limits| limits.bytes), default)
            }
            current => (Some(current), current),
        };
        let requested = self.requested.or(known).unwrap_or(default);
        Ok((known != Some(requested)).then(|| Limits { bytes: requested, ..Limits::default() }))
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use events::{Append, Command, EventId, Expected, NewEvent, Write};
    use raft::{Entry, EntryId, Payload, StateMachine as _, Wall};

    use super::*;

    /// Returns an append command and a log entry to apply it with.
    fn append() -> (Command, Entry) {
        let event = NewEvent { id: EventId([1; 16]), kind: "x".into(), ..NewEvent::default() };
        let write = Write { stream: "a".into(), expected: Expected::Any, events: vec![event] };
        let command = Command::Append(Append { writes: vec![write], checks: Vec::new() });
        let entry = Entry { id: EntryId::new(1, 1), stamp: Wall(1), request: None, payload: Payload::Noop };
        (command, entry)
    }

    #[tokio::test]
    async fn commands_carry_the_size_only_while_it_has_to_change() {
        let (command, entry) = append();
        let (default, small) = (FileSize::new(None), FileSize::new(Some(1 << 20)));
        let mut store = Store::new();
        // Cover both ways to learn the current size: `default` reads it from the view each time, and `small`
        // caches it through `update`.
        for (size, bytes) in [
            (&default, DEFAULT),
            (&default, DEFAULT),
            (&small, 1 << 20),
            (&default, 1 << 20),
            (&small, 1 << 20),
        ] {
            let before = store.limits().map(|limits| limits.bytes);
            let view = store.view();
            let change = size.change(async { Ok::<_, Infallible>(view) }).await.unwrap();
            assert_eq!(change.is_none(), before == Some(bytes));
            store.apply(&entry, &command.encode(change));
            assert_eq!(store.limits().unwrap().bytes, bytes);
            small.update(&store);
        }
    }

    #[tokio::test]
    async fn store_of_an_older_version_keeps_its_size() {
        let (command, entry) = append();
        let mut store = Store::new();
        store.apply(&entry, &command.encode(None));
        let latest = async { Ok::<_, Infallible>(store.view()) };
        assert_eq!(FileSize::new(None).change(latest).await, Ok(Some(Limits::default())));
    }
}
