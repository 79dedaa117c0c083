//! Runs unmodified web libraries for caching, sessions, rate limiting and locking against a single
//! `cache-server` and a cluster.

use std::thread;
use std::time::{Duration, Instant};

use interop::{Cluster, Script};

const PYTHON: &str = "redis==8.2.1 django-redis==7.0.0 Flask-Caching==2.5.1 Flask-Session==0.8.0 \
    Flask-Limiter==4.1.1 requests-cache==1.4.0";
const NODE: &str = "redis@6.4.0 ioredis@6.2.0 redlock@4.2.0 rate-limiter-flexible@11.6.2 \
    connect-redis@9.0.0 express-session@1.19.0 @keyv/redis@5.1.6 keyv@5.6.0";

fn is_ready(node: &str) -> bool {
    redis::Client::open(format!("redis://{node}"))
        .and_then(|client| client.get_connection())
        .and_then(|mut connection| redis::cmd("CLUSTER").arg("INFO").query::<String>(&mut connection))
        .is_ok_and(|info| info.contains("cluster_state:ok"))
}

fn run(script: Option<Script>) {
    let Some(script) = script else { return };
    let single = Cluster::single_cache_server();
    let cluster = Cluster::cache_server(3);
    script.run(&single.endpoints());
    let deadline = Instant::now() + Duration::from_secs(30);
    while !cluster.endpoints().split(',').all(is_ready) {
        assert!(Instant::now() < deadline, "the cluster is not ready");
        thread::sleep(Duration::from_millis(50));
    }
    script.run(&cluster.endpoints());
}

#[test]
fn python_packages_work() {
    run(Script::python(PYTHON, "redis_packages.py"));
}

#[test]
fn node_packages_work() {
    run(Script::node(NODE, "redis_packages.js"));
}
