//! Tests of users, permissions and tokens in the state machine.

use bytes::Bytes;
use kv::auth::{
    AuthError, AuthReply, AuthStore, Caller, Change, Mode, Permission, TICKS_PER_TTL, encode_change,
    encode_command,
};
use kv::{Command, Keys, LeaseCommand, LeaseId, Put, Store};
use proptest::prelude::*;
use raft::{Entry, EntryId, Payload, StateMachine, Wall};

const TOKEN: Caller = Caller::Token([1; 16]);

fn apply(state: &mut AuthStore, command: &Bytes) -> AuthReply {
    let payload = Payload::Command(command.clone());
    state.apply(&Entry { id: EntryId::new(1, 1), stamp: Wall(0), request: None, payload }, command)
}

fn change(state: &mut AuthStore, change: &Change) -> AuthReply {
    apply(state, &encode_change(&Caller::System, change))
}

fn put(key: &Bytes, lease: i64) -> Command {
    Command::Put(Put {
        key: key.clone(),
        value: Some("v".into()),
        lease: Some(LeaseId(lease)),
        previous: false,
    })
}

fn login(user: &str, token: u32) -> Change {
    Change::Login(user.into(), "hash".into(), u128::from(token).to_be_bytes())
}

fn is_valid(state: &AuthStore, token: u32) -> bool {
    state.access().require_user(&Caller::Token(u128::from(token).to_be_bytes())).is_ok()
}

/// Returns the changes that turn authentication on. They also log in the user `app` with [`TOKEN`], and give
/// it two roles without permissions.
fn setup() -> Vec<Change> {
    vec![
        Change::AddUser("root".into(), Some("hash".into())),
        Change::GrantRole("root".into(), "root".into()),
        Change::Enable,
        Change::AddUser("app".into(), Some("hash".into())),
        Change::AddRole("r0".into()),
        Change::AddRole("r1".into()),
        Change::GrantRole("app".into(), "r0".into()),
        Change::GrantRole("app".into(), "r1".into()),
        Change::Login("app".into(), "hash".into(), [1; 16]),
    ]
}

fn with_users() -> AuthStore {
    let mut state = AuthStore::new(Store::new());
    for step in setup() {
        assert_eq!(change(&mut state, &step), AuthReply::Changed, "{step:?}");
    }
    state
}

fn key() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(0..3_u8, 1..=2).prop_map(Bytes::from)
}

fn keys() -> impl Strategy<Value = Keys> {
    let between = (key(), key()).prop_filter("the range is empty", |(start, end)| start < end);
    prop_oneof![
        2 => key().prop_map(Keys::One),
        4 => between.prop_map(|(start, end)| Keys::Between(start, end)),
        1 => key().prop_map(Keys::From),
    ]
}

/// All keys that [`key`] generates, and at least one key in each gap between them.
fn all_keys() -> Vec<Vec<u8>> {
    let extend = |key: &Vec<u8>| [0, 1, 2].map(|byte| [&key[..], &[byte]].concat());
    let mut all = vec![Vec::new()];
    for _ in 0..3 {
        all.extend(all.iter().flat_map(extend).collect::<Vec<_>>());
    }
    all
}

proptest! {
    #![proptest_config(crate::cases(3000))]

    #[test]
    fn range_or_lease_is_allowed_exactly_if_each_of_its_keys_is(
        granted in prop::collection::vec(keys(), 0..8),
        requested in keys(),
        leased in prop::collection::vec(key(), 0..4),
    ) {
        let mut state = with_users();
        for (number, keys) in granted.iter().enumerate() {
            let permission = Permission::new(keys.clone(), Mode::ReadWrite);
            change(&mut state, &Change::GrantPermission(format!("r{}", number % 2), permission));
        }
        state.store_mut().execute(&Command::Lease(LeaseCommand::Grant(LeaseId(7), 60)));
        for key in &leased {
            state.store_mut().execute(&put(key, 7));
        }
        let is_granted = |key: &[u8]| granted.iter().any(|keys| keys.contains(key));

        let expected = all_keys().iter().filter(|key| requested.contains(key)).all(|key| is_granted(key));
        prop_assert_eq!(state.access().authorize_read(&TOKEN, &requested).is_ok(), expected);
        let revoke = Command::Lease(LeaseCommand::Revoke(LeaseId(7)));
        prop_assert_eq!(state.authorize(&TOKEN, &revoke).is_ok(), leased.iter().all(|key| is_granted(key)));
    }
}

#[test]
fn formats_stay_the_same_until_the_first_change() {
    let command = put(&"a".into(), 0);
    let entry = encode_command(&Caller::Anonymous, &command);
    assert_eq!(entry, kv::codec::encode(&command));

    let mut state = AuthStore::new(Store::new());
    let mut plain = Store::new();
    let mut encoded_replies = [Vec::new(), Vec::new()];
    AuthStore::encode_reply(&apply(&mut state, &entry), &mut encoded_replies[0]);
    Store::encode_reply(&plain.execute(&command), &mut encoded_replies[1]);
    assert_eq!(encoded_replies[0], encoded_replies[1]);
    assert!(state.freeze().eq(plain.freeze()));

    // A plain `Store` plays the part of an older release. It must reject entries and snapshots with auth
    // data, or it would serve the keys without permission checks.
    let first_change = encode_change(&Caller::Anonymous, &setup()[0]);
    assert_eq!([state.level_of(&entry), state.level_of(&first_change)], [0, 1]);
    assert!(plain.check(&first_change).is_err());
    apply(&mut state, &first_change);
    assert!(plain.restore(&mut state.freeze()).is_err());
}

