//! The subcommands `backup` and `restore`.

use std::path::Path;
use std::process::{Command, Output};

use super::*;

const COUNTS: &str = "name = 'counts'\n[[rule]]\ncount = 'events'";

/// A store whose events fill several files.
async fn store_with_files() -> Running {
    let server = Running::start_with(&["--event-file-size", "4096"]);
    server.client().await;
    server.create(COUNTS);
    fill(&server, 0..40).await;
    server
}

async fn fill(server: &Running, ids: std::ops::Range<u64>) {
    let mut client = server.client().await;
    let files = server.metric("event_store_files");
    for id in ids {
        append(&mut client, "a", vec![event(id, &format!("\"{id:0300}\""))]).await.unwrap();
    }
    until(|| server.metric("event_store_files"), |now| *now > files);
}

fn back_up(server: &Running, backup: &Path) -> Output {
    server.run(&format!("backup {}", backup.display()), "")
}

fn restore(backup: &Path, folder: &TempDir) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_event-store"));
    command.arg("restore").arg(backup).arg("--data-dir").arg(folder.path().join("data")).output().unwrap()
}

#[tokio::test]
async fn restored_store_has_the_events_and_projections() {
    let server = store_with_files().await;
    let backup = server.folder.path().join("backup");
    assert!(back_up(&server, &backup).status.success());
    let first_file = || std::fs::metadata(backup.join("000000000001.events")).unwrap().modified().unwrap();
    let copied_at = first_file();
    fill(&server, 40..80).await;
    let report = String::from_utf8(back_up(&server, &backup).stdout).unwrap();
    assert!(report.contains("complete up to position 81;"), "{report}");
    assert_eq!(first_file(), copied_at, "only new files are copied");

    let (port, admin) = (Port::reserve().unwrap(), Port::reserve().unwrap());
    let folder = tempfile::tempdir().unwrap();
    assert!(restore(&backup, &folder).status.success());
    assert_eq!(restore(&backup, &folder).status.code(), Some(254), "the folder is in use");
    let restored = Running { process: spawn(&port, &admin, &folder), port, admin, folder };
    restored.client().await;
    for question in ["read $all", "query counts"] {
        assert_eq!(restored.answer(question), server.answer(question));
    }
    assert_eq!(restored.answer("append a next 1"), "a: appended at position 82");
}

#[tokio::test]
async fn damaged_or_partial_backup_is_refused() {
    let server = store_with_files().await;
    let backup = server.folder.path().join("backup");
    assert!(back_up(&server, &backup).status.success());
    for name in ["state", "000000000001.events"] {
        let path = backup.join(name);
        let good = std::fs::read(&path).unwrap();
        let mut flipped = good.clone();
        flipped[good.len() / 2] ^= 1;
        for bad in [Some(&flipped[..]), Some(&good[..good.len() - 1]), None] {
            match bad {
                Some(bytes) => std::fs::write(&path, bytes).unwrap(),
                None => std::fs::remove_file(&path).unwrap(),
            }
            let folder = tempfile::tempdir().unwrap();
            let output = restore(&backup, &folder);
            assert_eq!(output.status.code(), Some(3), "{name}: {output:?}");
            assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "nothing is left");
        }
        std::fs::write(&path, good).unwrap();
    }
}

#[tokio::test]
async fn backup_of_another_store_is_not_overwritten() {
    let (server, other) = (store_with_files().await, store_with_files().await);
    let backup = server.folder.path().join("backup");
    assert!(back_up(&server, &backup).status.success());
    assert_eq!(back_up(&other, &backup).status.code(), Some(254));
    assert!(restore(&backup, &tempfile::tempdir().unwrap()).status.success());
}

#[tokio::test]
async fn member_that_is_restored_again_does_not_start() {
    let old = Running::start();
    old.client().await;
    let backup = old.folder.path().join("backup");
    assert!(back_up(&old, &backup).status.success());

    let peers = [(); 2].map(|()| Port::reserve().unwrap());
    let urls = peers.each_ref().map(|port| format!("http://{}", port.address()));
    let list = format!("n1={},n2={}", urls[0], urls[1]);
    let restored = |name: &str| {
        let (port, admin, folder) =
            (Port::reserve().unwrap(), Port::reserve().unwrap(), tempfile::tempdir().unwrap());
        let flags = ["--name", name, "--initial-cluster", &list];
        let mut command = Command::new(env!("CARGO_BIN_EXE_event-store"));
        command.arg("restore").arg(&backup).args(flags).arg("--data-dir").arg(folder.path().join("data"));
        assert!(command.output().unwrap().status.success());
        Running { process: spawn_with(&port, &admin, &folder, &flags), port, admin, folder }
    };
    let (_first, mut second) = (restored("n1"), restored("n2"));

    // A member has run once it has published its client addresses.
    let deadline = Instant::now() + PATIENCE;
    loop {
        let (rosters, _) = node::rosters("cluster", &urls[..1], &BTreeMap::new()).await;
        if rosters.iter().any(|roster| roster.members.values().all(|about| !about.client_urls.is_empty())) {
            break;
        }
        assert!(Instant::now() < deadline, "the members do not publish their addresses");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    second.process.kill().unwrap();
    restored("n2").logged("has already run");
}
