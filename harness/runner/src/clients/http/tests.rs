//! Tests the HTTP client against a mock server that sends canned responses.

use std::sync::Mutex;

use serde_json::{Value, json};
use system_file::{Files, ParseContext};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;
use crate::testing::DEADLINE;

/// An HTTP client, and the requests that its mock server has received.
struct Session {
    client: Client,
    service: Arc<Service>,
    requests: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl Session {
    /// Starts a mock server, and creates a client from a system file with the TOML in `keys`. The server
    /// sends one of `responses` per connection, prefixed with `HTTP/1.0`.
    async fn new(keys: &str, responses: &[&[u8]]) -> Session {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::<Mutex<Vec<Vec<u8>>>>::default();
        let received = Arc::clone(&requests);
        let responses: Vec<_> = responses.iter().map(|response| [b"HTTP/1.0 ", *response].concat()).collect();
        tokio::spawn(async move {
            for response in responses {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    head.push(stream.read_u8().await.unwrap());
                }
                received.lock().unwrap().push(head);
                stream.write_all(&response).await.unwrap();
                // Drain the rest of the request, because closing a connection with unread data would reset
                // it.
                stream.shutdown().await.unwrap();
                drop(stream.read_to_end(&mut Vec::new()).await);
            }
        });

        let text = format!("protocol = 'http'\nstart = ['x']\n{keys}");
        let context = ParseContext::new(Vec::new(), Vec::new(), || unreachable!());
        let application =
            system_file::parse(&text, &Files::Directory("/app".into()), &context).unwrap().application;
        let service = Arc::new(Service {
            api: application.http,
            transport: Transport::default(),
            secrets: Arc::new(Secrets::new(application.secrets)),
            login_timeout: DEADLINE,
            latest_pages: LatestPages::default(),
            cookie_hint: OnceLock::new(),
        });
        Session {
            client: Client::new(Arc::clone(&service), address, Placeholders::default()),
            service,
            requests,
        }
    }

    /// Executes an op. Returns its result as JSON, or the cause and message of its failure.
    async fn execute(&mut self, op: &str) -> String {
        let outcome = self.client.execute(op, &json!({}), DEADLINE).await;
        outcome
            .as_ref()
            .map_or_else(|failure| format!("{:?}: {}", failure.cause, failure.why), Value::to_string)
    }
}

#[tokio::test]
async fn redirect_to_the_login_form_is_not_a_success() {
    let keys = "op.add = { request = 'POST /shop/items', ok = [302] }
        login.steps = [{ request = 'GET /shop/form' }, { request = 'POST /check' }]";
    for (page, location, is_login_page) in [
        ("", "form?next=items", true),
        ("", "https://shop.example/check", true),
        ("", "/form", false),
        ("login.page = '/shop?show=form'", "/shop/?a=b&show=form", true),
        ("login.page = '/shop?show=form'", "/shop?show=items", false),
        ("login.page = '/shop?show=form'", "form", false),
    ] {
        let redirect = format!("302 Found\r\nLocation: {location}\r\n\r\n");
        let responses: [&[u8]; 3] = [b"200 OK\r\n\r\n", b"200 OK\r\n\r\n", redirect.as_bytes()];
        let mut session = Session::new(&format!("{keys}\n{page}"), &responses).await;
        assert_eq!(session.execute("login").await, "null");
        let outcome = session.execute("add").await;
        assert_eq!(outcome.starts_with("Unknown: 302"), is_login_page, "{page} {location}: {outcome}");
    }
}

