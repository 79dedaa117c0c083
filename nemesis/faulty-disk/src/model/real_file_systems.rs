//! Tests that the default crash model allows the states that a power failure leaves on real ext4 and XFS.
//!
//! A random program runs on a loop mount, and its calls also go to the model. The mount's image then holds
//! what a power failure would leave. A copy of it is mounted, which replays the journal, and must equal an
//! outcome of the model.
//!
//! Writes that a disk's cache reorders or tears aren't tested, because a loop device has no such cache. The
//! programs also avoid two known states that the model lacks: see [`Program::write_back_truncated_page`] for
//! XFS, and [`Program::write_back_length`] for ext4.
//!
//! The tests need root and xfsprogs: `cargo test -p faulty-disk real_file_systems -- --ignored`.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::fcntl::{FallocateFlags, fallocate};
use nix::libc;
use nix::sched::{CloneFlags, unshare};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::content::{Content, PAGE, index, pages_of};
use super::{FileSystem, Image, Inode, Kind, Name, Op, Rules, WHOLE_FILE};
use crate::sys::write_range;

const PROGRAMS: u64 = 300;
/// The size of the file system image. On a smaller image, ext4 would use 1 KiB blocks instead of 4 KiB.
const IMAGE_SIZE: u64 = 512 << 20;
const MAX_CALLS: usize = 12;
/// The paths and lengths of the files that exist initially. Programs can create the other files in `PATHS`.
const EXISTING: [(&str, usize); 2] = [("a", 12_288), ("d/b", 10_000)];
const PATHS: [&str; 4] = ["a", "d/b", "c", "d/e"];
const OFFSETS: [u64; 7] = [0, 0, 100, 4096, 5000, 8192, 14_000];
const SIZES: [u64; 4] = [10, 300, 4096, 6000];

