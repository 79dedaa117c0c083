//! Finds the secrets of a case and of its files, and replaces them by placeholders.
//!
//! A secret is recognized by its name in one place, such as `requirepass` in a template, and is then replaced everywhere,
//! such as in a client script. The reader supplies its value in an environment variable. A wrong guess breaks the
//! reproduction, because the reader can't know the value, so ambiguous names such as `key` need a value that looks random.

use std::collections::BTreeSet;
use std::env;
use std::path::Path;

use itertools::Itertools as _;
use runner::Password;
use runner::system::FROM_ENVIRONMENT;

use super::files::SystemFiles;
use crate::case::report::{escaped, placeholder};
use crate::case::{Case, PASSWORD_VARIABLE, variable_for};

/// A value is secret if its name ends in one of these, without its punctuation.
const SECRET_ENDINGS: &str = "password passwd passphrase pwd pass secret secretkey masterauth";
/// With these endings, it must also look random.
const AMBIGUOUS_ENDINGS: &str = "key token auth authorization bearer cookie credential credentials";
/// These defaults hide nothing, and they also occur as the names of programs and users.
const PUBLIC_VALUES: &str =
    "admin default false guest mysql no none null off on password postgres redis root secret test true yes";
/// A value that starts like this refers to another value, or is code.
const REFERENCE_STARTS: [&str; 14] =
    ["{", "${", "$(", "[", "(", ")", "<", ",", "%s", "--", "./", "=", "__SECRET", FROM_ENVIRONMENT];
/// A shorter secret is replaced only where it is a whole word.
const MIN_DISTINCT_LENGTH: usize = 8;
/// The endings of programs, in which a word without quotes is an expression.
const CODE_ENDINGS: [&str; 12] =
    ["py", "js", "mjs", "cjs", "ts", "rb", "pl", "lua", "php", "go", "rs", "java"];

/// The secrets of a report, each with its environment variable.
#[derive(Default)]
pub(super) struct Secrets {
    values: Vec<(String, String)>,
    /// The variables that the case and the system file name themselves.
    pub(super) required: BTreeSet<String>,
}

impl Secrets {
    pub(super) fn find(case: &Case, password: Option<&Password>, files: &SystemFiles) -> Secrets {
        let mut secrets = Secrets::default();
        if let Some(password) = password {
            secrets.add(PASSWORD_VARIABLE, password.expose());
            secrets.required.insert(PASSWORD_VARIABLE.to_owned());
        }
        for setting in case.unsaved_settings() {
            secrets.add(&variable_for(&setting.name), &setting.value);
            secrets.required.insert(variable_for(&setting.name));
        }
        for setting in &case.chosen.settings {
            secrets.scan(&setting.value, true, &[]);
        }

        // The runner reads these variables, and a node may print them.
        let system = files.texts.get(&files.system).map_or("", String::as_str);
        let of_settings =
            case.chosen.settings.iter().filter_map(|setting| setting.value.strip_prefix(FROM_ENVIRONMENT));
        let of_file = system.split("{env.").skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
        for variable in of_settings.chain(of_file) {
            let value = env::var(variable).unwrap_or_default();
            // Only a variable with this prefix is filled into a copy. A value such as a mode or a host is no secret.
            if variable.starts_with("SECRET_") {
                secrets.add(variable, &value);
            } else if is_secret(variable, &value, &[]) {
                secrets.add(&variable_for(variable), &value);
            }
            secrets.required.insert(variable.to_owned());
        }

        let table: toml::Table = system.parse().unwrap_or_default();
        let declared = table.get("secrets").and_then(toml::Value::as_array).into_iter().flatten();
        let declared = declared.filter_map(toml::Value::as_str).collect_vec();
        for (key, value) in &table {
            secrets.scan_nested(value, &mut vec![key], &declared);
        }
        for (path, text) in &files.texts {
            let first_line = text.lines().next().unwrap_or_default();
            let is_script = first_line.starts_with("#!") && !first_line.ends_with("sh");
            let is_code = is_script
                || path.extension().is_some_and(|ending| CODE_ENDINGS.iter().any(|code| ending == *code));
            secrets.scan(text, !is_code, &declared);
        }
        files.private_texts.iter().for_each(|text| secrets.scan_private(text));

        let with_secrets = case.chosen.settings.iter().filter(|setting| secrets.is_in(&setting.value));
        let variables = with_secrets.map(|setting| variable_for(&setting.name)).collect_vec();
        secrets.required.extend(variables);

        // One secret may contain another, as a URL contains its password.
        secrets.values.sort_by_key(|(_, value)| std::cmp::Reverse(value.len()));
        secrets
    }

