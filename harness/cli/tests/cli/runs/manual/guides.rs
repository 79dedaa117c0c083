//! Follows each guide from start to finish, as a reader would.
//!
//! The commands of a guide run in a shell, one after the other and in the same directory, so later commands
//! see the files of earlier ones.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

use super::super::machine::{PYTHON_PATH, has_containers, has_fuse, has_image, has_namespaces, has_psycopg};
use super::super::{Run, is_installed};
use super::output::compare;
use super::page::{Step, root, steps};

/// The guides that the tests below follow.
const GUIDES: [&str; 9] = [
    "ci",
    "compose",
    "crash-safety",
    "finding-to-fix",
    "getting-started",
    "library",
    "retries",
    "your-application",
    "your-cluster",
];

fn follow(guide: &str) {
    assert!(GUIDES.contains(&guide));
    let page = root().join(format!("docs/guides/{guide}.md"));
    let steps = steps(&page, &fs::read_to_string(&page).unwrap());
    assert!(!steps.is_empty(), "{guide} has no examples");

    let bin = tempfile::tempdir().unwrap();
    symlink(env!("CARGO_BIN_EXE_harness"), bin.path().join("harness")).unwrap();
    let search_path = format!("{}:{}", bin.path().display(), *PYTHON_PATH);

    // The directory starts empty, because the guides must work without a checkout.
    let home = tempfile::tempdir().unwrap();
    let mut directory = home.path().to_owned();
    for step in steps {
        let example = match step {
            Step::Run(example) => example,
            Step::WriteFile { path, content } => {
                fs::write(directory.join(path), content).unwrap();
                continue;
            }
            Step::AppendToFile { path, content } => {
                let path = directory.join(path);
                fs::write(&path, fs::read_to_string(&path).unwrap() + &content).unwrap();
                continue;
            }
        };
        if let Some(name) = example.command.strip_prefix("cd ") {
            directory.push(name);
            continue;
        }
        let mut shell = Command::new("sh");
        shell.args(["-c", &example.command]).current_dir(&directory).stdin(Stdio::null());
        let mut run = Run::from_command(shell.env("PATH", &search_path).env_remove("CARGO"));
        if run.is_skipped() {
            return;
        }
        if example.command.starts_with("harness run ") {
            run.load_report(&directory.join("histories/runs"));
        }
        if let Err(difference) = compare(&example, &run) {
            panic!("{difference}");
        }
    }
}

#[test]
fn every_guide_has_a_test() {
    let entries = fs::read_dir(root().join("docs/guides")).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, GUIDES.map(|guide| format!("{guide}.md")).map(std::ffi::OsString::from));
}

#[test]
fn crash_safety() {
    if is_installed("python3") && has_fuse() {
        follow("crash-safety");
    }
}

#[test]
fn library() {
    if is_installed("python3") {
        follow("library");
    }
}

#[test]
#[ignore = "night: real runs"]
fn getting_started() {
    follow("getting-started");
}

#[test]
#[ignore = "night: real runs"]
fn your_cluster() {
    if has_namespaces() {
        follow("your-cluster");
    }
}

#[test]
#[ignore = "night: real runs"]
fn your_application() {
    if has_namespaces() && has_psycopg() {
        follow("your-application");
    }
}

#[test]
#[ignore = "night: real runs, with the packages of the `orders` example"]
fn retries() {
    if has_namespaces() {
        follow("retries");
    }
}

#[test]
#[ignore = "night: real runs, with images from a registry"]
fn compose() {
    if has_containers() && has_image("postgres:15") && has_image("python:3.11-slim") {
        follow("compose");
    }
}

#[test]
#[ignore = "night: real runs"]
fn finding_to_fix() {
    follow("finding-to-fix");
}

#[test]
#[ignore = "night: real runs"]
fn ci() {
    follow("ci");
}
