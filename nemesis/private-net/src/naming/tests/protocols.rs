//! Tests request naming with HTTP, PostgreSQL, MySQL and Redis conversations.

use super::{Turn, assert_bounded, check, client, empty_response, play, server, write_error};
use crate::naming::UNNAMED;

const INSERT: &str = "INSERT INTO t VALUES (?)";
const COMMIT: &str = "COMMIT after INSERT INTO t VALUES (?)";
const SELECT: &str = "SELECT a FROM t";

/// Encodes PostgreSQL messages, each given as its type and body.
pub(super) fn postgres(messages: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for message in messages {
        let (kind, body) = message.split_at(1);
        bytes.extend(kind.bytes());
        bytes.extend(u32::try_from(body.len() + 4).unwrap().to_be_bytes());
        bytes.extend(body.bytes());
    }
    bytes
}

pub(super) fn postgres_startup() -> Turn {
    client(b"\0\0\0\x10\0\x03\0\0user\0a\0\0", &[])
}

/// Encodes consecutive MySQL packets.
fn mysql(mut sequence: u8, payloads: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for payload in payloads {
        bytes.extend_from_slice(&payload.len().to_le_bytes()[..3]);
        bytes.push(sequence);
        bytes.extend_from_slice(payload);
        sequence = sequence.wrapping_add(1);
    }
    bytes
}

fn mysql_greeting() -> Turn {
    server(mysql(0, &[b"\x0a8.4\0conn-salt---\0\xff\xff\x21\x02\0\xff\xff"]), &[])
}

fn mysql_ok(sequence: u8) -> Vec<u8> {
    mysql(sequence, &[b"\0\x01\0\x03\0\0\0"])
}

pub(super) fn redis(commands: &[&str]) -> String {
    let mut lines = Vec::new();
    for command in commands {
        lines.push(format!("*{}\r\n", command.split(' ').count()));
        lines.extend(command.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())));
    }
    lines.concat()
}

#[test]
fn http_request_is_reported_before_its_handler_can_run() {
    check(&[
        client("PUT /v1/cart/7?key=secret HTTP/1.1\r\nExpect: 100-continue\r\n", &[]),
        client("Content-Length: 2\r\n\r\n", &["PUT /v1/cart/?"]),
        server("HTTP/1.1 100 Continue\r\n\r\n", &[]),
        client("{}", &[]),
        empty_response("HTTP/1.1 204 No Content\r\n\r\n", &["PUT /v1/cart/?"]),
        client("PATCH http://me:secret@bank/pay HTTP/1.1\r\n", &[]),
        client("Transfer-Encoding: chunked\r\n\r\n", &["PATCH /pay"]),
        client("2;x=y\r\n{}\r\n0\r\nSum: 1\r\n", &[]),
        client("\r\n", &[]),
        server("HTTP/1.0 200 OK\r\n\r\n", &["PATCH /pay"]),
        server("HTTP/1.0 200 is part of the body\r\n", &[]),
    ]);
}

#[test]
fn http_responses_match_pipelined_and_unfinished_requests() {
    check(&[
        client("HEAD /a HTTP/1.1\r\n\r\nGET /b HTTP/1.1\r\n\r\n", &["HEAD /a", "GET /b"]),
        server("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n", &["HEAD /a"]),
        empty_response("HTTP/1.1 304 Not Modified\r\n\r\n", &["GET /b"]),
        client("PUT /c HTTP/1.1\r\nContent-Length: 2\r\n\r\n", &["PUT /c"]),
        server("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone", &["PUT /c"]),
        client("{}GET /socket HTTP/1.1\r\n\r\n", &["GET /socket"]),
        server("HTTP/1.1 101 Switching Protocols\r\n\r\n", &["GET /socket"]),
        client("frame", &[UNNAMED]),
    ]);
}

