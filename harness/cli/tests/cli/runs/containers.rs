//! End-to-end tests with a Docker Compose file as the system under test.
//!
//! The tests that start containers only run if `HARNESS_CONTAINERS` is set. They import their image from this
//! machine's programs, so they need no registry.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use serde_json::Value;
use tempfile::TempDir;

use super::machine::has_containers;
use super::{command, record, survives, test_dir};

mod comparison;
mod databases;
mod fixture;

const SECRET: &str = "hush-9f31c2";

/// Runs a shell script that must succeed, and returns its output.
fn shell(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// An imported image. Dropping it removes the image, and the volume of the same name.
pub(super) struct TestImage(pub(super) String);

impl TestImage {
    /// Imports an image with etcd and a shell.
    pub(super) fn import() -> Option<TestImage> {
        if !has_containers() {
            return None;
        }
        let name = format!("harness-test-{:x}", rand::random::<u64>());
        shell(&format!(
            r#"programs="/bin/sh $(for name in etcd etcdctl getent rm; do command -v $name; done)"
            libraries=$(ldd $programs 2>/dev/null | grep -o '/[^ ]* (0x' | cut -d' ' -f1 | sort -u)
            tar --create --dereference --hard-dereference $programs $libraries | docker import - {name}"#
        ));
        Some(TestImage(name))
    }
}

impl Drop for TestImage {
    fn drop(&mut self) {
        let script = format!("docker volume rm {0}; docker image rm {0}", self.0);
        let _ = Command::new("sh").args(["-c", &script]).output();
    }
}

/// Returns the containers, volumes and images of the run with this label.
fn leftovers(label: &str) -> String {
    shell(&format!(
        "for list in 'ps -a' 'volume ls' 'images -a'; do docker $list -q -f label=harness.run={label}; done"
    ))
}

fn label_of(node: &Value) -> &str {
    node["container"]["label"].as_str().unwrap()
}

fn etcd_service(image: &str, name: &str, members: &str) -> String {
    format!(
        "
  {name}:
    image: {image}
    init: true
    command: >-
      etcd --name {name} --data-dir /data --heartbeat-interval 50 --election-timeout 500 --initial-cluster {members}
      --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://{name}:2380
      --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://{name}:2379"
    )
}

/// Returns a schedule step that injects `fault` once the cluster serves, and heals it after a failover. It
/// avoids fixed times, because the container engine can be very slow on a busy machine.
fn step_until_failover(fault: &str) -> String {
    let target = if fault == "partition" { "shape = 'isolate-leader'" } else { "nodes = 'leader'" };
    format!(
        "[[step]]\nwhen = 'serving'\ndelay = '500ms'\nfault = '{fault}'\n{target}\n\
         lasting = '30s'\nheal-when = 'failover'\nlinger = '500ms'\n"
    )
}

#[test]
fn etcd_survives_faults_and_the_users_data_is_untouched() {
    let Some(image) = TestImage::import() else { return };
    let name = &image.0;
    let members = "a=http://a:2380,b=http://b:2380,c=http://c:2380";
    let waits = "\n    depends_on: { wipe: { condition: service_completed_successfully } }";
    let services = ["a", "b", "c"].map(|node| etcd_service(name, node, members) + waits).concat();
    let compose = format!(
        "services:{services}
    healthcheck: {{ test: [CMD, etcdctl, version], interval: 500ms }}
  wipe:
    image: {name}
    command: [sh, -ec, 'echo password $$PASSWORD; test ! -e /live/file; rm /files/file; echo changed >/single']
    environment: {{ PASSWORD: '${{PASSWORD}}' }}
    volumes: ['live:/live', './files:/files', './single:/single']
volumes:
  live: {{ external: true, name: {name} }}"
    );
    let directory =
        test_dir(&[("compose.yaml", &compose), (".env", &format!("PASSWORD={SECRET}")), ("single", "kept")]);
    fs::create_dir(directory.path().join("files")).unwrap();
    fs::write(directory.path().join("files/file"), "kept").unwrap();
    let in_volume =
        |script| shell(&format!("docker run --rm --network none -v {name}:/live {name} sh -c '{script}'"));
    in_volume("echo kept >/live/file");

    let faults = ["partition", "kill", "pause", "restart"];
    fs::write(directory.path().join("schedule.toml"), faults.map(step_until_failover).concat()).unwrap();
    survives(
        &directory,
        "--system compose.yaml --schedule schedule.toml --rate 100 --time-limit 300",
        &faults,
    );

    assert_eq!(in_volume("read line </live/file; echo $line"), "kept");
    for file in ["files/file", "single"] {
        assert_eq!(fs::read_to_string(directory.path().join(file)).unwrap(), "kept");
    }
    let output = fs::read_to_string(directory.path().join("latest/one-shot/wipe/stdout")).unwrap();
    assert!(output.starts_with("password secret-"), "{output}");
    assert_eq!(shell(&format!("grep -rl {SECRET} '{}/latest/' || true", directory.path().display())), "");
    assert_eq!(leftovers(label_of(&record(&directory, "run.json")["nodes"]["n1"])), "");
}

#[test]
fn containers_are_removed_after_sigkill_during_a_pause() {
    let Some(image) = TestImage::import() else { return };
    let service = etcd_service(&image.0, "a", "a=http://a:2380");
    let directory = test_dir(&[
        (
            "compose.yaml",
            &format!("services:{service}\n    volumes: ['data:/data']\nvolumes: {{ data: {{}} }}"),
        ),
        ("schedule.toml", "[[step]]\nat = '0s'\nlasting = '10m'\nfault = 'pause'\nnodes = 'all'\n"),
    ]);
    let mut harness = command(directory.path(), "--system compose.yaml --schedule schedule.toml");
    let mut harness = harness.stdout(Stdio::null()).spawn().unwrap();

    let deadline = Instant::now() + Duration::from_mins(3);
    let wait_until = |condition: &dyn Fn() -> bool| {
        while !condition() && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(200));
        }
        condition()
    };
    let was_paused =
        wait_until(&|| !shell(&format!("docker ps -q -f status=paused -f ancestor={}", image.0)).is_empty());
    harness.kill().unwrap();
    harness.wait().unwrap();
    assert!(was_paused);

    assert!(wait_until(&|| !directory.path().join("latest/cleanup.json").exists()));
    assert_eq!(leftovers(label_of(&record(&directory, "run.json")["nodes"]["n1"])), "");
}

