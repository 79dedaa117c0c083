//! Decides whether a SQL script holds data, and must therefore stay out of a bug report.
//!
//! Any literal may be a token or a person's name, and there are many ways to store one. So instead of listing
//! the statements that hold data, we list those that define a schema. A string anywhere else counts as data.
//! A mistake in that direction only means that the report names the file instead of including it.

use std::path::Path;

const EXTENSIONS: &str = "sql cql psql pgsql mysql plsql tsql ddl dml";
/// The first words by which a script is recognized if its name doesn't show its language.
const FIRST_WORDS: &str = "alter begin copy create drop insert replace update use with";
/// The objects whose definitions may contain strings, such as a column's default. The password of a role is
/// redacted in the copy.
const SCHEMA_OBJECTS: &str = "collation database domain extension function index keyspace policy procedure role \
    schema sequence table trigger type user view";
/// Words that show that a definition also stores values, as in `CREATE USER MAPPING … OPTIONS (…)`.
const STORING_WORDS: &str = "connection credentials mapping options";
const MODIFIERS: &str = "constraint global local materialized or replace temp temporary unique unlogged";
/// The session settings that dumps and schema scripts commonly set.
const SETTINGS: &str = "character_set_client client_encoding client_min_messages default_table_access_method \
    default_tablespace lock_timeout names search_path sql_mode statement_timeout time time_zone timezone";
const WRITES: &str = "copy insert merge replace update upsert";
/// The number of digits from which a number is data, such as a phone number, instead of a count or an amount.
const MIN_DATA_DIGITS: usize = 8;