    pub(super) fn variables(&self) -> impl Iterator<Item = &str> {
        self.values.iter().map(|(variable, _)| variable.as_str())
    }

    /// True if this string has a secret.
    pub(super) fn is_in(&self, text: &str) -> bool {
        self.redacted(text) != text
    }

    fn add(&mut self, variable: &str, value: &str) {
        let is_public = PUBLIC_VALUES.split(' ').any(|public| value.eq_ignore_ascii_case(public));
        let is_small_number = value.len() < 4 && value.bytes().all(|byte| byte.is_ascii_digit());
        if is_public || is_small_number || self.values.iter().any(|(_, known)| known == value) {
            return;
        }
        let numbered = (2_u32..).map(|number| format!("{variable}_{number}"));
        let mut names = [variable.to_owned()].into_iter().chain(numbered);
        let name = names
            .find(|name| self.variables().all(|taken| taken != name))
            .expect("the numbers never run out");
        self.values.push((name, value.to_owned()));
    }

    /// Finds the secrets of a system file whose name is not next to them: defaults of options, and lists of values.
    fn scan_nested<'a>(&mut self, value: &'a toml::Value, keys: &mut Vec<&'a str>, declared: &[&str]) {
        match (value, &keys[..]) {
            (toml::Value::Table(table), _) => {
                for (key, value) in table {
                    keys.push(key);
                    self.scan_nested(value, keys, declared);
                    keys.pop();
                }
            }
            (toml::Value::Array(values), _) => {
                for value in values {
                    self.scan_nested(value, keys, declared);
                }
            }
            (toml::Value::String(text), ["options", name, "default"] | [.., name, "one-of"])
                if is_secret(name, text, declared) =>
            {
                self.add(&variable_for(name), text);
            }
            _ => {}
        }
    }

    /// Finds the values that follow a secret name, and the passwords of URLs. `has_bare_values` is false for a program.
    fn scan(&mut self, text: &str, has_bare_values: bool, declared: &[&str]) {
        for line in text.lines() {
            for url in line.split("://").skip(1) {
                let url = url.split([' ', '"', '\'']).next().unwrap_or(url);
                let password = url.rsplit_once('@').and_then(|(login, _)| login.split_once(':'));
                if let Some((_, password)) = password.filter(|(_, password)| is_literal(password)) {
                    self.add("SECRET_PASSWORD", password);
                }
            }

            let is_of_name = |letter: char| letter.is_ascii_alphanumeric() || "_-".contains(letter);
            let mut start = 0;
            for part in line.split_inclusive(|letter| !is_of_name(letter)) {
                let name = part.trim_end_matches(|letter| !is_of_name(letter));
                let (before, rest) = (&line[..start], &line[start + name.len()..]);
                start += part.len();
                let name = if name == "-a" && before.contains("-cli") { "--password" } else { name };
                // In `take.token = "access_token"`, the value is the name of a field.
                if let Some(value) = value_after(before, name, rest, has_bare_values)
                    && !before.ends_with("take.")
                    && is_secret(name, value, declared)
                {
                    self.add(&variable_for(name.trim_start_matches('-')), value);
                }
            }
        }
    }

    /// Finds the secrets in a file of credentials. It may have nothing but a password.
    fn scan_private(&mut self, text: &str) {
        self.scan(text, true, &[]);
        if let Ok(word) = text.split_whitespace().exactly_one()
            && !word.contains('=')
        {
            self.add("SECRET_PASSWORD", word);
        }
    }

    /// Replaces the secrets in the output of a run, also in their escaped forms.
    pub(super) fn redacted(&self, text: &str) -> String {
        self.replaced(text, false)
    }

    /// Returns the copy of a file. None if it is JSON or TOML, and would no longer parse.
    pub(super) fn replaced_in_file(&self, path: &Path, text: &str) -> Option<String> {
        let parses = |text: &str| match path.extension().and_then(|ending| ending.to_str()) {
            Some("toml") => text.parse::<toml::Table>().is_ok(),
            Some("json") => serde_json::from_str::<serde_json::Value>(text).is_ok(),
            _ => true,
        };
        // A template may not parse in the first place.
        let mut copies = [false, true].into_iter().map(|quotes_numbers| self.replaced(text, quotes_numbers));
        copies.find(|copy| parses(copy) || !parses(text))
    }

    /// With `quotes_numbers`, a placeholder for a bare number gets quotes, so that it is still a value.
    fn replaced(&self, text: &str, quotes_numbers: bool) -> String {
        let mut text = text.to_owned();
        for (variable, value) in &self.values {
            let is_number = value.bytes().all(|byte| byte.is_ascii_digit());
            for spelling in [value.clone(), escaped(value), percent_encoded(value)].into_iter().unique() {
                let mut replaced = String::new();
                let mut end = 0;
                for (start, _) in text.match_indices(&spelling) {
                    let before = text[..start].chars().next_back();
                    let after = text[start + spelling.len()..].chars().next();
                    let is_in_word = before
                        .into_iter()
                        .chain(after)
                        .any(|letter| letter.is_alphanumeric() || letter == '_');
                    if is_in_word && (is_number || value.len() < MIN_DISTINCT_LENGTH) {
                        continue;
                    }
                    let quote = if quotes_numbers && is_number && !matches!(before, Some('"' | '\'')) {
                        "\""
                    } else {
                        ""
                    };
                    replaced.extend([&text[end..start], quote, &placeholder(variable), quote]);
                    end = start + spelling.len();
                }
                text = replaced + &text[end..];
            }
        }
        text
    }
}

