//! Tests each rule of the crash model by enumerating the states that it allows.

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::content::PAGE;
use super::sync::MAX_UNSYNCED;
use super::*;

/// A file system, with helpers for ops on files in its root directory.
struct Scenario {
    files: FileSystem,
    now: Duration,
}

fn at_top(name: &str) -> Name {
    (Inode::ROOT, name.into())
}

impl Scenario {
    fn new(sector: Sector, names: NameModel) -> Scenario {
        Scenario { files: FileSystem::new(Rules { sector, names }, &Image::default()), now: Duration::ZERO }
    }

    fn journal() -> Scenario {
        Scenario::new(Sector::Page, NameModel::Journal)
    }

    fn apply(&mut self, op: &Op) {
        self.files.apply(op, self.now);
    }

    fn create_at(&mut self, name: Name, kind: Kind) -> Inode {
        let inode = self.files.next_inode();
        self.apply(&Op::Create { name: Some(name), kind, mode: 0o700, target: Vec::new() });
        inode
    }

    fn create(&mut self, name: &str) -> Inode {
        self.create_at(at_top(name), Kind::File)
    }

    /// Creates a durable file with these contents.
    fn existing(&mut self, name: &str, content: &[u8]) -> Inode {
        let file = self.create(name);
        if !content.is_empty() {
            self.write(file, 0, content);
        }
        self.apply(&Op::SyncAll);
        file
    }

    fn write(&mut self, file: Inode, offset: u64, data: &[u8]) {
        self.apply(&Op::Write(file, offset, data.into()));
    }

    fn outcomes(&self) -> Vec<CrashOutcome> {
        let crash = self.files.crash();
        let mut all = vec![Vec::new()];
        for greatest in crash.greatest_picks() {
            all = all
                .iter()
                .flat_map(|picks| (0..=greatest).map(|pick| [&picks[..], &[pick]].concat()))
                .collect();
        }
        all.iter().map(|picks| crash.outcome(picks)).collect()
    }

    /// Returns every state that a crash can leave, with each file formatted as `name=content`. Runs of equal
    /// bytes are collapsed to one character, and zero bytes are shown as `0`.
    fn states(&self) -> Vec<String> {
        let show = |image: &Image, path: &Path| {
            let mut bytes = image.read(path).unwrap();
            bytes.dedup();
            format!("{}={}", path.display(), String::from_utf8_lossy(&bytes).replace('\0', "0"))
        };
        let state = |CrashOutcome { image, .. }| {
            image.paths().map(|path| show(&image, path)).collect::<Vec<_>>().join(" ")
        };
        self.outcomes().into_iter().map(state).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

fn pages(letters: &str) -> Vec<u8> {
    letters.bytes().flat_map(|letter| [letter; 4096]).collect()
}

#[test]
fn sync_makes_only_its_file_durable() {
    let mut disk = Scenario::journal();
    let (a, b) = (disk.existing("a", b"x"), disk.existing("b", b"x"));
    disk.write(a, 0, b"y");
    disk.write(b, 0, b"y");
    disk.apply(&Op::Sync(a));
    assert_eq!(disk.states(), ["a=y b=x", "a=y b=y"]);
    disk.apply(&Op::SyncAll);
    assert_eq!(disk.states(), ["a=y b=y"]);
}

#[test]
fn sectors_keep_versions_independently() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", &pages("ab"));
    disk.write(file, 0, &pages("cd"));
    disk.write(file, 0, &pages("e"));
    assert_eq!(disk.states(), ["f=ab", "f=ad", "f=cb", "f=cd", "f=eb", "f=ed"]);
}

#[test]
fn later_write_to_a_sector_includes_the_earlier_one() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", b"ab");
    disk.write(file, 0, b"c");
    disk.write(file, 1, b"d");
    assert_eq!(disk.states(), ["f=ab", "f=cb", "f=cd"]);
}

