//! Disk faults: full, stuck, slow, flipped bits, and failed syncs.

use std::io::ErrorKind;
use std::time::Duration;

use bytes::Bytes;
use sim::disk::{Failing, SimDisk};
use wal::{Disk, Ticket};

use super::clock::{Clock, put, read, settle};

#[test]
fn full_disk_rejects_writes_until_space_is_freed() {
    let mut overwriting = [0, 0];
    for seed in 0..40 {
        let mut disk = SimDisk::new(seed);
        let file = put(&mut disk, "log", &[1; 8192]);
        disk.fill(true);
        let mut length = 8192;
        let rejected = (0..100).find_map(|_| {
            let ticket = disk.write_at(file, length, Bytes::from(vec![2; 100]));
            let result = disk.wait(ticket);
            length += if result.is_ok() { 100 } else { 0 };
            result.err()
        });
        let error = rejected.expect("a full disk rejects a write");
        assert_eq!(error.kind(), ErrorKind::StorageFull);
        assert!(length <= 8192 + 4096, "writes fail within 4 KiB");
        assert_eq!(disk.len(file).unwrap(), length, "a rejected write changes nothing");
        disk.kill();
        let over = disk.write_at(file, 0, Bytes::from(vec![3; 4096]));
        overwriting[usize::from(disk.wait(over).is_ok())] += 1;
        assert!(disk.rejected() >= 1);
        disk.fill(false);
        disk.kill();
        let more = disk.write_at(file, length, Bytes::from(vec![2; 100]));
        disk.wait(more).unwrap();
    }
    assert!(overwriting[0] > 5 && overwriting[1] > 5, "some disks copy on write: {overwriting:?}");
}

/// Log segments are sparse files: they are created at full size, but take no space until they are written.
#[test]
fn full_disk_rejects_writes_into_sparse_file() {
    let mut disk = SimDisk::new(1);
    let file = disk.open("segment").unwrap();
    disk.set_len(file, 1 << 20);
    settle(&disk);
    disk.fill(true);
    let hole = disk.write_at(file, 4096, Bytes::from(vec![1; 8192]));
    assert_eq!(disk.wait(hole).unwrap_err().kind(), ErrorKind::StorageFull);
    assert_eq!(disk.len(file).unwrap(), 1 << 20);
}

#[test]
fn failed_sync_loses_data_although_next_one_succeeds() {
    for cut in [false, true] {
        let mut disk = SimDisk::new(5);
        let file = put(&mut disk, "log", b"old and");
        disk.write_at(file, 0, Bytes::from_static(b"new"));
        settle(&disk);
        disk.fail_next(Some(Failing::File));
        let failed = disk.sync(file);
        let again = disk.sync(file);
        let results = Clock::default().all(&disk);
        let error = results.iter().find(|(ticket, _)| *ticket == failed).unwrap().1.as_ref().unwrap_err();
        assert!(error.to_string().contains("input/output error"), "{error}");
        assert!(results.iter().any(|(ticket, result)| *ticket == again && result.is_ok()));
        assert!(disk.wait(again).is_err(), "waiting for all changes reports the failure");
        assert_eq!(read(&disk, "log").unwrap(), b"new and", "the cache still shows it");
        disk.write_at(file, 4, Bytes::from_static(b"AND"));
        disk.sync(file);
        Clock::default().all(&disk);
        if cut {
            assert_eq!(disk.cut_power().bytes, 3);
        } else {
            disk.kill();
        }
        assert_eq!(read(&disk, "log").unwrap(), b"old AND");
        let fine = disk.sync(file);
        disk.wait(fine).unwrap();
    }
}

