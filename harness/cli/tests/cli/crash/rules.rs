//! Tests that the system calls of real programs, such as `msync` and `fdatasync`, have the right effect in
//! the crash model.

use std::fs;

use serde_json::json;

use super::{FILE_SURVIVES, Workspace, assert_contains, has_python, of_failures, python, report};

/// Flags that create `file` and `other`, each two 4 KiB pages long.
const SETUP: [&str; 2] = ["--setup", "yes old | head -c 8192 | tee {data}/file > {data}/other"];
const MAP: &str = "view = mmap.mmap(opened('file'), 8192)";

#[test]
fn global_sync_includes_stores_into_mappings() {
    if !has_python() {
        return;
    }
    // A forked child, which didn't open the file itself, writes to the memory mapping and keeps it mapped
    // during `sync`.
    let script = format!(
        "{MAP}\nif os.fork() == 0:\n  view[:3] = b'new'; os.system('sync'); print('saved')\nelse: os.wait()"
    );
    let report = report("valid", &SETUP, FILE_SURVIVES, &python(&script));
    assert_eq!(report["states"]["complete"], false);
    assert_contains(&report["notes"], "the order of stores into the mapped file file");
}

#[test]
fn store_can_reach_the_disk_before_another_file() {
    if !has_python() {
        return;
    }
    let script = format!(
        "{MAP}; view[:3] = b'new'; log = opened('other'); os.write(log, b'new'); os.fsync(log); view.flush()"
    );
    let report =
        report("invalid", &SETUP, "! grep -q new {data}/file || grep -q new {data}/other", &python(&script));
    assert_eq!(of_failures(&report, "lost"), json!([["bytes 0 to 2 of `other`"]]));
    assert_contains(&report["failures"][0]["remedy"], "make the next stores into mappings only after that");
}

#[test]
fn lost_mmap_store_suggests_syncing_the_mapping() {
    if !has_python() {
        return;
    }
    let script = format!("{MAP}; view[:3] = b'new'; print('saved')");
    let report = report("invalid", &SETUP, FILE_SURVIVES, &python(&script));
    assert_contains(&report["failures"][0]["remedy"], "sync the mapped file after its stores");
}

#[test]
fn sync_of_a_range_covers_only_that_range() {
    if !has_python() {
        return;
    }
    let by_msync = |offset| format!("{MAP}; view[:3] = b'new'; view.flush({offset}, 4096)");
    let by_dsync = |offset| {
        format!("os.write(opened('file'), b'new'); os.pwrite(opened('file', os.O_DSYNC), b'x', {offset} + 9)")
    };
    for (verdict, offset) in [("valid", 0), ("invalid", 4096)] {
        for script in [by_msync(offset), by_dsync(offset)] {
            report(verdict, &SETUP, FILE_SURVIVES, &python(&format!("{script}; print('saved')")));
        }
    }
}

#[test]
fn only_fsync_commits_the_rename_of_its_file() {
    if !has_python() {
        return;
    }
    let check = "! test -s {output} || test -e {data}/renamed";
    for (verdict, call) in [("valid", "fsync"), ("invalid", "fdatasync")] {
        let script = format!("os.rename('file', 'renamed'); os.{call}(opened('renamed')); print('saved')");
        report(verdict, &SETUP, check, &python(&script));
    }
}

#[test]
fn overwrite_of_written_zeros_commits_no_rename() {
    if !has_python() {
        return;
    }
    let check = "! test -s {output} || test -e {data}/renamed";
    let script = "os.rename('file', 'renamed'); log = opened('log'); os.write(log, b'x'); os.fdatasync(log); print('saved')";
    for (verdict, fill) in [("invalid", "head -c 4096 /dev/zero > log"), ("valid", "truncate -s 4096 log")] {
        report(verdict, &["--setup", &format!("cd {{data}}; touch file; {fill}")], check, &python(script));
    }
}

#[test]
fn signals_do_not_turn_writeback_into_a_sync() {
    if !has_python() {
        return;
    }
    let script = "import signal; file = opened('file'); os.write(file, b'new'); print('saved')
signal.signal(signal.SIGALRM, lambda *_: None); signal.setitimer(signal.ITIMER_REAL, 0.0002, 0.0002)
for _ in range(300): ctypes.CDLL(None).sync_file_range(file, ctypes.c_long(0), ctypes.c_long(0), 2)
signal.setitimer(signal.ITIMER_REAL, 0)";
    report("invalid", &["--no-shrink"], FILE_SURVIVES, &python(script));
}

