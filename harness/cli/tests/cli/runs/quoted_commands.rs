//! Tests that secrets are redacted when an error message quotes a system file's command or that command's
//! output.
//!
//! These runs use virtual time, so their timeouts cost nothing and don't depend on the machine's load.

use super::virtual_clusters::{REDIS, is_skipped};
use super::{is_installed, run, test_dir};

/// A system file whose password contains a quote, so that redaction must also recognize its shell-quoted
/// form.
const SYSTEM: &str = r#"
protocol = "command"
nodes = 1
secrets = ["password"]
options.password.default = "hush's-password!"
timeouts.start = "2s"
defaults = { concurrency = 1, rate = 5 }
op.login.arguments.password.one-of = ["hush"]
"#;

const CLIENT: &str = r#"client = ["sh", "-c", "while read op; do echo '{\"type\":\"ok\"}'; done"]"#;

/// Returns a command that runs `prelude`, prints the password and fails.
fn failing_command(prelude: &str) -> String {
    format!(r#"['sh', '-c', '{prelude} echo "fatal: wrong password $0"; exit 1', '{{password}}']"#)
}

#[track_caller]
fn assert_redacted(keys: &str) {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    let dir = test_dir(&[("system.toml", &format!("{SYSTEM}{keys}"))]);
    let output = run(&dir, "--system system.toml --virtual-time --seed 1 --time-limit 3").to_string();
    assert!(output.contains("wrong password secret-"), "{keys}: {output}");
    assert!(!output.contains("hush"), "{keys}: {output}");
}

#[test]
fn output_of_a_node_that_exits_has_no_secret() {
    let serves_briefly = format!("{REDIS} >/dev/null & sleep 1; kill -9 $!;");
    for prelude in ["", &serves_briefly] {
        assert_redacted(&format!("{CLIENT}\nstart = {}", failing_command(prelude)));
    }
}

#[test]
fn error_of_a_startup_command_has_no_secret() {
    let command = failing_command("");
    for key in ["prepare", "setup", "ready", "agree"] {
        assert_redacted(&format!("{CLIENT}\nstart = ['sh', '-c', '{REDIS}']\n{key} = {command}"));
    }
}

#[test]
fn error_of_a_client_program_has_no_secret() {
    // The first client prints an invalid response, and the second writes to standard error.
    for prelude in ["read op;", ">&2"] {
        let client = failing_command(prelude);
        assert_redacted(&format!("start = ['sh', '-c', '{REDIS}']\nclient = {client}"));
    }
}
