//! The help of the main commands.

use super::Transcript;

#[test]
fn overview_lists_the_commands_and_topics() {
    let mut transcript = Transcript::new();
    transcript.run("--help");
    transcript.run("list");
    transcript.run("list faults");
    transcript.assert_matches("help-overview");
}

#[test]
fn short_help_has_the_common_flags() {
    let mut transcript = Transcript::new();
    for command in ["run", "search", "reduce", "check", "crash", "sim"] {
        transcript.run(&format!("{command} -h"));
    }
    transcript.assert_matches("help-short");
}

#[test]
fn long_help_has_every_flag() {
    let mut transcript = Transcript::new();
    transcript.run("run --help");
    transcript.run("crash --help");
    transcript.assert_matches("help-long");
}
