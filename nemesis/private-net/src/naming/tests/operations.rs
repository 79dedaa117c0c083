//! Tests the names of HTTP requests whose operations share a URL.

use std::time::Duration;

use nemesis::Access::{Read, Unknown, Write};

use super::{assert_bounded, check, client, names, play, write_error};
use crate::naming::{Conversation, Endpoints};

const CHUNKED: &str = "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";

fn post(header: &str, body: &str) -> String {
    format!("POST / HTTP/1.1\r\n{header}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

#[test]
fn header_names_the_operation() {
    let script = [
        ("X-Amz-Target: AmazonSQS.ReceiveMessage", "POST / (AmazonSQS.ReceiveMessage)"),
        ("x-amz-target: DynamoDB_20120810.PutItem", "POST / (DynamoDB_?.PutItem)"),
        ("SOAPAction: \"http://me:secret@bank/IBank/Pay?key=secret\"", "POST / (IBank/Pay)"),
        ("Content-Type: application/soap+xml; action=\"urn:bank#Pay\"", "POST / (urn:bank/Pay)"),
    ];
    check(&script.map(|(header, name)| client(post(header, "{}"), &[name]).with(Write)));
}

#[test]
fn body_names_the_operation() {
    let soap = "<?xml version='1.0'?><s:Envelope><s:Header><a>secret</a></s:Header><s:Body>\n<b:Pay id='7'/>";
    let document = "fragment F on T {a} query A($x: I = {y: \\\"}\\\"}) {b} # {\\n mutation B {c}";
    let script = [
        (r#"{"params":{"method":"no"},"method":"tools/call","jsonrpc":"2.0"}"#, "POST / (tools/call)", Write),
        (r#"{"id":1,"method":"listObjectsV2","params":["secret"]}"#, "POST / (listObjectsV2)", Write),
        (r#"{"jsonrpc":"2.0","method":"order.17.pay.x9k2q7"}"#, "POST / (order.?)", Write),
        (
            r#"[{"jsonrpc":"2.0","method":"put"},{"jsonrpc":"2.0","method":"get"}]"#,
            "POST / (get, put)",
            Write,
        ),
        (r#"{"query":"{ o17: order(id: \"secret\") { id } }"}"#, "POST / (order)", Read),
        (r#"{"query":"mutation Pay { pay }","operationName":null}"#, "POST / (Pay)", Write),
        (&format!(r#"{{"query":"{document}","operationName":"A"}}"#), "POST / (A)", Read),
        (&format!(r#"{{"query":"{document}","operationName":"B"}}"#), "POST / (B)", Write),
        (r#"[{"query":"{a}"},{"query":"mutation{b}"}]"#, "POST / (a, b)", Write),
        (r#"{"operationName":"Cart","extensions":{}}"#, "POST / (Cart)", Unknown),
        ("query Cart { cart }", "POST / (Cart)", Read),
        (soap, "POST / (Pay)", Write),
        ("<methodCall><methodName>bank.pay</methodName>", "POST / (bank.pay)", Write),
        ("Action=SendMessage&MessageBody=secret&Version=1", "POST / (SendMessage)", Write),
    ];
    check(&script.map(|(body, name, access)| client(post("SOAPAction: \"\"", body), &[name]).with(access)));
}

#[test]
fn query_string_names_the_operation() {
    check(&[
        client("GET /?Action=Publish&Version=1 HTTP/1.1\r\n\r\n", &["GET / (Publish)"]).with(Write),
        client("GET /?query=query+Cart%7Bcart%7D HTTP/1.1\r\n\r\n", &["GET / (Cart)"]).with(Read),
        client("GET /?query=%7Bapp%3D%22a%22%7D HTTP/1.1\r\n\r\n", &["GET /"]).with(Read),
        client("DELETE /?query={stale} HTTP/1.1\r\n\r\n", &["DELETE /"]).with(Write),
    ]);
}

#[test]
fn rest_requests_keep_their_names() {
    for body in [
        "",
        r#"{"id":1,"method":"card"}"#,
        r#"{"method":"card","params":{},"amount":5}"#,
        r#"{"query":"query planning"}"#,
        r#"{"query":{"match":"a"}}"#,
        r#"{"operationName":"surgery"}"#,
        "Action=Save",
        "<order><Body><text/></Body></order>",
    ] {
        play(&[client(post("Host: a", body), &["POST /"]).with(Write)]);
    }
}

#[test]
fn long_body_is_named_by_its_start() {
    let filler = "a".repeat(20_000);
    let call = post("Host: a", &format!(r#"{{"method":"put","params":["{filler}"],"jsonrpc":"2.0"}}"#));
    let batch =
        post("Host: a", &format!(r#"[{{"query":"{{a}}","id":"{filler}"}},{{"query":"mutation{{b}}"}}]"#));
    play(&[
        client(&call[..17_000], &["POST / (put)"]),
        client(&call[17_000..], &[]),
        client(batch, &["POST / (a)"]).with(Unknown),
    ]);
}

#[test]
fn chunked_request_is_reported_once_its_json_is_complete() {
    check(&[
        client(format!("{CHUNKED}c\r\n{{\"params\":{{}}\r\n"), &[]),
        client("10\r\n,\"method\":\"pay\"}\r\n", &["POST / (pay)"]),
        client("0\r\n\r\n", &[]),
        write_error("HTTP/1.1 503 Busy\r\nContent-Length: 2\r\n\r\n{}", &["POST / (pay)"]),
    ]);
}

#[test]
fn only_an_endpoint_that_may_have_operations_waits_for_the_body() {
    let endpoints = Endpoints::default();
    let send = |body: &str| {
        let mut conversation = Conversation::new(endpoints.clone());
        let request = post("Host: a", body);
        let parts = [&request[..request.len() - body.len()], body];
        parts.map(|part| names(conversation.client_sent(Duration::ZERO, part.as_bytes())).concat())
    };
    let call = r#"{"jsonrpc":"2.0","method":"pay"}"#;
    assert_eq!(send("{}"), ["", "POST /"]);
    assert_eq!(send("{}"), ["POST /", ""]);
    assert_eq!(send(call), ["POST /", ""]);
    assert_eq!(send("{}"), ["", "POST /"]);
    assert_eq!(send(call), ["", "POST / (pay)"]);
}

#[test]
fn body_buffer_stops_growing() {
    assert_bounded(&[client(CHUNKED, &[])], |_| b"4\r\n[[[[\r\n".to_vec());
}
