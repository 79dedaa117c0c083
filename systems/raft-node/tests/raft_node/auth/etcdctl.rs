//! Runs `etcdctl.sh`, which uses authentication as an operator does, and compares its output with
//! `etcdctl.txt`.

use std::process::Command;

use crate::cluster::program;

#[test]
fn etcdctl_manages_users_and_logs_in_with_passwords_and_certificates() {
    // Run the script in its own network namespace, because it opens a peer port on all interfaces.
    let directory = tempfile::tempdir().unwrap();
    let run = |script: &str| {
        let mut command = Command::new("unshare");
        command.args(["--user", "--map-root-user", "--net", "sh", "-c", script]).arg(program());
        command.current_dir(&directory).output()
    };
    if !run("ip link set lo up && etcdctl version && openssl version")
        .is_ok_and(|trial| trial.status.success())
    {
        eprintln!("skipped: this test needs a network namespace, ip, etcdctl and openssl");
        return;
    }

    let output = run(include_str!("etcdctl.sh")).unwrap();
    let transcript = String::from_utf8_lossy(&output.stdout);
    assert!(
        transcript == include_str!("etcdctl.txt"),
        "{transcript}\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
}
