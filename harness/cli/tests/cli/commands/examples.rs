//! Tests the manual's examples as `harness init` provides them to a user without a checkout.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use serde_json::Value;

use super::{assert_rejected, harness, words};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const PROGRAM: &str = env!("CARGO_BIN_EXE_harness");

/// Lists the files under a directory recursively, skipping Python's caches.
fn files_in(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let paths = paths.filter(|path| !path.ends_with("__pycache__") && !path.ends_with(".pytest_cache"));
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

#[test]
fn init_has_every_example_and_the_python_package() {
    let dir = tempfile::tempdir().unwrap();
    let list: Value = serde_json::from_slice(&harness(&["list", "--json"]).stdout).unwrap();
    let systems = runner::systems::catalog::entries().iter().map(runner::systems::catalog::Entry::name);
    let systems: Vec<&str> = systems.collect();
    let examples = list["examples"].as_array().unwrap().iter().map(|row| row["name"].as_str().unwrap());
    for name in examples.chain(systems) {
        // `init` never overwrites files, so this also catches an example that has the same name as a system.
        let copy = dir.path().join(name);
        assert!(harness(&["init", name, copy.to_str().unwrap()]).status.success(), "{name}");
    }

    let copied: BTreeSet<_> = files_in(dir.path()).iter().map(|path| fs::read(path).unwrap()).collect();
    for original in ["docs/examples", "harness/python/distributed_harness"] {
        for path in files_in(&Path::new(ROOT).join(original)) {
            assert!(
                copied.contains(&fs::read(&path).unwrap()),
                "no `harness init` copies {}",
                path.display()
            );
        }
    }
    assert_rejected(&["init", "map-modle"], &["did you mean", "map-model"]);
}

#[test]
fn commands_that_init_prints_reach_their_verdict() {
    let path = format!("{}:{}", Path::new(PROGRAM).parent().unwrap().display(), env::var("PATH").unwrap());
    for (name, verdict) in [("record", "valid"), ("histories", "invalid"), ("map-model", "invalid")] {
        let dir = tempfile::tempdir().unwrap();
        let shell = |script: &str| {
            let mut shell = Command::new("sh");
            shell.args(["-ec", script]).current_dir(&dir).env("PATH", &path).env_remove("CARGO");
            words(&shell.output().unwrap())
        };
        let printed = shell(&format!("harness init {name} 'my example'"));
        let (_, commands) = printed.split_once("try it:").unwrap();
        assert!(shell(commands).contains(&format!("verdict: {verdict}")), "{printed}");
    }
}

#[test]
fn catalog_clients_include_the_python_package() {
    for name in ["mongodb", "zookeeper", "nats", "rabbitmq", "redis-streams"] {
        let dir = tempfile::tempdir().unwrap();
        assert!(harness(&["init", name, dir.path().to_str().unwrap()]).status.success());
        // `-E` and `-S` hide installed packages, so the import must find the copy that `init` wrote.
        let mut python = Command::new("python3");
        python.args(["-E", "-S", "-c", "from distributed_harness import serve_client"]).current_dir(&dir);
        assert!(python.status().unwrap().success(), "{name}");
    }
}

#[test]
fn map_model_in_python_agrees_with_the_built_in_one() {
    let count = if env::var_os("HARNESS_NIGHT").is_some() { "1000" } else { "30" };
    let root = Path::new(ROOT);
    let mut python = Command::new("python3");
    python.arg(root.join("harness/cli/tests/cli/commands/map_model.py")).arg(PROGRAM);
    let output = python.arg(root.join("docs/examples/map-model.py")).arg(count).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
