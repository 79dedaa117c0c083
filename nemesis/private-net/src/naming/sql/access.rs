//! Decides whether a SQL statement only reads.
//!
//! A query can write through any function that it calls, so it is a read only if all its functions are known
//! built-ins. A lock that ends with its transaction, such as `FOR UPDATE` or `pg_advisory_xact_lock`, counts
//! as a read: a fault there aborts the transaction, as does a fault at the write that follows. A session's
//! advisory lock outlives its request and may guard anything, so it is not a read.
//!
//! The text doesn't show a function that a view or a row security policy calls.

use nemesis::Access;

use super::Token;

/// Statements that change only the session or the transaction, or nothing.
const SESSION_VERBS: &str = "ABORT BEGIN CLOSE COMMIT DEALLOCATE DESC DESCRIBE DISCARD END FETCH LISTEN MOVE \
    PREPARE RELEASE RESET ROLLBACK SAVEPOINT START UNLISTEN USE";
/// Statements that read unless they contain a write or a function call.
const QUERY_VERBS: &str = "DECLARE EXPLAIN SELECT SET SHOW TABLE VALUES WITH";
const WRITE_VERBS: &str = "DELETE INSERT MERGE UPDATE";

/// Keywords and types that can precede a parenthesis without calling a function.
const KEYWORDS: &str = "AGAINST ALL AND ANY ARRAY AS BETWEEN BINARY BY CASE CHAR CUBE DECIMAL DISTINCT ELSE \
    EXCEPT EXISTS EXPLAIN FILTER FIRST FROM GROUP HAVING ILIKE IN INDEX INTERSECT INTERVAL IS JOIN LATERAL \
    LIKE LIMIT MATCH MATERIALIZED NEXT NOT NUMERIC OFFSET ON OPERATOR OR OVER PARTITION ROLLUP ROW SELECT \
    SETS SOME THEN TIMESTAMP UNION USING VALUES VARCHAR VARYING WHEN WHERE ZONE";

/// The built-in functions of PostgreSQL and MySQL that have no lasting effect. A star matches any suffix.
const PURE_FUNCTIONS: &str = "ABS AGE ARRAY_AGG ARRAY_APPEND ARRAY_CAT ARRAY_LENGTH ARRAY_POSITION \
    ARRAY_REMOVE ARRAY_TO_JSON ARRAY_TO_STRING AVG BIN_TO_UUID BOOL_AND BOOL_OR BTRIM CARDINALITY CAST CEIL \
    CEILING CHAR_LENGTH CLOCK_TIMESTAMP COALESCE COL_DESCRIPTION CONCAT CONCAT_WS CONNECTION_ID CONVERT \
    CONVERT_TZ COUNT CURDATE CURRENT_DATABASE CURRENT_SCHEMA CURRENT_SCHEMAS CURRENT_SETTING \
    CURRENT_TIMESTAMP CURRENT_USER CURRVAL DATABASE DATE DATEDIFF DATE_ADD DATE_BIN DATE_FORMAT DATE_PART \
    DATE_SUB DATE_TRUNC DAY DECODE DENSE_RANK ENCODE EVERY EXP EXTRACT FIELD FIND_IN_SET FIRST_VALUE FLOOR \
    FORMAT FORMAT_TYPE FOUND_ROWS FROM_UNIXTIME GENERATE_SERIES GENERATE_SUBSCRIPTS GEN_RANDOM_UUID GREATEST \
    GROUP_CONCAT HASHTEXT HASHTEXTEXTENDED HAS_SCHEMA_PRIVILEGE HAS_TABLE_PRIVILEGE HEX IF IFNULL ISNULL \
    JSONB_AGG JSONB_ARRAY_* JSONB_BUILD_* JSONB_EACH* JSONB_EXTRACT_* JSONB_OBJECT* JSONB_PATH_* JSONB_SET \
    JSONB_TO_RECORD* JSONB_TYPEOF JSON_AGG JSON_ARRAY* JSON_BUILD_* JSON_CONTAINS* JSON_EACH* JSON_EXTRACT* \
    JSON_LENGTH JSON_OBJECT* JSON_TYPEOF JSON_UNQUOTE JSON_VALUE LAG LASTVAL LAST_INSERT_ID LAST_VALUE LEAD \
    LEAST LEFT LENGTH LN LOG LOWER LPAD LTRIM MAKE_INTERVAL MAX MD5 MIN MOD MONTH NOW NTILE NULLIF \
    OBJ_DESCRIPTION OCTET_LENGTH PERCENTILE_CONT PERCENTILE_DISC PG_ADVISORY_UNLOCK_ALL \
    PG_ADVISORY_XACT_LOCK* PG_BACKEND_PID PG_CURRENT_WAL_LSN PG_GET_* PG_IS_IN_RECOVERY PG_SLEEP \
    PG_TABLE_IS_VISIBLE PG_TRY_ADVISORY_XACT_LOCK* PG_TYPEOF PG_TYPE_IS_VISIBLE PLAINTO_TSQUERY POSITION \
    POWER QUOTE_IDENT QUOTE_LITERAL RAND RANDOM RANK REGEXP_LIKE REGEXP_MATCH REGEXP_REPLACE REPLACE RIGHT \
    ROUND ROW_COUNT ROW_NUMBER ROW_TO_JSON RPAD RTRIM SET_CONFIG SIGN SLEEP SPLIT_PART SQRT STARTS_WITH \
    STATEMENT_TIMESTAMP STDDEV STRING_AGG STRING_TO_ARRAY STRPOS SUBSTR SUBSTRING SUBSTRING_INDEX SUM \
    TIMESTAMPADD TIMESTAMPDIFF TIMEZONE TO_CHAR TO_DATE TO_JSON TO_JSONB TO_REGCLASS TO_REGTYPE TO_TIMESTAMP \
    TO_TSQUERY TO_TSVECTOR TRANSACTION_TIMESTAMP TRIM TRUNC TS_RANK UNHEX UNIX_TIMESTAMP UNNEST UPPER \
    UTC_TIMESTAMP UUID UUID_TO_BIN VERSION YEAR";

