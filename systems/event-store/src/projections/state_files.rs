//! The directory that holds the state files of all projections.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use projections::state_file::ReadAt;
use projections::storage::Content;
use projections::{Id, Storage};

const SUFFIX: &str = ".state";
/// The extension of a state file whose rebuild has not finished. The next attempt overwrites it.
const STAGED: &str = "staged";
/// The name of the marker file in a version's directory. It holds the position of the last rebuild request
/// that this node has completed.
const REBUILT: &str = "rebuilt";

/// The state files in a data directory.
#[derive(Clone, Debug)]
pub(crate) struct StateFiles(PathBuf);

/// A file that is synced after every few MiB. A single large sync would stall the Raft log's writes to the
/// same disk.
struct Synced {
    file: File,
    unsynced: usize,
}

/// The number of bytes written between syncs.
const SYNC: usize = 8 << 20;

impl io::Write for Synced {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.unsynced += written;
        if self.unsynced >= SYNC {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// A file opened for random-access reads.
pub(crate) struct Parts(File);

impl ReadAt for Parts {
    fn read_at(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.0.read_exact_at(&mut bytes, offset).map(|()| bytes)
    }
}

impl StateFiles {
    /// Returns the state files in a node's data directory.
    pub(crate) fn new(data: &Path) -> StateFiles {
        StateFiles(data.join("projections"))
    }

    fn directory(&self, (name, version): &Id) -> PathBuf {
        self.0.join(name).join(version.to_string())
    }

    pub(super) fn path(&self, id: &Id, position: u64) -> PathBuf {
        self.directory(id).join(format!("{position:020}{SUFFIX}"))
    }

    fn write_to(&self, id: &Id, path: &Path, content: Content<'_>) -> io::Result<()> {
        let directory = self.directory(id);
        let draft = path.with_extension("part");
        let write = || {
            fs::create_dir_all(&directory)?;
            let mut file = BufWriter::new(Synced { file: File::create(&draft)?, unsynced: 0 });
            content(&mut file)?;
            file.flush()?;
            file.get_ref().file.sync_all()?;
            fs::rename(&draft, path)?;
            File::open(&directory)?.sync_all()
        };
        write().inspect_err(|_| {
            // Ignore a failure to remove the temporary file. Writing the same state file again overwrites it.
            let _ = fs::remove_file(&draft);
        })
    }
}

impl Storage for StateFiles {
    type File = Parts;

    fn positions(&self, id: &Id) -> Vec<u64> {
        let entries = fs::read_dir(self.directory(id)).into_iter().flatten().flatten();
        let position = |entry: fs::DirEntry| entry.file_name().to_str()?.strip_suffix(SUFFIX)?.parse().ok();
        entries.filter_map(position).collect()
    }

    fn open(&self, id: &Id, position: u64) -> io::Result<(Parts, u64)> {
        let file = File::open(self.path(id, position))?;
        let size = file.metadata()?.len();
        Ok((Parts(file), size))
    }

    fn write(&self, id: &Id, position: u64, content: Content<'_>) -> io::Result<()> {
        self.write_to(id, &self.path(id, position), content)
    }

    fn stage(&self, id: &Id, position: u64, content: Content<'_>) -> io::Result<()> {
        self.write_to(id, &self.path(id, position).with_extension(STAGED), content)
    }

    fn last_rebuild(&self, id: &Id) -> Option<u64> {
        // Treat a missing or incomplete marker file as no rebuild. This is safe, because the rebuild then
        // runs again.
        fs::read_to_string(self.directory(id).join(REBUILT)).ok()?.strip_suffix('\n')?.parse().ok()
    }

    fn finish_rebuild(&self, id: &Id, request: u64, staged: &BTreeSet<u64>) -> io::Result<()> {
        let directory = self.directory(id);
        fs::create_dir_all(&directory)?;
        for position in self.positions(id) {
            if !staged.contains(&position) {
                fs::remove_file(self.path(id, position))?;
            }
        }
        for position in staged {
            let path = self.path(id, *position);
            fs::rename(path.with_extension(STAGED), path)?;
        }
        // Sync the directory before writing the marker file. Otherwise, a power failure could bring back the
        // old state files of a rebuild that is marked as done.
        File::open(&directory)?.sync_all()?;
        fs::write(directory.join(REBUILT), format!("{request}\n"))
    }

    fn retain(&self, is_gone: &dyn Fn(&str, u64) -> bool) {
        // Ignore I/O errors: a missing directory has nothing to remove, and the next call retries a failed
        // removal.
        for name in fs::read_dir(&self.0).into_iter().flatten().flatten() {
            for version in fs::read_dir(name.path()).into_iter().flatten().flatten() {
                let strings = (name.file_name().into_string(), version.file_name().into_string());
                if let (Ok(name), Ok(number)) = strings
                    && number.parse().is_ok_and(|number| is_gone(&name, number))
                {
                    let _ = fs::remove_dir_all(version.path());
                }
            }
        }
    }
}
