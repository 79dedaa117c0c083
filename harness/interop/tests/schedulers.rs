//! The packages with pip, and the examples for Slurm and Kubernetes.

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
    if !are_there(&["python3", "strip"]) {
        return;
    }
    let (folder, scripts) = (tempfile::tempdir().unwrap(), Path::new(ROOT).join(".ci"));
    let (folder, program) = (folder.path(), folder.path().join("harness"));
    output(Command::new("strip").arg(ours("HARNESS", "harness")).arg("-o").arg(&program));
    output(Command::new(scripts.join("package")).arg("--program").arg(program).arg("--out").arg(folder));
    let printed =
        output(Command::new(scripts.join("try-packages")).arg(folder).args(["--time-limit=8", "--rate=100"]));
    assert!(printed.contains("environment/bin/harness)") && printed.contains("verdict: valid"), "{printed}");
}

#[test]
fn pods_of_the_manifest_cover_all_seeds() {
    run_python(
        "kubernetes-validate",
        "kubernetes_job.py",
        &[ours("HARNESS", "harness").display().to_string()],
    );
}

/// Slurm listens on all addresses, and its daemons must end with the test. So it gets namespaces of its own.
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
        let folder = tempfile::tempdir().unwrap();
        let script = Path::new(ROOT).join("harness/interop/tests/slurm_array.py");
        print!(
            "{}",
            output(
                isolated().arg("python3").arg(script).arg(ours("HARNESS", "harness")).current_dir(&folder)
            )
        );
    }
}
