use std::fs;

use clap::{CommandFactory as _, Parser as _};

use super::*;
use crate::args::Flags;

/// The SHA-256 of `sesame`.
const SESAME_HASH: &str = "d0c04f4b1951e4aeaaec8223ed2039e542f3aae805a6fa7f6d794e5afff5d272";

/// Writes `files` to a temporary directory, and loads the first one as the configuration. `DIR` is a
/// placeholder for that directory, both in the files and in the returned error.
fn resolve_files(files: &[(&str, &[u8])], flags: &[&str]) -> Result<Configuration, String> {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().to_str().unwrap();
    for (name, content) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        match str::from_utf8(content) {
            Ok(text) => fs::write(path, text.replace("DIR", root)).unwrap(),
            Err(_) => fs::write(path, content).unwrap(),
        }
    }
    let mut arguments = vec!["cache-server".into(), directory.path().join(files[0].0).into()];
    arguments.extend(flags.iter().map(OsString::from));
    resolve(&Flags::command(), arguments).map_err(|error| error.to_string().replace(root, "DIR"))
}

fn resolved(file: &str, flags: &[&str]) -> Result<Configuration, String> {
    resolve_files(&[("redis.conf", file.as_bytes())], flags)
}

fn password(configuration: &Configuration) -> Option<String> {
    Flags::try_parse_from(&configuration.arguments).unwrap().plan().unwrap().password
}

#[test]
fn flags_override_the_file() {
    let file = "# cache\r\nPORT 7\r\nbind 127.0.0.1\r\nrequirepass \"a b\"\r\nsave 60 1\r\nhz 10\r\nslowlog-max-len 3";
    let found = resolved(file, &["--save", "", "--port", "8"]).unwrap();
    assert_eq!(found.arguments[1..], ["--port", "8", "--bind=127.0.0.1", "--requirepass=a b"]);
    assert!(found.warnings[0].ends_with("no effect: hz"), "{found:?}");
    assert!(format!("{:?}", found.settings).contains("slowlog_length: 3"));
}

#[test]
fn file_can_select_the_unsharded_mode() {
    let file = "unsharded yes\nsentinel 127.0.0.1:26379\nsave ''\ndatabases 16\ncluster-enabled no";
    let found = resolved(file, &["--initial-cluster=n1=http://127.0.0.1:1"]).unwrap();
    assert_eq!(found.arguments[2..], ["--sentinel=127.0.0.1:26379", "--unsharded=yes"]);
    assert!(found.warnings.is_empty(), "{found:?}");
    // `--unsharded` has an optional value, but must not consume the `--save` that follows it.
    assert_eq!(resolved("", &["--unsharded", "--save", ""]).unwrap().arguments[1..], ["--unsharded"]);
}

#[test]
fn file_can_describe_a_cluster() {
    let file = "initial-cluster n1=http://127.0.0.1:1\ncluster-enabled yes\ncluster-announce-ip cache.example\n\
                cluster-announce-port 7\ncluster-announce-tls-port 8";
    for (flags, port) in
        [(&[][..], "--cluster-announce-port=7"), (&["--tls-port=9"], "--cluster-announce-tls-port=8")]
    {
        let arguments = resolved(file, flags).unwrap().arguments;
        assert_eq!(arguments[1 + flags.len()..][..2], ["--cluster-announce-ip=cache.example", port]);
    }
}

#[test]
fn directive_for_data_or_access_must_match_the_behavior() {
    let cluster = &["--initial-cluster=n1=http://127.0.0.1:1"][..];
    for (flags, name, accepted, rejected) in [
        (&[][..], "unixsocket", "''", "/run/redis.sock"),
        (&[], "tls-ciphers", "''", "HIGH"),
        (&[], "tls-ciphersuites", "''", "TLS_AES_256_GCM_SHA384"),
        (&[], "tls-auth-clients-user", "off", "CN"),
        (&[], "acl-pubsub-default", "RESETCHANNELS", "allchannels"),
        (&[], "enable-debug-command", "no", "local"),
        (&[], "min-replicas-to-write", "0", "1"),
        (&[], "databases", "16", "1"),
        (&[], "proto-max-bulk-len", "536870912", "1mb"),
        (&[], "maxmemory-clients", "0", "5%"),
        (&[], "client-output-buffer-limit", "normal 0 0 0", "replica 0 0 0 normal 1mb 0 0"),
        (&[], "shutdown-on-sigterm", "nosave now", "save now"),
        (&[], "cluster-enabled", "no", "yes"),
        (cluster, "cluster-enabled", "yes", "no"),
        (cluster, "databases", "16", "2"),
        (cluster, "masterauth", "''", "sesame"),
        (cluster, "replica-priority", "100", "0"),
        (cluster, "replica-read-only", "yes", "no"),
        (cluster, "cluster-port", "0", "16379"),
    ] {
        resolved(&format!("{name} {accepted}"), flags).unwrap();
        let flag = format!("--{name}={rejected}");
        let as_flag = resolved("", &[flags, &[&flag]].concat());
        for error in [resolved(&format!("{name} {rejected}"), flags).unwrap_err(), as_flag.unwrap_err()] {
            assert!(error.contains(&format!("`{name}`: ")) && !error.contains("sesame"), "{error}");
        }
    }
    // Like Redis, a standalone server has no use for the settings of a replica.
    resolved("masterauth sesame\nreplica-priority 0", &[]).unwrap();
}

