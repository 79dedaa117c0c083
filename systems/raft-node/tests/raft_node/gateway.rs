//! Tests the JSON gateway and the health endpoints on the client port.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use crate::cluster::Cluster;
use crate::fixtures::http::Request;
use crate::fixtures::wait::eventually;

/// Sends a request, and reads the response until it has the expected text.
async fn assert_response(request: Request, expected: &str) {
    let response = request.read_until(expected).send_async().await.unwrap();
    assert!(response.text.contains(expected), "no `{expected}` in {response:?}");
}

#[tokio::test]
async fn json_gateway_matches_etcd() {
    let cluster = Cluster::start(1).await;
    let kv =
        r#"{"key":"YQ==","create_revision":"2","mod_revision":"2","version":"1","value":"MQ==","lease":"7"}"#;
    let txn = r#"{"compare":[{"key":"YQ==","target":"MOD","modRevision":2}],"success":[{"requestDeleteRange":{"key":"YQ=="}}]}"#;
    for (line, body, expected) in [
        ("GET /version", "", r#""etcdcluster":"3.6.0""#),
        ("GET /health", "", r#"{"health":"true"}"#),
        ("GET /livez", "", "\r\n\r\nok\n"),
        ("GET /readyz?verbose", "", "[+]linearizable_read ok\n[+]non_learner ok\nok\n"),
        ("GET /livez/non_learner", "", "404 Not Found"),
        ("GET /metrics", "", "etcd_server_has_leader 1"),
        ("POST /v3/cluster/member/list", "", r#""name":"n1","peerURLs":["#),
        ("POST /v3/lease/grant", r#"{"ID":"7","TTL":600}"#, r#""ID":"7","TTL":"600"}"#),
        ("POST /v3/lease/keepalive", r#"{"ID":7}"#, r#""ID":"7","TTL":"600"}}"#),
        ("POST /v3/kv/put", r#"{"key":"YQ==","value":"MQ","lease":7,"unknown":1}"#, r#""revision":"2""#),
        ("POST /v3beta/kv/range", r#"{"key":"YQ=="}"#, kv),
        ("POST /v3/kv/txn", txn, r#""deleted":"1""#),
        (
            "POST /v3/watch",
            r#"{"create_request":{"key":"YQ==","start_revision":2,"filters":["NOPUT"]}}"#,
            r#""events":[{"type":"DELETE""#,
        ),
        (
            "POST /v3/kv/lease/revoke",
            r#"{"ID":8}"#,
            r#""message":"etcdserver: requested lease not found","code":5}"#,
        ),
        (
            "POST /v3/maintenance/alarm",
            r#"{"action":"ACTIVATE","alarm":"CORRUPT"}"#,
            r#""alarms":[{"alarm":"CORRUPT"}]"#,
        ),
        ("GET /health", "", "503 Service Unavailable"),
        ("GET /health?exclude=NOSPACE&serializable=true", "", "503 Service Unavailable"),
        ("GET /health?exclude=NOSPACE&exclude=CORRUPT", "", "200 OK"),
        ("GET /readyz", "", "[-]data_corruption failed"),
        ("GET /readyz?exclude=data_corruption", "", "200 OK"),
        ("GET /livez", "", "200 OK"),
        ("POST /v3/election/observe", r#"{"name":"YQ=="}"#, "500 Internal Server Error"),
        ("POST /v3/kv/put", r#"{"key":"a b"}"#, "key: must be a base64 string"),
        ("POST /v3/kv/put", "key=a", "the request is not JSON"),
        ("GET /v2/keys", "", "404 Not Found"),
    ] {
        assert_response(Request::new(&cluster.nodes[0].client_url, line).body(body), expected).await;
    }
}

#[tokio::test]
async fn cross_origin_write_is_rejected() {
    let cluster = Cluster::start(1).await;
    let node = &cluster.nodes[0];
    let request = Request::new(&node.client_url, "POST /v3/kv/put").header("origin", "null");
    assert_response(request.body(r#"{"key":"YQ=="}"#), "403 Forbidden").await;
    assert_eq!(crate::api::read(node, "a").await, None);
}

#[tokio::test]
async fn node_without_a_quorum_is_live_but_not_ready() {
    let (mut cluster, port) = (Cluster::new(3), nemesis_net::Port::reserve().unwrap());
    let (node, metrics_url) = (&mut cluster.nodes[0], format!("http://{}", port.address()));
    node.add_flag("--listen-metrics-urls", &metrics_url);
    node.start();
    eventually("it serves clients", || node.status()).await;
    for url in [&node.client_url, &metrics_url] {
        for (line, expected) in [
            ("GET /livez", "200 OK"),
            ("GET /health?serializable=true", "200 OK"),
            ("GET /health", "RAFT NO LEADER"),
            ("GET /readyz", "503 Service Unavailable"),
            ("GET /readyz/linearizable_read", "[-]linearizable_read failed: etcdserver: no leader"),
            ("GET /readyz/serializable_read", "200 OK"),
        ] {
            assert_response(Request::new(url, line), expected).await;
        }
    }
}

#[tokio::test]
async fn gateway_can_be_turned_off() {
    let mut cluster = Cluster::new(1);
    cluster.nodes[0].add_flag("--enable-grpc-gateway", "false");
    let cluster = cluster.started().await;
    let node = &cluster.nodes[0];
    assert_response(
        Request::new(&node.client_url, "POST /v3/kv/put").body(r#"{"key":"YQ=="}"#),
        "404 Not Found",
    )
    .await;
    assert_response(Request::new(&node.client_url, "GET /livez"), "200 OK").await;
    assert_eq!(crate::api::read(node, "a").await, None);
}