#[test]
fn page_tears_only_with_small_sectors() {
    let count = |sector| {
        let mut disk = Scenario::new(sector, NameModel::Journal);
        let file = disk.existing("f", &[b'a'; 1024]);
        disk.write(file, 0, &[b'b'; 1024]);
        disk.states().len()
    };
    assert_eq!((count(Sector::Page), count(Sector::Small)), (2, 4));
}

#[test]
fn append_ends_at_a_page_and_may_have_holes() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", b"");
    disk.write(file, 0, &pages("ab")[..5000]);
    assert_eq!(disk.states(), ["f=", "f=0", "f=0b", "f=a", "f=a0", "f=ab"]);
    let lengths: BTreeSet<usize> =
        disk.outcomes().iter().map(|left| left.image.read("f").unwrap().len()).collect();
    assert_eq!(lengths, [0, 4096, 5000].into());
}

#[test]
fn file_can_end_within_the_gap_before_a_write() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", b"a");
    disk.write(file, 4 * PAGE, b"b");
    disk.write(file, 2 * PAGE, b"c");
    disk.apply(&Op::Allocate(file, 0..5000));
    let lengths: BTreeSet<usize> =
        disk.outcomes().iter().map(|left| left.image.read("f").unwrap().len()).collect();
    assert_eq!(lengths, [1, 4096, 5000, 3 * 4096, 4 * 4096 + 1].into());
}

#[test]
fn writes_beyond_a_lost_truncation_are_lost() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", b"old");
    disk.apply(&Op::Resize(file, 0));
    disk.write(file, 0, b"n");
    assert_eq!(disk.states(), ["f=", "f=0", "f=n", "f=old"]);

    // A sync of another file commits the truncation, but not the data.
    let other = disk.create("g");
    disk.apply(&Op::Sync(other));
    assert_eq!(disk.states(), ["f= g=", "f=0 g=", "f=n g="]);
}

#[test]
fn overwrite_below_a_lost_truncation_can_survive() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", &pages("ab"));
    disk.apply(&Op::Resize(file, PAGE));
    disk.write(file, 0, &pages("c"));
    assert_eq!(disk.states(), ["f=a", "f=ab", "f=c", "f=cb"]);
}

#[test]
fn lost_truncation_can_clear_the_rest_of_its_page() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", &pages("ab"));
    disk.apply(&Op::Resize(file, 10));
    assert_eq!(disk.states(), ["f=a", "f=a0b", "f=ab"]);
}

#[test]
fn page_keeps_its_block_if_a_truncation_leaves_only_zeros_in_it() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", b"\0oo");
    disk.apply(&Op::Resize(file, 1));
    disk.write(file, 1, b"n");
    // In `0n0`, the write has survived although the truncation was lost.
    assert_eq!(disk.states(), ["f=0", "f=0n", "f=0n0", "f=0o"]);

    // The same truncation doesn't give a block to a hole.
    let mut disk = Scenario::journal();
    let file = disk.existing("f", b"");
    disk.apply(&Op::Resize(file, 3));
    disk.apply(&Op::SyncAll);
    disk.apply(&Op::Resize(file, 1));
    disk.write(file, 1, b"n");
    assert_eq!(disk.states(), ["f=0", "f=0n"]);
}

#[test]
fn hole_stays_a_hole_if_a_failed_sync_drops_its_only_write() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", b"");
    disk.apply(&Op::Resize(file, PAGE));
    disk.apply(&Op::SyncAll);
    disk.write(file, 100, b"x");
    disk.apply(&Op::FailedSync(file));
    disk.apply(&Op::Resize(file, 50));
    let everything_lost = disk.outcomes().remove(0).image;
    disk.files.reset(&everything_lost);

    disk.create("g");
    disk.write(file, 0, &pages("a"));
    assert_eq!(disk.states(), ["f=0", "f=0 g=", "f=a g="]);
}

