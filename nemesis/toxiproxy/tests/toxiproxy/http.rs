//! Tests our server's status codes, messages and limits with raw HTTP requests.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use toxiproxy::Server;

use crate::http_client::Request;

async fn start() -> Server {
    Server::bind("127.0.0.1:0", 0).await.unwrap()
}

/// Sends a request such as `GET /proxies`. Returns the status code and the body.
async fn ask(server: &Server, request: &str, body: &str) -> (u16, String) {
    ask_as("test", server, request, body).await
}

async fn ask_as(agent: &str, server: &Server, request: &str, body: &str) -> (u16, String) {
    let request = Request::new(server.address(), request).header("user-agent", agent).body(body);
    let response = request.send_async().await.unwrap();
    (response.status, response.body().to_owned())
}

/// Like `ask`, but with JSON bodies.
async fn ask_json(server: &Server, request: &str, body: &Value) -> (u16, Value) {
    let (status, body) = ask(server, request, &body.to_string()).await;
    (status, serde_json::from_str(&body).unwrap())
}

#[tokio::test]
async fn error_messages_match_toxiproxy() {
    let server = start().await;
    let taken = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let taken = taken.local_addr().unwrap();
    let redis = json!({ "name": "redis", "upstream": "127.0.0.1:1" }).to_string();
    assert_eq!(ask(&server, "POST /proxies", &redis).await.0, 201);
    let occupied = json!({ "name": "b", "upstream": "x", "listen": taken }).to_string();
    let bind = format!("listen tcp {taken}: bind: address already in use");
    for (request, body, status, text) in [
        ("POST /proxies", "", 400, "bad request body: EOF"),
        ("POST /proxies", "{}", 400, "missing required field: name"),
        ("POST /proxies", r#"{"name":"a"}"#, 400, "missing required field: upstream"),
        ("POST /proxies", &redis, 409, "proxy already exists"),
        ("POST /proxies", &occupied, 500, &bind),
        ("GET /proxies/none", "", 404, "proxy not found"),
        ("PATCH /proxies/none", "", 404, "proxy not found"),
        ("DELETE /proxies/none", "", 404, "proxy not found"),
        ("PATCH /proxies/redis", r#"{"listen":"x"}"#, 500, "listen tcp x: missing port in address"),
        ("POST /proxies/none/toxics", "", 404, "proxy not found"),
        ("POST /proxies/redis/toxics", r#"{"type":"rust"}"#, 400, "invalid toxic type"),
        (
            "POST /proxies/redis/toxics",
            r#"{"type":"noop","stream":"up"}"#,
            400,
            "stream was invalid, can be either upstream or downstream",
        ),
        ("GET /proxies/redis/toxics/none", "", 404, "toxic not found"),
        ("POST /proxies/redis/toxics/none", "", 404, "toxic not found"),
    ] {
        let (actual, reply) = ask(&server, request, body).await;
        let reply: Value = serde_json::from_str(&reply).unwrap();
        assert_eq!((actual, reply), (status, json!({ "error": text, "status": status })), "{request} {body}");
    }
    assert_eq!(ask(&server, "GET /other", "").await, (404, "404 page not found\n".to_owned()));
    assert_eq!(ask(&server, "DELETE /reset", "").await.0, 405);
}

#[tokio::test]
async fn browsers_are_rejected() {
    let server = start().await;
    let rejected = (403, "User agent not allowed\n".to_owned());
    assert_eq!(ask_as("Mozilla/5.0 (X11)", &server, "GET /version", "").await, rejected);
    assert_eq!(ask(&server, "GET /version", "").await, (200, "{\"version\": \"2.12.0\"}\n".to_owned()));
}

#[tokio::test]
async fn populate_replaces_what_differs() {
    let server = start().await;
    let list = json!([{ "name": "a", "upstream": "127.0.0.1:1" }, { "name": "b", "upstream": "127.0.0.1:2", "enabled": false }]);
    let (status, first) = ask_json(&server, "POST /populate", &list).await;
    assert_eq!((status, &first["proxies"][1]["enabled"]), (201, &json!(false)));
    ask_json(&server, "POST /proxies/a/toxics", &json!({ "type": "noop", "toxicity": 0.2 })).await;

    let mut same = first["proxies"].clone();
    same[1]["upstream"] = json!("127.0.0.1:3");
    let (status, second) = ask_json(&server, "POST /populate", &same).await;
    assert_eq!(status, 201);
    assert_eq!(second["proxies"][0]["toxics"][0]["toxicity"], 0.2, "it is the same proxy as before");
    assert_eq!(second["proxies"][1]["upstream"], "127.0.0.1:3");

    let slow = json!({ "type": "latency", "attributes": { "latency": 9 } });
    same[0]["toxics"] = json!([slow]);
    let (_, third) = ask_json(&server, "POST /populate", &same).await;
    assert_eq!(third["proxies"][0]["toxics"][0]["name"], "latency_downstream", "{third}");
    assert_eq!(third["proxies"][0]["toxics"].as_array().unwrap().len(), 1, "the others are replaced");
    let new = json!({ "name": "f", "upstream": "x", "toxics": [slow] });
    let (_, new) = ask_json(&server, "POST /proxies", &new).await;
    assert_eq!(new["toxics"][0]["attributes"]["latency"], 9, "{new}");
    let wrong = json!({ "name": "g", "upstream": "x", "toxics": [{ "type": "rust" }] });
    assert_eq!(ask_json(&server, "POST /proxies", &wrong).await.0, 400);

    let failing = json!([{ "name": "c", "upstream": "x" }, { "name": "d", "upstream": "x", "listen": "x" }]);
    let (status, partial) = ask_json(&server, "POST /populate", &failing).await;
    assert_eq!(
        (status, &partial["status"], partial["proxies"].as_array().unwrap().len()),
        (500, &json!(500), 1)
    );
    let (status, nothing) = ask_json(&server, "POST /populate", &json!([{ "name": "e" }])).await;
    assert_eq!((status, &nothing["error"]), (400, &json!("missing required field: upstream at proxy 1")));
}

#[tokio::test]
async fn requests_beyond_a_limit_are_rejected() {
    let server = start().await;
    let large = " ".repeat(1024 * 1024);
    assert!(
        ask(&server, "POST /populate", &large)
            .await
            .1
            .contains("limit exceeded: a request body is limited to")
    );
    let long = json!({ "name": "x".repeat(2000), "upstream": "x" });
    assert_eq!(ask_json(&server, "POST /proxies", &long).await.0, 400);
    ask_json(&server, "POST /proxies", &json!({ "name": "a", "upstream": "x" })).await;
    for number in 0..33 {
        let toxic = json!({ "type": "noop", "name": number.to_string() });
        let (status, reply) = ask_json(&server, "POST /proxies/a/toxics", &toxic).await;
        assert_eq!(status, if number < 32 { 200 } else { 400 }, "{reply}");
    }
    let closed: Vec<Value> = (0..1000)
        .map(|number| json!({ "name": number.to_string(), "upstream": "x", "enabled": false }))
        .collect();
    let (status, reply) = ask_json(&server, "POST /populate", &Value::Array(closed)).await;
    assert_eq!(
        (status, &reply["error"]),
        (400, &json!("limit exceeded: this server supports at most 1000 proxies"))
    );
    assert_eq!(reply["proxies"].as_array().unwrap().len(), 999);
}

#[tokio::test]
async fn metrics_count_bytes() {
    let server = start().await;
    let proxy = json!({ "name": "a", "listen": "127.0.0.1:0", "upstream": server.address() });
    let (_, proxy) = ask_json(&server, "POST /proxies", &proxy).await;
    let mut through = TcpStream::connect(proxy["listen"].as_str().unwrap()).await.unwrap();
    through.write_all(b"GET /version HTTP/1.0\r\n\r\n").await.unwrap();
    let received = through.read_to_end(&mut Vec::new()).await.unwrap();
    let labels = format!(r#"listener={},proxy="a",upstream="{}""#, proxy["listen"], server.address());
    let metrics = ask(&server, "GET /metrics", "").await.1;
    for (name, direction, bytes) in [("received", "upstream", 25), ("sent", "downstream", received)] {
        let line =
            format!("\ntoxiproxy_proxy_{name}_bytes_total{{direction=\"{direction}\",{labels}}} {bytes}\n");
        assert!(metrics.contains(&line), "{line} is not in {metrics}");
    }
}

#[tokio::test]
async fn stopped_server_has_freed_all_ports() {
    // Listen on an IP address that no other test uses, so that the freed ports can't be taken before they are
    // checked.
    let listen = "127.0.0.3:0";
    let server = Server::bind(listen, 0).await.unwrap();
    let list = ["a", "b"].map(|name| json!({ "name": name, "listen": listen, "upstream": "x" }));
    let proxies = server.populate(json!(list).to_string().as_bytes()).await.unwrap();
    let mut ports: Vec<String> = proxies.into_iter().map(|proxy| proxy.listen).collect();
    ports.push(server.address().to_string());
    server.stop().await;
    for port in ports {
        TcpListener::bind(&port).await.unwrap();
    }
}
