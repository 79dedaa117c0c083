//! Libraries without Redis Cluster support keep working when the primary of an unsharded cache is killed.
//!
//! `failover/run.py` starts the cluster and checks the result.

use interop::{Script, are_there, ours};

fn run(library: &str, packages: &str) {
    let Some(script) = Script::python(packages, "failover/run.py") else { return };
    let server = ours("CACHE_SERVER", "cache-server");
    script.run_with_arguments(&[server.to_str().unwrap(), library]);
}

/// Tests the libraries sequentially, because the load of parallel tests would cause extra failovers.
#[test]
fn libraries_continue_after_the_primary_is_killed() {
    run("celery", "redis==8.2.1 celery[redis]==5.7.0");
    run("rq", "redis==8.2.1 rq==3.1.0");
    run("arq", "redis==5.3.1 arq==0.28.0");
    run("dramatiq", "redis==8.2.1 dramatiq==2.2.1");
    run("django_redis", "redis==8.2.1 django-redis==7.0.0");
    run("channels_redis", "redis==8.2.1 channels_redis==4.3.0");
    if are_there(&["ruby", "sidekiq"]) {
        run("sidekiq", "redis==8.2.1");
    }
}