/// Returns the literal that is assigned to a name. `before` and `rest` are the other parts of its line.
fn value_after<'a>(before: &str, name: &str, rest: &'a str, has_bare_values: bool) -> Option<&'a str> {
    let is_flag = name.starts_with("--");
    if rest.starts_with(['"', '\'']) && before.ends_with(&rest[..1]) {
        return value_after_quoted_name(name, &rest[1..], has_bare_values);
    }
    let assigned = after_assignment(rest);
    let value = assigned.or(rest.strip_prefix([' ', '\t']))?.trim_start();
    if let Some(literal) = quoted_literal(value) {
        return Some(literal);
    }

    let is_directive = before.trim().is_empty();
    // In a configuration file, only white space ends a value.
    let up_to_space = value.split_whitespace().next().unwrap_or_default().trim_end_matches([';', ',']);
    let word = if is_directive && !is_flag { up_to_space } else { bare_word(value) };
    if !is_flag && !(has_bare_values && (assigned.is_some() || is_directive)) {
        return None;
    }
    // In a comment or a message, an ordinary word may follow the name, as in "needs --password and a user".
    let is_comment = before.trim_start().starts_with(['#', ';', '/']);
    let is_setting = has_bare_values && !is_comment && (is_flag || is_directive || rest.starts_with('='));
    let is_ordinary = word.trim_end_matches(['.', ':', ')']).chars().all(char::is_alphabetic);
    (is_setting || !is_ordinary).then_some(word)
}

/// Returns the literal that follows a name in quotes, such as the key of a map or a flag in a list.
fn value_after_quoted_name<'a>(name: &str, rest: &'a str, has_bare_values: bool) -> Option<&'a str> {
    if let Some(value) = after_assignment(rest.trim_start_matches(']')) {
        return quoted_literal(value).or(has_bare_values.then(|| bare_word(value)));
    }
    // A comma separates a flag from its value, and an environment variable from its default.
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

/// Returns the content of the string that the text starts with.
fn quoted_literal(text: &str) -> Option<&str> {
    // A string of Python may have a prefix, and a string inside a string has escaped quotes.
    let unprefixed = text.strip_prefix(['b', 'r', 'f', '\\']).unwrap_or(text);
    let quote = unprefixed.chars().next().filter(|letter| "\"'".contains(*letter))?;
    let inside = &unprefixed[1..];
    let is_nested = text.starts_with('\\');
    let is_end = |end: &usize| is_nested || !inside[..*end].ends_with('\\');
    let end = inside.match_indices(quote).map(|(end, _)| end).find(is_end)?;
    let literal = inside[..end].trim_end_matches('\\');
    let literal = literal.strip_prefix("Bearer ").or(literal.strip_prefix("Basic ")).unwrap_or(literal);
    // In `"password=" + value + "&"`, the quote ends a string.
    (literal.trim() == literal).then_some(literal)
}

