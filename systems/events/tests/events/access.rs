//! Tests users and ACLs in the state machine.

use bytes::Bytes;
use events::access::{AccessError, AuthStore, Caller, Change, StoredSettings};
use events::cursor::Source;
use events::group::{self, Definition, Dispatcher, GroupId, GroupSettings};
use events::{Command, Delete, EventId, Expected, Reply, Store};
use raft::{Now, StateMachine as _};

use crate::testing::Node;

impl Node {
    /// Creates a node that has authentication on. Its user `app` is in the group `staff`.
    fn with_users() -> Node {
        let mut node = Node::new(100);
        node.change(&Caller::Anonymous, &create("admin", "$admins")).unwrap();
        node.change(&Caller::Anonymous, &create("app", "staff")).unwrap();
        node.change(&node.login("admin"), &Change::Enable(node.settings())).unwrap();
        node
    }

    fn settings(&self) -> StoredSettings {
        StoredSettings::read(&self.store.view(), &self.archive).unwrap()
    }

    fn login(&self, user: &str) -> Caller {
        self.store.access().user(user).unwrap().caller()
    }

    fn apply_as(&mut self, caller: &Caller, command: Bytes) -> Result<(), AccessError> {
        let mut machine = AuthStore::from(std::mem::take(&mut self.store));
        let reply = machine.apply(&self.next_entry(), &caller.attach(command));
        self.store = machine.into();
        reply.map(|reply| assert!(matches!(reply, Reply::Done { .. }), "{reply:?}"))
    }

    fn change(&mut self, caller: &Caller, change: &Change) -> Result<(), AccessError> {
        self.apply_as(caller, change.encode()?)
    }

    fn write(&mut self, caller: &Caller, stream: &str, data: &str) -> Result<(), AccessError> {
        let command = Command::MultiAppend(self.events(&[(stream, "t", data)])).encode(None);
        self.apply_as(caller, command)
    }

    fn delete_as(&mut self, caller: &Caller, stream: &'static str) -> Result<(), AccessError> {
        let id = EventId(u128::from(self.store.position()).to_le_bytes());
        let delete = Delete { stream: stream.into(), expected: Expected::Any, is_final: false, id };
        self.apply_as(caller, Command::Delete(delete).encode(None))
    }

    fn may_read(&self, user: &str, stream: &'static str) -> bool {
        self.store.view().authorize_read(&self.login(user), &Source::Stream(stream.into())).is_ok()
    }
}

fn create(name: &str, group: &str) -> Change {
    let groups = vec![group.to_owned()];
    Change::CreateUser { name: name.into(), full_name: String::new(), groups, password_hash: "hash".into() }
}