#[test]
fn rewrite_of_a_dropped_append_depends_on_the_journal_and_commits_it() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", b"");
    disk.write(file, 0, &pages("x"));
    disk.apply(&Op::FailedSync(file));

    disk.create("g");
    disk.write(file, 0, &pages("a"));
    assert_eq!(disk.states(), ["f=", "f=0", "f=0 g=", "f=a g="]);
    disk.apply(&Op::Sync(file));
    assert_eq!(disk.states(), ["f=a g="]);

    // The page has its block now, so an overwrite is independent of the journal.
    disk.create("h");
    disk.write(file, 0, &pages("b"));
    assert_eq!(disk.states(), ["f=a g=", "f=a g= h=", "f=b g=", "f=b g= h="]);
}

#[test]
fn synced_zeros_keep_their_block_if_a_failed_sync_drops_an_overwrite() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", &pages("\0"));
    disk.write(file, 0, &pages("x"));
    disk.apply(&Op::FailedSync(file));
    let everything_lost = disk.outcomes().remove(0).image;
    disk.files.reset(&everything_lost);

    disk.create("g");
    disk.write(file, 0, &pages("a"));
    assert_eq!(disk.states(), ["f=0", "f=0 g=", "f=a", "f=a g="]);
}

#[test]
fn write_into_a_hole_survives_only_with_earlier_names() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", b"");
    disk.apply(&Op::Resize(file, PAGE));
    disk.apply(&Op::SyncAll);
    disk.create("g");
    disk.write(file, 0, &pages("a"));
    assert_eq!(disk.states(), ["f=0", "f=0 g=", "f=a g="]);
}

#[test]
fn sync_commits_names_up_to_the_last_change_of_its_file() {
    // Returns the names that always survive, if `early` is created before the change to the log and `late`
    // after it.
    let certain = |change: &dyn Fn(Inode) -> Op, is_data_only| {
        let mut disk = Scenario::journal();
        let log = disk.existing("log", &pages("a\0b")[..10_000]);
        disk.create("early");
        disk.apply(&change(log));
        disk.create("late");
        disk.apply(&Op::PartialSync { inode: log, bytes: WHOLE_FILE, is_data_only });
        disk.outcomes()[0].image.paths().map(|path| path.display().to_string()).collect::<Vec<_>>().join(" ")
    };
    let write_at = |offset| move |log| Op::Write(log, offset, (*b"x").into());
    assert_eq!(certain(&write_at(0), false), "log");
    assert_eq!(certain(&write_at(PAGE), true), "log", "written zeros are no hole");
    assert_eq!(certain(&write_at(10_000), true), "early log");
    assert_eq!(certain(&|log| Op::Resize(log, 1), true), "early log");
    assert_eq!(certain(&|log| Op::Allocate(log, 0..PAGE), true), "early log");
    assert_eq!(certain(&|log| Op::SetMode(log, 0o600), true), "log");
    assert_eq!(certain(&|log| Op::SetMode(log, 0o600), false), "early log");
}

#[test]
fn fsync_commits_names_if_an_overwrite_changed_the_time() {
    let mut disk = Scenario::journal();
    let log = disk.existing("log", b"a");
    disk.create("f");
    disk.now = Duration::from_secs(2);
    disk.write(log, 0, b"b");
    disk.apply(&Op::PartialSync { inode: log, bytes: WHOLE_FILE, is_data_only: true });
    assert_eq!(disk.states(), ["f= log=b", "log=b"]);
    disk.apply(&Op::Sync(log));
    assert_eq!(disk.states(), ["f= log=b"]);
}

#[test]
fn write_does_not_overtake_a_store_in_its_sector() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", b"ab");
    disk.write(file, 1, b"w");
    disk.apply(&Op::Store(file, 0, b"sw".as_slice().into()));
    assert_eq!(disk.states(), ["f=ab", "f=sw"]);
}

#[test]
fn sync_of_a_range_leaves_other_pages_unsynced() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", &pages("a"));
    disk.write(file, 0, &pages("bcd"));
    disk.apply(&Op::PartialSync { inode: file, bytes: 5000..5001, is_data_only: true });
    assert_eq!(disk.states(), ["f=ac", "f=ac0", "f=acd", "f=bc", "f=bc0", "f=bcd"]);
}