#[test]
fn output_buffer_limit_applies_to_subscribers() {
    let limit = |classes: &[&str]| {
        let file = classes.iter().map(|class| ["client-output-buffer-limit ", class, "\n"].concat());
        resolved(&file.collect::<String>(), &[]).unwrap().settings.pubsub_buffer_limit()
    };
    assert_eq!(limit(&["pubsub 1mb 0 0", "replica 256mb 64mb 60"]), 1 << 20);
    assert!(limit(&["pubsub 0 0 0"]) >= usize::MAX / 2);
}

#[test]
fn invalid_or_unsupported_line_is_rejected_with_its_location() {
    for (line, expected) in [
        ("save 60 1", "`save`: this server never writes"),
        ("appendonly yes", "`appendonly`: this server never writes"),
        ("rename-command KEYS ''", "`rename-command`: this server cannot rename"),
        ("user shop on sesame +@all", "`user`: rule 2: unknown rule"),
        ("user shop on >sesame +select|0", "`user`: rule 3: `select` has no subcommands"),
        ("aclfile users.acl\nuser shop on", "`aclfile`: users can come from an ACL file or from"),
        ("replicaof a 1", "`replicaof`: this server does not replicate"),
        ("port 0\ntls-port 0", "`port`: this server has no Unix socket"),
        ("loadmodule json.so", "`loadmodule`: this server cannot load"),
        ("maxmemroy 1gb", "`maxmemroy`: unknown directive; did you mean `maxmemory`?"),
        ("sentinel monitor mymaster ::1 6379 2", "`sentinel`: unknown directive; remove it"),
        ("timeout -1", "`timeout`: invalid value"),
        ("port \"7", "unbalanced quotes"),
        ("port seven\nport 7", "`port`: invalid value"),
        ("requirepass sesame # shop", "`requirepass`: a comment can't follow"),
        ("requirepass open sesame", "`requirepass`: expected 1 argument, found 2"),
        ("requirepass=sesame", "a value is missing"),
        ("protected-mode yes #keep", "`protected-mode`: a comment can't follow"),
        ("protected-mode true\nprotected-mode no", "`protected-mode`: the value must be `yes` or `no`"),
        ("rdbchecksum 1", "`rdbchecksum`: the value must be `yes` or `no`"),
        ("tls-auth-clients maybe", "`tls-auth-clients`: invalid value: expected one of yes, no, optional"),
        ("bind 0.0.0.0 # everywhere", "`bind`: a comment can't follow"),
        ("bind \"\"", "`bind`: invalid value"),
        ("zone rack 1", "`zone`: expected 1 argument"),
        ("requirepas sesame", "`requirepas`: unknown directive; did you mean `requirepass`?"),
        ("password sesame", "`password`: unknown directive; did you mean `requirepass`?"),
        ("protected_mode yes", "`protected_mode`: unknown directive; did you mean `protected-mode`?"),
        ("inlcude secrets.conf", "`inlcude`: unknown directive; did you mean `include`?"),
        ("include DIR/missing.conf", "`include`: DIR/missing.conf: No such file"),
        ("include DIR/redis.conf", "`include`: the files include each other"),
        ("# comment\rrequirepass sesame", "Redis doesn't treat a carriage return"),
    ] {
        let error = resolved(&format!("\n{line}\n"), &[]).unwrap_err();
        assert!(error.starts_with(&format!("DIR/redis.conf:2: {expected}")), "{line}: {error}");
        assert!(!error.contains("sesame"), "{error}");
    }
    assert!(resolved("", &["--save", "60", "1"]).is_err());
}

