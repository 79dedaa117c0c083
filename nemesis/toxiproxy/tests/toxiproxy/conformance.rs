//! API conformance tests. They run our client against `TOXIPROXY_URL` if it is set, and otherwise against our
//! server.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use toxiproxy::client::Error;
use toxiproxy::types::{Attributes, Proxy, Stream, Toxic};
use toxiproxy::{Client, Server};

/// A server that sends back what it receives.
async fn echo() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                let (mut from, mut to) = client.split();
                tokio::io::copy(&mut from, &mut to).await
            });
        }
    });
    address
}

async fn echoes(address: &str) -> bool {
    let Ok(mut stream) = TcpStream::connect(address).await else { return false };
    let mut reply = [0; 5];
    stream.write_all(b"hello").await.is_ok()
        && stream.read_exact(&mut reply).await.is_ok()
        && reply == *b"hello"
}

/// Returns the status code and message of a rejected request.
fn rejection<T: std::fmt::Debug>(result: Result<T, Error>) -> (u16, String) {
    match result {
        Err(Error::Rejected { status, message, .. }) => (status, message),
        other => panic!("{other:?}"),
    }
}

async fn proxies_and_toxics_are_controlled(client: &Client) {
    assert!(client.version().await.unwrap().starts_with("2."));
    // Listen on an IP address that no other test uses, so that the port stays free while the proxy is
    // disabled.
    let wanted = Proxy::new("conformance a/b", "127.0.0.2:0", &echo().await.to_string());
    let name = wanted.name.as_str();
    // Delete the proxy in case an earlier, failed test left it behind.
    let _missing = client.delete(name).await;

    let proxy = client.create(&wanted).await.unwrap();
    assert_ne!(proxy.listen, wanted.listen, "the actual port");
    assert!(proxy.enabled && echoes(&proxy.listen).await);
    assert_eq!(client.proxies().await.unwrap()[name], proxy);
    assert_eq!(rejection(client.create(&wanted).await), (409, "proxy already exists".to_owned()));
    let unnamed = client.create(&Proxy::new("", "", "")).await;
    assert_eq!(rejection(unnamed), (400, "missing required field: name".to_owned()));

    let toxic = Toxic::new(Stream::Downstream, Attributes::Latency { latency: 1, jitter: 0 });
    assert_eq!(rejection(client.add_toxic("other", &toxic).await), (404, "proxy not found".to_owned()));
    assert_eq!(client.add_toxic(name, &toxic).await.unwrap(), toxic);
    assert_eq!(rejection(client.add_toxic(name, &toxic).await), (409, "toxic already exists".to_owned()));
    let upstream = Toxic::new(Stream::Upstream, Attributes::Noop {});
    client.add_toxic(name, &upstream).await.unwrap();
    let longer = Toxic { toxicity: 0.5, attributes: Attributes::Latency { latency: 2, jitter: 1 }, ..toxic };
    assert_eq!(client.update_toxic(name, &longer).await.unwrap(), longer);
    assert_eq!(client.proxy(name).await.unwrap().toxics, [upstream.clone(), longer]);
    client.remove_toxic(name, &upstream.name).await.unwrap();
    assert_eq!(
        rejection(client.remove_toxic(name, &upstream.name).await),
        (404, "toxic not found".to_owned())
    );

    let limit = |bytes| Toxic::new(Stream::Upstream, Attributes::LimitData { bytes });
    client.add_toxic(name, &limit(100)).await.unwrap();
    assert!(echoes(&proxy.listen).await);
    client.update_toxic(name, &limit(2)).await.unwrap();
    assert!(!echoes(&proxy.listen).await, "an update applies to the traffic");
    client.remove_toxic(name, &limit(2).name).await.unwrap();

    assert!(!client.enable(name, false).await.unwrap().enabled);
    assert!(!echoes(&proxy.listen).await);
    assert_eq!(client.proxy(name).await.unwrap().toxics.len(), 1, "a closed proxy keeps its toxics");
    client.reset().await.unwrap();
    assert_eq!(client.proxy(name).await.unwrap(), proxy);
    assert!(echoes(&proxy.listen).await, "the same port as before");

    client.delete(name).await.unwrap();
    assert!(!echoes(&proxy.listen).await);
    assert_eq!(rejection(client.proxy(name).await), (404, "proxy not found".to_owned()));
}

#[tokio::test]
async fn server_is_controlled_by_our_client() {
    let ours = Server::bind("127.0.0.1:0", 0).await.unwrap();
    let url = std::env::var("TOXIPROXY_URL").unwrap_or_else(|_| ours.url());
    proxies_and_toxics_are_controlled(&Client::new(&url).unwrap()).await;
}