#[tokio::test]
async fn truncated_json_is_not_a_success() {
    const JSON: &str = "200 OK\r\nContent-Type: Application/Hal+JSON; charset=utf-8\r\n";
    for (response, expected) in [
        (format!("{JSON}\r\n[1,"), "Unknown"),
        (format!("{JSON}\r\n"), "Unknown"),
        (format!("{JSON}Content-Length: 3\r\n\r\n[1,"), "Unknown"),
        ("200 OK\r\n\r\n{\"a\":".to_owned(), "Unknown"),
        (format!("{JSON}\r\n\u{feff}[1]"), "[1]"),
        (format!("{JSON}Content-Length: 0\r\n\r\n"), "null"),
        (JSON.replace("200", "204") + "\r\n", "null"),
        ("200 OK\r\nContent-Type: application/x-ndjson\r\n\r\n{}\n{}".to_owned(), r#""{}\n{}""#),
    ] {
        let outcome =
            Session::new("op.get.request = 'GET /'", &[response.as_bytes()]).await.execute("get").await;
        assert!(outcome.starts_with(expected), "{response}: {outcome}");
    }
}

#[tokio::test]
async fn unexpected_status_is_described_without_raw_html() {
    let keys = "op.get.request = 'GET /'\nlogin = { request = 'POST /', ok = [303] }";
    for (response, expected) in [
        (
            "200 OK\r\n\r\n<!DOCTYPE html>\n<TITLE lang=en>\n Sign\n In</TITLE>",
            r#"; the page title is "Sign In""#,
        ),
        ("200 OK\r\n\r\n<html><title>Success code=4/P7q</title>", "; the body is an HTML page"),
        ("200 OK\r\n\r\n<html><title>", "; the body is an HTML page"),
        ("200 OK\r\n\r\n", ""),
    ] {
        let error = Session::new(keys, &[response.as_bytes()]).await.execute("login").await;
        assert_eq!(error, format!("Unknown: got 200, expected 303{expected}"));
    }
}

#[tokio::test]
async fn failed_login_reveals_no_token() {
    let keys = "op.get.request = 'GET /'\nlogin = { request = 'POST /', take.token = 'token' }";
    for (response, token, shown) in [
        ("200 OK\r\n\r\n{\"pass\":\"@\",\"pin\":4821}", "hushhushhushhushhush", r#"{"pass":"…","pin":"…"}"#),
        ("200 OK\r\n\r\naccess_token=@&scope=all", "hush4821", "the body is not shown"),
        ("200 OK\r\nContent-Type: application/json\r\n\r\n{\"jwt\":\"@\",", "hush4821", "200 OK, but"),
        ("200 OK\r\nX-Auth-Token: @\r\n\r\n{\"error\":\"wrong user\"}", "hush4821", "wrong user"),
        ("302 Found\r\nLocation: /in#code=@\r\n\r\n", "hush4821hushhushhush", "to /in"),
        ("403 Forbidden\r\n\r\nyou need a second factor for @.", "hush4821hushhushhush", "a second factor"),
    ] {
        let mut session = Session::new(keys, &[response.replace('@', token).as_bytes()]).await;
        let error = session.execute("login").await;
        assert!(error.contains(shown) && !error.contains("hush") && !error.contains("pin\":4"), "{error}");
        assert_ne!(session.service.secrets.concealed(token), token, "a node may log it: {response}");
    }
}

#[tokio::test]
async fn headers_show_that_a_list_is_paginated() {
    for (header, is_paginated) in [
        ("Link: </?page=2>; rel=\"next\", </?page=9>; rel=\"last\"", true),
        ("X-Total-Count: 2", true),
        ("X-Total-Count: 1\r\nX-Next-Page:\r\nLink: </?page=1>; rel=\"first\"", false),
    ] {
        let response = format!("200 OK\r\n{header}\r\n\r\n[1]");
        let mut session = Session::new("op.list.request = 'GET /'", &[response.as_bytes()]).await;
        session.service.latest_pages.watch("list");
        session.execute("list").await;
        assert_eq!(
            session.service.latest_pages.get("list").sign_of_more_than(1).is_some(),
            is_paginated,
            "{header}"
        );
        assert_eq!(session.requests.lock().unwrap().len(), 1);
    }
}

#[cfg(feature = "cookies")]
#[tokio::test]
async fn cookies_keep_their_bytes_and_a_foreign_domain_gets_a_hint() {
    let keys = "cookies = true\nheaders.X-Csrf = '{decoded-cookie.csrf}'\nop.get.request = 'GET /'";
    let first = b"200 OK\r\nSet-Cookie: name=Z\xfcrich \xc3\xa0\r\nSet-Cookie: csrf=a%2Bb%3D\r\n\
        Set-Cookie: id=1; Domain=shop.example\r\n\r\n";
    let mut session = Session::new(keys, &[first, b"200 OK\r\n\r\n"]).await;
    session.execute("get").await;
    session.execute("get").await;

    let request = session.requests.lock().unwrap()[1].escape_ascii().to_string();
    assert!(request.contains(r"name=Z\xfcrich \xc3\xa0") && request.contains("x-csrf: a+b="), "{request}");
    assert!(!request.contains("id=1"), "{request}");
    assert!(session.service.cookie_hint.get().unwrap().contains("`headers.Host = \"shop.example\"`"));
}