#[test]
fn service_on_an_outdated_base_image_is_rejected() {
    let Some(TestImage(name)) = &TestImage::import() else { return };
    // The image that has the base's name lacks the layer that the base's Dockerfile adds.
    let compose = format!(
        "services:
  base: {{ image: {name}, build: {{ context: ., dockerfile: base }} }}
  app: {{ build: {{ context: ., dockerfile: app }} }}"
    );
    let dockerfile = format!("FROM {name}\nLABEL test={name}\n");
    let directory = test_dir(&[
        ("compose.yaml", &compose),
        ("base", &format!("{dockerfile}COPY compose.yaml /\n")),
        ("app", &dockerfile),
        ("system.toml", "protocol = 'etcd'\ncompose = 'compose.yaml'\nconnect-to = 'app'\n"),
    ]);
    let output = command(directory.path(), "--system system.toml").output().unwrap();
    shell(&format!("docker images -q -f label=test={name} | xargs -r docker image rm"));
    let error = error_of(&output);
    assert!(error.contains("`app` is built on the image of `base`, which is out of date"), "{error}");
}

#[test]
fn failed_startup_names_the_service_and_the_unreachable_host() {
    let Some(image) = TestImage::import() else { return };
    let compose = format!(
        "services:{}
    depends_on: {{ fetch: {{ condition: service_completed_successfully }} }}
  fetch:
    image: {}
    command: [sh, -c, 'getent ahostsv4 downloads.example || {{ echo offline; exit 3; }}']",
        etcd_service(&image.0, "a", "a=http://a:2380"),
        image.0
    );
    let directory = test_dir(&[("compose.yaml", &compose)]);
    let error = error_of(&command(directory.path(), "--system compose.yaml").output().unwrap());
    assert!(
        error.contains("the one-shot service fetch failed (exit 3)") && error.contains("offline"),
        "{error}"
    );
    assert!(error.contains("did not resolve: downloads.example"), "{error}");
    assert_eq!(shell(&format!("docker ps -aq -f ancestor={}", image.0)), "");
}