#[test]
fn trace_shows_calls_as_the_program_made_them() {
    if !has_python() {
        return;
    }
    let script = "file = opened('file'); os.link('file', 'link')
os.lseek(file, 100, 0); os.write(file, b'x' * 8092)
for _ in range(2): os.write(file, bytes(4096))
ctypes.CDLL(None).sync_file_range(file, ctypes.c_long(0), ctypes.c_long(0), 7)
if os.fork() == 0: os.fdatasync(file)
else: os.wait()";
    let workspace = Workspace::new();
    workspace.report(
        "valid",
        &[&SETUP[..], &["--max-states", "2"]].concat(),
        "test -d {data}",
        &python(script),
    );
    let ops = fs::read_to_string(workspace.path("runs/latest/ops.txt")).unwrap();
    let expected = [
        "2 write 8092 bytes to file at 100  (python3: write)",
        "3 write 4096 bytes to file at 8192  (python3: write)",
        "4 write 4096 bytes to file at 12288  (python3: write)",
        "5 start writing file, which makes nothing durable  (python3: sync_file_range)",
        "6 sync file  (python3#2: fdatasync)",
    ];
    assert_eq!(ops.lines().skip(1).collect::<Vec<_>>(), expected);
}

#[test]
fn small_sample_includes_the_rare_moment() {
    if !has_python() {
        return;
    }
    let script = "for number in range(200):
  file = opened('next'); os.write(file, b'new %d' % number)
  if number != 77: os.fsync(file)
  os.rename('next', 'file'); os.fsync(os.open('.', 0))";
    let flags = ["--max-states", "30", "--no-shrink"];
    let report =
        report("invalid", &flags, "! test -e {data}/file || grep -q new {data}/file", &python(script));
    assert_eq!(report["crash_points"]["skipped_groups"], 0);
    assert_contains(&report["notes"], " of 400 crash points");
}

#[test]
fn check_that_cannot_fail_earns_no_verdict() {
    if !has_python() {
        return;
    }
    let hidden = format!("({FILE_SURVIVES}) | tail -1");
    assert_contains(&report("unknown", &[], &hidden, super::WRITE)["reason"], "the check cannot fail");

    // This check rejects a corrupt file, but accepts a missing one.
    let of_damage = "test -e {output} && { ! test -s {data}/file || grep -q new {data}/file; }";
    let synced = "echo new > {data}/draft; sync {data}/draft; mv {data}/draft {data}/file; echo saved";
    assert_contains(&report("unknown", &[], of_damage, synced)["reason"], "accepts lost writes");
    let silent = synced.replace("echo saved", "true");
    assert_contains(&report("unknown", &[], FILE_SURVIVES, &silent)["reason"], "printed nothing");

    // This check requires the job file only between the outputs `queued` and `taking`. It must not be
    // mistaken for a check that can't fail.
    let while_queued = "! grep -q queued {output} || grep -q taking {output} || grep -qs new {data}/job";
    let spool = "cd {data}; echo new > job; sync job .; echo queued; sync .; echo taking; rm job; sync .";
    report("valid", &[], while_queued, spool);
    let with_log = format!("{spool}; for line in $(seq 20); do sync .; done");
    report("valid", &[], while_queued, &with_log);
    report("valid", &[], while_queued, &spool.replace("queued; sync .", "queued; touch other"));
}

#[test]
fn late_output_is_noted_despite_a_banner_and_a_cleanup() {
    if !has_python() {
        return;
    }
    let script = "echo starting; echo new > {data}/file; sync {data}/file {data}; echo one; echo two; touch {data}/done";
    let check = "! grep -q one {output} || grep -qs new {data}/file";
    assert_contains(&report("valid", &[], check, script)["notes"], "flush each line");
}

#[test]
fn buffered_acknowledgements_earn_no_verdict_but_a_batch_does() {
    if !has_python() {
        return;
    }
    let check = "for i in $(cat {output}); do test -s {data}/$i || exit 1; done";
    let too_early = "for i in 1 2 3 4; do echo $i | tee {data}/$i; sync {data}/$i; done";
    report("invalid", &[], check, too_early);
    let buffered = format!("{too_early} | sort");
    assert_contains(&report("unknown", &[], check, &buffered)["reason"], "the output is buffered");
    report("valid", &[], check, "cd {data}; for i in 1 2 3 4; do echo $i > $i; done; sync 1 2 3 4; seq 4");
}
