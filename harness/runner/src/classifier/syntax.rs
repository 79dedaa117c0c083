//! Extracts name-value pairs, such as `password=x`, from a line of a script or configuration file in any
//! language.

use super::rules::without_scheme;

/// The synthetic flag name for a password that is attached to MySQL's `-p` flag, as in `mysql -psesame`.
pub(super) const MYSQL_PASSWORD: &str = "-mysql-password";
/// Prefixes that mark an unquoted word as syntax rather than a literal value.
const CODE_STARTS: [&str; 10] = ["{", "[", "(", ")", "<", ">", ",", "%s", "--", "="];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    /// Source code, in which an unquoted word is an expression rather than a literal value.
    Code,
    /// A configuration file or shell script, in which a line can be a directive such as `requirepass sesame`.
    Configuration,
    /// The value of a variable or flag, such as a connection string.
    Value,
}

/// Returns each name in the line that has a literal value, with that value.
pub(super) fn named_values(line: &str, syntax: Syntax) -> Vec<(&str, &str)> {
    let mut values: Vec<_> = line.split([' ', '"', '\'']).flat_map(logins).collect();
    // Extract passwords from Redis ACL rules, where they follow `>`, as in `user ann on >sesame`.
    if line.starts_with("user ") || line.contains("SETUSER") {
        values.extend(line.split(' ').filter_map(|word| Some(("password", word.strip_prefix('>')?))));
    }

    let is_of_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_' || letter == '-';
    let mut start = 0;
    for part in line.split_inclusive(|letter| !is_of_name(letter)) {
        let (before, from_name) = line.split_at(start);
        let (name, rest) = from_name.split_at(part.trim_end_matches(|letter| !is_of_name(letter)).len());
        start += part.len();
        if let Some(password) = attached_password(before, from_name) {
            values.push(("password", quoted_literal(password).unwrap_or(bare_word(password))));
        } else if !name.is_empty() && !before.ends_with("take.") {
            // The condition above skips system file lines such as `take.token = "access_token"`, whose value
            // names a response field and isn't a secret.
            let name = long_name(before, name);
            values.extend(value_after(before, name, rest, syntax).map(|value| (name, value)));
        }
    }
    values
}

/// Returns the credentials in a list of URLs, or in a DSN such as `ann:sesame@tcp(db)/shop`.
fn logins(word: &str) -> Vec<(&str, &str)> {
    if !word.contains('@') {
        return Vec::new();
    }
    let is_dsn = !word.contains("://") && (word.contains("@tcp(") || word.contains("@unix("));
    // Split each URL at its last `@`, because the password may contain an unescaped `@` or `/`.
    let logins = word.split("://").skip(usize::from(!is_dsn)).filter_map(|url| url.rsplit_once('@'));
    let credentials = logins.filter_map(|(login, _)| match login.split_once(':') {
        Some((_, password)) => Some(("password", password)),
        None if ["redis://", "rediss://", "valkey://", "nats://"]
            .iter()
            .any(|scheme| word.contains(scheme)) =>
        {
            Some(("password", login))
        }
        // Treat a user name without a password as a possible token, because Git hosts and error trackers use
        // `https://TOKEN@host`.
        None => (word.contains("http") && !login.contains('/')).then_some(("--token", login)),
    });
    credentials.collect()
}

/// Expands a short flag or keyword that introduces a password, based on the text `before` it. For example,
/// `-a` after `redis-cli` becomes `--password`. Other names are returned unchanged.
pub(super) fn long_name<'a>(before: &str, name: &'a str) -> &'a str {
    match name {
        "-a" if before.contains("-cli") => "--password",
        "-p" if before.contains("sshpass ") || before.contains("mongosh ") => "--password",
        "-u" | "--user" if before.contains("curl ") || before.contains("etcdctl ") => "--credentials",
        "BY" | "by" if before.contains("IDENTIFIED") || before.contains("identified") => "password",
        _ => name,
    }
}

/// Returns the text after `-p`, if that is the password flag of a MySQL client.
pub(super) fn attached_password<'a>(before: &str, text: &'a str) -> Option<&'a str> {
    let password =
        text.strip_prefix("-p").filter(|rest| !rest.is_empty() && !rest.starts_with([' ', '{', '$']))?;
    let clients = ["mysql", "mysqladmin", "mysqldump", "mariadb", "mariadb-admin"];
    before.split([' ', '/', '"', '\'']).any(|word| clients.contains(&word)).then_some(password)
}

