//! Tests request naming with HTTP/2 and gRPC conversations.

use nemesis::Access::{Read, Unknown};
use shiguredo_http2::{HeaderField, HpackEncoder};

use super::{Turn, assert_bounded, check, client, empty_response, play, push, server, write_error};
use crate::naming::UNNAMED;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const CREATE: &str = "POST /shop.v1.Orders/Create";
/// Header blocks that refer to HPACK's static table.
const STATUS_200: &[u8] = b"\x88";
const STATUS_204: &[u8] = b"\x89";

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn settings() -> Vec<u8> {
    frame(4, 0, 0, b"\0\x03\0\0\0\x64")
}

fn preface() -> Turn {
    client([b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".as_slice(), &settings()].concat(), &[])
}

fn block(encoder: &mut HpackEncoder, method: &str, path: &str, content_type: &str) -> Vec<u8> {
    let headers = [(":method", method), (":path", path), ("content-type", content_type)];
    let mut bytes = Vec::new();
    encoder.encode(&mut bytes, &headers.map(|(name, value)| HeaderField::new(name, value).unwrap()));
    bytes
}

fn create() -> Vec<u8> {
    block(&mut HpackEncoder::new(4096), "POST", "/shop.v1.Orders/Create", "application/grpc+proto")
}

#[test]
fn grpc_calls_share_the_hpack_table_and_can_finish_in_any_order() {
    // Add the path and the content type to the dynamic table. The second call refers to them.
    let first = b"\x83\x44\x16/shop.v1.Orders/Create\x5f\x10application/grpc";
    let second = b"\x83\xbf\xbe";
    let padded = [b"\x02".as_slice(), &[0; 5], &first[..9], &[0; 2]].concat();
    check(&[
        server(settings(), &[]),
        preface(),
        client(frame(HEADERS, PADDED | PRIORITY, 1, &padded), &[]),
        client(frame(CONTINUATION, END_HEADERS, 1, &first[9..]), &[CREATE]).with(Unknown),
        client(frame(DATA, END_STREAM, 1, b"\0\0\0\0\x06secret"), &[]),
        client(frame(HEADERS, END_HEADERS, 3, second), &[CREATE]),
        server(frame(HEADERS, END_HEADERS, 1, STATUS_200), &[]),
        write_error(frame(HEADERS, END_HEADERS | END_STREAM, 3, STATUS_200), &[CREATE]),
        client(frame(HEADERS, END_HEADERS, 5, second), &[CREATE]),
        empty_response(frame(HEADERS, END_HEADERS | END_STREAM, 5, b"\x88\0\x0bgrpc-status\x010"), &[CREATE]),
        server(frame(DATA, 0, 1, b"\0\0\0\0\x02ok"), &[CREATE]),
        server(frame(HEADERS, END_HEADERS | END_STREAM, 1, STATUS_200), &[]),
    ]);
}

#[test]
fn grpc_stream_reports_each_message_regardless_of_frames() {
    let pushed = "message in POST /shop.v1.Orders/Create";
    check(&[
        preface(),
        server(settings(), &[]),
        client(frame(HEADERS, END_HEADERS, 1, &create()), &[CREATE]),
        client(frame(DATA, PADDED, 1, b"\x03\0\0\0\0\x01a\0\0pad"), &[]),
        client(frame(DATA, 0, 1, b"\0\0\x01b"), &[CREATE]),
        server(frame(DATA, 0, 1, b"\0\0\0\0\x06lo"), &[CREATE]),
        push(frame(DATA, 0, 1, b"nger\0\0\0\0\0\0\0\0\0\x01c"), &[pushed; 2]),
        client(frame(3, 0, 1, &[0; 4]), &[]),
        push(frame(DATA, 0, 1, b"\0\0\0\0\0"), &[]),
    ]);
}

#[test]
fn plain_requests_are_named_as_in_http1_after_an_upgrade() {
    let encoder = &mut HpackEncoder::new(4096);
    let get = block(encoder, "GET", "/orders/17?key=secret", "");
    let post = block(encoder, "POST", "/rpc", "application/json");
    check(&[
        client("GET /first HTTP/1.1\r\nUpgrade: h2c\r\n\r\n", &["GET /first"]),
        server([b"HTTP/1.1 101 OK\r\nUpgrade: h2c\r\n\r\n".as_slice(), &settings()].concat(), &[]),
        preface(),
        server(frame(HEADERS, END_HEADERS | END_STREAM, 1, STATUS_200), &["GET /first"]),
        client(frame(HEADERS, END_HEADERS | END_STREAM, 3, &get), &["GET /orders/?"]).with(Read),
        client(frame(HEADERS, END_HEADERS, 5, &post), &[]),
        client(frame(DATA, END_STREAM, 5, br#"{"jsonrpc":"2.0","method":"pay"}"#), &["POST /rpc (pay)"]),
        server(frame(HEADERS, END_HEADERS, 5, b"\x08\x03100"), &[]),
        empty_response(frame(HEADERS, END_HEADERS, 5, STATUS_204), &["POST /rpc (pay)"]),
    ]);
}

#[test]
fn oversized_hpack_table_or_headers_make_the_connection_opaque() {
    let huge_table = [b"\x3f\xff\xff\xff\x7f".as_slice(), &create()].concat();
    let many_headers = [create(), vec![0x90; 5000]].concat();
    for block in [huge_table, many_headers] {
        play(&[preface(), client(frame(HEADERS, END_HEADERS, 1, &block), &[UNNAMED])]);
    }
}

#[test]
fn streams_and_header_blocks_stop_growing() {
    let create = create();
    assert_bounded(&[preface()], |index| frame(HEADERS, END_HEADERS, 2 * index + 1, &create));
    let unfinished = client(frame(HEADERS, 0, 1, &create), &[]);
    assert_bounded(&[preface(), unfinished], |_| frame(CONTINUATION, 0, 1, &[0x90; 20]));
}
