//! Tests of the role, protocol and port that a draft proposes.

use super::for_application;
use crate::containers::tests::project;

fn draft(services: &str) -> String {
    for_application(&project(&format!("services: {{ {services} }}")), "compose.yaml")
}

fn choice(draft: &str) -> String {
    let file: toml::Table = draft.parse().unwrap();
    let role = file["connect-to"].as_str().unwrap();
    let table = &file["role"][role.trim_end_matches(".leader")];
    let port = table.get("port").map_or_default(|port| format!(":{port}"));
    format!("{}://{role}{port}", file["protocol"].as_str().unwrap())
}

#[test]
fn clear_evidence_decides() {
    for (services, expected) in [
        (
            "shop: { image: shop, ports: ['22:22', '81:3000'] }, db: { image: postgres }, \
             admin: { image: shop-ui, ports: ['80:80'] }, mail: { image: mailhog, ports: ['8025:8025'] }",
            "http://shop:3000",
        ),
        ("app: { build: /app }, edge: { image: nginx, ports: ['80:80'] }", "http://edge:80"),
        (
            "db1: { image: patroni }, db2: { image: patroni }, dcs: { image: patroni, command: etcd }, \
             haproxy: { image: patroni, ports: ['5000:5000'] }",
            "postgres://db.leader:5432",
        ),
        ("kv1: { build: /kv, ports: ['2379'] }, kv2: { build: /kv, ports: ['2379'] }", "etcd://kv:2379"),
        (
            "db1: { image: cockroach, command: start }, db2: { image: cockroach, command: start }, \
             lb: { build: /lb, ports: ['8080:8080', '26257:26257'] }",
            "postgres://db",
        ),
        ("replica: { image: mysql, ports: ['3307:3306'] }, source: { image: mysql }", "mysql://source"),
    ] {
        let text = draft(services);
        assert_eq!(choice(&text), expected, "{text}");
        assert!(!text.contains("unsure"), "{text}");
    }
}

#[test]
fn weak_or_tied_evidence_lists_the_candidates() {
    for (services, expected, listed) in [
        (
            "a: { build: /a, ports: ['81:80'] }, b: { build: /b, ports: ['82:80'] }",
            "http://a:80",
            "b: http on port 80",
        ),
        ("app: { build: /app }, db: { image: postgres }", "http://app:80", "db: postgres on port 5432"),
        ("bus: { image: bus, ports: ['15672', '5672'] }", "command://bus:5672", "bus: command on port 5672"),
    ] {
        let text = draft(services);
        assert_eq!(choice(&text), expected, "{text}");
        assert!(text.contains("unsure") && text.contains(listed), "{text}");
    }
}
