//! The summaries of `harness crash`. Its recordings are deterministic, so these tests run it for real.

use super::Transcript;
use crate::runs::machine::has_fuse;

/// A check that fails if the settings file is corrupt, or is missing after the program acknowledged saving
/// it.
const CHECK: &str = r#"if test -e $1/settings; then
    grep -qx 'color=green' $1/settings || { echo the settings are unreadable; exit 1; }
elif test -s "$2"; then
    echo the saved settings are missing; exit 1
fi
"#;

pub(super) fn with_program(script: &str) -> Transcript {
    let mut transcript = Transcript::new();
    transcript.write("check.sh", CHECK);
    transcript.write("save.sh", &format!("cd $1\n{script}\n"));
    transcript.hide_progress();
    transcript
}

#[test]
fn rewrite_in_place_shows_the_truncation() {
    if !has_fuse() {
        return;
    }
    let mut transcript =
        with_program("for piece in c o l o r = g r e e n; do printf $piece; done > settings");
    transcript
        .run("crash --seed 1 --setup 'sh save.sh {data}' --check 'sh check.sh {data}' -- sh save.sh {data}");
    transcript.assert_matches("crash-truncation");
}

#[test]
fn several_failures_get_one_list_of_fsyncs() {
    if !has_fuse() {
        return;
    }
    let mut transcript = with_program("echo color=green > draft; mv draft settings; echo saved");
    transcript.run("crash --seed 1 --check 'sh check.sh {data} {output}' -- sh save.sh {data}");
    transcript.run("crash --seed 1 --verbose --check 'sh check.sh {data} {output}' -- sh save.sh {data}");
    transcript.assert_matches("crash-missing-fsyncs");
}

#[test]
fn valid_says_what_was_tested_and_unknown_what_to_change() {
    if !has_fuse() {
        return;
    }
    let mut transcript =
        with_program("echo color=green > draft; sync draft; mv draft settings; sync .; echo saved");
    transcript.run("crash --seed 1 --check 'sh check.sh {data} {output}' -- sh save.sh {data}");
    transcript.run("crash --seed 1 --check 'sh check.sh {data} {output} | tail -1' -- sh save.sh {data}");
    transcript.run("crash --seed 1 --check 'sh check.sh {data} {output}' -- true");
    transcript.assert_matches("crash-valid-and-unknown");
}
