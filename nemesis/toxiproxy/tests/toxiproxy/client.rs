//! Tests our client against responses handwritten from the API documentation.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

use nemesis_net::Port;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use toxiproxy::Client;
use toxiproxy::client::Error;
use toxiproxy::types::{Attributes, Proxy, Stream};

/// Starts a server that responds to one request with this status and body. Returns a client for it, and a
/// task that yields the raw request.
async fn answer(status: &str, body: &str) -> (Client, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = Client::new(&listener.local_addr().unwrap().to_string()).unwrap();
    let head = format!("HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\n");
    let reply = format!("{head}Content-Length: {}\r\n\r\n{body}", body.len());
    let server = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = String::new();
        while !is_complete(&request) {
            let mut bytes = [0; 1024];
            let length = stream.read(&mut bytes).await.unwrap();
            assert_ne!(length, 0, "{request} is all");
            request.push_str(str::from_utf8(&bytes[..length]).unwrap());
        }
        stream.write_all(reply.as_bytes()).await.unwrap();
        request
    });
    (client, server)
}

fn is_complete(request: &str) -> bool {
    let Some((head, body)) = request.split_once("\r\n\r\n") else { return false };
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    length.is_none_or(|length| length == body.len().to_string())
}

#[tokio::test]
async fn proxies_and_toxics_are_read() {
    let (client, server) = answer(
        "200 OK",
        r#"{"redis":{"name":"redis","listen":"127.0.0.1:26379","upstream":"localhost:6379","enabled":true,"Logger":{},"toxics":[{"attributes":{"rate":10},"name":"slow","type":"bandwidth","stream":"upstream","toxicity":1}]}}"#,
    )
    .await;
    let proxies = client.proxies().await.unwrap();
    let toxic = &proxies["redis"].toxics[0];
    assert_eq!((toxic.stream, toxic.attributes), (Stream::Upstream, Attributes::Bandwidth { rate: 10 }));
    let request = server.await.unwrap();
    assert!(request.starts_with("GET /proxies HTTP/1.1\r\nuser-agent: harness/"), "{request}");
}

#[tokio::test]
async fn created_and_ok_mean_the_same() {
    for status in ["200 OK", "201 Created"] {
        let reply = r#"{"name":"a","listen":"127.0.0.1:5","upstream":"b:1","enabled":true,"toxics":[]}"#;
        let (client, server) = answer(status, reply).await;
        let proxy = client.create(&Proxy::new("a", "127.0.0.1:0", "b:1")).await.unwrap();
        assert_eq!(proxy.listen, "127.0.0.1:5");
        let request = server.await.unwrap();
        assert!(request.ends_with(r#"{"name":"a","listen":"127.0.0.1:0","upstream":"b:1","enabled":true}"#));
    }
}

#[tokio::test]
async fn errors_are_read_whatever_their_content_type() {
    for (status, body, message) in [
        ("409 Conflict", "{\"error\":\"proxy already exists\",\"status\":409}\n", "proxy already exists"),
        ("403 Forbidden", "User agent not allowed\n", "User agent not allowed"),
        ("503 Service Unavailable", "", "Service Unavailable"),
    ] {
        let (client, _server) = answer(status, body).await;
        let url = client.url().to_owned();
        let error = client.delete("a b").await.unwrap_err();
        let text = format!(
            "the Toxiproxy server at {url} rejected DELETE /proxies/a%20b: {message} (status {})",
            &status[..3]
        );
        assert_eq!(error.to_string(), text);
    }
}

#[tokio::test]
async fn other_server_is_recognized() {
    let (client, _server) = answer("200 OK", "<html>").await;
    let error = client.version().await.unwrap_err().to_string();
    assert!(error.ends_with("sent an invalid response to GET /version: `<html>` is not JSON"), "{error}");
}

#[tokio::test]
async fn missing_server_is_named() {
    let port = Port::reserve().unwrap();
    let url = format!("http://{}", port.address());
    let error = Client::new(&url).unwrap().reset().await.unwrap_err().to_string();
    assert!(
        error.starts_with(&format!("no Toxiproxy server responds at {url}: Connection refused")),
        "{error}"
    );
}

#[test]
fn only_addresses_of_plain_http_are_accepted() {
    for right in ["localhost:8474", "http://localhost:8474/", "http://[::1]:8474"] {
        assert!(Client::new(right).is_ok(), "{right}");
    }
    for wrong in ["https://localhost:8474", "http://localhost:8474/proxies", "", "two words"] {
        assert_eq!(Client::new(wrong).unwrap_err(), Error::Address { url: wrong.to_owned() });
    }
}
