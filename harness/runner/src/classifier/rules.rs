//! Heuristics for names and values that indicate a secret. Matching ignores case and all characters except
//! letters, so `DB_PASS_2` ends in `pass`.

use std::path::Path;

use super::syntax::MYSQL_PASSWORD;

pub(super) const MIN_TOKEN_LENGTH: usize = 8;
/// Name suffixes that indicate a secret even if the value doesn't look random.
const PASSWORD_ENDINGS: &str = "password passwd passphrase pass pwd rootpw bindpw secret secretkey secretkeybase \
    masterauth cliauth erlangcookie";
/// Name suffixes that indicate a token. They are also common in code and prose, so a value found in free text
/// must look random too.
const TOKEN_ENDINGS: &str =
    "token authorization accesskey apikey encryptionkey masterkey privatekey signingkey";
/// Ambiguous name suffixes, as in `auth=ldap`. The value is only a definite secret if it looks random.
const VAGUE_ENDINGS: &str = "auth bearer cookie credential credentials jwt key salt session sessionid sid";
/// Name suffixes that rule out a secret even if the name matches another list, as in `password_file` and
/// `primary_key`.
const PUBLIC_ENDINGS: &str = "file path dir name length timeout ttl encryption iterations method policy type bypass \
    askpass proxypass gipass grpcpass clustertoken primarykey foreignkey partitionkey routingkey sortkey publickey";
const ACCOUNT_ENDINGS: &str = "user username db database";
const SWITCHES: &str =
    "on off yes no true false none null unique trust md5 scram-sha-256 simple required disabled";
/// Well-known default passwords. They aren't worth redacting, and also appear in output as program and user
/// names.
const DEFAULT_PASSWORDS: &str = "admin default example guest mariadb mongo mysql pass password postgres rabbitmq redis root secret test user";
const CODE_EXTENSIONS: &str = "py js mjs cjs ts rb pl lua php go rs java";
const KEY_EXTENSIONS: &str = "env key pem p8 p12 pfx jks keystore keytab kdbx gpg htpasswd";
/// A file that is not a script holds credentials if its name contains one of these.
const KEY_FILE_NAMES: &str = ".env .netrc .pgpass .npmrc .my.cnf id_rsa id_dsa id_ecdsa id_ed25519 credential secret \
    passw token keyfile kubeconfig";

fn letters(name: &str) -> String {
    name.to_ascii_lowercase().replace(|letter: char| !letter.is_ascii_alphabetic(), "")
}

fn ends_in(letters: &str, endings: &str) -> bool {
    endings.split(' ').any(|ending| letters.ends_with(ending))
}

fn is_listed(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| word.eq_ignore_ascii_case(listed))
}

fn has_extension(path: &Path, list: &str) -> bool {
    path.extension().is_some_and(|extension| is_listed(&extension.to_string_lossy(), list))
}

/// True if a field or header with this name may hold a credential.
pub(crate) fn is_credential_name(name: &str) -> bool {
    let letters = letters(name);
    [PASSWORD_ENDINGS, TOKEN_ENDINGS, VAGUE_ENDINGS].iter().any(|endings| ends_in(&letters, endings))
}

/// True if a field with this name holds a password, such as `db_password`.
pub(crate) fn is_password_name(name: &str) -> bool {
    let letters = letters(name);
    ends_in(&letters, PASSWORD_ENDINGS) && !ends_in(&letters, PUBLIC_ENDINGS)
}

/// True if the value may be secret, judging by its name.
pub(super) fn is_suspect(name: &str, value: &str) -> bool {
    let name = letters(name);
    let has_name = is_credential_name(&name) || name.contains("password") || name.contains("secret");
    has_name && !ends_in(&name, PUBLIC_ENDINGS) && !is_listed(value, SWITCHES) && !is_path(value)
}

/// True if a value that passed [`is_suspect`] is almost certainly secret. `is_exact` is true if the value
/// comes from a parsed setting, and false if it was extracted from free text.
pub(super) fn is_certain(name: &str, value: &str, is_exact: bool) -> bool {
    let name = letters(name);
    let is_token =
        looks_random(value) || (is_exact && value.len() >= MIN_TOKEN_LENGTH && ends_in(&name, TOKEN_ENDINGS));
    let is_file = [KEY_EXTENSIONS, "crt der pub json txt conf yaml yml"]
        .iter()
        .any(|list| has_extension(value.as_ref(), list));
    let is_url = value.contains("://");
    if ends_in(&name, PASSWORD_ENDINGS) { is_exact || !is_url } else { is_token && !is_file && !is_url }
}