/// Runs a command that must succeed, and returns its output.
fn run(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// An image file on a loop mount.
struct Mount {
    image: PathBuf,
    directory: PathBuf,
}

impl Mount {
    fn new(image: PathBuf, options: &str) -> Mount {
        let directory = image.with_extension("mounted");
        fs::create_dir_all(&directory).unwrap();
        run(Command::new("mount").args(["-o", options]).args([&image, &directory]));
        Mount { image, directory }
    }

    /// Copies the image file. Returns `None` if the device was active during the copy, because the copy may
    /// then be inconsistent.
    fn copy(&self) -> Option<PathBuf> {
        let device = run(Command::new("findmnt").args(["-no", "MAJ:MIN"]).arg(&self.directory));
        let read = |name| fs::read_to_string(format!("/sys/dev/block/{device}/{name}")).unwrap();
        let before = read("stat");
        let was_idle = read("inflight").split_whitespace().all(|requests| requests == "0");

        let copy = self.image.with_file_name("copy");
        run(Command::new("cp").args(["--sparse=always", "--remove-destination"]).args([&self.image, &copy]));
        (was_idle && read("stat") == before).then_some(copy)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // Ignore errors, because the mount also disappears with the test's mount namespace.
        drop(Command::new("umount").arg(&self.directory).status());
    }
}

/// A random program that applies each file system call both to a real directory and to the model.
struct Program {
    top: PathBuf,
    model: FileSystem,
    rng: ChaCha8Rng,
    /// Descriptions of the calls so far, to print if the test fails.
    calls: Vec<String>,
    is_xfs: bool,
    /// The length to which each file was last shortened.
    truncations: BTreeMap<Inode, u64>,
    /// Every length that each file has had. The length on the disk may still be one of these.
    lengths: BTreeMap<Inode, Vec<u64>>,
}

impl Program {
    fn set_up(top: PathBuf, seed: u64, is_xfs: bool) -> Program {
        fs::create_dir_all(top.join("d")).unwrap();
        for (path, len) in EXISTING {
            fs::write(top.join(path), vec![b'-'; len]).unwrap();
            // Backdate the file, because the model assumes that existing files were last modified more than a
            // clock tick ago.
            File::open(top.join(path)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        }
        nix::unistd::syncfs(File::open(&top).unwrap()).unwrap();
        let model = FileSystem::new(Rules::default(), &Image::load(&top, u64::MAX).unwrap());
        let rng = ChaCha8Rng::seed_from_u64(seed);
        Program {
            top,
            model,
            rng,
            calls: Vec::new(),
            is_xfs,
            truncations: BTreeMap::new(),
            lengths: BTreeMap::new(),
        }
    }

    fn run(&mut self) {
        for _ in 0..self.rng.random_range(2..=MAX_CALLS) {
            let path = self.pick(&PATHS);
            match self.model.find(&self.name(path)) {
                None => self.create(path),
                Some(inode) if self.rng.random_ratio(1, 2) => self.change_data(path, inode),
                Some(inode) if self.rng.random_ratio(1, 2) => self.change_metadata(path, inode),
                Some(inode) => self.sync(path, inode),
            }
        }

        // In half of the programs, simulate a crash in the middle of a sync: write back all data, but don't
        // commit the journal.
        if self.rng.random_ratio(1, 2) {
            for path in PATHS {
                if let Some(inode) = self.model.find(&self.name(path)) {
                    self.write_back(path, inode, WHOLE_FILE);
                }
            }
        }
    }

    fn create(&mut self, path: &str) {
        let file = File::create_new(self.top.join(path)).unwrap();
        let mode = crate::image_io::permissions(file.metadata().unwrap().permissions().mode());
        self.apply(&Op::Create { name: Some(self.name(path)), kind: Kind::File, mode, target: Vec::new() });
    }

    fn change_data(&mut self, path: &str, inode: Inode) {
        let len = self.model.node(inode).content().len();
        self.lengths.entry(inode).or_default().push(len);
        let offset = if self.rng.random_ratio(1, 4) { len } else { self.pick(&OFFSETS) };
        let bytes = offset..offset + self.pick(&SIZES);
        match self.rng.random_range(0..10) {
            0..=2 if offset != len => {
                self.open(path, 0).set_len(offset).unwrap();
                self.apply(&Op::Resize(inode, offset));
                if offset < len {
                    self.truncations.insert(inode, offset);
                }
            }
            3 => {
                let [start, size] = [offset, bytes.end - offset].map(|number| number.try_into().unwrap());
                fallocate(self.open(path, 0), FallocateFlags::empty(), start, size).unwrap();
                if bytes.end > len {
                    self.apply(&Op::Resize(inode, bytes.end));
                }
                self.apply(&Op::Allocate(inode, bytes));
            }
            4 => {
                let flag = self.pick(&[libc::O_DSYNC, libc::O_SYNC]);
                if !self.is_xfs {
                    self.write_back_length(path, inode, bytes.end);
                }
                self.write(path, flag, inode, bytes.clone());
                self.apply(&Op::PartialSync { inode, bytes, is_data_only: flag == libc::O_DSYNC });
            }
            _ => self.write(path, 0, inode, bytes),
        }
    }

    fn write(&mut self, path: &str, flags: i32, inode: Inode, bytes: Range<u64>) {
        if self.is_xfs {
            self.write_back_truncated_page(path, inode, bytes.end);
        }
        let letter = b'A' + u8::try_from(self.calls.len()).unwrap();
        let data = vec![letter; index(bytes.end - bytes.start)];
        self.open(path, flags).write_all_at(&data, bytes.start).unwrap();
        self.apply(&Op::Write(inode, bytes.start, data.into()));
    }

    /// Writes back the page that a truncation has cut, if a write up to `end` would extend the file beyond
    /// that page.
    ///
    /// XFS zeroes the rest of the page only in memory. If a later page reached the disk first, the truncated
    /// bytes would reappear after a power failure. docs/testing/disks.md lists this difference from the
    /// model.
    fn write_back_truncated_page(&mut self, path: &str, inode: Inode, end: u64) {
        let Some(&len) = self.truncations.get(&inode) else { return };
        let page_end = len.next_multiple_of(PAGE);
        if len < page_end && page_end < end {
            self.write_back(path, inode, page_end - PAGE..page_end);
            self.truncations.remove(&inode);
        }
    }

    /// Writes back the file's last page, if a synchronous write up to `end` would fill more of a page in
    /// which the file used to end.
    ///
    /// On ext4, such a write neither extends the file nor allocates a block, so the length on the disk stays
    /// the same, and a power failure cuts off the write. That violates `O_SYNC`, so the model must not allow
    /// it: correct programs would be blamed.
    fn write_back_length(&mut self, path: &str, inode: Inode, end: u64) {
        let len = self.model.node(inode).content().len();
        let is_in_former_last_page =
            self.lengths[&inode].iter().any(|&former| former < end && end <= former.next_multiple_of(PAGE));
        if is_in_former_last_page && end.next_multiple_of(PAGE) < len {
            self.write_back(path, inode, len - 1..len);
        }
    }

    fn change_metadata(&mut self, path: &str, inode: Inode) {
        let other = self.pick(&PATHS);
        let replaced = self.model.find(&self.name(other));
        let (from, to) = (self.top.join(path), self.top.join(other));
        match self.rng.random_range(0..6) {
            0..=2 if replaced != Some(inode) => {
                fs::rename(from, to).unwrap();
                self.apply(&Op::Rename(self.name(path), self.name(other)));
            }
            3 if replaced.is_none() => {
                fs::hard_link(from, to).unwrap();
                self.apply(&Op::Link(inode, self.name(other)));
            }
            4 => {
                fs::remove_file(from).unwrap();
                self.apply(&Op::Remove(self.name(path)));
            }
            _ => {
                let mode = self.model.node(inode).mode ^ 0o010;
                fs::set_permissions(from, Permissions::from_mode(mode.into())).unwrap();
                self.apply(&Op::SetMode(inode, mode));
            }
        }
    }

    fn sync(&mut self, path: &str, inode: Inode) {
        match self.rng.random_range(0..8) {
            0 | 1 => {
                self.open(path, 0).sync_all().unwrap();
                self.apply(&Op::Sync(inode));
            }
            2..=4 => {
                self.open(path, 0).sync_data().unwrap();
                self.apply(&Op::PartialSync { inode, bytes: WHOLE_FILE, is_data_only: true });
            }
            5 => {
                File::open(self.top.join(path).parent().unwrap()).unwrap().sync_all().unwrap();
                self.apply(&Op::Sync(self.name(path).0));
            }
            // The last two cases force what the kernel may do at any time: write back pages, and commit the
            // journal.
            6 => {
                let start = self.pick(&OFFSETS);
                let bytes = self.pick(&[&WHOLE_FILE, &(start..start + PAGE)]).clone();
                self.write_back(path, inode, bytes);
            }
            _ => {
                let unrelated = self.top.with_extension(self.calls.len().to_string());
                File::create_new(unrelated).unwrap().sync_all().unwrap();
                self.calls.push("the journal is committed".to_owned());
            }
        }
    }

    fn write_back(&mut self, path: &str, inode: Inode, bytes: Range<u64>) {
        write_range(&self.open(path, 0), &bytes).unwrap();
        self.apply(&Op::StartWriteback(inode, bytes));
    }

    fn apply(&mut self, op: &Op) {
        let remark =
            if matches!(op, Op::PartialSync { is_data_only: true, .. }) { ", only its data" } else { "" };
        self.calls.push(self.model.describe(op) + remark);
        self.model.apply(op, Duration::ZERO);
    }

    fn open(&self, path: &str, flags: i32) -> File {
        File::options().write(true).custom_flags(flags).open(self.top.join(path)).unwrap()
    }

    fn name(&self, path: &str) -> Name {
        match path.split_once('/') {
            Some((directory, name)) => (self.model.find(&self.name(directory)).unwrap(), name.into()),
            None => (Inode::ROOT, path.into()),
        }
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.rng).unwrap()
    }
}

fn files(image: &Image) -> BTreeMap<&Path, (u16, &Content)> {
    image.entries.iter().map(|entry| (entry.path.as_path(), (entry.mode, &entry.content))).collect()
}

/// How many files differ in their name, permissions or length, and how many pages differ in the other files.
fn distance(left: &Image, right: &Image) -> (usize, usize) {
    let (left, right) = (files(left), files(right));
    let mut other_files = right.keys().filter(|path| !left.contains_key(*path)).count();
    let mut other_pages = 0;
    for (path, (mode, content)) in left {
        match right.get(path) {
            Some((other_mode, other)) if *other_mode == mode && other.len() == content.len() => {
                let differs = |page: &u64| content.read(page * PAGE, PAGE) != other.read(page * PAGE, PAGE);
                other_pages += pages_of(0..content.len()).filter(differs).count();
            }
            _ => other_files += 1,
        }
    }
    (other_files, other_pages)
}

/// True if the model allows `real` as the result of a power failure.
///
/// Only the first choice, how much of the journal survives, constrains the other choices. The search
/// therefore tries every value for it, and picks the closest match for each other choice greedily.
fn allows(model: &FileSystem, real: &Image) -> bool {
    let crash = model.crash();
    let greatest = crash.greatest_picks();
    let distance_of = |picks: &[usize]| distance(&crash.outcome(picks).image, real);
    (0..=greatest.first().copied().unwrap_or(0)).any(|first_pick| {
        let mut picks = greatest.clone();
        if let Some(first) = picks.first_mut() {
            *first = first_pick;
        }
        for choice in 1..picks.len() {
            let best = (0..=greatest[choice]).min_by_key(|pick| {
                picks[choice] = *pick;
                distance_of(&picks)
            });
            picks[choice] = best.unwrap();
        }
        distance_of(&picks) == (0, 0)
    })
}

/// Formats each file with its permissions and run-length-encoded contents, as in `a 644: 100 A, 3996 -`.
fn show(image: &Image) -> String {
    let show_file = |(path, (mode, content)): (&Path, (u16, &Content))| {
        let bytes = content.read(0, u64::MAX);
        let runs =
            bytes.chunk_by(PartialEq::eq).map(|run| format!("{} {}", run.len(), run[0].escape_ascii()));
        format!("  {} {mode:o}: {}", path.display(), runs.collect::<Vec<_>>().join(", "))
    };
    files(image).into_iter().map(show_file).collect::<Vec<_>>().join("\n")
}

fn model_allows_all_states(file_system: &str, options: &str) {
    if !nix::unistd::geteuid().is_root() {
        println!("skipped: only root can mount {file_system}");
        return;
    }
    // Use a new mount namespace, so that the mounts disappear when this thread exits, even after a panic.
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    run(Command::new("mount").args(["--make-rprivate", "/"]));
    let scratch = tempfile::tempdir().unwrap();
    let image = scratch.path().join("original");
    File::create_new(&image).unwrap().set_len(IMAGE_SIZE).unwrap();
    run(Command::new(format!("/sbin/mkfs.{file_system}")).arg("-q").arg(&image));
    let original = Mount::new(image, options);

    let (mut compared, mut with_loss) = (0, 0);
    let mut ruled_out = Vec::new();
    let first_seed = u64::from(rand::random::<u32>());
    for seed in first_seed..first_seed + 2 * PROGRAMS {
        let mut program =
            Program::set_up(original.directory.join(seed.to_string()), seed, file_system == "xfs");
        program.run();
        let Some(copy) = original.copy() else { continue };
        let recovered = Mount::new(copy, options);
        let left = Image::load(&recovered.directory.join(seed.to_string()), u64::MAX).unwrap();
        if !allows(&program.model, &left) {
            ruled_out.push(format!("seed {seed}: {}\n{}", program.calls.join("; "), show(&left)));
        }
        with_loss += u64::from(distance(&program.model.image(), &left) != (0, 0));
        compared += 1;
        if compared == PROGRAMS {
            break;
        }
    }
    println!("{file_system}: {compared} states, {with_loss} with a loss, {} ruled out", ruled_out.len());
    assert!(ruled_out.is_empty(), "the model rules out:\n{}", ruled_out.join("\n"));
    assert!(compared == PROGRAMS && with_loss > PROGRAMS / 4, "too few usable crash states");
}

#[test]
#[ignore = "night: needs root"]
fn model_allows_all_states_of_ext4() {
    model_allows_all_states("ext4", "loop");
}

#[test]
#[ignore = "night: needs root"]
fn model_allows_all_states_of_xfs() {
    // Pass `nouuid`, because the copied image has the same UUID as the original, which is still mounted.
    model_allows_all_states("xfs", "loop,nouuid");
}