/// Returns the access of one statement. A plain `COMMIT` is a read, because its transaction does the writing.
pub(in crate::naming) fn access(tokens: &[Token<'_>]) -> Access {
    let words: Vec<String> = tokens.iter().filter_map(uppercase).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).skip_while(|word| *word == "(").collect();
    match words.as_slice() {
        [] => Access::Read,
        ["COMMIT" | "ROLLBACK", "PREPARED", ..] | ["PREPARE", "TRANSACTION", ..] => Access::Write,
        // MariaDB's `SET STATEMENT` and `BEGIN NOT ATOMIC` wrap other statements.
        ["SET", "STATEMENT" | "GLOBAL" | "PERSIST" | "PASSWORD", ..] | ["BEGIN", "NOT", ..] => {
            Access::Unknown
        }
        [verb, ..] if is_in(SESSION_VERBS, verb) => Access::Read,
        [verb, ..] if is_in(WRITE_VERBS, verb) => Access::Write,
        [verb, ..] if is_in(QUERY_VERBS, verb) => query_access(&words),
        _ => Access::Unknown,
    }
}

fn query_access(words: &[&str]) -> Access {
    // `FOR UPDATE` and `FOR NO KEY UPDATE` only lock.
    let is_write = |pair: &[&str]| is_in(WRITE_VERBS, pair[1]) && !matches!(pair[0], "FOR" | "KEY" | ".");
    if words.windows(2).any(is_write) {
        return Access::Write;
    }
    let mut parentheses = (0..words.len()).filter(|&index| words[index] == "(");
    // `INTO` creates a table or a file. `EXECUTE` hides a statement, and `NEXT VALUE` advances a sequence.
    let has_effect = words.iter().any(|word| matches!(*word, "INTO" | "EXECUTE" | "NEXTVAL"))
        || words.windows(2).any(|pair| pair == ["NEXT", "VALUE"])
        || parentheses.any(|index| ends_with_unknown_function(&words[..index]));
    if has_effect { Access::Unknown } else { Access::Read }
}

/// True if a parenthesis after these words would call a function that may write.
fn ends_with_unknown_function(words: &[&str]) -> bool {
    match words {
        [.., schema, ".", name] => *schema != "PG_CATALOG" || !is_in(PURE_FUNCTIONS, name),
        // A type or a list of columns follows these words, as in `::bit(8)` or `AS t(a, b)`.
        [.., "AS" | "WITH" | "RECURSIVE", _] | [.., ":", ":", _] | [] => false,
        [.., name] => {
            name.contains(super::is_word_char) && !is_in(KEYWORDS, name) && !is_in(PURE_FUNCTIONS, name)
        }
    }
}

fn uppercase(token: &Token<'_>) -> Option<String> {
    match token {
        Token::Space => None,
        Token::Value => Some("?".to_owned()),
        Token::Word(word) => Some(word.to_ascii_uppercase()),
        Token::Symbol(symbol) => Some(symbol.to_string()),
    }
}

fn is_in(list: &str, word: &str) -> bool {
    list.split(' ').any(|item| item.strip_suffix('*').map_or(item == word, |prefix| word.starts_with(prefix)))
}
