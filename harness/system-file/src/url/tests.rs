//! Tests URL resolution with fake environment variables and configuration files. The expected results match
//! the behavior of `psql`, `mariadb`, `redis-cli` and `etcdctl`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use tempfile::TempDir;

use super::*;

/// A temporary directory that acts as the root of a file system. The user is `me`, with the home directory
/// `home`. In file contents and resolved URLs, `ROOT` is a placeholder for the temporary directory's path.
struct Machine(TempDir);

impl Machine {
    fn with(files: &[(&str, &str)]) -> Machine {
        let machine = Machine(TempDir::new().unwrap());
        for (name, text) in files {
            let path = machine.0.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text.replace("ROOT", machine.root())).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        }
        machine
    }

    /// Creates a machine with a single file, whose content doesn't have to be UTF-8.
    fn with_bytes(name: &str, content: &[u8]) -> Machine {
        let machine = Machine::with(&[(name, "")]);
        fs::write(machine.0.path().join(name), content).unwrap();
        machine
    }

    fn root(&self) -> &str {
        self.0.path().to_str().unwrap()
    }

    /// Resolves a URL that may be preceded by environment variables, as in `PGPORT=7 postgres://db`. Returns
    /// the resolved URL and the password, separated by a space.
    fn resolve(&self, command: &str) -> Result<String, UrlError> {
        let (variables, text) = command.rsplit_once(' ').unwrap_or(("", command));
        let variables = variables.split_whitespace().map(|variable| variable.split_once('=').unwrap());
        let environment = Environment {
            variables: variables.map(|(name, value)| (name.into(), value.into())).collect(),
            user: Some("me".to_owned()),
            home: Some(self.0.path().join("home")),
            root: Some(self.0.path().to_owned()),
        };
        let Resolved { url, password } =
            WrittenUrl::parse(text)?.resolve(&GivenLogin::default(), &environment)?;

        // A run records the printed URL for `harness heal`, so check that the URL survives a round trip.
        let recorded = WrittenUrl::parse(&url.to_string()).unwrap();
        assert_eq!(recorded.resolve(&GivenLogin::default(), &Environment::default()).unwrap().url, url);
        let whole = format!("{url} {}", password.expose()).replace("%2F", "/").replace(self.root(), "ROOT");
        Ok(whole.replace("?sslmode=disable", "").trim_end().to_owned())
    }

    #[track_caller]
    fn assert_resolves(&self, cases: &[(&str, &str)]) {
        for (command, expected) in cases {
            let resolved = self.resolve(command).map_err(|error| error.to_string());
            assert_eq!(resolved.as_deref(), Ok(*expected), "{command}");
        }
    }
}

#[test]
fn postgres_follows_libpq() {
    Machine::with(&[("var/run/postgresql/.s.PGSQL.5432", "")]).assert_resolves(&[
        ("postgresql://localhost", "postgresql://me@localhost:5432/me"),
        ("postgresql+psycopg://u%40x@db/my%20db", "postgresql://u%40x@db:5432/my%20db?sslmode=verify-full"),
        ("PGPORT=6543 postgres://u@localhost/d", "postgres://u@localhost:6543/d"),
        ("PGPORT=6543 postgres://u@localhost:7/d", "postgres://u@localhost:7/d"),
        ("PGPORT=6543 postgres://u@localhost,[::1]/d", "postgres://u@localhost:5432,[::1]:5432/d"),
        (
            "PGHOST=::1,localhost PGPORT=7 PGUSER=u PGDATABASE=d postgres://",
            "postgres://u@[::1]:7,localhost:7/d",
        ),
        ("postgres://u@a:1/d?host=localhost&port=2&user=v&dbname=e", "postgres://v@localhost:2/e"),
        ("PGHOSTADDR=127.0.0.2 postgres:///d", "postgres://me@127.0.0.2:5432/d"),
        ("postgres:///d", "postgres://me@ROOT/var/run/postgresql:5432/d"),
        ("postgres://%2Fsockets:7/d?sslmode=require", "postgres://me@/sockets:7/d"),
        ("postgres://localhost/d?password=p&connect_timeout=10", "postgres://me@localhost:5432/d p"),
        ("postgres://localhost/d?user=at&password=p@host", "postgres://at@localhost:5432/d p@host"),
        ("PGOPTIONS=-cx=y postgres://localhost/d", "postgres://me@localhost:5432/d&options=-cx%3Dy"),
        (
            "PGSSLROOTCERT=/c postgres://db/d?sslmode=verify-ca",
            "postgres://me@db:5432/d?sslmode=verify-ca&ca=/c",
        ),
        ("PGSSLROOTCERT=/c postgres://db/d?sslmode=disable", "postgres://me@db:5432/d"),
        ("PGSSLMODE=prefer postgres://db/d", "postgres://me@db:5432/d?sslmode=verify-full"),
    ]);
}

