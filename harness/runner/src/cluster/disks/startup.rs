//! Decides whether a power failure can lose the files that nodes write before the clients start.
//!
//! By default a power failure never loses them, because installers and start scripts often skip syncs on
//! purpose, as `initdb --no-sync` does. But a server that forgets to sync its ID file has a real bug. So the
//! report names the files that were never synced, and `--lose-startup-writes` lets power failures lose them.

use itertools::Itertools as _;

use super::mounted::MountedDisks;

/// The maximum number of unsynced files to list in the report.
const MAX_NAMED: usize = 5;

impl MountedDisks {
    /// Marks the end of the startup phase on all disks. Unless `may_lose_writes` is set, all writes so far
    /// become durable.
    pub(crate) fn end_startup(&mut self, may_lose_writes: bool) {
        for own in self.nodes.values_mut() {
            own.disk.end_startup();
            if !may_lose_writes {
                own.disk.settle();
                own.startup_syncs = own.disk.counts().syncs;
            }
            own.usage.syncs_when_ready = Some(own.startup_syncs);
            own.usage.bytes_without_data = own.disk.mounted().map(|disk| disk.counts().written);
        }
    }

    /// Makes every power failure return a disk to its current state, as in the control run of a recheck.
    pub(crate) fn set_checkpoints(&mut self) {
        for own in self.nodes.values_mut() {
            own.disk.set_checkpoint();
        }
    }

    /// Names the files that survived a power failure although the nodes never synced them.
    pub(crate) fn note_on_startup_files(&self, may_lose_writes: bool) -> Option<String> {
        let files =
            self.nodes.iter().flat_map(|(node, own)| own.spared_files.iter().map(move |path| (path, node)));
        let nodes_by_file = files.into_group_map();
        // List the least deeply nested files first, because they are the most likely to hold the server's
        // identity or metadata.
        let files = nodes_by_file.into_iter().sorted_by_key(|(path, _)| (path.matches('/').count(), *path));
        let files =
            files.map(|(path, nodes)| format!("`{}` on {}", path.escape_debug(), nodes.iter().join(" ")));
        note(&files.collect_vec(), may_lose_writes)
    }
}

fn note(files: &[String], may_lose_writes: bool) -> Option<String> {
    if files.is_empty() {
        return None;
    }
    let named = files.iter().take(MAX_NAMED).join(", ");
    let more = match files.len().saturating_sub(MAX_NAMED) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let advice = if may_lose_writes {
        "Linux would have written them before the first power failure, so schedule that earlier"
    } else {
        "add --lose-startup-writes to test it"
    };
    Some(format!(
        "not tested: the loss of files that were written at startup and never synced ({named}{more}); {advice}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn note_names_a_few_files_and_the_flag() {
        let files = (1..=7).map(|number| format!("`f{number}` on n1")).collect_vec();
        assert_eq!(note(&[], false), None);
        assert_eq!(
            note(&files[..1], false).unwrap(),
            "not tested: the loss of files that were written at startup and never synced (`f1` on n1); \
             add --lose-startup-writes to test it"
        );
        let with_flag = note(&files, true).unwrap();
        assert!(with_flag.contains("`f5` on n1 and 2 more); Linux would have"), "{with_flag}");
    }
}
