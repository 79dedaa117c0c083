//! Finds a password where the usual client of each system looks for it.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::{env, fs};

use super::url::Url;
use crate::login::Password;

/// The places that [`find`] looks at, for messages.
pub(super) fn sources(url: &Url) -> &'static str {
    match url.protocol() {
        "postgres" => "PGPASSWORD or ~/.pgpass",
        "mysql" => "MYSQL_PWD or ~/.my.cnf",
        "redis" => "REDISCLI_AUTH",
        "etcd" => "ETCDCTL_USER or ETCDCTL_PASSWORD",
        _ => "the system file",
    }
}

/// The user for a URL that names none.
pub(super) fn user_for(url: &Url) -> Option<String> {
    match url.protocol() {
        "postgres" => variable("PGUSER"),
        "mysql" => in_my_cnf(&my_cnf()?, "user"),
        "etcd" => variable("ETCDCTL_USER")?.split(':').next().map(str::to_owned),
        _ => None,
    }
}

/// The password for a URL that has its user and its database.
pub(super) fn find(url: &Url) -> Option<Password> {
    let password = match url.protocol() {
        "postgres" => variable("PGPASSWORD").or_else(|| in_pgpass(&pgpass()?, url)),
        "mysql" => variable("MYSQL_PWD").or_else(|| in_my_cnf(&my_cnf()?, "password")),
        "redis" => variable("REDISCLI_AUTH"),
        "etcd" => variable("ETCDCTL_PASSWORD").or_else(|| {
            let login = variable("ETCDCTL_USER")?;
            Some(login.strip_prefix(url.user.as_ref()?)?.strip_prefix(':')?.to_owned())
        }),
        _ => None,
    };
    password.map(Password::from)
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// As in libpq, a file that others can read does not count.
fn pgpass() -> Option<String> {
    let path =
        variable("PGPASSFILE").map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(".pgpass")))?;
    let others_may_use = fs::metadata(&path).ok()?.permissions().mode() & 0o077 != 0;
    if others_may_use { None } else { history::read_text(&path).ok() }
}

fn my_cnf() -> Option<String> {
    history::read_text(&env::home_dir()?.join(".my.cnf")).ok()
}

/// Each line is `host:port:database:user:password`. The first one that matches counts, and `*` matches anything.
fn in_pgpass(text: &str, url: &Url) -> Option<String> {
    let host = url.hosts.first()?;
    let wanted = [&host.name, &host.port.to_string(), url.database.as_ref()?, url.user.as_ref()?];
    text.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let mut fields = pgpass_fields(line).into_iter();
        let matches =
            wanted.iter().all(|wanted| fields.next().is_some_and(|field| field == "*" || field == **wanted));
        fields.next().filter(|_| matches)
    })
}

/// A backslash protects a colon or a backslash.
fn pgpass_fields(line: &str) -> Vec<String> {
    let (mut fields, mut field) = (Vec::new(), String::new());
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => field.push(letters.next().unwrap_or('\\')),
            ':' => fields.push(std::mem::take(&mut field)),
            _ => field.push(letter),
        }
    }
    fields.push(field);
    fields
}

/// The last value of an option in the groups that the client `mysql` reads.
fn in_my_cnf(text: &str, option: &str) -> Option<String> {
    let (mut is_for_clients, mut found) = (false, None);
    for line in text.lines().map(str::trim) {
        if line.starts_with('[') {
            is_for_clients =
                ["[client]", "[mysql]", "[client-mariadb]"].contains(&line.to_lowercase().as_str());
        } else if let Some((name, value)) = line.split_once('=')
            && is_for_clients
            && name.trim() == option
        {
            found = Some(my_cnf_value(value.trim()));
        }
    }
    found
}

/// Outside of quotes, `#` begins a comment.
fn my_cnf_value(text: &str) -> String {
    let quoted =
        ['"', '\''].into_iter().find_map(|quote| Some(text.strip_prefix(quote)?.rsplit_once(quote)?.0));
    let value = quoted.unwrap_or_else(|| text.split('#').next().unwrap_or_default().trim_end());
    let unescape = |part: &str| part.replace("\\\"", "\"").replace("\\'", "'");
    itertools::join(value.split(r"\\").map(unescape), r"\")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_matching_line_of_pgpass_counts() {
        let file = "# db:*:*:*:comment\r\ndb:5433:*:*:other\r\ndb:*:shop:ann:a\\:b\\\\\r\n*:*:*:*:any\r\n";
        let of = |url| in_pgpass(file, &Url::parse(url).unwrap());
        assert_eq!(of("postgres://ann@db/shop").as_deref(), Some("a:b\\"));
        assert_eq!(of("postgres://bob@db/shop").as_deref(), Some("any"));
    }

    #[test]
    fn only_groups_of_clients_count_in_my_cnf() {
        let file = "[client]\nuser = ann # me\npassword=\"a#b \\\"c\\\\\"\n[mysqldump]\npassword=other\n";
        assert_eq!(in_my_cnf(file, "user").as_deref(), Some("ann"));
        assert_eq!(in_my_cnf(file, "password").as_deref(), Some("a#b \"c\\"));
    }
}