/// False for a reference to another value. A random password can start like a variable, a path or a flag.
fn is_literal(value: &str) -> bool {
    let consists_of = |text: &str, is_allowed: fn(&char) -> bool, others: &str| {
        text.chars().all(|letter| is_allowed(&letter) || others.contains(letter))
    };
    let is_variable = value.strip_prefix('$').is_some_and(|name| {
        consists_of(name, char::is_ascii_uppercase, "_0123456789")
            || consists_of(name, char::is_ascii_lowercase, "_")
    });
    let is_path = value.starts_with('/') && consists_of(value, char::is_ascii_lowercase, "/._-0123456789");
    let is_short_flag = value.starts_with('-') && value.len() == 2;
    let is_concatenation = value.starts_with('+') && value.ends_with('+');
    let is_reference = REFERENCE_STARTS.iter().any(|start| value.starts_with(start));
    // `scan` extracts the passwords of URLs separately. Other URLs, as in `proxy_pass`, are not secret.
    let is_url = value.contains("://");
    !(value.is_empty()
        || is_variable
        || is_path
        || is_short_flag
        || is_concatenation
        || is_reference
        || is_url)
}

fn is_secret(name: &str, value: &str, declared: &[&str]) -> bool {
    let letters = name.to_lowercase().replace(['-', '_'], "");
    let ends_in = |endings: &str| endings.split(' ').any(|ending| letters.ends_with(ending));
    let is_mixed =
        value.contains(|letter: char| letter.is_ascii_digit()) && value.contains(char::is_alphabetic);
    let is_file_name = Path::new(value).extension().is_some_and(|ending| ending.len() <= 4);
    let looks_random =
        value.len() >= MIN_DISTINCT_LENGTH && is_mixed && !value.contains([' ', '{']) && !is_file_name;
    let is_named = declared.contains(&name.trim_start_matches('-'))
        || (ends_in(SECRET_ENDINGS) && !letters.ends_with("bypass"));
    is_literal(value) && (is_named || (ends_in(AMBIGUOUS_ENDINGS) && looks_random))
}

fn percent_encoded(text: &str) -> String {
    const RESERVED: &percent_encoding::AsciiSet =
        &percent_encoding::NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    percent_encoding::utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(line: &str, is_code: bool) -> Vec<String> {
        let mut secrets = Secrets::default();
        secrets.scan(line, !is_code, &[]);
        secrets.values.into_iter().map(|(_, value)| value).collect()
    }

    #[test]
    fn literal_after_a_secret_name_is_found() {
        for (line, is_code) in [
            ("requirepass sesame", false),
            ("  password: sesame", false),
            ("redis-cli -h db -a sesame ping", false),
            ("export PGPASSWORD=sesame", false),
            ("exec server --password sesame --port 1", false),
            (r#"start = ["server", "--host", "--db-password", "sesame"]"#, false),
            (r#"setup = ["sh", "-c", "psql -c \"CREATE USER a PASSWORD 'sesame'\""]"#, false),
            ("url = 'redis://:sesame@db'", true),
            (r#"login({"password": "sesame"})"#, true),
            (r#"flags.add_argument("--password", help="x", default="sesame")"#, true),
            (r#"os.environ["DB_PASSWORD"] = b'sesame'"#, true),
        ] {
            assert_eq!(found(line, is_code), ["sesame"], "{line}");
        }
        for password in ["/Ab3+x=", "+Ab3", "-Ab3", "$Ab3", "ab&cd"] {
            assert_eq!(found(&format!("requirepass {password}"), false), [password]);
        }
    }

    #[test]
    fn prose_and_code_are_no_secrets() {
        for (line, is_code) in [
            (r#"assert "--db-password" in sys.argv and ok"#, true),
            (r#""""Starts only with --db-password and a port.""""#, true),
            ("def connect(password: str, key=key1234567):", true),
            (r#"body = "password=" + password + "&user=" + user"#, true),
            (r#"send(os.environ["PASSWORD"], "POST")"#, true),
            (r#"fields = ["password", "email"]"#, true),
            ("# Use --password unless you have a key.", false),
            (r#"about = "the password: anything goes""#, false),
            (r#"exec server --password "$DB_PASSWORD" --tls-key server1.pem"#, false),
            ("requirepass {db-password}", false),
            ("proxy_pass http://backend;", false),
            ("password = 'postgres'", false),
        ] {
            assert_eq!(found(line, is_code), [""; 0], "{line}");
        }
    }
}