/// Returns the literal value that is assigned to `name`, if any. `before` and `rest` are the parts of the
/// line before and after the name.
fn value_after<'a>(before: &str, name: &str, rest: &'a str, syntax: Syntax) -> Option<&'a str> {
    let is_flag = name.starts_with("--");
    // In source code, an unquoted value is an expression, so accept it only in a URL query such as
    // `?password=sesame`.
    let has_bare_values = syntax != Syntax::Code || before.ends_with(['?', '&']);
    if before.ends_with('<') {
        return Some(rest.strip_prefix('>')?.split_once("</")?.0);
    }
    if rest.starts_with(['"', '\'']) && before.ends_with(&rest[..1]) {
        return value_after_quoted_name(name, &rest[1..], has_bare_values);
    }
    let assigned = after_assignment(rest);
    let value = assigned.or(rest.strip_prefix([' ', '\t']))?.trim_start();
    // Inside `${…}`, the only literal is the variable's default, as in `${PASSWORD:-sesame}`.
    let value = if before.ends_with("${") {
        rest.strip_prefix(":-").or(rest.strip_prefix(":="))?
    } else {
        without_scheme(value)
    };
    if let Some(literal) = quoted_literal(value) {
        return Some(literal);
    }

    let is_directive = syntax == Syntax::Configuration && before.trim().is_empty();
    // The value of a config directive extends to the next whitespace, so it can contain punctuation, as in
    // `requirepass ab&cd`.
    let up_to_space = value.split_whitespace().next().unwrap_or_default().trim_end_matches([';', ',']);
    let word = if is_directive && !is_flag { up_to_space } else { bare_word(value) };
    if !is_flag && !(has_bare_values && (assigned.is_some() || is_directive)) {
        return None;
    }
    // Accept a purely alphabetic word only if the line looks like a setting. In prose such as "needs
    // --password and a user", the word after the name isn't a value.
    let is_comment = before.trim_start().starts_with(['#', ';', '/']);
    let is_setting = has_bare_values
        && !is_comment
        && (is_flag || is_directive || rest.starts_with('=') || before.ends_with("${"));
    let is_ordinary = word.trim_end_matches(['.', ':', ')']).chars().all(char::is_alphabetic);
    ((is_setting || !is_ordinary) && !is_code(word)).then_some(word)
}

/// Returns the literal that follows a name in quotes, such as the key of a map or a flag in a list.
fn value_after_quoted_name<'a>(name: &str, rest: &'a str, has_bare_values: bool) -> Option<&'a str> {
    if let Some(value) = after_assignment(rest.trim_start_matches(']')) {
        return quoted_literal(value)
            .or(has_bare_values.then(|| bare_word(value)).filter(|word| !is_code(word)));
    }
    // Accept a value after a comma only if the name is a flag or an uppercase variable, as in
    // `"--password", "x"` or `getenv("PASSWORD", "x")`. This excludes lists such as `"password", "email"`.
    if !name.starts_with("--") && name.contains(char::is_lowercase) {
        return None;
    }
    let arguments = rest.strip_prefix(',')?;
    quoted_literal(arguments.split_once("default=").map_or(arguments, |(_, default)| default).trim_start())
}

fn after_assignment(rest: &str) -> Option<&str> {
    let mut values =
        [":=", "=>", "=", ":"].into_iter().filter_map(|sign| rest.trim_start().strip_prefix(sign));
    values.next().map(str::trim_start)
}

fn bare_word(text: &str) -> &str {
    text.split(|letter: char| letter.is_whitespace() || "\"',;&}".contains(letter)).next().unwrap_or(text)
}

/// If `text` starts with a quoted string literal, returns the literal's contents.
fn quoted_literal(text: &str) -> Option<&str> {
    // Skip a Python string prefix, as in `b"…"`, or the backslash of an escaped quote in a nested string.
    let unprefixed = text.strip_prefix(['b', 'r', 'f', '\\']).unwrap_or(text);
    let quote = unprefixed.chars().next().filter(|letter| "\"'".contains(*letter))?;
    let inside = &unprefixed[1..];
    let is_nested = text.starts_with('\\');
    let is_end = |end: &usize| is_nested || !inside[..*end].ends_with('\\');
    let end = inside.match_indices(quote).map(|(end, _)| end).find(is_end)?;
    let literal = without_scheme(inside[..end].trim_end_matches('\\'));
    // Reject code between two literals. In `"password=" + value + "&"`, the quote after `=` closes a string,
    // so `+ value +` isn't a password.
    let is_between_strings = literal.trim() != literal
        || literal.starts_with([',', ')'])
        || (literal.starts_with('+') && literal.ends_with('+'));
    (!is_between_strings).then_some(literal)
}

fn is_code(word: &str) -> bool {
    let is_short_flag = word.starts_with('-') && word.len() == 2;
    is_short_flag || CODE_STARTS.iter().any(|start| word.starts_with(start))
}
