//! Starts the same stack under Compose and under the harness, and compares what its containers see.
//!
//! Each probe is a one-shot service that prints one observation per line. Any difference fails the test
//! unless the stack's `expected.diff` lists it.

use std::collections::BTreeSet;
use std::process::Command;

use itertools::Itertools as _;

use super::super::{Run, decide};
use super::fixture::Fixture;
use super::shell;

/// A stack that Docker Compose itself started, for comparison with the harness. Dropping it removes the
/// project's containers, networks and volumes.
struct ComposeStack<'a> {
    fixture: &'a Fixture,
    program: String,
}

impl<'a> ComposeStack<'a> {
    fn start(fixture: &'a Fixture) -> ComposeStack<'a> {
        let program =
            shell("docker compose version >/dev/null && echo docker compose || echo docker-compose");
        let version = shell(&format!("{program} version --short"));
        assert!(!version.starts_with("1."), "the test needs Compose 2.23.1 or later, but found {version}");

        let stack = ComposeStack { fixture, program };
        stack.run("up --detach");
        stack
    }

    fn command(&self, arguments: &str) -> Command {
        // Wrap Compose in `timeout`, because it would wait forever for a dependency.
        let mut compose = Command::new("timeout");
        compose.arg("5m").args(self.program.split(' '));
        compose.args(["--project-name", &self.fixture.project, "--file", "compose.yaml"]);
        compose.args(arguments.split(' '));
        compose.current_dir(self.fixture.directory.path()).envs(self.fixture.variables());
        compose
    }

    fn run(&self, arguments: &str) -> String {
        let run = Run::from_command(&mut self.command(arguments));
        assert_eq!(run.code, Some(0), "compose {arguments}: {run}");
        run.stdout.trim().to_owned()
    }

    /// Waits until a service has exited with 0, and returns its standard output.
    fn output(&self, service: &str) -> String {
        let container = self.run(&format!("ps --all --quiet {service}"));
        let code = shell(&format!("timeout 5m docker wait {container}"));
        assert_eq!(code, "0", "{service} failed under Compose:\n{}", self.run("logs"));
        shell(&format!("docker logs {container}"))
    }
}

impl Drop for ComposeStack<'_> {
    fn drop(&mut self) {
        let _ = self.command("down --volumes --timeout 0").output();
    }
}

/// Returns the lines that the probes have printed, each with the name of its probe.
fn observations(fixture: &Fixture, output_of: impl Fn(&str) -> String) -> BTreeSet<String> {
    let system: toml::Table = fixture.read("system.toml").parse().unwrap();
    let mut lines = BTreeSet::new();
    for probe in system["one-shot"].as_array().unwrap() {
        let probe = probe.as_str().unwrap();
        let output = output_of(probe).replace(&fixture.project, "PROJECT");
        assert!(!output.trim().is_empty(), "the probe `{probe}` printed nothing");
        lines.extend(output.lines().map(|line| format!("{probe}: {}", line.trim())));
    }
    lines
}

/// Returns all observations in the format of `expected.diff`.
fn diff(compose: &BTreeSet<String>, harness: &BTreeSet<String>) -> Vec<String> {
    let with_sign = |line: &String| match (compose.contains(line), harness.contains(line)) {
        (true, true) => format!("  {line}"),
        (true, false) => format!("- {line}"),
        (false, _) => format!("+ {line}"),
    };
    compose.union(harness).map(with_sign).collect()
}

fn assert_matches_compose(name: &str) {
    let Some(fixture) = Fixture::new(name, "probe") else { return };
    let stack = ComposeStack::start(&fixture);
    let compose = observations(&fixture, |probe| stack.output(probe));
    drop(stack);

    decide(&mut fixture.harness("--system system.toml --time-limit 2 --rate 100")).assert_verdict("valid");
    let harness = observations(&fixture, |probe| fixture.read(&format!("latest/one-shot/{probe}/stdout")));

    let actual = diff(&compose, &harness);
    let expected = fixture.read("expected.diff");
    let expected = expected.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let expected = expected.map(str::to_owned).collect_vec();
    let unexpected =
        actual.iter().filter(|line| !line.starts_with(' ') && !expected.contains(line)).join("\n");
    let missing = expected.iter().filter(|line| !actual.contains(line)).join("\n");
    assert!(
        unexpected.is_empty() && missing.is_empty(),
        "the observations don't match {name}/expected.diff (-: only Compose, +: only the harness)\n{}\n\n\
         unexpected differences:\n{unexpected}\n\nexpected, but missing:\n{missing}",
        actual.join("\n")
    );
}

#[test]
#[ignore = "night: needs a recent Compose"]
fn environment_and_user_match_compose() {
    assert_matches_compose("environment");
}

#[test]
#[ignore = "night: needs a recent Compose"]
fn mounted_files_match_compose() {
    assert_matches_compose("mounts");
}

#[test]
#[ignore = "night: needs a recent Compose"]
fn name_resolution_matches_compose() {
    assert_matches_compose("names");
}

#[test]
#[ignore = "night: needs a recent Compose"]
fn start_order_matches_compose() {
    assert_matches_compose("order");
}

#[test]
#[ignore = "night: needs a recent Compose"]
fn ready_key_skips_the_interval_but_not_the_health_check() {
    assert_matches_compose("ready");
}
