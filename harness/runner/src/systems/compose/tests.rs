//! Tests of the system files that are inferred or drafted from a Compose project.

use itertools::Itertools as _;
use system_file::{Description, Files};

use super::roles::Services;
use super::*;
use crate::containers::tests::{project, project_in};
use crate::systems::load;

fn described(project: Project, text: &str) -> (Description, Services) {
    let services = project.long_running().map(|service| (service.name.clone(), service.replicas)).collect();
    let context = load::context().with_services(services);
    let mut file = system_file::parse(text, &Files::Directory("/shop".into()), &context).unwrap();
    let services = Services::complete(&mut file, Arc::new(project)).unwrap();
    (file, services)
}

fn roles(file: &Description) -> String {
    file.roles.iter().map(|role| format!("{}: {}", role.name, role.services().join(" "))).sorted().join("; ")
}

#[test]
fn sentinel_cluster_needs_no_hints() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(
        directory.path().join("a.conf"),
        "# port 1\nport 7001\nrequirepass \"hush\"\nreplicaof b 6379\n",
    )
    .unwrap();
    let config = r"
        services:
          a: { image: 'redis:7', command: redis-server /conf/a.conf, volumes: ['.:/conf:ro'] }
          b: { image: 'example.org:5000/library/redis@sha256:00' }
          watcher: { image: redis, command: [sh, -c, 'echo x >s.conf && exec redis-server s.conf --sentinel'] }
          fill: { image: redis, command: redis-cli -h b ping }";
    let project = project_in(directory.path(), config).unwrap();
    let text = draft::for_database(&project, "compose.yaml").unwrap();
    assert!(text.contains("one-shot = [\"fill\"]") && !text.contains("hush"), "{text}");

    let (file, services) = described(project, &text);
    assert_eq!(roles(&file), "fill: fill; redis: a b; sentinel: watcher");
    assert_eq!(["a", "b", "watcher"].map(|name| services.port(name).unwrap()), [7001, 6379, 26379]);
    assert_eq!(file.login.unwrap().password.expose(), "hush");
}

#[test]
fn clients_follow_a_postgres_primary() {
    let project = project(
        "services: { a: { image: postgres }, b: { image: postgres, command: -c primary_conninfo=host=a } }",
    );
    let text = draft::for_database(&project, "compose.yaml").unwrap();
    assert!(described(project, &text).0.connect_to[0].follows_leader, "{text}");
}

#[test]
fn uncertain_projects_are_not_inferred() {
    for (services, expected) in [
        ("app: { build: /app }, db: { image: postgres }", "the service `app` is not a well-known database"),
        ("app: { build: /app, image: redis }, db: { image: postgres }", "the service `app`"),
        (
            "app: { build: /app, command: ./wait-for postgres app }, db: { image: postgres }",
            "the service `app`",
        ),
        ("app: { build: /app, command: [sh, -c, 'redis-server & python app.py'] }", "the service `app`"),
        (
            "app: { build: /app, command: [sh, -c, 'psql -f a.sql; python app.py'] }, db: { image: postgres }",
            "the service `app`",
        ),
        ("cache: { image: redis }, db: { image: postgres }", "it has several databases: redis, postgres"),
        (
            "a: { image: redis }, b: { image: redis, command: --replicaof a 6379 }, cache: { image: redis }",
            "nothing shows",
        ),
        ("app: { build: /app, command: [sh, -c, 'python app.py & exec redis-server'] }", "the service `app`"),
        ("proxy: { image: haproxy }", "it has no database"),
    ] {
        let project = project(&format!("services: {{ {services} }}"));
        let error = draft::for_database(&project, "compose.yaml").unwrap_err().to_string();
        assert!(error.starts_with(expected), "{services}: {error}");
    }
}

#[test]
fn draft_for_an_application_works_once_it_has_an_operation() {
    let project = project(
        r#"
        services:
          web1: { build: /web, ports: ["81:5000"], depends_on: { db: {} } }
          web2: { build: /web, ports: ["82:5000"], depends_on: { db: {} } }
          Worker: { build: /worker }
          db: { image: postgres, ports: ["5432"], environment: { POSTGRES_USER: ann, POSTGRES_PASSWORD: hush } }"#,
    );
    let text = draft::for_application(&project, "my stack.yaml");
    assert!(!text.contains("hush"), "{text}");

    let (file, _) = described(project, &text.replace("# [op.create]\n# request", "[op.create]\nrequest"));
    assert_eq!(roles(&file), "db: db; web: web1 web2; worker: Worker");
    assert_eq!(
        (file.default_client_role().name.as_str(), file.default_client_role().port),
        ("web", Some(5000))
    );
    let role = |name| file.roles.iter().find(|role| role.name == name).unwrap();
    assert!(!role("worker").listens);
    let login = role("db").login.clone().unwrap();
    assert_eq!((&*login.user, login.password.expose(), &*login.database), ("ann", "hush", "ann"));
}

#[test]
fn postgres_port_can_be_a_setting() {
    for command in ["postgres -c port=5433 -c fsync=on", "-c port=1 -c port=5433", "postgres -p 5433"] {
        let project = project(&format!("services: {{ db: {{ image: postgres, command: '{command}' }} }}"));
        assert_eq!(roles::inspect(&project)[0].port(), Some(5433), "{command}");
    }
}

#[test]
fn random_root_password_selects_the_application_user() {
    let project = project(
        r"
        services:
          db:
            image: mariadb
            environment: { MYSQL_RANDOM_ROOT_PASSWORD: '1', MYSQL_USER: ann, MYSQL_PASSWORD: hush, MYSQL_DATABASE: shop }",
    );
    let login = roles::inspect(&project)[0].login().unwrap();
    assert_eq!((&*login.user, login.password.expose(), &*login.database), ("ann", "hush", "shop"));
}