enum Token<'a> {
    Word(&'a str),
    /// A string in single quotes, or a long number, as it was written.
    Literal(&'a str),
    /// Text in double quotes, which is a string in MySQL and a name elsewhere.
    DoubleQuoted,
    /// Text in dollar quotes, which is either a string or the body of a function.
    DollarQuoted(&'a str),
    Comment(&'a str),
    Symbol(char),
}

/// True if a file is a SQL script, such as `seed.sql`, `seed.sql.template`, or `seed.txt` with SQL in it.
pub(super) fn is_script(path: &Path, text: &str) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if name.split('.').skip(1).any(|extension| is_listed(extension, EXTENSIONS)) {
        return true;
    }
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("--"));
    let first_word = lines.next().and_then(|line| line.split([' ', ';']).next()).unwrap_or_default();
    let has_plain_name = path.extension().is_none_or(|extension| extension == "txt");
    has_plain_name && text.contains(';') && is_listed(first_word, FIRST_WORDS)
}

/// True if a script has literal rows, or other values that are not part of a schema.
pub(super) fn has_data(script: &str) -> bool {
    // Dialects disagree on whether a backslash escapes a quote, so try both.
    has_rows(script)
        || [false, true].into_iter().any(|has_escapes| any_statement(script, has_escapes, statement_has_data))
}

/// True if a script has `VALUES` or `STDIN` after the start of an insertion. This doesn't parse quotes or
/// comments, so it also finds rows that are commented out, or that follow a command of `psql`. Function
/// bodies between `$$` are ignored.
fn has_rows(script: &str) -> bool {
    let script = script.split("$$").step_by(2).collect::<String>();
    script.split(';').any(|statement| {
        let words = statement.split(|letter| !is_word_character(letter));
        let mut rest = words.skip_while(|word| !is_listed(word, "insert into copy"));
        rest.any(|word| is_listed(word, "values stdin"))
    })
}

fn any_statement(script: &str, has_escapes: bool, test: fn(&[Token<'_>]) -> bool) -> bool {
    // T-SQL separates statements with `GO`.
    let is_end = |token: &Token<'_>| match token {
        Token::Word(word) => is_listed(word, "go"),
        other => matches!(other, Token::Symbol(';')),
    };
    tokens(script, has_escapes).split(is_end).any(test)
}

fn statement_has_data(statement: &[Token<'_>]) -> bool {
    // A statement that is commented out still shows its values.
    let is_old_statement = |token: &Token<'_>| match token {
        Token::Comment(text) => {
            let first_word =
                text.trim_start_matches(|letter: char| !letter.is_alphabetic()).split(' ').next();
            first_word.is_some_and(|word| is_listed(word, WRITES) || is_listed(word, "set values"))
                && text.matches('\'').count() >= 2
        }
        _ => false,
    };
    if statement.iter().any(is_old_statement) {
        return true;
    }

    let words = words_of(statement);
    let has = |list: &str| words.iter().any(|word| is_listed(word, list));
    let Some(first) = words.first() else { return has_literal(statement) };
    match first.to_ascii_lowercase().as_str() {
        "create" | "alter" => definition_has_data(statement, &words),
        "comment" | "drop" | "grant" | "revoke" => false,
        "set" if is_session_setting(statement, &words) => false,
        // `pg_dump` starts with `SELECT pg_catalog.set_config('search_path', '', false)`.
        "select" if has("set_config") && statement.iter().any(is_search_path) => false,
        _ => has_literal(statement) || (has("copy insert into") && has("value")),
    }
}

/// True if a `SET` statement changes a common session setting, and nothing else.
fn is_session_setting(statement: &[Token<'_>], words: &[&str]) -> bool {
    let count = |symbol| {
        statement.iter().filter(|token| matches!(token, Token::Symbol(own) if *own == symbol)).count()
    };
    words.iter().skip(1).take(2).any(|word| is_listed(word, SETTINGS)) && count('=') <= 1 && count('@') == 0
}

fn is_search_path(token: &Token<'_>) -> bool {
    matches!(token, Token::Literal(text) if text.starts_with("'search_path'"))
}

/// True if a `CREATE` or `ALTER` statement holds more than a schema.
fn definition_has_data(statement: &[Token<'_>], words: &[&str]) -> bool {
    let has = |list: &str| words.iter().any(|word| is_listed(word, list));
    let object = words.iter().skip(1).find(|word| !is_listed(word, MODIFIERS));
    let Some(object) = object.filter(|object| is_listed(object, SCHEMA_OBJECTS)) else {
        return has_literal(statement);
    };
    match object.to_ascii_lowercase().as_str() {
        "function" | "procedure" | "trigger" => {
            let has_constant = |token: &Token<'_>| match token {
                Token::DollarQuoted(body) => any_statement(body, false, stores_constant),
                _ => false,
            };
            statement.iter().any(has_constant) || stores_constant(statement)
        }
        // As in `CREATE TABLE … AS VALUES (…)`. Partitions have `FOR VALUES` instead.
        "table" if has("as") && has("values") => true,
        "table" => has("select") && has_literal(statement),
        // A view without a table can only return its own literals.
        "view" => (has("values") || !has("from")) && has_literal(statement),
        // As in `ALTER DATABASE shop SET app.key = '…'`.
        "database" | "role" | "user" => {
            let sets_value = has("set") && !has("character") && !has(SETTINGS);
            (sets_value || has(STORING_WORDS)) && has_literal(statement)
        }
        _ => false,
    }
}

/// True if a statement of a function writes a literal, or only returns one. A trigger that writes about its
/// own row is just code.
fn stores_constant(statement: &[Token<'_>]) -> bool {
    let words = words_of(statement);
    let has = |list: &str| words.iter().any(|word| is_listed(word, list));
    let returns_constant = words.len() == 1 && has("select");
    (returns_constant || (has("insert merge update") && !has("new old"))) && has_literal(statement)
}

fn has_literal(statement: &[Token<'_>]) -> bool {
    let mut is_value_expected = false;
    for token in statement {
        match token {
            Token::Literal(_) | Token::DollarQuoted(_) => return true,
            Token::DoubleQuoted if is_value_expected => return true,
            Token::Symbol('=') => is_value_expected = true,
            Token::Word(word) if is_listed(word, "call select values") => is_value_expected = true,
            Token::Word(word) if is_listed(word, "from") => is_value_expected = false,
            _ => {}
        }
    }
    false
}

fn words_of<'a>(statement: &[Token<'a>]) -> Vec<&'a str> {
    statement
        .iter()
        .filter_map(|token| if let Token::Word(word) = token { Some(*word) } else { None })
        .collect()
}

fn is_listed(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| word.eq_ignore_ascii_case(listed))
}

/// Splits a script into tokens. An unterminated quote or comment extends to the end.
fn tokens(script: &str, has_escapes: bool) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut rest = script.trim_start();
    while let Some(first) = rest.chars().next() {
        let (token, after) = if let Some(text) = rest.strip_prefix("--").or(rest.strip_prefix("# ")) {
            let (comment, after) = split_at_end(text, "\n");
            (Token::Comment(comment), after)
        } else if let Some(text) = rest.strip_prefix("/*") {
            let (comment, after) = split_at_end(text, "*/");
            (Token::Comment(comment), after)
        } else if first == '\\' {
            // A command of `psql`, such as `\set key '…'`, ends with its line.
            let (command, after) = split_at_end(rest, "\n");
            tokens.push(Token::Symbol(';'));
            let is_variable = command.starts_with("\\set ") && !command.contains("ON_ERROR_");
            if is_variable || command.contains('\'') {
                tokens.push(Token::Literal(command));
            }
            (Token::Symbol(';'), after)
        } else if first == '\'' {
            let after = after_quote(&rest[1..], first, has_escapes);
            (Token::Literal(&rest[..rest.len() - after.len()]), after)
        } else if first == '"' {
            (Token::DoubleQuoted, after_quote(&rest[1..], first, has_escapes))
        } else if let Some(tag) = dollar_tag(rest) {
            let (text, after) = split_at_end(&rest[tag.len()..], tag);
            (Token::DollarQuoted(text), after)
        } else if is_word_character(first) {
            let (word, after) =
                rest.split_at(rest.find(|letter| !is_word_character(letter)).unwrap_or(rest.len()));
            let is_long_number = first.is_ascii_digit() && word.len() >= MIN_DATA_DIGITS;
            (if is_long_number { Token::Literal(word) } else { Token::Word(word) }, after)
        } else {
            (Token::Symbol(first), &rest[first.len_utf8()..])
        };
        tokens.push(token);
        rest = after.trim_start();
    }
    tokens
}

