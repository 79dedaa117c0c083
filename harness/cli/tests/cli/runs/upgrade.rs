//! The fault `upgrade`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use super::{folder, run};

const SYSTEM: &str = r#"
protocol = "redis"
nodes = 1
start = ["redis-server", "--bind", "{host}", "--port", "{port}", "--dir", "{data}", "--appendonly", "yes"]
defaults = { workload = "set", rate = 100 }
"#;

#[test]
fn new_program_must_keep_the_data_of_the_old_one() {
    if !super::is_installed("redis-server") {
        return;
    }
    let folder = folder(&[
        ("system.toml", SYSTEM),
        ("good", "#!/bin/sh\nexec redis-server \"$@\"\n"),
        ("bad", "#!/bin/sh\nexec redis-server \"$@\" --appendonly no --dbfilename other.rdb\n"),
        (
            "schedule.toml",
            "[[step]]\nafter = 50\nlasting = \"100ms\"\nfault = \"restart\"\nnodes = \"all\"\n",
        ),
    ]);
    let upgrade = |program: &str, flags: &str| {
        fs::set_permissions(folder.path().join(program), fs::Permissions::from_mode(0o755)).unwrap();
        run(&folder, &format!("--system system.toml --upgrade-to ./{program} {flags}"))
    };

    let good = upgrade("good", "--interval 1,1 --time-limit 6");
    good.assert_correct();
    assert!(good.report["notes"].to_string().contains("n1 was upgraded from "), "{good}");
    assert!(good.report["commands"]["same_faults"].to_string().contains("/good"), "{good}");

    upgrade("bad", "--schedule schedule.toml --time-limit 8").assert_verdict("invalid");
    let short = upgrade("good", "--time-limit 1");
    assert!(short.reason().contains("ended before the upgrade of n1"), "{short}");
}

#[test]
fn upgrade_needs_its_program() {
    for (flags, words) in
        [("--nemesis upgrade", "needs --upgrade-to"), ("--upgrade-to ./nothing", "--upgrade-to ./nothing")]
    {
        let run = run(&folder(&[]), flags);
        assert!(run.code == Some(254) && run.stderr.contains(words), "{run}");
    }
}
