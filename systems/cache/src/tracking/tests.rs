//! Tests of key tracking and invalidation for client-side caching.

use super::*;
use crate::effect::Effect;

fn tracking() -> Tracking {
    Tracking::new(4, SeedableRandomState::fixed())
}

fn options(words: &str) -> TrackingOptions {
    let words = format!("CLIENT TRACKING ON {words}");
    let words: Vec<Bytes> =
        words.split_whitespace().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
    match Command::parse(&words, crate::Millis(0)).unwrap() {
        Command::Client(crate::command::Client::Tracking(options)) => options,
        other => panic!("{other:?}"),
    }
}

fn key(name: &str) -> Bytes {
    Bytes::copy_from_slice(name.as_bytes())
}

fn take_notices(tracking: &mut Tracking, client: ClientId) -> Vec<Notice> {
    tracking.take(client)
}

#[test]
fn readers_are_notified_once_until_they_read_again() {
    let mut tracking = tracking();
    tracking.set(1, options("")).unwrap();
    tracking.set(2, options("")).unwrap();
    for client in [1, 2, 3] {
        tracking.executes(client, &Command::Get(key("a")));
    }
    tracking.executes(1, &Command::Del(vec![key("b")]));
    tracking.changed(&key("a"), Some(2));
    tracking.changed(&key("a"), Some(2));
    tracking.changed(&key("b"), Some(2));
    let notices = tracking.take_all();
    let expected = vec![Notice::Key(key("a"))];
    assert_eq!(
        notices,
        [(1, expected.clone()), (2, expected)].into(),
        "3 does not track keys, and writes do not count"
    );
    assert_eq!(tracking.counts(), [2, 0, 0, 0]);
}

#[test]
fn noloop_client_still_learns_of_later_changes() {
    let mut tracking = tracking();
    tracking.set(1, options("NOLOOP")).unwrap();
    tracking.executes(1, &Command::Get(key("a")));
    tracking.changed(&key("a"), Some(1));
    assert_eq!(take_notices(&mut tracking, 1), []);
    tracking.changed(&key("a"), Some(2));
    assert_eq!(take_notices(&mut tracking, 1), [Notice::Key(key("a"))]);
    // A `NOLOOP` client must be notified if its own command evicts a key, because it can't know about the
    // eviction.
    tracking.executes(1, &Command::Get(key("old")));
    let mut changes = Changes::default();
    changes.add(&Effect::Evicted(key("old")));
    tracking.changed_all(&changes, Some(1));
    assert_eq!(take_notices(&mut tracking, 1), [Notice::Key(key("old"))]);
}

#[test]
fn client_with_too_many_notices_discards_everything() {
    let mut tracking = tracking();
    tracking.set(1, options("BCAST")).unwrap();
    for number in 0..10_000 {
        tracking.changed(&key(&number.to_string()), None);
    }
    assert_eq!(take_notices(&mut tracking, 1)[0], Notice::Everything);
}

#[test]
fn notices_are_repeated_behind_each_earlier_reply() {
    let mut repeats = Repeats::default();
    let [a, b] = ["a", "b"].map(|name| Notice::Key(key(name)));
    repeats.add(&a, 2);
    repeats.add(&b, 3);
    assert_eq!(repeats.after(1), [a.clone(), b.clone()]);
    assert_eq!(repeats.after(2), [a, b.clone()]);
    assert_eq!(repeats.after(3), [b]);
    assert!(repeats.is_empty());
    (0..=MAX_REPEATS).for_each(|name| repeats.add(&Notice::Key(key(&name.to_string())), 4));
    assert_eq!(repeats.after(4), [Notice::Everything]);
}

#[test]
fn client_caching_applies_to_one_command() {
    let mut tracking = tracking();
    tracking.set(1, options("OPTIN")).unwrap();
    tracking.set(2, options("OPTOUT")).unwrap();
    tracking.except(1, true).unwrap();
    tracking.except(2, false).unwrap();
    for name in ["a", "b"] {
        tracking.executes(1, &Command::Get(key(name)));
        tracking.executes(2, &Command::Get(key(name)));
    }
    tracking.changed(&key("a"), None);
    tracking.changed(&key("b"), None);
    assert_eq!(take_notices(&mut tracking, 1), [Notice::Key(key("a"))]);
    assert_eq!(take_notices(&mut tracking, 2), [Notice::Key(key("b"))]);
}

#[test]
fn broadcast_client_gets_all_keys_with_its_prefixes() {
    let mut tracking = tracking();
    tracking.set(1, options("BCAST PREFIX user: PREFIX order:")).unwrap();
    for name in ["user:1", "other", "order:"] {
        tracking.changed(&key(name), None);
    }
    assert_eq!(take_notices(&mut tracking, 1), [Notice::Key(key("user:1")), Notice::Key(key("order:"))]);
    assert!(tracking.set(1, options("BCAST PREFIX user:1")).unwrap_err().contains("an existing prefix"));
}

#[test]
fn full_table_invalidates_keys_that_did_not_change() {
    let mut tracking = Tracking { max: 100, ..tracking() };
    tracking.set(1, options("")).unwrap();
    for number in 0..1000 {
        tracking.executes(1, &Command::Get(key(&number.to_string())));
    }
    let dropped: BTreeSet<_> =
        take_notices(&mut tracking, 1).into_iter().map(|notice| format!("{notice:?}")).collect();
    assert_eq!((dropped.len(), tracking.counts()), (900, [1, 100, 100, 0]));
}

#[test]
fn moved_part_invalidates_its_keys_only() {
    let mut tracking = tracking();
    tracking.set(1, options("")).unwrap();
    tracking.set(2, options("BCAST")).unwrap();
    let keys: Vec<Bytes> = (0..100).map(|number| key(&number.to_string())).collect();
    tracking.executes(1, &Command::MGet(keys.clone()));
    tracking.move_away(2);
    let lost = take_notices(&mut tracking, 1);
    let expected = keys.iter().filter(|key| slot(key) / (SLOTS / 4) == 2).count();
    assert!(expected > 0 && lost.len() == expected && tracking.counts()[2] == 100 - expected);
    assert_eq!(
        take_notices(&mut tracking, 2),
        [Notice::Everything],
        "the server does not know what it has read"
    );
    tracking.clear();
    assert_eq!(take_notices(&mut tracking, 1), [Notice::Everything]);
}