#[test]
fn save_by_rename_needs_both_syncs() {
    let states = |syncs: usize| {
        let mut disk = Scenario::journal();
        disk.existing("f", b"old");
        let new = disk.create("t");
        disk.write(new, 0, b"n");
        if syncs > 0 {
            disk.apply(&Op::Sync(new));
        }
        disk.apply(&Op::Rename(at_top("t"), at_top("f")));
        if syncs > 1 {
            disk.apply(&Op::Sync(Inode::ROOT));
        }
        disk.states()
    };
    assert_eq!(states(0), ["f=", "f=0", "f=n", "f=old", "f=old t=", "f=old t=0", "f=old t=n"]);
    assert_eq!(states(1), ["f=n", "f=old t=n"]);
    assert_eq!(states(2), ["f=n"]);
}

#[test]
fn names_survive_in_order_only_with_a_journal() {
    let states = |names| {
        let mut disk = Scenario::new(Sector::Page, names);
        disk.create("a");
        disk.create("b");
        disk.apply(&Op::Rename(at_top("b"), at_top("c")));
        disk.states()
    };
    assert_eq!(states(NameModel::Journal), ["", "a=", "a= b=", "a= c="]);
    assert_eq!(states(NameModel::Posix), ["", "a=", "a= b=", "a= c=", "b=", "c="]);
}

#[test]
fn posix_commits_names_only_on_directory_sync() {
    let mut disk = Scenario::new(Sector::Page, NameModel::Posix);
    let directory = disk.create_at(at_top("d"), Kind::Directory);
    let file = disk.create_at((directory, "f".into()), Kind::File);
    disk.apply(&Op::Sync(file));
    assert_eq!(disk.states(), ["", "d=", "d= d/f="]);
    disk.apply(&Op::Sync(directory));
    assert_eq!(disk.states(), ["", "d= d/f="]);
    disk.apply(&Op::Sync(Inode::ROOT));
    assert_eq!(disk.states(), ["d= d/f="]);
}

#[test]
fn journal_keeps_names_and_lengths_in_one_order() {
    let states = |first_renames: bool, change: fn(Inode) -> Op| {
        let mut disk = Scenario::journal();
        disk.existing("a", b"");
        let log = disk.existing("log", b"x");
        let mut ops = [change(log), Op::Rename(at_top("a"), at_top("b"))];
        ops.rotate_left(usize::from(first_renames));
        for op in &ops {
            disk.apply(op);
        }
        disk.states()
    };
    let truncate = |log| Op::Resize(log, 0);
    assert_eq!(states(true, truncate), ["a= log=x", "b= log=", "b= log=x"]);
    assert_eq!(states(false, truncate), ["a= log=", "a= log=x", "b= log="]);
    let append = |log| Op::Write(log, 1, (*b"y").into());
    assert_eq!(states(true, append), ["a= log=x", "b= log=x", "b= log=x0", "b= log=xy"]);
}

#[test]
fn journal_keeps_permissions_in_order() {
    let mut disk = Scenario::journal();
    let file = disk.existing("a", b"");
    disk.apply(&Op::Rename(at_top("a"), at_top("b")));
    disk.apply(&Op::SetMode(file, 0o600));
    disk.apply(&Op::SetMode(file, 0o400));
    let show = |left: &CrashOutcome| {
        format!("{} {:o}", left.image.entries[0].path.display(), left.image.entries[0].mode)
    };
    assert_eq!(disk.outcomes().iter().map(show).collect::<Vec<_>>(), ["a 700", "b 700", "b 600", "b 400"]);
}

#[test]
fn write_back_of_a_truncation_commits_earlier_names() {
    let mut disk = Scenario::journal();
    disk.existing("a", b"");
    let log = disk.existing("log", b"x");
    disk.write(log, 0, b"y");
    disk.now = Duration::from_secs(34);
    disk.apply(&Op::Rename(at_top("a"), at_top("b")));
    disk.apply(&Op::Resize(log, 0));
    disk.files.write_back(Duration::from_secs(35));
    assert_eq!(disk.states(), ["b= log="]);
}