#[test]
fn postgres_commit_is_named_after_the_last_write() {
    check(&[
        client(b"\0\0\0\x08\x04\xd2\x16\x2f", &[]),
        server("N", &[]),
        postgres_startup(),
        client(postgres(&["psecret\0"]), &[]),
        server(postgres(&["R\0\0\0\0", "ZI"]), &[]),
        client(postgres(&["Ps\0INSERT INTO t VALUES ($1, $2)\0", "DSs\0", "S"]), &[]),
        server(postgres(&["1", "n", "ZI"]), &[]),
        client(postgres(&["P\0BEGIN\0", "B\0\0", "E\0", "B\0s\0secret", "E\0"]), &[]),
        client(postgres(&["S"]), &[INSERT]),
        server(postgres(&["CBEGIN\0", "Nnotice\0", "CINSERT 0 1\0"]), &[]),
        server(postgres(&["ZT"]), &[INSERT]),
        client(postgres(&["QSAVEPOINT s1; SELECT a FROM t; ROLLBACK TO s1\0"]), &[SELECT]),
        empty_response(postgres(&["T", "CSELECT 0\0", "ZT"]), &[SELECT]),
        client(postgres(&["Qcommit\0"]), &[COMMIT]),
        server(postgres(&["CCOMMIT\0", "ZI"]), &[COMMIT]),
        client(postgres(&["CSs\0", "B\0s\0", "E\0", "S"]), &[UNNAMED]),
        write_error(postgres(&["Eno such statement\0"]), &[UNNAMED]),
        server(postgres(&["ZI"]), &[]),
    ]);
}

#[test]
fn postgres_commit_is_empty_if_all_its_writes_were() {
    let update = "UPDATE t SET a = ?";
    let commit = "COMMIT after UPDATE t SET a = ?";
    let nothing = [
        client(postgres(&["QUPDATE t SET a = 1\0"]), &[update]),
        empty_response(postgres(&["CUPDATE 0\0", "ZT"]), &[update]),
    ];
    let something = [nothing[0].clone(), server(postgres(&["CUPDATE 1\0", "ZT"]), &[update])];
    let rollback = [client(postgres(&["QROLLBACK\0"]), &[]), server(postgres(&["ZI"]), &[])];
    let request = client(postgres(&["QCOMMIT\0"]), &[commit]);
    let response = postgres(&["CCOMMIT\0", "ZI"]);

    let mut script = vec![postgres_startup(), server(postgres(&["ZI"]), &[])];
    script.extend([something.clone(), nothing.clone()].concat());
    script.extend([request.clone(), server(response.clone(), &[commit])]);
    script.extend([something, rollback, nothing].concat());
    script.extend([request, empty_response(response, &[commit])]);
    play(&script);
}

#[test]
fn postgres_cancel_request_has_no_name() {
    check(&[client(b"\0\0\0\x10\x04\xd2\x16\x2epid-key-", &[])]);
}

#[test]
fn postgres_copy_has_one_response_for_two_syncs() {
    check(&[
        postgres_startup(),
        server(postgres(&["ZI"]), &[]),
        client(postgres(&["P\0COPY t FROM STDIN\0", "B\0\0", "E\0", "S"]), &["COPY t FROM STDIN"]),
        server(postgres(&["1", "2", "G"]), &[]),
        client(postgres(&["dsecret\n", "c", "S"]), &[]),
        server(postgres(&["CCOPY 1\0", "ZI"]), &["COPY t FROM STDIN"]),
        client(postgres(&["QSELECT a FROM t\0"]), &[SELECT]),
        server(postgres(&["T", "D", "CSELECT 1\0", "ZI"]), &[SELECT]),
    ]);
}

#[test]
fn mysql_follows_prepared_statements_and_pipelines() {
    check(&[
        mysql_greeting(),
        client(mysql(1, &[b"\0\x02\0\x09me\0secret"]), &[]),
        server(mysql_ok(2), &[]),
        client(mysql(0, &[b"\x16INSERT INTO t VALUES (?, ?)"]), &[]),
        client(mysql(0, &[b"\x17\xff\xff\xff\xff"]), &[INSERT]),
        server(mysql(1, &[b"\0\x07\0\0\0", b"\x03def", b"\x03def"]), &[]),
        server(mysql_ok(1), &[INSERT]),
        client(mysql(0, &[b"\x17\x07\0\0\0secret"]), &[INSERT]),
        server(mysql_ok(1), &[INSERT]),
        client(mysql(0, &[b"\x17\x07\0\0\0"]), &[INSERT]),
        write_error(mysql(1, &[b"\xffduplicate"]), &[INSERT]),
        client(mysql(0, &[b"\x19\x07\0\0\0"]), &[]),
        client(mysql(0, &[b"\x03\x01\x01\0\x01\xfe\0\x02id\x06secretSELECT a FROM t"]), &[SELECT]),
        empty_response(mysql(1, &[b"\x01", b"\x03def", b"\xfe\0\0\x02\0\0\0"]), &[SELECT]),
        // The sequence number wraps around while another command is waiting.
        client(mysql(0, &[b"\x03\0\x01SELECT a FROM t"]), &[SELECT]),
        client(mysql(0, &[b"\x03\0\x01COMMIT"]), &[COMMIT]),
        server(mysql(1, &[b"\x01", b"\x03def"]), &[SELECT]),
        server(mysql(3, &[b"\x01a".as_slice(); 256]), &[]),
        server(mysql(3, &[b"\xfe\0\0\x02\0\0\0"]), &[]),
        server(mysql(1, &[b"\0\0\0\x02\0\0\0"]), &[COMMIT]),
    ]);
}

