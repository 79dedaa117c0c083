//! Clients of etcd's JSON gateway, unmodified, against a cluster of `raft-node`: OpenStack's `etcd3gw` and
//! Patroni.

use interop::{Cluster, Script};

/// Patroni imports a PostgreSQL driver even when it doesn't use a database.
const PYTHON: &str = "etcd3gw==2.8.0 patroni==4.1.5 python-etcd==0.4.5 psycopg2-binary==2.9.13";

#[test]
fn python_packages_work() {
    let Some(script) = Script::python(PYTHON, "etcd_packages.py") else { return };
    let cluster = Cluster::raft_node(3);
    script.run(&cluster.endpoints());
}
