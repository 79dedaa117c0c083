//! A scavenge that fails never leaves anything that `restore` accepts.

use super::*;
use crate::backups::restore;

/// Returns a directory with the backup `old`. It has one event file of 1.5 MB, and a state of 0.5 MB.
async fn directory_with_backup() -> TempDir {
    let server = Running::start_with(&["--event-file-size", "1200000"]);
    fill(&server, "kept", 2).await;
    let directory = tempfile::tempdir().unwrap();
    // Repeat the backup until it includes the event file, which the node writes in the background.
    let report = || server.answer(&format!("backup {}", directory.path().join("old").display()));
    poll(report, |report| report.ends_with(", 1 in total"));
    directory
}

#[tokio::test]
async fn damaged_or_busy_input_is_rejected() {
    let directory = directory_with_backup().await;
    let old = directory.path().join("old");
    for path in files_in(&old) {
        let intact = fs::read(&path).unwrap();
        let mut damaged = intact.clone();
        damaged[intact.len() / 2] ^= 1;
        fs::write(&path, damaged).unwrap();
        assert_eq!(scavenge(directory.path(), "old new").status.code(), Some(3), "{path:?}");
        assert!(!directory.path().join("new").exists());
        fs::write(&path, intact).unwrap();
    }

    // Simulate a backup in progress by taking its directory lock.
    let lock = fs::File::open(&old).unwrap();
    lock.lock().unwrap();
    assert_eq!(scavenge(directory.path(), "old new").status.code(), Some(254));
}

#[tokio::test]
async fn output_of_a_killed_scavenge_is_not_restored() {
    let directory = directory_with_backup().await;
    // Set a file size limit, so that SIGXFSZ kills the process while it writes its first file. `env` restores
    // the signal's default action, which a shell can't do if its parent ignored the signal.
    let script = r#"ulimit -c 0; ulimit -f 100; exec env --default-signal=XFSZ "$0" scavenge old new"#;
    let status = Command::new("sh").current_dir(&directory).args(["-c", script, PROGRAM]).status().unwrap();
    assert_eq!(status.code(), None);
    assert_eq!(restore(&directory.path().join("new"), &directory).status.code(), Some(3));
}

#[tokio::test]
async fn full_disk_is_reported_and_cleaned_up() {
    let directory = directory_with_backup().await;
    fs::create_dir(directory.path().join("disk")).unwrap();
    let with_disk = |size: &str, script: &str| {
        let script = format!("mount -t tmpfs -o size={size} tmpfs disk && {{ {script}; }}");
        let arguments = ["--map-root-user", "--mount", "sh", "-c", &script, PROGRAM];
        Command::new("unshare").current_dir(&directory).args(arguments).output()
    };
    if !with_disk("4k", "true").is_ok_and(|output| output.status.success()) {
        println!("skipped: user namespaces are not available");
        return;
    }
    for (size, file) in [("1000k", "000000000001.events"), ("1700k", "state.part")] {
        let script = r#""$0" scavenge old disk; echo $?; ls disk; "$0" restore disk; echo $?"#;
        let output = with_disk(size, script).unwrap();
        assert_eq!(output.stdout, b"4\n3\n", "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(&format!("{file}: the disk is full")),
            "{output:?}"
        );
    }
}

#[tokio::test]
#[ignore = "night: checks hundreds of crash states with the harness"]
async fn power_failure_leaves_a_complete_backup_or_none() {
    let harness = std::env::var_os("HARNESS")
        .map_or_else(|| Path::new(PROGRAM).with_file_name("harness"), PathBuf::from);
    if !harness.exists() {
        println!("skipped: the harness is not built");
        return;
    }
    let server = Running::start_with(&["--event-file-size", "4096"]);
    let mut client = server.client().await;
    for (id, stream) in (0..6).zip(["kept", "deleted"].into_iter().cycle()) {
        append(&mut client, stream, vec![event(id, &"1".repeat(6000))]).await.unwrap();
    }
    tombstone(&mut client, "deleted").await;
    let old = server.directory.path().join("old");
    assert!(back_up(&server, &old).status.success());

    // After a crash, the new backup must restore and verify. The restore may only fail if the `state` file is
    // missing and `scavenge` hadn't reported success.
    let check = r#"
        if "$PROGRAM" restore {data}/new --data-dir {data}/node --bump-position 0; then
            "$PROGRAM" verify --data-dir {data}/node | grep -q 'no damage up to position 8$'
        else
            ! test -e {data}/new/state && ! test -s {output}
        fi"#;
    for model in ["journal", "posix"] {
        let mut command = Command::new(&harness);
        command.current_dir(&server.directory).env("PROGRAM", PROGRAM);
        command.args([
            "crash",
            "--crash-model",
            model,
            "--max-states",
            "500",
            "--threads",
            "1",
            "--check",
            check,
        ]);
        let output = command.args(["--", PROGRAM, "scavenge"]).arg(&old).arg("{data}/new").output().unwrap();
        println!("{}", String::from_utf8_lossy(&output.stdout));
        assert!(output.status.success(), "{output:?}");
    }
}
