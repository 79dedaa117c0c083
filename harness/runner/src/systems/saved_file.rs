//! Saves the user's system file with a run, so that the run can still be understood after the file has changed.
//!
//! Run directories get attached to bug reports, so the copy must not have secrets. It is written from the parsed file,
//! because a comment can hide a password too. A value that is redacted by mistake only makes the copy less useful.

use std::path::Path;

use toml::{Table, Value};

use crate::error::Error;
use crate::folder::Folder;
use crate::settings::secrets::{Secrets, is_credential_name};

const FILE: &str = "system.toml";
const REDACTED: &str = "[redacted]";
/// These keys never hold a secret, even if a password has the same value, as `postgres` often does.
const PUBLIC_KEYS: [&str; 4] = ["protocol", "system", "user", "database"];

/// Writes a redacted copy of the system file at `path` into the run's directory.
pub(crate) fn save(path: &Path, secrets: &Secrets, folder: &Folder) -> Result<(), Error> {
    let error = |why: &dyn std::fmt::Display| Error::Plan(format!("{}: {why}", path.display()));
    let text = super::load::text_of(path)?;
    let file = text.parse().map_err(|_| error(&"the file has changed, and is no longer valid TOML"))?;
    let copy = redacted(file, secrets);
    folder.write(FILE, format!("# The system file of this run, without its comments and secrets.\n\n{copy}"))
}

fn redacted(mut file: Table, secrets: &Secrets) -> Table {
    // A secret may also be used where nothing marks it, such as in a command. So collect them all first.
    let mut found = Vec::new();
    for (key, value) in &mut file {
        for_each_scalar(value, &mut vec![key], &mut |keys, value| {
            found.extend(secrets_in(keys, value, secrets));
        });
    }
    found.retain(|secret| !secret.is_empty());
    found.sort_by_key(|secret| std::cmp::Reverse(secret.len()));

    for (key, value) in &mut file {
        for_each_scalar(value, &mut vec![key], &mut |keys, value| {
            if is_secret(keys, value, secrets) {
                *value = REDACTED.into();
            } else if let Value::String(text) = value
                && !keys.last().is_some_and(|key| PUBLIC_KEYS.contains(key))
            {
                let replaced = found.iter().fold(text.clone(), |text, secret| text.replace(secret, REDACTED));
                *text = secrets.concealed(&replaced);
            }
        });
    }
    file
}

/// True if the keys that lead to a value say that all of it is secret.
fn is_secret(keys: &[&str], value: &Value, secrets: &Secrets) -> bool {
    // These say where a secret comes from, for example `Bearer {login.token}`, or the field of a response.
    let is_placeholder = |word: &str| word.starts_with('{') && word.ends_with('}');
    let is_reference = value
        .as_str()
        .is_some_and(|text| text.split(' ').skip_while(|word| *word == "Bearer").all(is_placeholder));
    if is_reference || keys.contains(&"take") || value.is_bool() {
        return false;
    }
    // The `key` of an invariant is the name of an argument.
    let is_credential =
        |key: &&str| *key != "key" && (is_credential_name(key) || key.eq_ignore_ascii_case("cookie"));
    keys.last().is_some_and(is_credential) || keys.iter().any(|key| secrets.is_named(key))
}

/// Returns the secrets in a value: all of it, the password of a URL, or the values in `password=…`.
fn secrets_in(keys: &[&str], value: &Value, secrets: &Secrets) -> Vec<String> {
    let Some(text) = value.as_str() else { return Vec::new() };
    if is_secret(keys, value, secrets) {
        return vec![text.to_owned()];
    }
    let mut found = Vec::new();

    // A password may contain an unescaped `@` or `/`. Redis also accepts one without a user.
    if let Some((login, _)) = text.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@')) {
        found.push(login.split_once(':').map_or(login, |(_, password)| password));
    }
    let assignments = text.split(['?', '&', ' ']).filter_map(|word| word.split_once('='));
    let assignments = assignments.filter(|(name, _)| is_credential_name(name) || secrets.is_named(name));
    found.extend(assignments.map(|(_, value)| value));
    found.into_iter().filter(|secret| !secret.starts_with('{')).map(str::to_owned).collect()
}

/// Calls `visit` for each string, number and other scalar, with the keys that lead to it.
fn for_each_scalar<'a>(
    value: &'a mut Value,
    keys: &mut Vec<&'a str>,
    visit: &mut dyn FnMut(&[&str], &mut Value),
) {
    match value {
        Value::Table(table) => {
            for (key, value) in table {
                keys.push(key);
                for_each_scalar(value, keys, visit);
                keys.pop();
            }
        }
        Value::Array(values) => {
            // In a command, the word after `--password` belongs to that flag.
            let mut flag_is_credential = false;
            for value in values {
                let depth = keys.len();
                if flag_is_credential {
                    keys.push("password");
                }
                flag_is_credential =
                    value.as_str().is_some_and(|word| word.starts_with('-') && is_credential_name(word));
                for_each_scalar(value, keys, visit);
                keys.truncate(depth);
            }
        }
        scalar => visit(keys, scalar),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_has_no_secrets_and_keeps_the_rest() {
        let file = r#"
            # old password: hush0
            protocol = "postgres"
            password = "postgres"
            secrets = ["pin", "licence"]
            option.licence = { default = "hush1" }
            headers = { Authorization = "Bearer {login.token}", X-Api-Key = "hush2", Cookie = "id=hush3" }
            role.db.addresses = "postgres://ann:hu@sh/4@localhost/shop?sslpassword=hush5"
            role.cache.addresses = "redis://hush6@localhost"
            role.app.start = ["app", "--db-password", "hush7", "--port", "{port}", "-a", "hush6", "TOKEN=hush8"]
            role.app.environment = { SECRET_KEY = "hush9", MODE = "test" }
            login = { request = "POST /login", form = { pin = 4821 }, take.token = "access_token" }
            op.pay.arguments.pin.one-of = ["hush10"]
        "#;
        let expected = r#"
            protocol = "postgres"
            password = "[redacted]"
            secrets = ["pin", "licence"]
            option.licence = { default = "[redacted]" }
            headers = { Authorization = "Bearer {login.token}", X-Api-Key = "[redacted]", Cookie = "[redacted]" }
            role.db.addresses = "[redacted]://ann:[redacted]@localhost/shop?sslpassword=[redacted]"
            role.cache.addresses = "redis://[redacted]@localhost"
            role.app.start = ["app", "--db-password", "[redacted]", "--port", "{port}", "-a", "[redacted]", "TOKEN=[redacted]"]
            role.app.environment = { SECRET_KEY = "[redacted]", MODE = "test" }
            login = { request = "POST /login", form = { pin = "[redacted]" }, take.token = "access_token" }
            op.pay.arguments.pin.one-of = ["[redacted]"]
        "#;
        let secrets = Secrets::new(["pin".to_owned(), "licence".to_owned()].into());
        assert_eq!(redacted(file.parse().unwrap(), &secrets), expected.parse().unwrap());
    }
}
