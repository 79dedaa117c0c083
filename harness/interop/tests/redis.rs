//! Clients of Redis and Redis Cluster for Rust and Python against `cache-server`.

use std::thread;
use std::time::{Duration, Instant};

use interop::Cluster;
use redis::caching::CacheConfig;
use redis::cluster::{ClusterClient, ClusterClientBuilder, ClusterConnection};
use redis::{AsyncCommands as _, Commands as _, RedisResult};

/// Connects once the cluster is ready.
fn connect(cluster: &Cluster) -> ClusterConnection {
    let nodes: Vec<String> = cluster.endpoints().split(',').map(|node| format!("redis://{node}")).collect();
    let client = ClusterClient::new(nodes).expect("the addresses are right");
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let ready = client.get_connection().and_then(|mut connection| {
            let _: () = connection.set("ready", 1)?;
            Ok(connection)
        });
        match ready {
            Ok(connection) => return connection,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn client_uses_keys_of_all_nodes() {
    let cluster = Cluster::cache_server(3);
    let mut client = connect(&cluster);
    for number in 0..100 {
        let _: () = client.set(format!("key{number}"), number).unwrap();
    }
    let sum: i64 = (0..100).map(|number| client.get::<_, i64>(format!("key{number}")).unwrap()).sum();
    assert_eq!(sum, 4950);
    assert_eq!(client.incr::<_, _, i64>("key7", 3).unwrap(), 10);
    // The client splits the request across the nodes, and merges the responses.
    let several: Vec<i64> = client.mget(&["key1", "key2", "key3"]).unwrap();
    assert_eq!(several, [1, 2, 3]);
    let _: () = client.set_ex("short", "x", 100).unwrap();
    assert!((99..=100).contains(&client.ttl::<_, i64>("short").unwrap()));
    assert_eq!(client.del::<_, i64>("short").unwrap(), 1);
    let wrong: RedisResult<i64> = client.incr("{a}text", "x");
    assert!(wrong.unwrap_err().to_string().contains("not an integer"));
}

#[tokio::test(flavor = "multi_thread")]
async fn async_client_uses_keys_of_all_nodes() {
    let cluster = Cluster::cache_server(3);
    drop(connect(&cluster));
    let nodes: Vec<String> = cluster.endpoints().split(',').map(|node| format!("redis://{node}")).collect();
    let client = ClusterClient::new(nodes).unwrap();
    let mut connection = client.get_async_connection().await.unwrap();
    for number in 0..100 {
        let _: () = connection.set(format!("key{number}"), number).await.unwrap();
    }
    let mut pipeline = redis::pipe();
    for number in 0..10 {
        pipeline.incr("{a}sum", number);
    }
    let sums: Vec<i64> = pipeline.query_async(&mut connection).await.unwrap();
    assert_eq!(sums.last(), Some(&45));
    let several: Vec<i64> = connection.mget(&["key1", "key2", "key3"]).await.unwrap();
    assert_eq!(several, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn client_learns_that_its_values_are_outdated() {
    let cluster = Cluster::cache_server(3);
    let mut writer = connect(&cluster);
    let nodes: Vec<String> =
        cluster.endpoints().split(',').map(|node| format!("redis://{node}?protocol=resp3")).collect();
    let client = ClusterClientBuilder::new(nodes).cache_config(CacheConfig::new()).build().unwrap();
    let mut connection = client.get_async_connection().await.unwrap();
    for number in 0..50 {
        let _: () = writer.set(format!("key{number}"), number).unwrap();
    }
    // Read until the client-side cache has 50 hits. That can take extra rounds, because a busy server may
    // invalidate the whole cache.
    let deadline = Instant::now() + Duration::from_secs(30);
    while connection.get_cache_statistics().unwrap().hit < 50 {
        for number in 0..50 {
            assert_eq!(connection.get::<_, i64>(format!("key{number}")).await.unwrap(), number);
        }
        assert!(Instant::now() < deadline, "{:?}", connection.get_cache_statistics());
    }
    let _: () = writer.set("key7", "new").unwrap();
    while connection.get::<_, String>("key7").await.unwrap() != "new" {
        assert!(Instant::now() < deadline, "{:?}", connection.get_cache_statistics());
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[test]
fn python_client_works() {
    let clusters = [1, 3].map(Cluster::cache_server);
    interop::run_python("redis==8.2.1", "redis_py.py", &clusters.each_ref().map(Cluster::endpoints));
}
