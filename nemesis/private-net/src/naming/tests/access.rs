//! Tests which requests count as reads.

use nemesis::Access::{self, Read, Unknown, Write};

use super::protocols::{postgres, postgres_startup, redis};
use super::{client, play};
use crate::naming::EventKind;

/// Sends each query as a request, and returns the access of the last request.
fn sql_access(queries: &[&str]) -> Access {
    let mut conversation = play(&[postgres_startup()]);
    let mut events = Vec::new();
    for query in queries {
        events = client(postgres(&[&format!("Q{query}\0")]), &[]).send(&mut conversation, usize::MAX);
    }
    match events[0].kind {
        EventKind::Request(access) => access,
        kind => panic!("unexpected {kind:?}"),
    }
}

#[test]
fn sql_is_a_read_only_if_nothing_in_it_can_write() {
    for (query, access) in [
        ("SELECT count(*), pg_catalog.now() FROM t WHERE a IN (1) AND NOT (b = 'f(x); DELETE')", Read),
        ("(select a::bit(8) from unnest($1) as u(a)) union (select t.update from t)", Read),
        ("WITH j (id) AS (SELECT id FROM jobs FOR NO KEY UPDATE SKIP LOCKED) SELECT * FROM j", Read),
        ("SELECT pg_advisory_unlock_all(); CLOSE ALL; UNLISTEN *; RESET ALL;", Read),
        ("SELECT pg_try_advisory_xact_lock(1)", Read),
        ("LISTEN jobs", Read),
        ("SELECT pg_try_advisory_lock(1)", Unknown),
        ("SELECT a FROM t WHERE b = coalesce(claim /* job */ (1), 2)", Unknown),
        ("SELECT DISTINCT ON (a) \"claim\"(a) FROM t", Unknown),
        ("SELECT * FROM app.count(1)", Unknown),
        ("SELECT a INTO copy FROM t", Unknown),
        ("SELECT a FROM t; SELECT nextval('ids')", Unknown),
        ("CALL pay(1)", Unknown),
        ("DO $$ BEGIN END $$", Unknown),
        ("WITH j AS(MERGE INTO t USING u ON a = b WHEN MATCHED THEN DO NOTHING) SELECT 1", Write),
        ("EXPLAIN ANALYZE DELETE FROM t", Write),
        ("COMMIT PREPARED 'a'", Write),
    ] {
        assert_eq!(sql_access(&[query]), access, "{query}");
    }
}

#[test]
fn long_query_is_a_read_only_if_all_of_it_was_seen() {
    let query = |columns, end| format!("SELECT {} {end} FROM t", "a, ".repeat(columns));
    assert_eq!(sql_access(&[&query(100, "b")]), Read);
    assert_eq!(sql_access(&[&query(100, "claim()")]), Unknown);
    assert_eq!(sql_access(&[&query(9000, "claim()")]), Unknown);
}

#[test]
fn commit_has_the_access_of_its_whole_transaction() {
    assert_eq!(sql_access(&["DELETE FROM t", "BEGIN", "SELECT a FROM t", "COMMIT"]), Read);
    assert_eq!(sql_access(&["BEGIN", "SELECT claim()", "SELECT a FROM t", "COMMIT"]), Unknown);
    assert_eq!(sql_access(&["BEGIN", "DELETE FROM t", "LISTEN jobs", "COMMIT"]), Write);
}

#[test]
fn redis_transaction_has_the_access_of_all_its_commands() {
    let reads = ["MULTI", "GET a", "GET b", "GET c"];
    let name = "EXEC after GET a, GET b, GET c";
    play(&[
        client(redis(&["hget a b"]), &["HGET a"]).with(Read),
        client(redis(&["GETDEL a"]), &["GETDEL a"]).with(Write),
        client(redis(&["EVAL script 1 a"]), &["EVAL a"]).with(Unknown),
        client(redis(&reads) + &redis(&["EXEC"]), &[name]).with(Read),
        client(redis(&reads) + &redis(&["DEL d", "EXEC"]), &[name]).with(Write),
    ]);
}
