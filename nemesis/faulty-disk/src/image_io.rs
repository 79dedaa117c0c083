//! Copies between an [`Image`] and a real directory.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read as _, Seek as _};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{
    DirBuilderExt as _, FileExt as _, FileTypeExt as _, MetadataExt as _, PermissionsExt as _, symlink,
};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use nix::sys::stat::Mode;
use nix::unistd::{Whence, lseek, mkfifo};

use crate::model::content::{Content, PAGE, pages_of};
use crate::model::image::Entry;
use crate::model::{Image, Inode, Kind};

/// The number of bytes to read at a time.
const CHUNK: u64 = 1 << 20;

impl Image {
    /// Reads a directory, without its sockets and devices. Fails if its files take more than `max_bytes` of
    /// memory.
    pub fn load(top: &Path, max_bytes: u64) -> io::Result<Image> {
        let mut entries = Vec::new();
        let mut inodes = BTreeMap::new();
        let mut zeroed = BTreeMap::new();
        let mut reserved = BTreeMap::new();
        let mut remaining = max_bytes;
        let mut directories = vec![PathBuf::new()];
        while let Some(directory) = directories.pop() {
            let mut names: Vec<_> = fs::read_dir(top.join(&directory))?.collect::<io::Result<_>>()?;
            names.sort_by_key(fs::DirEntry::file_name);
            for found in names {
                let path = directory.join(found.file_name());
                let about = found.metadata()?;
                let unused = Inode(Inode::ROOT.0 + 1 + inodes.len() as u64);
                let inode = *inodes.entry((about.dev(), about.ino())).or_insert(unused);
                let (kind, content) = match about.file_type() {
                    kind if kind.is_dir() => (Kind::Directory, Content::default()),
                    kind if kind.is_file() => {
                        let (content, pages) = read(&found.path(), &mut remaining)?;
                        // Preallocated space looks like a hole, so only the number of blocks reveals it. Its
                        // position is unknown, so assume that it covers the file.
                        let allocated = about.blocks() * 512;
                        if allocated > content.stored() + pages.len() as u64 * PAGE {
                            reserved.insert(inode, allocated.max(content.len()));
                        }
                        zeroed.entry(inode).or_insert(pages);
                        (Kind::File, content)
                    }
                    kind if kind.is_fifo() => (Kind::Fifo, Content::default()),
                    kind if kind.is_symlink() => (
                        Kind::Symlink,
                        Content::from_bytes(fs::read_link(found.path())?.as_os_str().as_bytes()),
                    ),
                    _ => continue,
                };
                if kind == Kind::Directory {
                    directories.push(path.clone());
                }
                let modified = about.modified()?.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
                entries.push(Entry { path, inode, kind, mode: permissions(about.mode()), modified, content });
            }
        }
        Ok(Image { entries, zeroed, reserved })
    }

    /// Writes the image to a new directory. Skips sockets, because many tools can't copy them.
    pub fn save(&self, top: &Path) -> io::Result<()> {
        DirBuilder::new().mode(0o700).create(top)?;
        let mut saved: BTreeMap<Inode, PathBuf> = BTreeMap::new();
        for Entry { path, inode, kind, mode, modified, content } in &self.entries {
            let path = top.join(path);
            if let Some(first) = saved.get(inode) {
                fs::hard_link(first, &path)?;
                continue;
            }
            let mode = u32::from(*mode);
            match kind {
                Kind::Socket => continue,
                Kind::Fifo => mkfifo(&path, Mode::from_bits_truncate(mode))?,
                Kind::Symlink => symlink(OsStr::from_bytes(&content.read(0, u64::MAX)), &path)?,
                // Always give the owner full access, so that the directory can be populated and later
                // deleted.
                Kind::Directory => {
                    fs::create_dir(&path)?;
                    fs::set_permissions(&path, Permissions::from_mode(mode | 0o700))?;
                }
                Kind::File => {
                    let file = File::create_new(&path)?;
                    file.set_len(content.len())?;
                    for (offset, bytes) in content.pages(0..content.len()) {
                        file.write_all_at(bytes, offset)?;
                    }
                    file.set_permissions(Permissions::from_mode(mode))?;
                    file.set_modified(UNIX_EPOCH + *modified)?;
                }
            }
            saved.insert(*inode, path);
        }

        // Restore the directories' modification times, which creating their entries changed.
        for directory in self.entries.iter().filter(|entry| entry.kind == Kind::Directory) {
            File::open(top.join(&directory.path))?.set_modified(UNIX_EPOCH + directory.modified)?;
        }
        Ok(())
    }
}

/// Extracts the permission bits from a mode, dropping the file type.
pub(crate) fn permissions(mode: u32) -> u16 {
    (mode & 0o7777) as u16
}

/// Reads a file, and subtracts its memory use from `remaining`. Returns its content, and the numbers of the
/// all-zero pages that were actually written, as opposed to being holes.
fn read(path: &Path, remaining: &mut u64) -> io::Result<(Content, BTreeSet<u64>)> {
    let mut file = File::open(path)?;
    // Find the holes first, because preallocated space is reported as data once it has been read.
    let with_data = data_ranges(&file);
    file.rewind()?;

    let mut content = Content::default();
    let mut chunk = Vec::new();
    while (&mut file).take(CHUNK).read_to_end(&mut chunk)? > 0 {
        content.write(content.len(), &chunk);
        chunk.clear();
        if content.stored() > *remaining {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the files are larger than the disk"));
        }
    }
    *remaining -= content.stored();
    let zeroed = with_data.into_iter().flat_map(pages_of).filter(|page| content.is_blank(*page)).collect();
    Ok((content, zeroed))
}

/// The parts of a file between its holes.
fn data_ranges(file: &File) -> Vec<Range<u64>> {
    let mut ranges = Vec::new();
    let mut end = 0;
    while let Ok(start) = lseek(file, end, Whence::SeekData)
        && let Ok(hole) = lseek(file, start, Whence::SeekHole)
    {
        end = hole;
        ranges.push(start.cast_unsigned()..end.cast_unsigned());
    }
    ranges
}
