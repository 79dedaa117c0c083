//! A crash model that tracks the changes to a real directory, for callers that can trace a program's system
//! calls.
//!
//! The program works on the real files, so no file system has to be mounted. After each system call, the
//! caller reports which name or byte range it touched, and the mirror reads the result from the directory. A
//! power failure then replaces the directory with the files that survive in the model.
//!
//! A missed change would look like data loss. To prevent false alarms, the mirror compares the whole
//! directory with the model before a power failure, and returns an error if they differ.
//!
//! Permissions and timestamps are always durable, as are the contents of a file that is moved in from
//! outside. Extended attributes are always lost.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use nix::libc;
use rand::Rng;

use crate::disk::DiskSettings;
use crate::image_io::permissions;
use crate::model::content::{PAGE, index, pieces};
use crate::model::{CrashOutcome, FileSystem, Image, Inode, Kind, Name, Op, Pattern, WHOLE_FILE};
use crate::startup::Startup;

/// The interval at which old unsynced data is made durable and deleted files are freed.
const HOUSEKEEPING: Duration = Duration::from_millis(250);
/// How often memory-mapped files are scanned for changes. Writes through a mapping make no system call, so
/// the caller can't report them.
const STORE_INTERVAL: Duration = Duration::from_secs(5);
/// The number of bytes that are compared at a time.
const CHUNK: u64 = 1 << 18;

/// A directory entry: the real inode number of the directory, and the entry's name.
type RealName<'a> = (u64, &'a OsStr);

/// Tracks which changes to a directory are durable. Its methods identify files by their real inode numbers,
/// and ignore the files that are not in the directory.
pub struct Mirror {
    top: PathBuf,
    settings: DiskSettings,
    model: FileSystem,
    files: BTreeMap<u64, RealFile>,
    startup: Startup,
    syncs: u64,
    /// The files that every power failure restores, if set.
    checkpoint: Option<Image>,
    /// The current time since the Unix epoch, and the times of the last periodic tasks.
    now: Duration,
    last_housekeeping: Duration,
    last_store_search: Duration,
}

struct RealFile {
    inode: Inode,
    /// An open descriptor for the file, which stays valid after a rename or deletion.
    handle: File,
    is_mapped: bool,
}

impl RealFile {
    fn open(path: &Path, inode: Inode, metadata: &Metadata) -> io::Result<RealFile> {
        // Use `O_PATH` for anything but a regular file, because opening a named pipe for reading would affect
        // its writers.
        let access = if metadata.is_file() { 0 } else { libc::O_PATH };
        let handle = File::options().read(true).custom_flags(access | libc::O_NOFOLLOW).open(path)?;
        Ok(RealFile { inode, handle, is_mapped: false })
    }

    fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.handle.as_raw_fd()).into()
    }

    fn read(&self, bytes: &Range<u64>) -> io::Result<Vec<u8>> {
        let mut data = vec![0; index(bytes.end - bytes.start)];
        self.handle.read_exact_at(&mut data, bytes.start)?;
        Ok(data)
    }
}

impl Mirror {
    /// Starts tracking the directory `top`. Its existing files count as durable. `now` is the time since the
    /// Unix epoch.
    pub fn open(top: &Path, settings: DiskSettings, now: Duration) -> io::Result<Mirror> {
        let image = Image::load(top, settings.capacity)?;
        let mut files = BTreeMap::new();
        let entries = image.entries.iter().map(|entry| (top.join(&entry.path), entry.inode));
        for (path, inode) in entries.chain([(top.to_owned(), Inode::ROOT)]) {
            let metadata = path.symlink_metadata()?;
            files.insert(metadata.ino(), RealFile::open(&path, inode, &metadata)?);
        }
        Ok(Mirror {
            top: top.to_owned(),
            settings,
            model: FileSystem::new(settings.rules, &image),
            files,
            startup: Startup::default(),
            syncs: 0,
            checkpoint: None,
            now,
            last_housekeeping: now,
            last_store_search: now,
        })
    }

    /// True if the file or directory with this real inode number is being tracked.
    pub fn contains(&self, file: u64) -> bool {
        self.files.contains_key(&file)
    }

    /// The number of syncs so far.
    pub fn syncs(&self) -> u64 {
        self.syncs
    }