#[test]
fn mysql_command_completes_with_its_last_packet() {
    let mut payload = vec![b'a'; 0xff_ffff];
    let start = b"\x03UPDATE t SET a = '";
    payload[..start.len()].copy_from_slice(start);
    play(&[
        mysql_greeting(),
        client(mysql(1, &[b"\0\x02\0\0"]), &[]),
        server(mysql_ok(2), &[]),
        client(mysql(0, &[&payload]), &[]),
        client(mysql(1, &[b"'"]), &["UPDATE t SET a = ?"]),
        server(mysql_ok(2), &["UPDATE t SET a = ?"]),
    ]);
}

#[test]
fn redis_names_commands_transactions_and_script_actions() {
    let exec = "EXEC after SET cart:?, INCR count";
    check(&[
        client(redis(&["HELLO 3 AUTH me secret", "SELECT 1", "brpop jobs 1"]), &["BRPOP jobs"]),
        server("%1\r\n+modules\r\n*0\r\n+OK\r\n", &[]),
        empty_response("_\r\n", &["BRPOP jobs"]),
        client(redis(&["MULTI", "SET cart:1 secret", "SET cart:2 b", "INCR count", "EXEC"]), &[exec]),
        server("+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n", &[]),
        server("*3\r\n+OK\r\n+OK\r\n:1\r\n", &[exec]),
        client(redis(&["EVALSHA 0a1b 1 jobs fetch 17"]), &["EVALSHA jobs fetch"]),
        client(redis(&["EVALSHA 0a1b 1 jobs ack 18"]), &["EVALSHA jobs ack"]),
        server("*1\r\n$3\r\njob\r\n", &["EVALSHA jobs fetch"]),
        empty_response(":0\r\n", &["EVALSHA jobs ack"]),
        client(redis(&["INCR count"]), &["INCR count"]),
        write_error("-READONLY\r\n", &["INCR count"]),
    ]);
}

#[test]
fn tls_and_other_protocols_have_unnamed_requests() {
    let openings = [
        vec![],
        vec![client("CONNECT {}\r\n", &[UNNAMED]), server("+OK", &[UNNAMED])],
        vec![client("AMQP", &[]), server("start", &[])],
        vec![server("INFO {}\r\n", &[])],
        vec![client(b"\0\0\0\x08\x04\xd2\x16\x2f", &[]), server("S", &[])],
        vec![mysql_greeting(), client(mysql(1, &[b"\0\x0a\0\0"]), &[UNNAMED]), server("tls", &[UNNAMED])],
    ];
    for mut script in openings {
        script.extend([
            client("\x16", &[UNNAMED]),
            client("b", &[]),
            server("c", &[UNNAMED]),
            server("d", &[]),
        ]);
        check(&script);
    }
}

#[test]
fn memory_stops_growing() {
    assert_bounded(&[client("GET /", &[])], |_| b"endless".to_vec());
    assert_bounded(&[client("GET", &[])], |_| b" / HTTP/1.1\r\n\r\nGET".to_vec());
    assert_bounded(&[client("*999999\r\n", &[])], |_| b"$1\r\na\r\n".to_vec());
    assert_bounded(&[client(redis(&["MULTI"]), &[])], |_| redis(&["INCR a"]).into_bytes());
    assert_bounded(&[postgres_startup()], |index| postgres(&[&format!("P{index}\0BEGIN\0")]));
}
