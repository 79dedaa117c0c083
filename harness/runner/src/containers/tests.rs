//! Tests loading projects from the `config` output of Compose v1 and v2.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::net::UnixListener;
use std::path::Path;

use serde_json::json;
use system_file::ComposeSource;

use super::compose::Compose;
use super::copies::Copies;
use super::health::HealthTiming;
use super::*;

/// Reads the output of `compose config` for a project in this directory.
pub(crate) fn project_in(directory: &Path, config: &str) -> Result<Project, String> {
    let config = yaml::parse(config).unwrap();
    let source = ComposeSource::from_file(directory.join("compose.yaml"));
    Project::from_config(&config, &source, Compose::default(), Err).map_err(|error| error.to_string())
}

pub(crate) fn project(config: &str) -> Project {
    project_in(Path::new("/nonexistent/shop"), config).unwrap()
}

/// Prepares a project without an engine. Each image declares `/data` as a volume.
pub(crate) fn prepared(project: &Project) -> Result<Prepared, String> {
    let image = |name: &String| Image {
        name: name.clone(),
        id: format!("sha256:{name}"),
        entrypoint: Vec::new(),
        command: Vec::new(),
        health_check: HealthCheck::Inherited,
        health_timing: HealthTiming::default(),
        environment: Vec::new(),
        working_directory: String::new(),
        volumes: vec!["/data".to_owned()],
        layers: Vec::new(),
    };
    let images: BTreeMap<_, _> = project.services.keys().map(|name| (name.clone(), image(name))).collect();
    let copies = Copies::collect(&project.services, &images, &[]).map_err(|error| error.to_string())?;
    Ok(Prepared { engine: Engine::default(), images, copies })
}

