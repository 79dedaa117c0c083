//! Unit tests of ACL rules and the ACL file format. The integration tests compare access decisions with
//! Redis.

use std::path::Path;

use cache::command::table;

use super::*;

/// The SHA-256 of `sesame`.
const SESAME_HASH: &str = "d0c04f4b1951e4aeaaec8223ed2039e542f3aae805a6fa7f6d794e5afff5d272";

fn parse(file: impl AsRef<[u8]>) -> Result<Users, LoadError> {
    file::parse(Path::new("users.acl"), file.as_ref())
}

fn listed(users: &Users) -> String {
    users.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

#[test]
fn invalid_line_is_reported_with_its_position_and_is_not_quoted() {
    for (line, expected) in [
        ("user a on sesame", "rule 2: unknown rule"),
        ("user a on +sesame", "rule 2: unknown command"),
        ("user a -@sesame", "rule 1: unknown category"),
        ("user a +client|sesame", "rule 1: unknown command"),
        ("user a +select|0", "rule 1: `select` has no subcommands"),
        ("user a -get|sesame", "rule 1: `get` has no subcommands"),
        ("user a +xack", "rule 1: this server does not support `xack`"),
        ("user a %sesame", "rule 1: a key pattern starts with"),
        ("user a %~sesame", "rule 1: a key pattern starts with"),
        ("user a ~* ~sesame", "rule 2: an earlier rule already allows all keys"),
        ("user a &* &sesame", "rule 2: an earlier rule already allows all channels"),
        ("user a #sesame", "rule 1: a password hash must have"),
        ("user a on # sesame", "rule 2: a password hash must have"),
        ("user a on > sesame", "rule 2: the password is empty"),
        (
            "user a #e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
            "rule 1: the password is empty",
        ),
        ("user a <sesame", "rule 1: the user does not have the password"),
        ("user a on (+get ~sesame", "rule 2: the closing parenthesis is missing"),
        ("user a (+get >sesame)", "rule 2: unknown rule"),
        ("user a é", "rule 1: unknown rule"),
        (&format!("user a{}", " (+get)".repeat(33)), "rule 33: a user can have at most 32"),
        ("user >sesame on", "a user name must have"),
        (&format!("user {}", "a".repeat(257)), "a user name must have"),
        ("user a on >sesame\t~*", "this line has a control character"),
        ("# comment\ruser default off", "this line has a control character"),
        ("requirepass sesame", "expected `user NAME RULE...`"),
        ("user", "expected `user NAME RULE...`"),
        ("user first on", "this user is already defined"),
    ] {
        let error = parse(format!("user first\n\n{line}\n")).unwrap_err().to_string();
        assert!(error.starts_with(&format!("users.acl:3: {expected}")), "{line}: {error}");
        assert!(!error.contains("sesame"), "{error}");
    }
}

#[test]
fn windows_encodings_are_read_correctly_or_rejected() {
    let users = parse("\u{feff}user a on >sesame\r\n# comment\r\n\r\nuser b on ~b:*\r\n").unwrap();
    let expected =
        format!("user a on #{SESAME_HASH} resetchannels -@all\nuser b on ~b:* resetchannels -@all");
    assert_eq!(listed(&users), expected);

    let utf16: Vec<u8> = "# users\nuser default off".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(parse(utf16).unwrap_err().to_string().contains("users.acl:1: this line is not UTF-8"));
    assert!(parse(b"user a >caf\xe9").unwrap_err().to_string().contains("not UTF-8"));
}

#[test]
fn listed_users_can_be_read_again() {
    let users = parse(
        "user a on >old >sesame <old %R~r* %w~w* %R~b %W~b &news +GET +@all -@admin -debug (+get ~z*) (&*)\n\
         user b +get ~x reset sanitize-payload nopass allkeys allchannels allcommands",
    );
    let list = listed(&users.unwrap());
    let expected = format!(
        "user a on #{SESAME_HASH} %R~r* %W~w* ~b resetchannels &news +@all -@admin -debug \
         (~z* resetchannels -@all +get) (&* -@all)\nuser b off nopass ~* &* +@all"
    );
    assert_eq!(list, expected);
    assert_eq!(listed(&parse(&list).unwrap()), list);
}

#[test]
fn debug_output_has_no_password_or_hash() {
    let debug = format!("{:?}", parse("user a on >sesame").unwrap());
    assert!(debug.contains("passwords: Some([Password])") && !debug.contains("sesame"), "{debug}");
}

#[test]
fn catalog_agrees_with_the_command_table() {
    for command in catalog::all() {
        let spec = table::named(command.name.split('|').next().unwrap().as_bytes()).expect(command.name);
        // Use `2` for every argument, so that commands with a `numkeys` argument also get several keys.
        let mut words: [&[u8]; 10] = [b"2"; 10];
        // The keys of `XREAD` follow a keyword.
        if command.name == "xread" {
            words[1] = b"STREAMS";
        }
        let keys = spec.keys(&words).count();
        match command.needs {
            // `Selector::check` looks at only one key if `positions` is `[1, 1, 1]`, so such a command must
            // not have more.
            catalog::Needs::Keys(_) => {
                assert!(keys == 1 || keys > 1 && spec.positions != [1, 1, 1], "{command:?}");
            }
            catalog::Needs::FirstAndRest(..) => assert!(keys > 1, "{command:?}"),
            catalog::Needs::Set | catalog::Needs::Bitfield => assert_eq!(keys, 1, "{command:?}"),
            // Other commands must have no keys. Pub/sub is exempt, because the command table lists shard
            // channels as keys.
            _ => assert!(
                keys == 0 || spec.has(table::PUBSUB) || command.name.ends_with("|help"),
                "{command:?}"
            ),
        }
    }
}

#[test]
fn default_user_follows_requirepass() {
    let sesame = Some(Password::new("sesame"));
    let default_user = |file: &str, requirepass| {
        let users = complete(parse(file).unwrap(), &Options { requirepass, ..Options::default() })?;
        Ok::<_, LoadError>(users.default_user().unwrap().to_string().replace(SESAME_HASH, "HASH"))
    };
    for (file, requirepass, expected) in [
        ("user a on", None, "user default on nopass ~* &* +@all"),
        ("user a on", sesame, "user default on #HASH ~* &* +@all"),
        ("user default on nopass +ping", sesame, "user default on #HASH resetchannels -@all +ping"),
        ("user default off", sesame, "user default off resetchannels -@all"),
    ] {
        assert_eq!(default_user(file, requirepass).unwrap(), expected, "{file}");
    }
    assert!(matches!(default_user("user default on >other", sesame), Err(LoadError::TwoPasswords)));
}

#[test]
fn restricted_user_cannot_have_the_peer_password() {
    let options = Options { peer_password: Some(Password::new("sesame")), ..Options::default() };
    let load = |file| complete(parse(file).unwrap(), &options);
    assert!(matches!(load("user a on >sesame ~a:* &* +@all"), Err(LoadError::SharesPeerPassword(_))));
    assert!(load("user a on >sesame ~* &* +@all\nuser b on >other").is_ok());
}