/// True if `value` is the name of a user or database. Random-looking values don't count, because some
/// services use an API token as the user name.
pub(super) fn is_account(name: &str, value: &str) -> bool {
    ends_in(&letters(name), ACCOUNT_ENDINGS) && !looks_random(value)
}

pub(super) fn is_trivial(value: &str) -> bool {
    let is_small_number = value.len() < 4 && consists_of(value, char::is_ascii_digit, "");
    is_small_number || is_listed(value, SWITCHES) || is_listed(value, DEFAULT_PASSWORDS)
}

/// Returns the strings to redact for a secret value. The first is the value without a prefix such as
/// `Bearer`. For credentials or cookies such as `user:password`, the second is the part after the separator.
pub(super) fn secret_parts<'a>(name: &str, value: &'a str) -> impl Iterator<Item = &'a str> {
    let secret = if name == MYSQL_PASSWORD { value.strip_prefix("-p") } else { None };
    let secret = secret.unwrap_or(without_scheme(value));
    let has_parts = ends_in(&letters(name), "auth cookie credentials");
    let parts = if has_parts { secret.split_once([':', '/', '=']) } else { None };
    [secret].into_iter().chain(parts.map(|(_, password)| password))
}

pub(super) fn without_scheme(value: &str) -> &str {
    ["Bearer ", "Basic ", "Token "].iter().find_map(|scheme| value.strip_prefix(scheme)).unwrap_or(value)
}

/// True if the value only says where a secret comes from, as `$PASSWORD` and `Bearer {login.token}` do.
pub(super) fn is_reference(value: &str, is_exact: bool) -> bool {
    // Treat `$name` as a variable only in free text such as a script. Parsed settings aren't expanded, so
    // there it could be a real password.
    let is_variable = !is_exact
        && value.strip_prefix('$').is_some_and(|name| {
            consists_of(name, char::is_ascii_uppercase, "_0123456789")
                || consists_of(name, char::is_ascii_lowercase, "_")
        });
    let last_name = value.strip_suffix('}').and_then(|value| value.rsplit_once('{'));
    let has_placeholder = last_name.is_some_and(|(_, name)| {
        name.starts_with(char::is_lowercase) && consists_of(name, char::is_ascii_alphanumeric, "._-")
    });
    let has_prefix = ["{config}", "{data}", "{{", "${", "$(", "__SECRET", "env:"]
        .iter()
        .any(|prefix| value.starts_with(prefix));
    value.is_empty() || is_variable || has_placeholder || has_prefix
}

/// True if the value looks like a file path. A random password can also start with `/`, so an absolute path
/// must either exist or contain only typical path characters.
fn is_path(value: &str) -> bool {
    let is_plausible =
        || consists_of(value, char::is_ascii_lowercase, "/._-0123456789") || Path::new(value).exists();
    value.starts_with("./") || (value.starts_with('/') && is_plausible())
}

fn looks_random(value: &str) -> bool {
    let is_mixed =
        value.contains(|letter: char| letter.is_ascii_digit()) && value.contains(char::is_alphabetic);
    value.len() >= MIN_TOKEN_LENGTH && is_mixed && !value.contains([' ', '{'])
}

fn consists_of(text: &str, is_allowed: fn(&char) -> bool, others: &str) -> bool {
    text.chars().all(|letter| is_allowed(&letter) || others.contains(letter))
}

/// True if the file's extension or shebang marks it as source code. Shell scripts don't count.
pub(crate) fn is_code(path: &Path, text: &str) -> bool {
    let first_line = text.lines().next().unwrap_or_default();
    let is_shell = first_line.split(' ').any(|word| word.ends_with("sh"));
    has_extension(path, CODE_EXTENSIONS) || (first_line.starts_with("#!") && !is_shell)
}

pub(super) fn is_credentials_file_name(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let is_script = (is_code(path, "") || has_extension(path, "sh bash")) && !name.starts_with(".env");
    has_extension(path, KEY_EXTENSIONS)
        || (!is_script && KEY_FILE_NAMES.split(' ').any(|part| name.contains(part)))
}