#[test]
fn both_syntaxes_mean_the_same() {
    let short = project(
        r#"
        services:
          db: { image: db, scale: 2 }
          debug: { image: debug, profiles: [debug] }
          app:
            image: app
            command: serve --price '$$5 each'
            restart: on-failure:2
            links: ["db:store"]
            extra_hosts: { cdn: 10.1.1.1, machine: host-gateway }
            healthcheck: { test: test -e /up }
            ports: ["127.0.0.1:8080:80/tcp", "53:53/udp"]
            volumes: ["/srv/conf:/conf/:ro,z", "files:/files:rw", "/cache"]"#,
    );
    let long = project(
        r#"
        name: shop
        services:
          db: { image: db, deploy: { replicas: 2 } }
          app:
            image: app
            command: [serve, --price, $$5 each]
            deploy: { restart_policy: { condition: on-failure, max_attempts: 2 } }
            links: ["db:store"]
            extra_hosts: [cdn=10.1.1.1, machine=host-gateway]
            healthcheck: { test: [CMD-SHELL, test -e /up] }
            ports: [{ target: 80, published: "8080", protocol: tcp }, { target: 53, published: "53", protocol: udp }]
            volumes:
              - { type: bind, source: /srv/conf, target: /conf, read_only: true, bind: { selinux: z } }
              - { type: volume, source: files, target: /files }
              - { type: volume, target: /cache }"#,
    );
    assert_eq!(short.services["app"].mounts, long.services["app"].mounts);
    for project in [short, long] {
        assert_eq!(project.name, "shop");
        assert_eq!(project.services.keys().collect::<Vec<_>>(), ["app", "db"]);
        let app = &project.services["app"];
        let db = &project.services["db"];
        assert_eq!(app.words, ["serve", "--price", "$5 each"]);
        assert_eq!(app.ports, [(80, Some(8080))]);
        assert_eq!(app.extra_hosts, ["cdn:10.1.1.1"]);
        assert_eq!(app.depends_on["db"], Condition::Started);
        assert_eq!(
            app.health_check,
            HealthCheck::Command(["/bin/sh", "-c", "test -e /up"].map(str::to_owned).into())
        );
        assert_eq!(
            [(false, 1), (false, 2), (true, 0)].map(|(ok, count)| app.restarts_after(ok, count)),
            [true, false, false]
        );
        assert_eq!((db.replicas, db.aliases.len()), (2, 0));
        assert_eq!(app.links, [("db".to_owned(), "store".to_owned())]);
    }
    assert_eq!(yaml::write(&json!({ "price": ["$5"] })), r#"{"price":["$$5"]}"#);
}

#[test]
fn keys_that_reach_outside_are_rejected_by_name() {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir_all(directory.path().join("run/db")).unwrap();
    let _socket = UnixListener::bind(directory.path().join("run/db/server")).unwrap();
    for (key, expected) in [
        ("future_key: 1", "`future_key` is not supported"),
        ("pid: host", "`pid` is not supported"),
        ("network_mode: host", "`network_mode: host` is not supported"),
        ("devices: [/dev/sda]", "`devices` is not supported"),
        ("volumes_from: ['container:db']", "`volumes_from` is not supported"),
        ("build: { context: /app, privileged: true }", "`build.privileged` is not supported"),
        (
            "deploy: { resources: { reservations: { devices: [gpu] } } }",
            "`deploy.resources.reservations.devices`",
        ),
        (
            "volumes: ['/missing/docker.sock:/s:ro']",
            "`volumes` mounts /missing/docker.sock, which is a socket",
        ),
        ("volumes: ['./run/db/server:/s']", "which is a socket"),
        ("volumes: ['./run:/s:ro']", "which is a directory with a socket"),
        ("volumes: ['/:/host:ro']", "which is a system directory"),
        ("volumes: ['/proc/1/root:/host:ro']", "which is a system directory"),
        ("secrets: [outside]", "`secrets` has the external entry `outside`"),
    ] {
        let config = format!("services: {{ app: {{ image: app, {key} }} }}");
        let error = project_in(directory.path(), &config).unwrap_err();
        assert!(error.starts_with("service `app`: ") && error.contains(expected), "{error}");

        // If unsupported keys only cause warnings, as in `harness init`, the service must still be loaded.
        let source = ComposeSource::from_file(directory.path().join("compose.yaml"));
        let config = yaml::parse(&config).unwrap();
        let project = Project::from_config(&config, &source, Compose::default(), |_| Ok(())).unwrap();
        assert!(project.services.contains_key("app"), "{key}");
    }
}

#[test]
fn privileges_are_dropped_with_a_warning() {
    let project =
        project("services: { app: { image: app, privileged: true, cap_add: [SYS_TIME, CAP_IPC_LOCK] } }");
    let kept = &project.services["app"].kept;
    assert_eq!((kept.get("privileged"), &kept["cap_add"]), (None, &json!(["CAP_IPC_LOCK"])));
    assert_eq!(project.warnings, ["the service app runs without `privileged`, `cap_add: SYS_TIME`"]);
}

#[test]
fn passwords_are_secrets_unless_they_are_public_anyway() {
    let project = project(
        r"
        services:
          db:
            image: db
            command: [db, --requirepass, hush1, --port, '5432']
            environment: { DB_USER: shop, DB_PASSWORD: shop, ROOT_PASSWORD: hush-two, TOKEN_TTL: '3600', KEY: /etc/tls.pem }
          app:
            image: app
            environment: { DATABASE: 'postgres://ann:hush-three@db/shop', ADMIN_PASSWORD: password, DSN: 'host=db password=hush-number-4' }",
    );
    assert_eq!(project.secrets(), ["hush-number-4", "hush-three", "hush-two", "hush1"]);
}

#[test]
fn environment_files_and_data_directories_are_private() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().canonicalize().unwrap();
    fs::create_dir(root.join("state")).unwrap();
    fs::write(root.join("state/db.conf"), "").unwrap();
    let written = "{ x-base: { env_file: envs/web }, services: { db: { env_file: [one, { path: two }] } } }";
    fs::write(root.join("compose.yaml"), written).unwrap();
    let config = "services: { db: { image: db, command: [db, /data/db.conf], volumes: ['./state:/data'] } }";
    let project = project_in(&root, config).unwrap();
    project.prepared.set(prepared(&project).unwrap()).unwrap();

    let private = ["envs/web", "one", "two", ".env", "state"].map(|name| (root.join(name), true));
    let public = ["compose.yaml", "state/db.conf"].map(|name| (root.join(name), false));
    assert_eq!(BTreeMap::from_iter(project.paths()), private.into_iter().chain(public).collect());
}