#[test]
fn stuck_disk_waits_until_released() {
    let mut disk = SimDisk::new(2);
    let mut clock = Clock::default();
    let file = put(&mut disk, "log", b"....");
    let before = disk.write_at(file, 0, Bytes::from_static(b"a"));
    clock.begin(&disk);
    disk.stick();
    let stuck = [disk.write_at(file, 1, Bytes::from_static(b"b")), disk.sync(file)];
    let done: Vec<Ticket> = clock.all(&disk).into_iter().map(|(ticket, _)| ticket).collect();
    assert_eq!(done, [before], "it had begun before the disk was stuck");
    assert_eq!(read(&disk, "log").unwrap(), b"a...");
    let second = 1_000_000_000;
    let released = disk.release(second);
    assert_eq!(released.iter().map(|(ticket, _)| *ticket).collect::<Vec<_>>(), stuck);
    assert!(second < released[0].1 && released[0].1 < released[1].1, "{released:?}");
    for (ticket, _) in released {
        disk.finish(ticket).unwrap();
    }
    assert_eq!(read(&disk, "log").unwrap(), b"ab..");
    assert_eq!(disk.unsynced_bytes(), 0);
}

#[test]
fn changes_on_stuck_disk_end_with_their_process() {
    let mut disk = SimDisk::new(2);
    let file = put(&mut disk, "log", b"....");
    disk.stick();
    disk.write_at(file, 1, Bytes::from_static(b"b"));
    Clock::default().begin(&disk);
    disk.cut_power();
    assert!(disk.release(0).is_empty());
    assert_eq!(read(&disk, "log").unwrap(), b"....");
}

#[test]
fn slow_disk_adds_its_delay() {
    let mut disk = SimDisk::new(8);
    let file = disk.open("log").unwrap();
    let mut took = |sync: bool| {
        let ticket = if sync { disk.sync(file) } else { disk.write_at(file, 0, Bytes::from_static(b"x")) };
        let now = ticket.0 * 1_000_000_000;
        let (begun, at) = disk.begin_next(now).unwrap();
        assert_eq!(begun, ticket);
        disk.finish(ticket).unwrap();
        at - now
    };
    assert!((0..1000).map(|_| took(false)).all(|took| (10_000..40_000).contains(&took)));
    let mut syncs: Vec<u64> = (0..2000).map(|_| took(true)).collect();
    syncs.sort_unstable();
    assert!(syncs[0] >= 50_000 && syncs[1900] < 500_000, "most are quick");
    assert!(syncs[1999] > 1_000_000 && syncs[1999] < 10_000_000, "a few are not");
    disk.slow(Some(Duration::from_millis(200)));
    let sync = disk.sync(file);
    assert!(disk.begin_next(0).unwrap().1 > 200_000_000);
    disk.finish(sync).unwrap();
}

#[test]
fn changes_keep_their_order_within_a_file_only() {
    let mut overtaken = 0;
    for seed in 0..50 {
        let mut disk = SimDisk::new(seed);
        let files = [disk.open("a").unwrap(), disk.open("b").unwrap()];
        let asked: Vec<_> = (0..20)
            .map(|number| {
                let file = files[number % 2];
                let sync = number % 3 == 0;
                if sync { disk.sync(file) } else { disk.write_at(file, 0, Bytes::from_static(b"x")) }
            })
            .collect();
        let done: Vec<Ticket> = Clock::default().all(&disk).into_iter().map(|(ticket, _)| ticket).collect();
        for lane in 0..2 {
            let of_file = |ticket: &&Ticket| ticket.0 % 2 == (lane + 1) % 2;
            let order: Vec<_> = done.iter().filter(of_file).collect();
            assert!(order.is_sorted(), "{order:?}");
            assert_eq!(order.len(), 10);
        }
        overtaken += u32::from(done != asked);
    }
    assert!(overtaken > 40);
}

