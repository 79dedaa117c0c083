//! Tests the environment variables of a process that the supervisor starts.

use std::fs;

use nemesis_net::{Launch, Supervisor};

#[test]
fn variable_without_a_value_is_removed() {
    let directory = tempfile::tempdir().unwrap();
    let launch = Launch {
        program: "/bin/sh".into(),
        arguments: vec!["-c".into(), "echo ${HOME-none} ${ADDED-none} [${EMPTY-none}]".into()],
        environment: vec![
            ("HOME".into(), None),
            ("ADDED".into(), Some("here".into())),
            ("EMPTY".into(), Some("".into())),
        ],
        stdout: directory.path().join("stdout"),
        stderr: directory.path().join("stderr"),
        ..Launch::default()
    };
    Supervisor::start().unwrap().spawn(launch).unwrap().wait(false).unwrap();
    assert_eq!(fs::read_to_string(directory.path().join("stdout")).unwrap(), "none here []\n");
}