    /// Advances the time. Call this regularly, because old data becomes durable without a sync.
    pub fn advance_to(&mut self, now: Duration) -> io::Result<()> {
        if now >= self.last_store_search + STORE_INTERVAL {
            self.collect_all_stores()?;
            self.last_store_search = now;
        }
        self.now = now;
        if now < self.last_housekeeping + HOUSEKEEPING {
            return Ok(());
        }
        self.last_housekeeping = now;
        if self.settings.writes_back {
            self.model.write_back(now);
        }
        // Stop tracking deleted files. They can't be linked again, so later writes to them don't matter.
        self.files.retain(|_, file| file.handle.metadata().is_ok_and(|metadata| metadata.nlink() > 0));
        self.model.free_unreachable(self.files.values().map(|file| file.inode));
        Ok(())
    }

    fn apply(&mut self, op: &Op) {
        self.startup.observe(op);
        self.model.apply(op, self.now);
    }

    fn name_in_model(&self, (directory, name): RealName<'_>) -> Option<Name> {
        Some((self.files.get(&directory)?.inode, name.to_owned()))
    }

    /// Updates the model after a system call that may have created or removed this directory entry.
    pub fn on_name_change(&mut self, real: RealName<'_>) -> io::Result<()> {
        let Some(name) = self.name_in_model(real) else { return Ok(()) };
        let path = self.files[&real.0].path().join(real.1);
        let before = self.model.find(&name);
        let Ok(metadata) = path.symlink_metadata() else {
            if before.is_some() {
                self.apply(&Op::Remove(name));
            }
            return Ok(());
        };
        match self.files.get(&metadata.ino()).map(|file| file.inode) {
            Some(inode) if Some(inode) == before => {}
            Some(inode) => self.apply(&Op::Link(inode, name)),
            None => self.add(name, &path, &metadata)?,
        }
        Ok(())
    }

    /// Adds a file that was just created, or moved in from outside the directory.
    fn add(&mut self, name: Name, path: &Path, metadata: &Metadata) -> io::Result<()> {
        let Some(kind) = kind_of(metadata) else { return Ok(()) };
        let inode = self.model.next_inode();
        let mode = permissions(metadata.mode());
        self.files.insert(metadata.ino(), RealFile::open(path, inode, metadata)?);

        // Treat the contents of a moved-in file as durable, because the program may have synced them before
        // the move.
        if kind == Kind::File && metadata.len() > 0 {
            self.apply(&Op::Create { name: None, kind, mode, target: Vec::new() });
            self.on_write(metadata.ino(), 0..metadata.len())?;
            self.apply(&Op::Sync(inode));
            self.apply(&Op::Link(inode, name));
            return Ok(());
        }

        let target = if kind == Kind::Symlink { fs::read_link(path)? } else { PathBuf::new() };
        self.apply(&Op::Create { name: Some(name), kind, mode, target: target.into_os_string().into_vec() });
        if kind == Kind::Directory {
            for child in sorted_names(path)? {
                self.on_name_change((metadata.ino(), &child))?;
                self.apply(&Op::Sync(inode));
            }
        }
        Ok(())
    }

    /// Records that `from` was renamed to `to`, or that the two were exchanged.
    pub fn on_rename(&mut self, from: RealName<'_>, to: RealName<'_>, is_exchange: bool) -> io::Result<()> {
        if let Some((from, to)) = self.name_in_model(from).zip(self.name_in_model(to))
            && self.model.find(&from).is_some_and(|inode| Some(inode) != self.model.find(&to))
        {
            self.apply(&if is_exchange { Op::Exchange(from, to) } else { Op::Rename(from, to) });
        }
        // Check both names again. If one is outside the tracked directory, the rename amounts to a creation
        // or a removal.
        self.on_name_change(to)?;
        self.on_name_change(from)
    }

    /// Records that these bytes of a file were written.
    pub fn on_write(&mut self, file: u64, bytes: Range<u64>) -> io::Result<()> {
        if let Some(real) = self.files.get(&file).filter(|_| !bytes.is_empty()) {
            self.apply(&Op::Write(real.inode, bytes.start, real.read(&bytes)?.into()));
        }
        Ok(())
    }