#[test]
fn postgres_reads_the_files_of_libpq() {
    let passwords =
        "# db:*:*:*:comment\r\ndb:5433:*:*:other\r\ndb:*:shop:ann:a\\:b\\\\\r\nlocalhost:*:*:*:local\r\n";
    let machine = Machine::with(&[("home/.pgpass", passwords), ("home/.postgresql/root.crt", "")]);
    let tls = "?sslmode=verify-full&ca=ROOT/home/.postgresql/root.crt";
    machine.assert_resolves(&[
        ("postgres://ann@db/shop", &format!("postgres://ann@db:5432/shop{tls} a:b\\")),
        ("PGPORT=5433 postgres://ann@db/shop", &format!("postgres://ann@db:5433/shop{tls} other")),
        ("PGPASSWORD=p postgres://localhost", "postgres://me@localhost:5432/me p"),
        ("postgres://", "postgres://me@/tmp:5432/me local"),
        ("postgres://localhost:1,localhost:2", "postgres://me@localhost:1,localhost:2/me local"),
    ]);
    for hosts in ["db,db:5433", "db,unlisted"] {
        let error = machine.resolve(&format!("postgres://ann@{hosts}/shop")).unwrap_err().to_string();
        assert!(error.contains("different passwords"), "{error}");
    }
}

#[test]
fn mysql_follows_its_option_files() {
    let own = "[client]\nuser = ann # me\npass=\"a#b \\\"c\\\\\"\n!include ROOT/more\n[mysqldump]\npassword=other\n";
    let machine = Machine::with(&[
        ("etc/mysql/my.cnf", "[client-server]\nsocket=ROOT/socket\n!includedir ROOT/etc/mysql/conf.d\n"),
        ("etc/mysql/conf.d/a.cnf", "[mysql]\nport=7\nuser=all\n[mysqld]\nport=8\n"),
        ("home/.my.cnf", own),
        ("more", "[client]\nloose_database=d\n[client_b]\nhost=db\nskip-ssl\n"),
        ("socket", ""),
    ]);
    let password = r#"a#b "c\"#;
    machine.assert_resolves(&[
        ("MYSQL_PWD=p MYSQL_TCP_PORT=9 mysql://127.0.0.1", &format!("mysql://ann@127.0.0.1:7/d {password}")),
        ("mysql://u:p@localhost/e", "mysql://u@ROOT/socket/e p"),
        ("mysql+pymysql://u:p@localhost:1/e?charset=utf8mb4", "mysql://u@localhost:1/e p"),
        ("mysql://u:p@localhost/e?protocol=TCP", "mysql://u@localhost:7/e p"),
        ("mysql://u:p@/e?unix_socket=/other", "mysql://u@/other/e p"),
        ("MYSQL_GROUP_SUFFIX=_b mysql://u:p@", "mysql://u@db:7/d p"),
    ]);
    Machine::with(&[("etc/my.cnf", "[client]\nsocket=ROOT/none\n")]).assert_resolves(&[
        ("MYSQL_PWD=p MYSQL_TCP_PORT=9 mysql://localhost", "mysql://me@localhost:9 p"),
        (
            "mysql://[::1]?ssl-mode=VERIFY_IDENTITY&ssl_ca=/c",
            "mysql://me@[::1]:3306?sslmode=verify-full&ca=/c",
        ),
    ]);
}