#[test]
fn only_an_explicit_no_turns_protected_mode_off() {
    let is_on = |file, flags| resolved(file, flags).map(|found| found.settings.is_protected);
    assert_eq!(is_on("", &[]), Ok(true));
    assert_eq!(is_on("protected-mode no\nProtected-Mode YES", &[]), Ok(true));
    assert_eq!(is_on("protected-mode 'no'", &[]), Ok(false));
    assert_eq!(is_on("protected-mode yes", &["--protected-mode", "no"]), Ok(false));
    assert!(is_on("", &["--protected-mode", "true"]).is_err());
    assert!(is_on("", &["--protected-mode"]).is_err());
}

#[test]
fn encodings_are_read_correctly_or_rejected() {
    let read = |content: &[u8]| resolve_files(&[("redis.conf", content)], &[]).map(|found| password(&found));
    assert_eq!(read(b"\xef\xbb\xbfrequirepass sesame\r\n"), Ok(Some("sesame".to_owned())));
    assert_eq!(read(b"# caf\xe9\nrequirepass #sesame"), Ok(Some("#sesame".to_owned())));
    assert!(read(b"requirepass caf\xe9").unwrap_err().contains("redis.conf:1: a value is not UTF-8"));
    let utf16: Vec<u8> = "# cache\nrequirepass sesame".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(read(&utf16).unwrap_err().contains("UTF-16"));
}

#[test]
fn password_of_unrestricted_default_user_becomes_requirepass() {
    let hashed = format!("user default on sanitize-payload #{SESAME_HASH} ~* &* +@all");
    for (file, expected) in [
        ("user default on nopass ~* &* +@all", None),
        ("user default reset ON allkeys resetchannels allchannels allcommands >sesame", Some("sesame")),
        ("user default on >sesame ~* &* +@all\nrequirepass other", Some("sesame")),
        ("requirepass sesame\nuser default on nopass ~* &* +@all", Some("sesame")),
        (&format!("requirepass sesame\n{hashed}"), Some("sesame")),
        ("user shop on >other\nuser default on >sesame ~* &* +@all", Some("sesame")),
        ("user default on >sesame ~* &* +@all -flushall", None),
        ("user default on >sesame ~* &* +@all off", None),
        ("user default on >sesame >other ~* &* +@all", None),
        ("user default on >other resetpass >sesame ~* &* +@all", Some("sesame")),
        (&hashed, None),
    ] {
        assert_eq!(password(&resolved(file, &[]).unwrap()).as_deref(), expected, "{file}");
    }
    let error = resolved("user default on >sesame ~* &* +@all", &["--requirepass", ""]).unwrap_err();
    assert!(error.contains("also sets the password"), "{error}");
}

#[test]
fn acl_file_is_relative_to_dir() {
    let found = resolved("aclfile users.acl\ndir /etc/cache", &[]).unwrap();
    assert_eq!(found.arguments[1..], ["--aclfile=/etc/cache/users.acl"]);
    let found = resolved("aclfile users.acl\ndir /etc/cache", &["--aclfile", "other.acl"]).unwrap();
    assert_eq!(found.arguments[1..], ["--aclfile=other.acl"]);
}

#[test]
fn wildcard_includes_are_read_in_order() {
    for main in ["include DIR/conf.d/*.conf", "dir DIR\ninclude c*/[!x]?.conf\ninclude none/*.conf"] {
        let files = [
            ("redis.conf", main.as_bytes()),
            ("conf.d/20.conf", b"requirepass second"),
            ("conf.d/10.conf", b"requirepass first\nport 7"),
            ("conf.d/30.conf.old", b"requirepass old"),
            ("conf.d/.hidden.conf", b"maxmemory 1"),
        ];
        let found = resolve_files(&files, &[]).unwrap();
        assert_eq!(found.arguments[1..], ["--port=7", "--requirepass=second"], "{main}");
    }
}

#[test]
fn keywords_ignore_case() {
    let found =
        resolved("save ''\nmaxmemory-policy ALLKEYS-LRU\nsupervised SYSTEMD\nsupervised auto", &[]).unwrap();
    assert_eq!(found.arguments[1..], ["--maxmemory-policy=allkeys-lru"]);
    assert_eq!(found.warnings, [""; 0]);
}

#[test]
fn later_file_does_not_replace_an_earlier_one() {
    for flags in [&["--config-file", "/dev/null"][..], &["--include", "/dev/null", "--include", "/dev/null"]]
    {
        assert_eq!(resolved("requirepass a", flags).unwrap().arguments[1..], ["--requirepass=a"]);
    }
}

#[test]
fn password_may_look_like_a_directive() {
    assert_eq!(
        resolved("", &["--requirepass", "--save"]).unwrap().arguments[1..],
        ["--requirepass", "--save"]
    );
}
