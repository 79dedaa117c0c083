//! Checks for test prerequisites. A test with a missing prerequisite is skipped with a message, which CI
//! counts as a failure.
#![expect(clippy::print_stdout, reason = "a test that is skipped says why")]

use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::{env, fs};

/// `PATH` with the Python interpreter's directory first. This avoids running a wrapper such as pyenv's at
/// every node start.
pub(crate) static PYTHON_PATH: LazyLock<String> = LazyLock::new(|| {
    let script = "import os, sys; print(os.path.dirname(sys.executable))";
    let usual = env::var("PATH").unwrap();
    let Ok(output) = Command::new("python3").args(["-c", script]).output() else { return usual };
    format!("{}:{usual}", String::from_utf8(output.stdout).unwrap().trim())
});

/// True if the machine allows a private network. This asks `unshare`, so that a harness bug can't cause tests
/// to be skipped.
pub(super) fn has_namespaces() -> bool {
    let tried = Command::new("unshare")
        .args("--map-root-user --net --pid --fork --mount-proc true".split(' '))
        .status();
    let has = tried.is_ok_and(|status| status.success());
    if !has {
        println!("skipped: this machine allows no user namespaces");
    }
    has
}

/// Whether this user can mount a FUSE file system.
pub(crate) fn has_fuse() -> bool {
    let opens =
        Command::new("unshare").args(["--map-root-user", "--mount", "sh", "-c", ": <>/dev/fuse"]).output();
    let has = opens.is_ok_and(|output| output.status.success());
    if !has {
        println!("skipped: the test needs user namespaces and access to /dev/fuse");
    }
    has
}

/// Whether a program is installed. If not, the test is skipped with a message.
pub(crate) fn is_installed(program: &str) -> bool {
    let directories = env::var_os("PATH").unwrap_or_default();
    let installed = env::split_paths(&directories).any(|dir| dir.join(program).is_file());
    if !installed {
        println!("skipped: {program} is not installed");
    }
    installed
}

/// Whether Python has the PostgreSQL driver that `.ci/nightly` installs.
pub(super) fn has_psycopg() -> bool {
    let imported = Command::new("python3").args(["-c", "import psycopg"]).output();
    let has = imported.is_ok_and(|output| output.status.success());
    if !has {
        println!("skipped: psycopg is not installed");
    }
    has
}

/// True if Debian's PostgreSQL server is installed. Looks for `initdb`, because the client package creates
/// the directory too.
pub(super) fn has_postgres() -> bool {
    let mut versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let has = versions.any(|version| version.path().join("bin/initdb").exists());
    if !has {
        println!("skipped: the test needs PostgreSQL from Debian");
    }
    has
}

/// True if the user has enabled the tests that need Docker. CI passes without them, so they don't count as
/// skipped.
pub(crate) fn has_containers() -> bool {
    let is_enabled = env::var_os("HARNESS_CONTAINERS").is_some();
    if !is_enabled {
        println!("containers were not tested; set HARNESS_CONTAINERS=1 to test them");
    }
    is_enabled
}

/// True if the container engine has this image, or can pull it. Only an unreachable registry skips the test.
pub(super) fn has_image(name: &str) -> bool {
    let succeeds = |verb, image| {
        let output = Command::new("docker").args(["image", verb, image]).stderr(Stdio::inherit()).output();
        output.is_ok_and(|output| output.status.success())
    };
    if succeeds("inspect", name) || succeeds("pull", name) {
        return true;
    }
    assert!(
        !succeeds("pull", "hello-world"),
        "the registry works, but {name} can't be pulled; check its tag"
    );
    println!("skipped: {name} can't be pulled, because its registry is unreachable");
    false
}