/// Returns the message of a command that has rejected its input.
fn error_of(output: &Output) -> String {
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(254), "{error}");
    error
}

/// Runs the harness without a container engine, and with a fake `docker-compose` that only prints the Compose
/// file.
fn without_engine(directory: &TempDir, arguments: &str) -> Output {
    let compose = directory.path().join("docker-compose");
    if !compose.exists() {
        // Let a shell write the script. If this process wrote it, another test's child could inherit the open
        // file, and executing the script would fail with `ETXTBSY`.
        shell(&format!("printf '#!/bin/sh\\nexec /bin/cat \"$2\"\\n' >'{}'", compose.display()));
        fs::set_permissions(&compose, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(arguments.split(' ')).current_dir(directory.path()).env("PATH", directory.path());
    harness
        .env("DOCKER_HOST", format!("unix://{}", Path::new("/nonexistent/engine.sock").display()))
        .output()
        .unwrap()
}

#[test]
fn what_containers_cannot_do_is_explained() {
    let directory = test_dir(&[("db.yml", "services: { db: { image: postgres } }")]);
    for (flags, expected) in [
        ("--nemesis kill", "cannot reach a container engine at /nonexistent/engine.sock"),
        ("--nemesis power", "fault `power` is not supported: the container engine mounts the volumes"),
        ("--nemesis clock", "fault `clock` is not supported: containers share the machine's clock"),
        ("--virtual-time", "--virtual-time is not supported with containers"),
        ("--set fsync=off", "--set is not supported with containers"),
        ("--nodes 3", "the Compose file sets the number of replicas"),
    ] {
        let error = error_of(&without_engine(&directory, &format!("run --system db.yml {flags}")));
        assert!(error.contains(expected), "{flags}: {error}");
    }
}

#[test]
fn application_gets_a_draft_instead_of_a_verdict() {
    let compose = "services: { db: { image: postgres }, shop: { image: shop, ports: ['80:8000'] } }";
    let directory = test_dir(&[("compose.yaml", compose)]);
    let error = error_of(&without_engine(&directory, "run --system compose.yaml"));
    assert!(
        error.contains("`shop` is not a well-known database") && error.contains("init compose.yaml"),
        "{error}"
    );

    // An unsupported key doesn't prevent the draft.
    fs::write(directory.path().join("compose.yaml"), compose.replace("postgres", "postgres, pid: host"))
        .unwrap();
    let init = without_engine(&directory, "init compose.yaml");
    let stderr = String::from_utf8_lossy(&init.stderr);
    assert!(init.status.success() && stderr.contains("warning: service `db`: `pid`"), "{stderr}");
    let path = directory.path().join("system.toml");
    let draft: toml::Table = fs::read_to_string(&path).unwrap().parse().unwrap();
    assert_eq!(
        (draft["compose"].as_str(), draft["connect-to"].as_str()),
        (Some("compose.yaml"), Some("shop"))
    );

    fs::write(&path, "edited").unwrap();
    assert!(
        error_of(&without_engine(&directory, "init compose.yaml")).contains("system.toml already exists")
    );
    assert_eq!(fs::read_to_string(&path).unwrap(), "edited");
}

#[test]
#[ignore = "night: a long run in containers"]
fn pause_during_a_health_check_does_not_hang_the_engine() {
    let Some(image) = TestImage::import() else { return };
    let service = etcd_service(&image.0, "a", "a=http://a:2380");
    // With this interval, a health check is starting during most pauses.
    let health_check = "healthcheck: { test: [CMD, sh, -c, ':'], interval: 1ms }";
    let directory = test_dir(&[("compose.yaml", &format!("services:{service}\n    {health_check}"))]);

    let flags = "--system compose.yaml --nemesis pause --interval 1,0.2 --time-limit 40";
    survives(&directory, flags, &["pause"]);
}
