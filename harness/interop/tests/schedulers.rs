//! Tests the release packages, their installation with pip, and the Slurm and Kubernetes examples.

use std::fs;
use std::path::Path;
use std::process::Command;

use interop::{are_there, ours, run_python};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// The output of a command that must succeed.
fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{command:?}: {printed}");
    printed
}

#[test]
fn installed_wheel_reaches_a_verdict() {
    if !are_there(&["python3", "strip", "dpkg-query"]) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let scripts = Path::new(ROOT).join(".ci");
    let (directory, program) = (directory.path(), directory.path().join("harness"));
    output(Command::new("strip").arg(ours("HARNESS", "harness")).arg("-o").arg(&program));
    output(Command::new(scripts.join("package")).arg("--program").arg(program).arg("--out").arg(directory));
    let printed = output(Command::new(scripts.join("try-packages")).arg(directory).args([
        "--time-limit=8",
        "--rate=100",
        "--verbose",
    ]));
    assert!(printed.contains("environment/bin/harness)") && printed.contains("verdict: valid"), "{printed}");
    match printed.lines().find(|line| line.starts_with("skipped: ")) {
        Some(skipped) => println!("{skipped}"),
        None => assert!(printed.contains("event-store looks up n1.localhost: "), "{printed}"),
    }
}

/// Returns a command that packages a placeholder binary with the license notices of the workspace in `root`.
fn package(root: &Path, out: &Path) -> Command {
    let mut command = Command::new(root.join(".ci/package"));
    // Use `unshare` as the placeholder. Any program whose version output ends with the version number would
    // do.
    command.args(["--program", "/usr/bin/unshare", "--out"]).arg(out);
    command
}

#[test]
fn packages_carry_the_notices_of_linked_code() {
    if !are_there(&["python3", "dpkg-query"]) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    output(&mut package(Path::new(ROOT), directory));
    let unpack =
        "tar xf *.tar.gz --strip-components=1 && python3 -m zipfile -e *.whl . && mv *.dist-info wheel";
    output(Command::new("sh").args(["-c", unpack]).current_dir(directory));
    let read = |path: &str| fs::read_to_string(directory.join(path)).unwrap();

    // The tarball and the wheel must have identical license files, and the wheel's metadata must declare
    // them.
    let metadata = read("wheel/METADATA");
    for file in ["LICENSE-APACHE", "LICENSE-MIT", "THIRD-PARTY-NOTICES.txt", "THIRD-PARTY-NOTICES-RUST.html"]
    {
        assert!(read(file) == read(&format!("wheel/licenses/{file}")), "{file} differs");
        assert!(metadata.contains(&format!("\nLicense-File: {file}\n")), "{file} is not declared");
    }

    // The SPDX expression must include the licenses of glibc, matchit, prost, tokio, ICU and foldhash, none
    // of which offers an alternative license.
    let expression = metadata.lines().find_map(|line| line.strip_prefix("License-Expression: ")).unwrap();
    for license in ["LGPL-2.1-or-later", "BSD-3-Clause", "Apache-2.0", "MIT", "Unicode-3.0", "Zlib"] {
        assert!(expression.split(" AND ").any(|term| term == license), "no {license} in {expression}");
    }

    // The notices must include the license of all linked code, and must omit macros, build tools and test
    // libraries.
    let notices = read("THIRD-PARTY-NOTICES.txt");
    for (component, text) in [
        ("The GNU C Library", "GNU LESSER GENERAL PUBLIC LICENSE"),
        ("The GCC runtime library", "GCC RUNTIME LIBRARY EXCEPTION"),
        ("The Rust standard library ", "LLVM Exceptions"),
        ("Lua 5.1.", "Lua.org, PUC-Rio"),
        ("tokio ", "Tokio Contributors"),
        ("matchit ", "Julien Schmidt"),
    ] {
        assert!(notices.contains(&format!("\n== {component}")), "{component} is not listed");
        assert!(notices.contains(text), "the text of {component} is missing");
    }
    for name in ["serde_derive", "syn", "cc", "proptest", "windows-sys"] {
        assert!(!notices.contains(&format!("\n== {name} ")), "{name} is listed");
    }
}

#[test]
fn crate_without_known_license_stops_packaging() {
    if !are_there(&["python3", "dpkg-query"]) {
        return;
    }
    for (fields, reason) in [
        ("", "declares no licence"),
        ("license = 'MIT AND AGPL-3.0-only'", "has an unknown licence: AGPL-3.0-only"),
        ("license = 'MIT OR'", "has the licence 'MIT OR', which is not valid SPDX"),
        ("license = 'Zlib'", "has no licence file"),
        ("license = 'MIT'\nlinks = 'z'\nbuild = 'lib.rs'", "links the native library z"),
    ] {
        // Create a project that depends on one third-party crate.
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        let write_crate = |directory: &Path, name: &str, rest: &str| {
            let manifest =
                format!("lib.path = 'lib.rs'\n[package]\nname = '{name}'\nversion = '1.0.0'\n{rest}");
            fs::create_dir_all(directory).unwrap();
            fs::write(directory.join("Cargo.toml"), manifest).unwrap();
            fs::write(directory.join("lib.rs"), "").unwrap();
        };
        write_crate(root, "harness", "license = 'MIT'\n[dependencies]\nforeign.path = 'foreign'");
        write_crate(&root.join("foreign"), "foreign", fields);
        output(Command::new("cargo").args(["generate-lockfile", "--offline"]).current_dir(root));
        output(Command::new("cp").arg("-r").arg(Path::new(ROOT).join(".ci")).arg(root));

        let rejected = package(root, &root.join("out")).output().unwrap();
        let error = String::from_utf8_lossy(&rejected.stderr);
        assert!(error.contains(&format!("no packages: the crate foreign 1.0.0 {reason}")), "{error}");
        assert!(!rejected.status.success() && !root.join("out").exists());
    }
}

#[test]
fn pods_of_the_manifest_cover_all_seeds() {
    run_python(
        "kubernetes-validate",
        "kubernetes_job.py",
        &[ours("HARNESS", "harness").display().to_string()],
    );
}

/// Slurm runs in its own namespaces, because it listens on all addresses and its daemons must exit with the
/// test.
#[test]
fn slurm_requeues_a_killed_part() {
    let isolated = || {
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "--uts", "--pid", "--kill-child", "--mount-proc"]);
        unshare
    };
    if !isolated().arg("true").output().is_ok_and(|tried| tried.status.success()) {
        return println!("skipped: Slurm needs root, and namespaces");
    }
    if are_there(&["slurmctld", "slurmd", "sbatch", "munged", "ip", "python3"]) {
        let directory = tempfile::tempdir().unwrap();
        let script = Path::new(ROOT).join("harness/interop/tests/slurm_array.py");
        print!(
            "{}",
            output(
                isolated().arg("python3").arg(script).arg(ours("HARNESS", "harness")).current_dir(&directory)
            )
        );
    }
}
