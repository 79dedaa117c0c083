//! Tests messages that get no response, in both directions.

use super::protocols::{postgres, postgres_startup, redis};
use super::{Turn, assert_bounded, check, client, empty_response, play, push, server};
use crate::naming::UNNAMED;

/// Encodes an AMQP frame.
fn frame(kind: u8, channel: u8, payload: &[u8]) -> Vec<u8> {
    [&[kind, 0, channel][..], &u32::try_from(payload.len()).unwrap().to_be_bytes(), payload, b"\xce"].concat()
}

fn method(channel: u8, class: u8, method: u8, arguments: &[u8]) -> Vec<u8> {
    frame(1, channel, &[&[0, class, 0, method], arguments].concat())
}

fn publish(channel: u8, names: &[u8]) -> Vec<u8> {
    let method = method(channel, 60, 40, &[b"\0\0", names, b"\0"].concat());
    [method, frame(2, channel, &[0; 14]), frame(3, channel, b"secret")].concat()
}

fn amqp_opening() -> Turn {
    client(b"AMQP\0\0\x09\x01", &[])
}

#[test]
fn amqp_confirms_are_responses_to_the_publishes_on_their_channel() {
    let confirm = |tag, multiple| method(1, 60, 80, &[0, 0, 0, 0, 0, 0, 0, tag, multiple]);
    check(&[
        amqp_opening(),
        server(method(0, 10, 10, b"start"), &[]),
        client([method(1, 20, 10, b"\0"), method(1, 85, 10, b"\0"), frame(8, 0, b"")].concat(), &[]),
        client(publish(2, b"\x04shop\x08order.17"), &["basic.publish shop order.?"]),
        client(publish(1, b"\0\x01a"), &["basic.publish a"]),
        client(publish(1, b"\0\x01b"), &["basic.publish b"]),
        client(publish(1, b"\0\x01c"), &["basic.publish c"]),
        server(confirm(2, 0), &["basic.publish b"]),
        server(confirm(3, 1), &["basic.publish a", "basic.publish c"]),
    ]);
    assert_bounded(&[amqp_opening(), client(method(1, 85, 10, b"\0"), &[])], |_| publish(1, b"\0\x01a"));
}

#[test]
fn amqp_deliveries_are_pushes() {
    check(&[
        amqp_opening(),
        client(method(1, 60, 70, b"\0\0\x04jobs\0"), &["basic.get jobs"]),
        push(method(1, 60, 60, b"\x04ctag\0\0\0\0\0\0\0\x01\0\0\x06orders"), &["basic.deliver orders"]),
        empty_response(method(1, 60, 72, b"\0"), &["basic.get jobs"]),
        client(method(1, 60, 80, &[0; 9]), &["basic.ack"]),
    ]);
}

#[test]
fn amqp_method_without_a_response_does_not_take_the_next_response() {
    check(&[
        amqp_opening(),
        client(method(1, 50, 40, b"\0\0\x03old\x04"), &["queue.delete old"]),
        client(method(1, 50, 20, b"\0\0\x04jobs\x04shop\0\0"), &["queue.bind jobs shop"]),
        server(method(1, 50, 21, b""), &["queue.bind jobs shop"]),
    ]);
}

#[test]
fn redis_published_messages_are_pushes() {
    check(&[
        client(redis(&["SUBSCRIBE news", "PING", "UNSUBSCRIBE", "SMEMBERS done"]), &["SMEMBERS done"]),
        push(redis(&["subscribe news 1", "message room:7 hi", "pong "]), &["message room:?"]),
        push(redis(&["pmessage room:* room:7 message", "unsubscribe news 0"]), &["pmessage room:?"]),
        push(">2\r\n$10\r\ninvalidate\r\n*1\r\n$6\r\nsecret\r\n", &["invalidate"]),
        server(redis(&["a b"]), &["SMEMBERS done"]),
    ]);
}

#[test]
fn postgres_notifications_are_pushes() {
    check(&[postgres_startup(), push(postgres(&["ZI", "A\0\0\0\x07jobs_17\0secret\0"]), &["NOTIFY jobs_?"])]);
}

#[test]
fn server_sent_events_are_pushes() {
    check(&[
        client("GET /feed HTTP/1.1\r\n\r\n", &["GET /feed"]),
        server("HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n", &["GET /feed"]),
        push(": alive\n\ndata: a\ndata: b\n", &[]),
        push("\ndata: c\r\n\r\n", &["message in GET /feed"; 2]),
    ]);
}

#[test]
fn opaque_messages_need_no_response() {
    check(&[
        client("pub a", &[UNNAMED]),
        client("the rest of a", &[]).at(1),
        client("pub b", &[UNNAMED]).at(20),
        server("ok", &[UNNAMED]).at(21),
        push("news", &[UNNAMED]).at(200),
        push("the rest of the news", &[]).at(201),
        push("more news", &[UNNAMED]).at(220),
    ]);
}

#[test]
fn slow_opaque_response_is_not_a_push_unless_it_never_ends() {
    let mut script = vec![client("get", &[UNNAMED]), server("start", &[UNNAMED])];
    script.extend((1..20).map(|index| push("more", &[]).at(50 * index)));
    script.push(push("more", &[UNNAMED]).at(1000));
    play(&script);
}

#[test]
fn one_way_stream_that_resembles_a_known_protocol_becomes_opaque() {
    play(&[client("SEND a;", &[]), client("SEND b;", &[UNNAMED]).at(100)]);
    play(&[push("tick", &[]), push("tick", &[UNNAMED]).at(100)]);
}
