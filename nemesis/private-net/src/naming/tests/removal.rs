//! Tests that request names omit the values in SQL statements, URL paths and Redis keys.

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::naming::sql::{self, Dialect};
use crate::naming::values;

const POSTGRES: Dialect = Dialect { is_mysql: false, backslash_escapes: false };
const MYSQL: Dialect = Dialect { is_mysql: true, backslash_escapes: true };

fn shapes(text: &[u8], dialect: Dialect) -> Vec<String> {
    sql::statements(&String::from_utf8_lossy(text), dialect).iter().map(|tokens| sql::shape(tokens)).collect()
}

fn random_text(pieces: &[&str], rng: &mut ChaCha8Rng) -> String {
    (0..12).map(|_| pieces[rng.random_range(0..pieces.len())]).collect()
}

#[test]
fn sql_shape_does_not_depend_on_values() {
    for (text, shape) in [
        ("/* a /* b */ c */ SELECT \"t\".a2\n FROM t -- d", "SELECT t.a2 FROM t"),
        ("WHERE a IN ( $1::int, $2::int ) AND b IS NULL", "WHERE a IN (?) AND b IS NULL"),
        ("VALUES (-1.5e-3, NULL, now()), (0xff, true, now());", "VALUES (?, now())"),
        ("VALUES (1, 'a'), (2, 'trunc", "VALUES (?)"),
        ("SET a = a-1, b = -2", "SET a = a-?, b = ?"),
        ("FETCH 10 FROM \"c_7f_1\"", "FETCH ? FROM ?"),
        ("DROP TABLE events_20240131", "DROP TABLE events_?"),
    ] {
        assert_eq!(shapes(text.as_bytes(), POSTGRES), [shape]);
    }
}

#[test]
fn negative_mysql_value_does_not_start_a_comment() {
    let text = b"SET a = a--1, b = b+-1, c = 'top\nsecret' -- note";
    assert_eq!(shapes(text, MYSQL), ["SET a = a-?, b = b+?, c = ?"]);
}

#[test]
fn long_statements_keep_their_table_and_stay_distinct() {
    let columns = "orders.total, ".repeat(30);
    let [first, second] =
        ["a", "b"].map(|last| sql::name(&format!("SELECT {columns}{last} FROM orders WHERE id = ?")));
    assert!(first.starts_with("SELECT … FROM orders WHERE id = ? #"), "{first}");
    assert_ne!(first, second);
}

#[test]
fn sql_literals_never_leak_even_if_truncated() {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    for _ in 0..50 {
        let secret = random_text(&["Z", "Z", "'", "\"", "\\", "$$", ";", "--", "/*", "\n", "é"], &mut rng);
        let escaped = secret.replace('\\', "\\\\").replace('\'', "\\'").replace('"', "\\\"");
        for (dialect, literal) in [
            (POSTGRES, format!("'{}'", secret.replace('\'', "''"))),
            (POSTGRES, format!("E'{escaped}'")),
            (POSTGRES, format!("$tag${secret}$tag$")),
            (MYSQL, format!("_binary'{escaped}'")),
            (MYSQL, format!("\"{escaped}\"")),
        ] {
            let text = format!("CALL f({literal}, 'Z')").into_bytes();
            assert_eq!(shapes(&text, dialect), ["CALL f(?)"], "{literal}");
            for end in 0..text.len() {
                assert!(!shapes(&text[..end], dialect).concat().contains('Z'), "{literal}");
            }
        }
    }
}

#[test]
fn malformed_sql_has_short_printable_names() {
    let pieces = ["(", ")", ",", " ", "1", "-", "::", "é", "\"", "$", "\x1b", "SELECT ", " FROM ", "NULL"];
    let mut rng = ChaCha8Rng::seed_from_u64(2);
    for _ in 0..1000 {
        let text = random_text(&pieces, &mut rng).repeat(8);
        for shape in shapes(text.as_bytes(), POSTGRES) {
            let name = sql::name(&shape);
            assert!(name.len() <= values::MAX_NAME_LENGTH && !name.contains(char::is_control), "{text:?}");
        }
    }
}

#[test]
fn keys_keep_words_and_lose_values() {
    for (key, shape) in [
        ("/v1/line-items/17/getUserById", "/v1/line-items/?/getUserById"),
        ("/users/ann.lee@example.com/ann%20lee", "/users/?/?"),
        ("task-meta-abcdefab-face-4bad-beef-0123456789ab", "task-meta-?"),
        ("task-meta-12345678-face-4bad-beef-0123456789ab", "task-meta-?"),
        ("session:{ab-XkQpRzTw_cd}:data", "session:{?}:data"),
        ("user.17.cart", "user.?.cart"),
        ("lock:\x1b[0m", "lock:?"),
    ] {
        assert_eq!(values::remove_from_key(key), shape);
    }
}