#[test]
fn postgres_reads_its_password_file_as_bytes() {
    let resolve = |content: &[u8], command: &str| {
        let resolved = Machine::with_bytes("home/.pgpass", content).resolve(command);
        resolved.map_or_else(|error| error.to_string(), |url| url.replace("postgres://u@[::1]:5432/d", ""))
    };
    for (content, expected) in [
        (&b"# Z\xfcrich\n*:*:*:other:\xfc\n*:*:*:*:one\n"[..], " one"),
        (b"\xef\xbb\xbf*:*:*:*:one\n*:*:*:*:two\n", " two"),
        (b"\\*:*:*:*:one\n*:*:*:*:two\n", " two"),
        (b"::1:*:*:*:one\n", " one"),
        (b"*:*:*:*:one\rtwo\r\r\n", " one\rtwo"),
        (b"*:*:*:*:one # two:three\n", " one # two"),
        (b"\n*:*:*:*:Z\xfcrich\n", ".pgpass:2: the password is not valid UTF-8, which the harness requires"),
        (b"\xff\xfe*\0:\0", "save the file as UTF-8 without a byte order mark"),
    ] {
        let found = resolve(content, "postgres://u@[::1]/d");
        assert!(found.ends_with(expected), "{}: {found}", content.escape_ascii());
    }

    assert!(take_password("postgres://db?password=one ").is_err(), "the space may be a part of the password");

    // An empty `password=` overrides `PGPASSWORD`, so the password file is used. `take_password` must
    // preserve this behavior.
    let (url, _) = take_password("postgres://u@[::1]/d?password=").unwrap();
    assert_eq!(resolve(b"*:*:*:*:file", &format!("PGPASSWORD=variable {url}")), " file");
}

#[test]
fn variable_that_is_not_utf8_is_rejected() {
    use std::os::unix::ffi::OsStringExt as _;
    let variables = [("PGPASSWORD".into(), std::ffi::OsString::from_vec(b"Z\xfcrich".to_vec()))].into();
    let environment = Environment { variables, ..Environment::default() };
    let resolved =
        WrittenUrl::parse("postgres://u@db").unwrap().resolve(&GivenLogin::default(), &environment);
    assert!(resolved.unwrap_err().to_string().contains("PGPASSWORD is not valid UTF-8"));
}

#[test]
fn mysql_password_is_read_as_in_the_client() {
    for (lines, password) in [
        (&b"password='one' # it's mine"[..], "one"),
        (b"password=it's#1", "it's#1"),
        (b"password='a\\'#b' # \xfc", "a'#b"),
        (b"password='a'b", "'a'b"),
        (b"password=a\rb\r", "a\rb"),
        (b"password=\xe2\x80\x83a", "\u{2003}a"),
        (b"LOOSE_Pas = one", "one"),
        (b"password=", ""),
        (b"password=one\npassword", ""),
        (b"password=one\nskip-password", ""),
        (b"password\npassword=one", "one"),
        (b"[ client]\npassword=one", "variable"),
    ] {
        let machine = Machine::with_bytes("home/.my.cnf", &[b"[client]\n", lines].concat());
        let expected = format!("mysql://me@[::1]:3306 {password}");
        machine.assert_resolves(&[("MYSQL_PWD=variable mysql://[::1]", expected.trim_end())]);
    }
}

#[test]
fn mysql_server_is_chosen_as_in_the_client() {
    for (variables, lines, port) in [
        ("MYSQL_GROUP_SUFFIX=_Stage", "[CLIENT_stage]\nport=2", 2),
        ("MYSQL_GROUP_SUFFIX=t", "", 1),
        ("MYSQL_TCP_PORT=2", "port=", 2),
        ("", "po=2", 2),
        ("", "! include ~/more", 3),
        ("", "!includeROOT/home/more", 1),
    ] {
        let own = format!("[client]\nport=1\n{lines}\n");
        Machine::with(&[("home/.my.cnf", &own), ("home/more", "[client]\nport=3")])
            .assert_resolves(&[(&format!("{variables} mysql://[::1]"), &format!("mysql://me@[::1]:{port}"))]);
    }
}