#[test]
fn flipped_bit_is_durable_and_not_protected() {
    let mut files = std::collections::BTreeSet::new();
    for seed in 0..100 {
        let mut disk = SimDisk::new(seed);
        assert_eq!(disk.flip_bit(|_, _| false), None, "there is nothing to rot");
        let mut sparse = vec![0; 4000];
        sparse[700..900].fill(0xff);
        put(&mut disk, "sparse", &sparse);
        put(&mut disk, "dense", &[0xff; 4000]);
        put(&mut disk, "young", &[0xff; 4000]);
        put(&mut disk, "mixed", &[0xff; 2000]);
        let mixed = disk.open("mixed").unwrap();
        disk.write_at(mixed, 2000, Bytes::from(vec![0xff; 2000]));
        disk.sync(mixed);
        let new = disk.open("new").unwrap();
        disk.write_at(new, 0, Bytes::from(vec![0xff; 10_000]));
        settle(&disk);
        let before = disk.image();
        let (name, bit) = disk.flip_bit(|name, _| name == "young" || name == "mixed").unwrap();
        let mut expected = before.clone();
        let bit = usize::try_from(bit).unwrap();
        expected.get_mut(&name).unwrap()[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(disk.image(), expected);
        assert_eq!(before[&name][bit / 8], 0xff, "it prefers places that hold data");
        assert_ne!(name, "new", "data without a sync is not on the disk");
        assert_ne!(name, "young", "what was synced last is protected");
        assert!(name != "mixed" || bit / 8 < 2000, "only the part that was synced last is protected");
        disk.kill();
        disk.cut_power();
        assert_eq!(read(&disk, &name).unwrap(), expected[&name], "it stays");
        files.insert(name);
    }
    assert_eq!(files.len(), 3);
}

/// An injected directory error fails the next create, rename, remove or directory sync. File syncs are
/// unaffected.
#[test]
fn directory_error_fails_only_one_directory_operation() {
    let directory = |failing: &mut dyn FnMut(&mut SimDisk) -> std::io::Result<()>| {
        let mut disk = SimDisk::new(1);
        let file = put(&mut disk, "log", b"old");
        disk.fail_next(Some(Failing::Directory));
        let sync = disk.sync(file);
        disk.wait(sync).unwrap();
        let error = failing(&mut disk).unwrap_err();
        assert!(error.to_string().contains("simulated folder"), "{error}");
        assert_eq!(disk.rejected(), 1);
        disk.kill();
        assert_eq!(disk.image().into_keys().collect::<Vec<_>>(), ["log"], "nothing has changed");
        failing(&mut disk).unwrap();
    };
    directory(&mut |disk| disk.open("new").map(drop));
    directory(&mut |disk| {
        let rename = disk.rename("log", "new");
        disk.wait(rename)
    });
    directory(&mut |disk| {
        let remove = disk.remove("log");
        disk.wait(remove)
    });
    directory(&mut |disk| {
        let sync = disk.sync_dir();
        disk.wait(sync)
    });
}

#[test]
fn failed_directory_sync_loses_entries() {
    for cut in [false, true] {
        let mut disk = SimDisk::new(5);
        put(&mut disk, "log", b"old");
        disk.open("lost").unwrap();
        disk.fail_next(Some(Failing::Directory));
        let failed = disk.sync_dir();
        assert!(disk.finish(begun(&disk)).is_err(), "{failed:?}");
        disk.open("kept").unwrap();
        let again = disk.sync_dir();
        assert_eq!(begun(&disk), again);
        disk.finish(again).unwrap();
        assert_eq!(disk.image().len(), 3, "the cache still shows it");
        if cut {
            assert_eq!(disk.cut_power().names, 1);
        } else {
            disk.kill();
        }
        assert_eq!(disk.image().into_keys().collect::<Vec<_>>(), ["kept", "log"]);
    }
}

fn begun(disk: &SimDisk) -> Ticket {
    disk.begin_next(0).unwrap().0
}

#[test]
fn disk_reports_whether_flipped_bit_was_read() {
    let mut disk = SimDisk::new(3);
    let file = put(&mut disk, "log", &[7; 100]);
    put(&mut disk, "other", &[7; 1]);
    let (name, bit) = disk.flip_bit(|_, _| false).expect("there is something to rot");
    assert_eq!(name, "log");
    assert_eq!(disk.flipped_bits_read(), None);
    let before = usize::try_from(bit / 8).unwrap();
    disk.read_at(file, 0, before).unwrap();
    disk.read_at(file, bit / 8 + 1, 100).unwrap();
    assert_eq!(disk.flipped_bits_read(), None, "only other bytes were read");
    disk.read_at(file, 0, before + 1).unwrap();
    assert_eq!(disk.flipped_bits_read(), Some((name, bit)));

    let (_, bit) = disk.flip_bit(|_, _| false).unwrap();
    disk.write_at(file, bit / 8, Bytes::from_static(b"8"));
    settle(&disk);
    disk.read_at(file, 0, 100).unwrap();
    assert_eq!(disk.flipped_bits_read(), None, "the byte was overwritten before");
}