#[test]
fn missing_read_only_source_is_not_created() {
    let error =
        prepared(&project("services: { app: { image: app, volumes: ['./conf:/conf:ro'] } }")).unwrap_err();
    assert!(error.contains("/nonexistent/shop/conf does not exist"), "{error}");
    assert!(error.contains(r#"`mounts."app:/conf" = "empty"`"#), "{error}");
}

fn archived(project: &Project) -> Vec<tar::Header> {
    let bytes = prepared(project).unwrap().copies.archive;
    let mut archive = tar::Archive::new(bytes.as_slice());
    archive.entries().unwrap().map(|entry| entry.unwrap().header().clone()).collect()
}

#[test]
fn data_is_left_out_unless_the_system_file_asks_for_it() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    fs::create_dir_all(root.join("db/state")).unwrap();
    fs::write(root.join("db/state/dump.rdb"), "").unwrap();
    fs::write(root.join("db/redis.conf"), "dir /data/state").unwrap();
    let load = |program: &str, choice: Option<(&str, bool)>| {
        let config = json!({ "services": { "db": { "command": [program, "/data/redis.conf"], "volumes": ["./db:/data"] } } });
        let mut source = ComposeSource::from_file(root.join("compose.yaml"));
        source.mounts.extend(choice.map(|(key, is_copied)| (key.to_owned(), is_copied)));
        Project::from_config(&config, &source, Compose::default(), Err)
    };
    for (program, choice, expected, guesses) in [
        ("redis-server", None, [true, true, false], 0),
        ("redis-server", Some(("db:/data", true)), [true, true, true], 0),
        ("app", None, [true, false, false], 1),
        ("app", Some(("db:/data", false)), [false, false, false], 0),
    ] {
        let project = load(program, choice).unwrap();
        let headers = archived(&project);
        let has = |name: &str| headers.iter().any(|header| header.path().unwrap().ends_with(name));
        assert_eq!(["redis.conf", "state", "dump.rdb"].map(has), expected, "{program} {choice:?}");
        assert_eq!(prepared(&project).unwrap().copies.guesses.len(), guesses);
    }
    assert!(matches!(load("app", Some(("db:/typo", true))), Err(ContainerError::UnknownMount { .. })));
}

#[test]
fn each_use_of_a_config_has_its_own_mode_and_owner() {
    let headers = archived(&project(
        "
        services:
          app: { configs: [a, { source: a, target: /b, mode: '0755', uid: '7' }, { source: a, target: /c, mode: 288, gid: '8' }] }
        configs: { a: { content: text } }",
    ));
    let access =
        |header: &tar::Header| (header.mode().unwrap(), header.uid().unwrap(), header.gid().unwrap());
    assert_eq!(headers.iter().map(access).collect::<Vec<_>>(), [(0o444, 0, 0), (0o755, 7, 0), (0o440, 0, 8)]);
}

#[test]
fn rejected_dependency_can_be_left_out() {
    let project =
        project("services: { app: { links: [agent] }, agent: { pid: host, deploy: { replicas: 0 } } }");
    assert_eq!(project.services.keys().collect::<Vec<_>>(), ["app"]);
    assert!(project.services["app"].depends_on.is_empty());
}

#[test]
fn strings_that_look_like_numbers_are_unchanged() {
    let parsed =
        yaml::parse("{ a: 08150815, b: 1234e56, c: 0x1f, d: &n 0.5, e: *n, f: '7', g: null }").unwrap();
    assert_eq!(
        parsed,
        json!({ "a": "08150815", "b": "1234e56", "c": "0x1f", "d": 0.5, "e": 0.5, "f": "7", "g": null })
    );
}

#[test]
fn error_about_a_dollar_sign_omits_the_value() {
    for stderr in [
        "invalid interpolation format for services.db.environment.PASSWORD.\nEscape it.\nhush${",
        "Invalid interpolation format for \"environment\" option in service \"db\": \"hush$(\"",
    ] {
        let error = compose::interpolation_error(stderr).unwrap();
        assert!(error.contains("db") && !error.contains("hush"), "{error}");
    }
}