#[test]
fn posix_removes_a_directory_only_after_its_entries() {
    let mut disk = Scenario::new(Sector::Page, NameModel::Posix);
    let [from, to] = ["d", "e"].map(|name| disk.create_at(at_top(name), Kind::Directory));
    disk.create_at((from, "f".into()), Kind::File);
    disk.apply(&Op::SyncAll);
    disk.apply(&Op::Rename((from, "f".into()), (to, "f".into())));
    disk.apply(&Op::Remove(at_top("d")));
    assert_eq!(disk.states(), ["d= e= d/f=", "d= e= e/f=", "e= e/f="]);
    disk.apply(&Op::Sync(Inode::ROOT));
    assert_eq!(disk.states(), ["e= e/f="]);
}

#[test]
fn posix_moves_a_file_only_into_an_existing_directory() {
    let mut disk = Scenario::new(Sector::Page, NameModel::Posix);
    disk.existing("f", b"");
    let directory = disk.create_at(at_top("d"), Kind::Directory);
    disk.apply(&Op::Rename(at_top("f"), (directory, "f".into())));
    assert_eq!(disk.states(), ["d= d/f=", "d= f=", "f="]);
    disk.apply(&Op::Sync(directory));
    assert_eq!(disk.states(), ["d= d/f="]);
}

#[test]
fn failed_sync_drops_pages_until_they_are_written_again() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", &pages("ab"));
    disk.write(file, 0, &pages("cd"));
    disk.apply(&Op::FailedSync(file));
    disk.apply(&Op::Sync(file));
    assert_eq!(disk.files.image().read("f"), Some(pages("cd")), "the pages stay readable");
    assert_eq!(disk.states(), ["f=ab"]);

    disk.write(file, PAGE, b"e");
    disk.apply(&Op::Sync(file));
    assert_eq!(disk.states(), ["f=aed"]);
}

#[test]
fn old_changes_become_durable() {
    let mut disk = Scenario::journal();
    let file = disk.create("f");
    disk.write(file, 0, b"a");
    let mut states_after = |seconds| {
        disk.files.write_back(Duration::from_secs(seconds));
        disk.states()
    };
    assert_eq!(states_after(4), ["", "f=", "f=0", "f=a"]);
    assert_eq!(states_after(34), ["f=", "f=0", "f=a"]);
    assert_eq!(states_after(35), ["f=a"]);
}

#[test]
fn unsynced_data_is_bounded() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", b"");
    let megabyte = vec![1; 1 << 20];
    for _ in 0..200 {
        disk.write(file, 0, &megabyte);
        disk.files.write_back(Duration::ZERO);
        assert!(disk.files.unsynced_bytes(file) <= MAX_UNSYNCED);
    }
}

#[test]
fn file_is_freed_when_no_crash_can_restore_it() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", &pages("a\0b"));
    disk.apply(&Op::Remove(at_top("f")));
    disk.files.free_unreachable([]);
    assert_eq!(disk.files.stored(), 2 * PAGE, "the removal may be lost; zeros take no space");
    disk.apply(&Op::SyncAll);
    disk.files.free_unreachable([file]);
    assert_eq!(disk.files.stored(), 2 * PAGE, "it is still open");
    disk.files.free_unreachable([]);
    assert_eq!(disk.files.stored(), 0);
}

#[test]
fn write_is_torn_if_a_part_survives() {
    let mut disk = Scenario::journal();
    let file = disk.existing("f", &pages("ab"));
    disk.write(file, 0, &pages("cd"));
    let torn: Vec<usize> = disk.outcomes().iter().map(|left| left.torn_ops.len()).collect();
    assert_eq!(torn, [0, 1, 1, 0]);
}

#[test]
fn outcome_says_what_was_lost() {
    let mut disk = Scenario::journal();
    let log = disk.existing("log", b"abc");
    disk.write(log, 3, b"def");
    disk.apply(&Op::Rename(at_top("log"), at_top("old")));
    let CrashOutcome { lost_ops, lost_names, lost_data, .. } = disk.outcomes().swap_remove(0);
    assert_eq!(lost_ops, [4, 5].into());
    assert_eq!(lost_names, ["rename log to old"]);
    assert_eq!((lost_data[0].to_string(), lost_data[0].bytes()), ("bytes 3 to 5 of `old`".to_owned(), 3));
}