fn is_word_character(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// Returns the text before and after the first `end`.
fn split_at_end<'a>(text: &'a str, end: &str) -> (&'a str, &'a str) {
    text.split_once(end).unwrap_or((text, ""))
}

/// Returns the text after the closing quote. A doubled quote counts as two strings, which makes no
/// difference.
fn after_quote(text: &str, quote: char, has_escapes: bool) -> &str {
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        if letter == quote {
            break;
        }
        if letter == '\\' && has_escapes {
            letters.next();
        }
    }
    letters.as_str()
}

/// Returns the opening dollar quote at the start of `text`, such as `$$` or `$body$`.
fn dollar_tag(text: &str) -> Option<&str> {
    let rest = text.strip_prefix('$')?.trim_start_matches(is_word_character).strip_prefix('$')?;
    Some(&text[..text.len() - rest.len()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_with_values_has_data() {
        for script in [
            "INSERT INTO a VALUES (1)",
            "COPY a FROM stdin;\nann",
            "INSERT INTO a SELECT 'x'",
            "INSERT a SET token = \"x\"",
            "CREATE TABLE a (b text DEFAULT ';'); UPDATE a SET b = E'x'",
            "UPDATE a SET b = $x$it's$x$",
            "UPDATE cards SET number = 4111111111111111",
            "WITH b AS (SELECT 'x') MERGE INTO a USING b ON true WHEN MATCHED THEN DELETE",
            "-- the owner's key\nSELECT add_key('x')",
            "CALL add_key('x')",
            "\\copy a from stdin\nann\n\\.",
            "\\set key x",
            "DROP TABLE b\nGO\nUPDATE a SET b = 'x'\nGO",
            "-- INSERT INTO a VALUES\n--   ('x');",
            "SELECT pg_catalog.set_config('app.key', 'x', false)",
            "SET NAMES utf8, @key = 'x'",
            "CREATE FUNCTION key() RETURNS text AS $$ SELECT 'x' $$ LANGUAGE sql",
            "SET @key = 'x'",
            "\\set key 'x'\nCREATE TABLE a ()",
            "DO $$ BEGIN PERFORM add_key('x'); END $$",
            "CREATE TABLE a AS SELECT 'x' AS key",
            "CREATE VIEW a AS SELECT 'x' AS key",
            "ALTER DATABASE shop SET app.key = 'x'",
            "ALTER SYSTEM SET primary_conninfo = 'x'",
            "CREATE USER MAPPING FOR ann SERVER b OPTIONS (token 'x')",
            "CREATE SUBSCRIPTION a CONNECTION 'x' PUBLICATION b",
            "CREATE PROCEDURE seed() AS $$ BEGIN INSERT INTO a VALUES ('x'); END $$",
            "CREATE TABLE a (b text COMMENT 'it\\'s'); UPDATE a SET b = 'x'",
            "CREATE TABLE a ();\n-- INSERT INTO a VALUES ('x');",
        ] {
            assert!(has_data(script), "{script}");
        }
    }

    #[test]
    fn schema_has_no_data() {
        for script in [
            "-- It isn't data; it's a schema.\nCREATE TABLE \"a\" (b text DEFAULT 'new' CHECK (b IN ('new', 'paid')))",
            "CREATE TYPE state AS ENUM ('new', 'paid'); COMMENT ON TYPE state IS 'an order''s state'",
            "CREATE UNIQUE INDEX ON a (id) WHERE b = 'new'; CREATE VIEW v AS SELECT id FROM a WHERE b = 'new'",
            "CREATE USER 'ann'@'%' IDENTIFIED BY 'x'; GRANT INSERT ON a TO 'ann'@'%'",
            "SET client_encoding = 'UTF8'; SELECT pg_catalog.set_config('search_path', '', false)",
            "\\connect shop\nINSERT INTO \"a\" (id, cents) SELECT id, 100 FROM generate_series(1, 10) AS id",
            "CREATE OR REPLACE FUNCTION f() AS $$ BEGIN INSERT INTO log VALUES ('paid', NEW.id); END $$",
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy'}",
        ] {
            assert!(!has_data(script), "{script}");
        }
    }

    #[test]
    fn script_is_recognized_by_its_name_or_its_first_statement() {
        let update = "-- keys\nUPDATE a SET b = 'x';";
        for (name, text, expected) in [
            ("seed.SQL.template", "", true),
            ("seed", update, true),
            ("seed.txt", update, true),
            ("sql.py", update, false),
            ("start", "#!/bin/sh\nupdate 'x';", false),
        ] {
            assert_eq!(is_script(Path::new(name), text), expected, "{name}");
        }
    }
}