    /// Records that the length of a file may have changed.
    pub fn on_resize(&mut self, file: u64) -> io::Result<()> {
        let Some(real) = self.files.get(&file) else { return Ok(()) };
        let metadata = real.handle.metadata()?;
        if metadata.is_file() && metadata.len() != self.model.len_of(real.inode) {
            self.apply(&Op::Resize(real.inode, metadata.len()));
        }
        Ok(())
    }

    /// Records a call of `fallocate`. `erases` is true if it has punched a hole or zeroed the bytes.
    pub fn on_allocate(&mut self, file: u64, bytes: Range<u64>, erases: bool) -> io::Result<()> {
        let Some(inode) = self.files.get(&file).map(|real| real.inode) else { return Ok(()) };
        self.on_resize(file)?;
        if erases {
            for page in self.changed_pages(file, &bytes)? {
                self.on_write(file, page)?;
            }
        }
        self.apply(&Op::Allocate(inode, bytes));
        Ok(())
    }

    /// Records that a program can now change a file through a shared mapping.
    pub fn on_map(&mut self, file: u64) {
        self.files.entry(file).and_modify(|real| real.is_mapped = true);
    }

    /// Completes a sync of some bytes of a file, or of the whole file or directory if `bytes` is `None`.
    pub fn sync(&mut self, file: u64, bytes: Option<Range<u64>>, is_data_only: bool) -> io::Result<()> {
        let Some(inode) = self.files.get(&file).map(|real| real.inode) else { return Ok(()) };
        self.collect_stores(file, bytes.as_ref().unwrap_or(&WHOLE_FILE))?;
        self.syncs += 1;
        self.apply(&match bytes {
            None if !is_data_only => Op::Sync(inode),
            bytes => Op::PartialSync { inode, bytes: bytes.unwrap_or(WHOLE_FILE), is_data_only },
        });
        Ok(())
    }

    /// Completes a call of `sync` or `syncfs`.
    pub fn sync_all(&mut self) -> io::Result<()> {
        self.collect_all_stores()?;
        self.syncs += 1;
        self.apply(&Op::SyncAll);
        Ok(())
    }

    /// Marks the end of the programs' startup. `spared_startup_files` only reports files that were written
    /// before this call.
    pub fn end_startup(&mut self) {
        self.startup.is_over = true;
    }

    /// Makes everything durable, without counting it as a sync by the program.
    pub fn settle(&mut self) -> io::Result<()> {
        self.collect_all_stores()?;
        self.model.apply(&Op::SyncAll, self.now);
        Ok(())
    }

    /// Returns the files that were written during startup and never synced, but have become durable anyway. A
    /// power failure can't expose their missing syncs.
    pub fn spared_startup_files(&self) -> Vec<String> {
        self.startup.spared_files(&self.model)
    }

    /// Simulates a power failure by rewriting the directory without the data that `pattern` loses. The
    /// programs that use the directory must have exited.
    pub fn cut_power(&mut self, pattern: Pattern, rng: &mut impl Rng) -> io::Result<CrashOutcome> {
        self.collect_all_stores()?;
        self.verify(&self.top, Inode::ROOT)?;
        let crash = self.model.crash();
        let mut outcome = crash.outcome(&crash.draw(pattern, rng));

        // Copy permissions and timestamps from the real files. The mirror doesn't track `chmod` and `utime`,
        // and treats them as always durable.
        let by_inode: BTreeMap<Inode, &RealFile> =
            self.files.values().map(|real| (real.inode, real)).collect();
        for entry in &mut outcome.image.entries {
            if let Some(real) = by_inode.get(&entry.inode) {
                let metadata = real.handle.metadata()?;
                entry.mode = permissions(metadata.mode());
                // Only copy a modification time that the program set explicitly. A time set by the kernel
                // always lies between the file's creation time and its `ctime`.
                let was_set = metadata.mtime() > metadata.ctime()
                    || metadata.modified()? < metadata.created().unwrap_or(UNIX_EPOCH);
                if was_set {
                    entry.modified = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
                }
            }
        }

        let checkpoint = self.checkpoint.take();
        if let Some(checkpoint) = &checkpoint {
            outcome.image = checkpoint.clone();
        }
        fs::remove_dir_all(&self.top)?;
        outcome.image.save(&self.top)?;
        *self = Mirror { syncs: self.syncs, checkpoint, ..Mirror::open(&self.top, self.settings, self.now)? };
        self.end_startup();
        Ok(outcome)
    }