#[test]
fn mysql_option_file_that_cannot_be_followed_is_rejected() {
    for (content, why) in [
        (&b"\xef\xbb\xbf[client]"[..], ".my.cnf:1: the line has a byte order mark"),
        (b"\nport=1", ".my.cnf:2: this option belongs to no group"),
        (b"[client", "no closing `]`"),
        (b"!includedir /no/such/directory", "includes the directory /no/such/directory"),
        (b"[client]\npassword=Z\xfcrich", "is not valid UTF-8"),
        (b"[client]\nskip-user", "remove the prefix"),
        (b"[client]\nport", "needs `=` and a value"),
        (b"[client]\npassword one", "needs `=` and a value"),
    ] {
        let error =
            Machine::with_bytes("home/.my.cnf", content).resolve("mysql://db").unwrap_err().to_string();
        assert!(error.contains(why), "{}: {error}", content.escape_ascii());
    }
}

#[test]
fn mysql_ignores_a_file_that_every_user_can_change() {
    let machine = Machine::with(&[("home/.my.cnf", "[client]\nport=7\n")]);
    fs::set_permissions(machine.0.path().join("home/.my.cnf"), fs::Permissions::from_mode(0o666)).unwrap();
    machine.assert_resolves(&[("MYSQL_TCP_PORT=9 mysql://127.0.0.1", "mysql://me@127.0.0.1:9")]);
}

#[test]
fn tls_that_was_requested_stays_on() {
    let with_tls = "mysql://me@[::1]:3306?sslmode=verify-full";
    Machine::with(&[]).assert_resolves(&[("mysql://[::1]?ssl=true&ssl-verify-server-cert=0", with_tls)]);
    Machine::with(&[("home/.my.cnf", "[client]\nssl\nskip-ssl-verify-server-cert\n")]).assert_resolves(&[
        ("mysql://[::1]", with_tls),
        ("mysql://[::1]?ssl-verify-server-cert=0", with_tls),
    ]);
}

#[test]
fn redis_and_etcd_follow_their_clients() {
    Machine::with(&[]).assert_resolves(&[
        ("redis://", "redis://127.0.0.1:6379"),
        ("REDISCLI_AUTH=p redis://u:@db/3", "redis://u:@db:6379/3 p"),
        ("redis://word@db?db=2&socket_timeout=5", "redis://db:6379/2 word"),
        ("unix://u:p@/run/r.sock?db=1", "redis://u:@/run/r.sock/1 p"),
        ("rediss://db?ssl_cert_reqs=required", "rediss://db:6379?sslmode=verify-full"),
        (
            "ETCDCTL_CACERT=/c ETCDCTL_USER=u:p etcds://a,b:1",
            "etcds://u@a:2379,b:1?sslmode=verify-full&ca=/c p",
        ),
        ("ETCDCTL_CACERT=/c ETCDCTL_USER=u:p etcd://v@a", "etcd://v@a:2379"),
    ]);
}

