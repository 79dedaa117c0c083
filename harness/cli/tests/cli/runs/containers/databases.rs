//! Tests Compose files that contain only well-known databases, and so need no system file.

use super::super::assert_survives;
use super::error_of;
use super::fixture::Fixture;

fn assert_mariadb_survives(compose_file: &str) {
    let Some(fixture) = Fixture::new("mariadb", "mariadb") else { return };
    let flags = format!(
        "--strict --system {compose_file} --isolation serializable --schedule schedule.toml --rate 100 --time-limit 120"
    );
    assert_survives(&mut fixture.harness(&flags), &["kill"]);
}

#[test]
#[ignore = "night: real run"]
fn mariadb_needs_no_system_file() {
    assert_mariadb_survives("compose.yaml");
}

#[test]
#[ignore = "night: real run"]
fn mariadb_with_a_random_root_password_uses_the_applications_user() {
    assert_mariadb_survives("random-root.yaml");
}

#[test]
#[ignore = "night: waits for the start timeout"]
fn unrelated_postgres_servers_are_not_checked_as_one_cluster() {
    let Some(fixture) = Fixture::new("unrelated", "postgres") else { return };
    let error = error_of(&fixture.harness("--system compose.yaml").output().unwrap());
    assert!(error.contains("nothing shows that all its postgres servers form one cluster"), "{error}");

    // `misleading.yaml` looks like one cluster, so the harness must query the servers to find that they are
    // unrelated.
    let error = error_of(&fixture.harness("--system misleading.yaml --start-timeout 45").output().unwrap());
    for expected in ["the servers do not form one cluster", "(billing) reports the", "(shop) reports the"] {
        assert!(error.contains(expected), "{error}");
    }
}