#[test]
fn snapshot_restores_users_roles_and_tokens() {
    let mut state = with_users();
    change(
        &mut state,
        &Change::GrantPermission("r0".into(), Permission::new(Keys::From("a".into()), Mode::Read)),
    );
    change(&mut state, &Change::AddUser("without-password".into(), None));
    change(&mut state, &Change::EndTick(0));
    for token in 0..5000 {
        change(&mut state, &login("root", token));
    }
    state.store_mut().execute(&put(&"a".into(), 0));
    assert!(state.freeze().count() > 4, "the tokens should need several pieces");

    // Restore into a replica that has an extra role, which the restore must remove.
    let mut restored = with_users();
    change(&mut restored, &Change::AddRole("outdated".into()));
    restored.restore(&mut state.freeze()).unwrap();
    assert_eq!(restored, state);
}

#[test]
fn replies_survive_encoding_and_truncated_entries_have_no_effect() {
    for reply in [AuthReply::Changed, AuthReply::Rejected(AuthError::TooMany)] {
        let mut encoded = Vec::new();
        AuthStore::encode_reply(&reply, &mut encoded);
        let mut encoded = Bytes::from(encoded);
        assert_eq!(AuthStore::decode_reply(&mut encoded), Ok(reply));
        assert!(encoded.is_empty());
    }
    let mut state = with_users();
    for step in setup() {
        let entry = encode_change(&Caller::User("root".into()), &step);
        for length in 0..entry.len() {
            apply(&mut state, &entry.slice(..length));
        }
    }
    assert_eq!(state, with_users());
}

#[test]
fn entries_are_authorized_when_they_are_applied() {
    let mut state = with_users();
    let grant = Change::GrantPermission("r0".into(), Permission::new(Keys::One("a".into()), Mode::Write));
    let denied = AuthReply::Rejected(AuthError::PermissionDenied);
    assert_eq!(apply(&mut state, &encode_change(&TOKEN, &grant)), denied);

    let write = encode_command(&TOKEN, &put(&"a".into(), 0));
    change(&mut state, &grant);
    assert!(matches!(apply(&mut state, &write), AuthReply::Store(_)));
    change(&mut state, &Change::RevokeRole("app".into(), "r0".into()));
    assert_eq!(apply(&mut state, &write), denied);

    // An entry without a caller must be rejected. A node that hasn't applied `auth enable` yet can still
    // propose such entries.
    let anonymous = kv::codec::encode(&put(&"a".into(), 0));
    assert_eq!(apply(&mut state, &anonymous), AuthReply::Rejected(AuthError::UserEmpty));
}

#[test]
fn login_fails_if_the_password_changed_after_it_was_verified() {
    let mut state = with_users();
    change(&mut state, &Change::SetPassword("app".into(), "new hash".into()));
    assert_eq!(change(&mut state, &login("app", 5)), AuthReply::Rejected(AuthError::LoginFailed));
}

#[test]
fn token_expires_after_a_whole_ttl_without_renewal() {
    let mut state = with_users();
    change(&mut state, &login("app", 1));
    change(&mut state, &login("app", 2));
    for tick in 0..u64::from(TICKS_PER_TTL) {
        // Apply each tick twice, to check that duplicates don't age the tokens.
        change(&mut state, &Change::EndTick(tick));
        change(&mut state, &Change::EndTick(tick));
    }
    assert!(is_valid(&state, 1));
    change(&mut state, &Change::RenewTokens(vec![2_u128.to_be_bytes()]));
    change(&mut state, &Change::EndTick(TICKS_PER_TTL.into()));
    assert_eq!([is_valid(&state, 1), is_valid(&state, 2)], [false, true]);
}

#[test]
fn user_who_logs_in_in_a_loop_only_evicts_their_own_tokens() {
    let mut state = with_users();
    change(&mut state, &Change::EndTick(0));
    for token in 0..50_000 {
        change(&mut state, &login("root", token));
    }
    assert_eq!([is_valid(&state, 0), is_valid(&state, 49_999)], [false, true]);
    assert!(state.access().require_user(&TOKEN).is_ok());
}

#[test]
fn changes_that_lock_out_root_or_exceed_a_limit_are_rejected() {
    let mut state = with_users();
    let grant = |keys| Change::GrantPermission("r0".into(), Permission::new(keys, Mode::Read));
    for number in 0..512 {
        assert_eq!(change(&mut state, &grant(Keys::One(format!("{number}").into()))), AuthReply::Changed);
    }
    for (step, error) in [
        (Change::DeleteUser("root".into()), AuthError::InvalidChange),
        (Change::DeleteRole("root".into()), AuthError::InvalidChange),
        (Change::RevokeRole("root".into(), "root".into()), AuthError::InvalidChange),
        (grant(Keys::Between("b".into(), "a".into())), AuthError::InvalidChange),
        (Change::AddUser("n".repeat(257), None), AuthError::TooLong),
        (grant(Keys::One(vec![1; 1025].into())), AuthError::TooLong),
        (grant(Keys::One("one more".into())), AuthError::TooMany),
    ] {
        assert_eq!(change(&mut state, &step), AuthReply::Rejected(error), "{step:?}");
    }
}