#[test]
fn zeroed_bytes_are_counted_separately_from_other_losses() {
    let losses = |offset| {
        let mut disk = Scenario::journal();
        let log = disk.existing("log", b"abc");
        disk.write(log, offset, b"def");
        let lost = disk.outcomes().into_iter().flat_map(|outcome| outcome.lost_data);
        lost.map(|lost| (lost.len, lost.zeroed)).collect::<BTreeSet<_>>()
    };
    assert_eq!(losses(3), [(3, 0), (6, 3)].into());
    assert_eq!(losses(0), [(3, 0)].into());
}

/// Compares random crashes with an independent oracle, which keeps a plain copy of the file after each op.
#[test]
fn random_crashes_leave_only_versions_since_the_last_sync() {
    const SECTOR: usize = 512;
    const MAX_LEN: usize = 12_000;
    let sector = |version: &[u8], start: usize, len: usize| -> Vec<u8> {
        let mut bytes = vec![0; SECTOR.min(len - start)];
        let rest = version.get(start..).unwrap_or_default();
        let present = rest.len().min(bytes.len());
        bytes[..present].copy_from_slice(&rest[..present]);
        bytes
    };
    let seeds = if std::env::var_os("HARNESS_NIGHT").is_some() { 300 } else { 40 };
    for seed in 0..seeds {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut disk = Scenario::new(Sector::Small, NameModel::Journal);
        let file = disk.existing("f", b"");
        let mut versions = vec![Vec::new()];
        for letter in 1..20 {
            let mut next = versions.last().unwrap().clone();
            let at = rng.random_range(0..MAX_LEN);
            match rng.random_range(0..8) {
                0 => {
                    disk.apply(&Op::Sync(file));
                    versions.clear();
                }
                1 => disk.apply(&Op::Sync(Inode::ROOT)),
                2 => {
                    disk.apply(&Op::Resize(file, at as u64));
                    next.resize(at, 0);
                }
                _ => {
                    let data = vec![letter; rng.random_range(1..5000)];
                    disk.write(file, at as u64, &data);
                    next.resize(next.len().max(at + data.len()), 0);
                    next[at..at + data.len()].copy_from_slice(&data);
                }
            }
            versions.push(next);

            let crash = disk.files.crash();
            let left = |pattern, rng: &mut ChaCha8Rng| crash.outcome(&crash.draw(pattern, rng));
            let whole = left(Pattern::Nothing, &mut rng);
            assert_eq!(whole.image.read("f").as_ref(), versions.last(), "seed {seed}");
            assert!(whole.lost_ops.is_empty() && whole.lost_data.is_empty(), "seed {seed}: {whole:?}");
            for pattern in [Pattern::Everything, Pattern::Suffixes, Pattern::Mix] {
                let left = left(pattern, &mut rng).image.read("f").unwrap();
                let len = left.len();
                assert!(
                    len % 4096 == 0 || versions.iter().any(|version| version.len() == len),
                    "seed {seed}"
                );
                for start in (0..len).step_by(SECTOR) {
                    // Accept an older version of the sector whose tail is zeroed, because a surviving
                    // truncation can cause that.
                    let found = sector(&left, start, len);
                    let is_version = versions.iter().any(|version| {
                        let earlier = sector(version, start, len);
                        found.iter().zip(earlier).skip_while(|(a, b)| **a == *b).all(|(a, _)| *a == 0)
                    });
                    let is_synced = versions
                        .iter()
                        .all(|version| sector(version, start, len) == sector(&versions[0], start, len));
                    assert!(
                        is_version,
                        "seed {seed}, {pattern:?}: the sector at {start} never looked like this"
                    );
                    assert!(
                        !is_synced || found == sector(&versions[0], start, len),
                        "seed {seed}: {start} was synced"
                    );
                }
            }
        }
    }
}
