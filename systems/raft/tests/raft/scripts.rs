//! Checks that the golden scripts produce their recorded output.
//!
//! [`raft::script`] describes their syntax. `UPDATE_GOLDENFILES=1 cargo test -p raft scripts::` updates the
//! recordings. Commit a recording only if you can explain every changed line.
#![cfg(all(feature = "bugs", feature = "script"))]

use std::fs;
use std::path::Path;

use raft::script::play;

#[test]
fn scripts_match_their_recording() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts");
    let mut scripts: Vec<_> = fs::read_dir(directory).unwrap().map(|file| file.unwrap().path()).collect();
    scripts.sort();
    assert!(!scripts.is_empty());
    let update = std::env::var_os("UPDATE_GOLDENFILES").is_some();
    for path in scripts {
        let recorded = fs::read_to_string(&path).unwrap();
        let played = play(&recorded).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        if update {
            fs::write(&path, &played.text).unwrap();
        } else {
            assert_eq!(played.text, recorded, "the output of {} has changed", path.display());
        }
        if !recorded.contains(" bugs=") {
            let damage = played.violation.map(|broken| broken.to_string()).or(played.halted);
            assert_eq!(damage, None, "{} enables no bug, so it must be safe", path.display());
        }
    }
}

/// A script whose recorded output was changed does not pass.
#[test]
fn changed_output_is_noticed() {
    let script = "cluster nodes=1\n---\nok\n\ntimeout 1\n---\n";
    let played = play(script).unwrap().text;
    assert!(played.contains("n1@t0 follower ⇨ n1@t1 leader"), "{played}");
    assert_ne!(played, script);
    assert_eq!(play(&played).unwrap().text, played, "a recording plays as itself");
}