    /// Makes every later power failure restore the current files, and so lose even synced writes.
    pub fn set_checkpoint(&mut self) -> io::Result<()> {
        self.checkpoint = Some(Image::load(&self.top, self.settings.capacity)?);
        Ok(())
    }

    fn collect_all_stores(&mut self) -> io::Result<()> {
        let files: Vec<u64> = self.files.keys().copied().collect();
        files.into_iter().try_for_each(|file| self.collect_stores(file, &WHOLE_FILE))
    }

    /// Records the pages that were changed through a mapping.
    fn collect_stores(&mut self, file: u64, bytes: &Range<u64>) -> io::Result<()> {
        if !self.files[&file].is_mapped {
            return Ok(());
        }
        for page in self.changed_pages(file, bytes)? {
            let real = &self.files[&file];
            let op = Op::Store(real.inode, page.start, real.read(&page)?.into());
            // Date the change to the previous scan, the earliest time it can have happened. The model then
            // never writes the page back later than Linux would.
            self.startup.observe(&op);
            self.model.apply(&op, self.last_store_search);
        }
        Ok(())
    }

    /// Returns the pages in this range whose real contents differ from the model.
    fn changed_pages(&self, file: u64, bytes: &Range<u64>) -> io::Result<Vec<Range<u64>>> {
        let real = &self.files[&file];
        let content = self.model.node(real.inode).content();
        let end = bytes.end.next_multiple_of(PAGE).min(content.len());
        let mut changed = Vec::new();
        for chunk in pieces(bytes.start / PAGE * PAGE..end, CHUNK) {
            let found = real.read(&chunk)?;
            let expected = content.read(chunk.start, chunk.end - chunk.start);
            let pages = found.chunks(index(PAGE)).zip(expected.chunks(index(PAGE)));
            let pages = pieces(chunk, PAGE).zip(pages).filter(|(_, (found, expected))| found != expected);
            changed.extend(pages.map(|(page, _)| page));
        }
        Ok(changed)
    }

    /// Checks that a real directory has the same entries and contents as a directory of the model.
    fn verify(&self, path: &Path, directory: Inode) -> io::Result<()> {
        let mismatch = |path: &Path| {
            let path = path.strip_prefix(&self.top).unwrap_or(path).display();
            io::Error::other(format!("`./{path}` was changed by a system call that the disk can't follow"))
        };
        let entries = self.model.entries(directory);
        if !sorted_names(path)?.iter().eq(entries.keys()) {
            return Err(mismatch(path));
        }
        for (name, inode) in entries {
            let path = path.join(name);
            let metadata = path.symlink_metadata()?;
            if self.files.get(&metadata.ino()).is_none_or(|real| real.inode != *inode) {
                return Err(mismatch(&path));
            }
            if metadata.is_dir() {
                self.verify(&path, *inode)?;
            } else if metadata.is_file()
                && (metadata.len() != self.model.len_of(*inode)
                    || !self.changed_pages(metadata.ino(), &WHOLE_FILE)?.is_empty())
            {
                return Err(mismatch(&path));
            }
        }
        Ok(())
    }
}

/// Returns a file's type, or `None` for sockets and devices, which hold no data and aren't tracked.
fn kind_of(metadata: &Metadata) -> Option<Kind> {
    match metadata.file_type() {
        kind if kind.is_file() => Some(Kind::File),
        kind if kind.is_dir() => Some(Kind::Directory),
        kind if kind.is_symlink() => Some(Kind::Symlink),
        kind if kind.is_fifo() => Some(Kind::Fifo),
        _ => None,
    }
}

/// Lists a directory, without its sockets and devices.
fn sorted_names(directory: &Path) -> io::Result<Vec<std::ffi::OsString>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if kind_of(&entry.metadata()?).is_some() {
            names.push(entry.file_name());
        }
    }
    names.sort();
    Ok(names)
}

#[cfg(test)]
mod tests;