#[test]
fn ambiguous_or_unsupported_settings_are_rejected() {
    let machine = Machine::with(&[("home/.my.cnf", "[client_a]\ninit-command=USE other\n")]);
    for (command, why) in [
        ("oracle://db", "scheme is unknown"),
        ("postgres://db?sslmode=prefer", "TLS is verified or off"),
        ("postgres://db?sslmode=verify-ca", "needs a CA certificate"),
        ("postgres://db?sslmod=disable", "did you mean `sslmode=`"),
        ("postgres://db?target_session_attrs=standby", "only with the value any or"),
        ("postgres://localhost?channel_binding=require", "needs TLS"),
        ("postgres://a?password=x@b", "is ambiguous"),
        ("postgres://u:a@b/c@db/x", "is ambiguous"),
        ("postgres://u:12/34@db/x", "is ambiguous"),
        ("postgres://a,b?port=1,2,3", "3 ports for 2 hosts"),
        ("postgres://%2Ftmp,db", "cannot be mixed"),
        ("PGSERVICE=prod postgres://db", "PGSERVICE is not supported"),
        ("PGHOSTADDR=127.0.0.2 postgres://db", "differs from the host"),
        ("PGSSLMODE=disable postgres://db?ca=c", "TLS is off"),
        ("PGPORT=x postgres://db", "between 1 and 65535"),
        ("postgres://db?sslmode=verify-full&ssl=false", "contradicts an earlier TLS parameter"),
        ("mysql://db?socket=/s", "no host other than localhost"),
        ("MYSQL_GROUP_SUFFIX=_a mysql://db", "`init-command` in"),
        ("redis://db?ca=system", "TLS is off"),
        ("redis://db/1?db=2", "contradicts"),
        ("redis://db/main", "must be a number"),
        ("rediss://db?cert=c", "both `cert` and `key`"),
        ("rediss://db?ssl_cert_reqs=none", "only with the value required"),
        ("ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true etcds://a", "only with the value false"),
        ("etcd://-oProxyCommand", "is not an address"),
        ("etcd://", "is not an address"),
        ("tcp://db", "is not an address"),
    ] {
        let error = machine.resolve(command).unwrap_err().to_string();
        assert!(error.contains(why), "{command}: {error}");
    }
}

#[test]
fn password_is_removed_from_any_position() {
    for (given, rest, password) in [
        ("postgres://u:p%40ss@db/x", "postgres://u@db/x", Some("p@ss")),
        ("postgres://u:a@b &%?d#e:f@db:1/x?ca=c", "postgres://u@db:1/x?ca=c", Some("a@b &%?d#e:f")),
        ("postgres://u:a/b+c==@db/x", "postgres://u@db/x", Some("a/b+c==")),
        ("postgres://u@db:1/x?Password=p@q&ca=c", "postgres://u@db:1/x?ca=c", Some("p@q")),
        ("postgres://u:p@db/x?ca=/me@corp/ca", "postgres://u@db/x?ca=/me@corp/ca", Some("p")),
        ("redis://:secret@db", "redis://db", Some("secret")),
        ("redis://secret@db", "redis://db", Some("secret")),
        ("redis://u:secret@db", "redis://u:@db", Some("secret")),
        ("redis://u:@db", "redis://u:@db", None),
        ("./system.toml", "./system.toml", None),
    ] {
        let (url, found) = take_password(given).unwrap();
        assert_eq!((url.as_str(), found.as_ref().map(Password::expose)), (rest, password));
    }
}

/// Each password mixes URL delimiters with the letter `Q`. No message contains a `Q`, so a `Q` in the output
/// is a leak.
#[test]
fn no_part_of_a_password_is_ever_returned() {
    let places = [
        "postgres://u:*@db/x",
        "postgres://u:*@db:1?ca=c",
        "postgres://db/x?user=u&password=*",
        "postgres://u@db:1?password=*&connect_timeout=1",
        "postgres://db/x?sslpassword=*",
        "postgres://u@db/x&password=*",
        "postgres://u@db/x?application_name=a?password=*",
        "mysql://u@db/x?charset=utf8;PWD=*",
        "postgres://u%3A*@db/x",
        "redis://:*@db",
        "mysql://u:*@db/x",
        " jdbc:mysql:/u:*@db",
        "mongodb+srv://u:*@db",
        "password=* host=db",
        "u:*@tcp(db)/x",
    ];
    let signs = ["", "@", "&", "%", " ", "/", "?", "=", ":", ",", "#"];
    for (place, one, two, three) in itertools::iproduct!(places, signs, signs, signs) {
        let text = place.replace('*', &format!("Q{one}Q{two}Q{three}Q"));
        let shown = take_password(&text).map_or_else(|error| error.to_string(), |(rest, _)| rest);
        assert!(!shown.contains('Q'), "{text}: {shown}");
    }
}