#[test]
fn each_field_of_an_acl_allows_one_operation() {
    for (index, field) in ["$r", "$w", "$mr", "$d", "$mw"].into_iter().enumerate() {
        let mut node = Node::with_users();
        let app = node.login("app");
        node.write(&Caller::System, "a", "").unwrap();
        node.write(&Caller::System, "$$a", &format!(r#"{{"$acl": {{"{field}": ["other", "staff"]}}}}"#))
            .unwrap();
        let allowed = [
            node.may_read("app", "a"),
            node.write(&app, "a", "").is_ok(),
            node.may_read("app", "$$a"),
            node.delete_as(&app, "a").is_ok(),
            node.write(&app, "$$a", "{}").is_ok(),
        ];
        assert_eq!(allowed, std::array::from_fn(|operation| operation == index), "{field}");
        assert_eq!(node.delete_as(&app, "$$a"), Err(AccessError::Denied));
    }
}

#[test]
fn most_specific_acl_with_the_field_decides() {
    let mut node = Node::with_users();
    assert!(!node.may_read("app", "other"), "access is denied by default");
    let settings = r#"{
        "$userStreamAcl": {"$r": "$all"},
        "$streamPrefixAcls": {
            "hr-": {"$r": "hr"}, "hr-public-": {"$r": "app"}, "hr-pay-": {"$w": "app"}, "e": {"$r": "app"}
        }
    }"#;
    node.write(&Caller::System, "$settings", settings).unwrap();
    node.write(&Caller::System, "$$hr-public-draft", r#"{"$acl": {"$r": "hr"}}"#).unwrap();
    node.write(&Caller::System, "$$hr-public-news", r#"{"$acl": {"$w": "hr"}}"#).unwrap();
    node.restart();
    for stream in ["other", "hr-public-1", "hr-public-news"] {
        assert!(node.may_read("app", stream), "{stream}");
    }
    for stream in ["hr-1", "hr-pay-1", "hr-public-draft", "$all", "$ce-hr", "$settings", "emitted-totals-1"] {
        assert!(!node.may_read("app", stream) && node.may_read("admin", stream), "{stream}");
    }

    node.delete_as(&Caller::System, "$settings").unwrap();
    assert!(!node.may_read("app", "other"));
}

#[test]
fn acl_survives_the_deletion_of_its_stream() {
    let mut node = Node::with_users();
    node.write(&Caller::System, "$settings", r#"{"$userStreamAcl": {"$w": "$all"}}"#).unwrap();
    node.write(&Caller::System, "$$a", r#"{"$acl": {"$w": [], "$d": "app"}}"#).unwrap();
    node.write(&Caller::System, "a", "").unwrap();
    let app = node.login("app");
    node.delete_as(&app, "a").unwrap();
    assert_eq!(node.write(&app, "a", ""), Err(AccessError::Denied));
}

#[test]
fn caller_stays_invalid_when_its_user_is_created_again() {
    let mut node = Node::with_users();
    let old = node.login("app");
    node.change(&Caller::System, &Change::DeleteUser { name: "app".into() }).unwrap();
    node.change(&Caller::System, &create("app", "$admins")).unwrap();
    assert_eq!(node.write(&old, "a", ""), Err(AccessError::LoginRevoked));
    assert_eq!(node.write(&Caller::Anonymous, "a", ""), Err(AccessError::NotLoggedIn));
    assert_eq!(node.write(&node.login("app"), "a", ""), Ok(()));
}

#[test]
fn only_admins_change_users_and_one_admin_remains() {
    let mut node = Node::with_users();
    let [admin, app] = ["admin", "app"].map(|user| node.login(user));
    let set_up =
        Change::SetUpAdmin { password_hash: "new".into(), settings: node.settings(), is_reset: true };
    let demote = Change::UpdateUser { name: "admin".into(), full_name: String::new(), groups: Vec::new() };
    let disable = Change::SetDisabled { name: "admin".into(), is_disabled: true };
    let reset = Change::SetPassword { name: "admin".into(), password_hash: "new".into() };
    let before = node.store.access().clone();

    for change in [&create("new", "$admins"), &demote, &disable, &reset, &Change::Disable, &set_up] {
        assert_eq!(node.change(&app, change), Err(AccessError::Denied));
    }
    assert_eq!(node.change(&admin, &set_up), Err(AccessError::Denied));
    for change in [&demote, &disable, &Change::DeleteUser { name: "admin".into() }] {
        assert_eq!(node.change(&admin, change), Err(AccessError::LastAdmin));
    }
    assert_eq!(*node.store.access(), before);
}

#[test]
fn only_the_server_records_resets_and_older_releases_reject_them() {
    let mut node = Node::with_users();
    let record = Change::RecordReset { password_hash: "hash".into() };
    let machine = AuthStore::from(node.store.clone());
    assert_eq!(machine.level_of(&Caller::System.attach(record.encode().unwrap())), 5);
    assert!(!machine.freeze().any(|piece| String::from_utf8_lossy(&piece).contains("resets")));

    assert_eq!(node.change(&node.login("admin"), &record), Err(AccessError::Denied));
    node.change(&Caller::System, &record).unwrap();
    node.restart();
    assert_eq!(node.store.access().resets(), ["hash"]);
    assert_eq!(node.store.freeze().next().unwrap()[0], 9);
}

#[test]
fn number_of_users_is_limited() {
    let mut node = Node::with_users();
    let mut results =
        (0..).map(|number| node.change(&Caller::System, &create(&format!("u{number}"), "staff")));
    assert_eq!(results.find_map(Result::err), Some(AccessError::TooManyUsers));
    assert_eq!(node.store.access().users().count(), 1000);
}

#[test]
fn switch_is_rejected_if_the_settings_have_changed() {
    let mut node = Node::new(100);
    node.change(&Caller::Anonymous, &create("admin", "$admins")).unwrap();
    let enable = Change::Enable(node.settings());
    node.write(&Caller::Anonymous, "$settings", "{}").unwrap();
    assert_eq!(node.change(&node.login("admin"), &enable), Err(AccessError::SettingsChanged));
}

#[test]
fn only_callers_and_users_need_level_3() {
    let mut node = Node::new(100);
    let append =
        Command::MultiAppend(node.events(&[("$settings", "t", "{}"), ("$$a", "t", r#"{"$acl": 7}"#)]))
            .encode(None);
    let level = |command: Bytes| AuthStore::from(Store::new()).level_of(&command);
    assert_eq!(level(Caller::Anonymous.attach(append.clone())), 1);
    assert_eq!(level(Caller::System.attach(append.clone())), 3);
    assert_eq!(level(create("app", "staff").encode().unwrap()), 3);
    assert_eq!(Caller::System.attach(Bytes::from_static(&[1, 4])), [4, 0, 1, 4][..]);

    node.apply_as(&Caller::Anonymous, append).unwrap();
    assert_eq!(node.store.freeze().next().unwrap()[0], 4, "older releases can still read the snapshot");
    node.change(&Caller::Anonymous, &create("app", "staff")).unwrap();
    assert_eq!(node.store.freeze().next().unwrap()[0], 6);
}

#[test]
fn stored_reply_keeps_its_access_error() {
    let mut node = Node::with_users();
    let command = Command::MultiAppend(node.events(&[("a", "t", "")])).encode(None);
    let entry = node.next_entry();
    let reply = AuthStore::from(node.store).apply(&entry, &command);
    assert_eq!(reply, Err(AccessError::NotLoggedIn));
    let mut encoded = Vec::new();
    AuthStore::encode_reply(&reply, &mut encoded);
    assert_eq!(encoded, [5, 0]);
    assert_eq!(AuthStore::decode_reply(&mut encoded.into()).unwrap(), reply);
}

#[test]
fn store_without_access_control_halts_instead_of_ignoring_permissions() {
    let mut node = Node::with_users();
    let anonymous = Command::MultiAppend(node.events(&[("a", "t", "")])).encode(None);
    Store::new().check(&anonymous).unwrap();
    Store::new().check(&Caller::System.attach(anonymous.clone())).unwrap_err();
    node.store.check(&anonymous).unwrap_err();
    AuthStore::from(node.store).check(&anonymous).unwrap();
}

#[test]
fn scavenge_keeps_users_and_acls() {
    let mut old = Node::with_users();
    let admin = old.login("admin");
    old.write(&admin, "$settings", r#"{"$userStreamAcl": {"$r": "staff"}}"#).unwrap();
    old.write(&admin, "$$private", r#"{"$acl": {"$r": "hr"}}"#).unwrap();
    old.write(&admin, "private", "1").unwrap();
    old.delete_as(&admin, "private").unwrap();

    let new = old.scavenged();
    assert_eq!(new.store.access(), old.store.access());
    assert!(new.may_read("app", "public"));
    assert!(!new.may_read("app", "private"));
}

/// Creates a node on which `app` may read every stream except `job-secret`, which has one event.
fn with_forbidden_stream() -> Node {
    let mut node = Node::with_users();
    node.apply(&Command::EnableDeletionLinks.encode(None));
    node.append(&[
        ("$settings", "t", r#"{"$userStreamAcl": {"$r": "app"}, "$systemStreamAcl": {"$r": "app"}}"#),
        ("$$job-secret", "$metadata", r#"{"$acl": {"$r": "hr"}}"#),
        ("job-secret", "t", "secret"),
    ]);
    node
}

/// Creates a group, and returns the data of the first page that `app` receives from it.
fn consume(node: &mut Node, source: &str, resolves_links: bool) -> Result<Vec<Bytes>, AccessError> {
    let id = GroupId::new(source, if resolves_links { "targets" } else { "links" });
    let settings = GroupSettings { resolves_links, ..GroupSettings::default() };
    let definition = Definition::new(id.clone(), settings);
    node.apply(&group::Change::Create { definition, start: 0 }.encode());

    let view = node.store.view();
    let mut dispatcher = Dispatcher::new(&view, view.group(&id).unwrap(), 1).unwrap();
    let consumer = dispatcher.connect(100).unwrap();
    dispatcher.step(&view, &node.archive, Now::default()).unwrap();
    let page =
        dispatcher.take(&node.login("app"), consumer, &view, &node.archive, Now::default()).unwrap()?;
    Ok(page.into_iter().map(|delivery| delivery.item.into_parts().0.unwrap().sent.data).collect())
}

#[test]
fn forbidden_stream_does_not_stall_a_group_once_it_is_deleted() {
    for is_final in [false, true] {
        let mut node = with_forbidden_stream();
        node.append(&[("job-secret", "$>", "0@job-1")]);
        assert_eq!(consume(&mut node, "$et-t", true), Err(AccessError::Denied));
        node.remove_stream("job-secret", is_final);
        node.append(&[("job-1", "t", "public")]);
        assert_eq!(consume(&mut node, "$ce-job", true).unwrap(), ["public"]);
        assert_eq!(consume(&mut node, "$ce-job", false).unwrap(), ["0@job-1"]);
        assert_eq!(consume(&mut node, "$et-$deleted", true), Ok(Vec::new()));
    }
}

#[test]
fn group_does_not_reveal_the_revisions_of_a_forbidden_stream() {
    let mut node = with_forbidden_stream();
    node.remove_stream("job-secret", false);
    node.append(&[("job-secret", "t", "secret")]);
    // Link to a deleted event (0), a live event (1) and an unwritten event (2). `app` must not be able to
    // tell them apart.
    let targets = ["0@job-secret", "1@job-secret", "2@job-secret"];
    node.append(&targets.map(|target| ("links-1", "$>", target)));
    for source in ["links-1", "$ce-links"] {
        assert_eq!(consume(&mut node, source, true).unwrap(), targets, "{source}");
    }
}
