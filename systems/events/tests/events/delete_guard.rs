//! Deleted events stay deleted, whatever is written to their stream's metadata.

use bytes::Bytes;
use events::access::{AuthStore, Caller};
use events::cursor::{Begin, Request, Source};
use events::{Append, Command, Expected, Reply, StoreError, Write, delete_guard};
use proptest::prelude::*;
use proptest::sample::select;
use raft::StateMachine as _;

use crate::scavenge::{request, stream};
use crate::testing::Node;

const DELETED: &str = r#"{"$tb":9223372036854775807}"#;
/// Metadata values that hide no events. The last two are invalid. The server rejects them, but the state
/// machine must handle them too.
const UNRESTRICTED: &[&str] =
    &["{}", r#"{"$acl":{"$r":"hr"}}"#, r#"{"$tb":null}"#, r#"{"$maxCount":999}"#, r#"{"$tb":-1}"#, "{"];

/// An operation on the stream `user-1`.
#[derive(Clone, Debug)]
enum Op {
    Append,
    /// Writes the deletion marker and then an event, in one command.
    AppendAfterMarker,
    Delete,
    /// Writes several versions of the metadata in one command.
    SetMetadata {
        versions: Vec<Metadata>,
        is_multi_append: bool,
    },
    DeleteMetadata {
        is_final: bool,
    },
    Restart,
    Scavenge,
}

#[derive(Clone, Copy, Debug)]
enum Metadata {
    Unrestricted(&'static str),
    TruncateBefore(usize),
    Deleted,
}

impl Metadata {
    fn to_json(self) -> String {
        match self {
            Metadata::Unrestricted(json) => json.to_owned(),
            Metadata::TruncateBefore(revision) => format!(r#"{{"$tb":{revision}}}"#),
            Metadata::Deleted => DELETED.to_owned(),
        }
    }
}

fn op() -> impl Strategy<Value = Op> {
    let metadata = prop_oneof![
        4 => select(UNRESTRICTED).prop_map(Metadata::Unrestricted),
        3 => (0..8_usize).prop_map(Metadata::TruncateBefore),
        1 => Just(Metadata::Deleted),
    ];
    let write = (prop::collection::vec(metadata, 1..3), any::<bool>());
    prop_oneof![
        8 => Just(Op::Append),
        2 => Just(Op::AppendAfterMarker),
        3 => Just(Op::Delete),
        6 => write.prop_map(|(versions, is_multi_append)| Op::SetMetadata { versions, is_multi_append }),
        2 => any::<bool>().prop_map(|is_final| Op::DeleteMetadata { is_final }),
        2 => Just(Op::Restart),
        1 => Just(Op::Scavenge),
    ]
}

/// The expected state of `user-1`. Each field is an exclusive upper bound on revisions. For example,
/// `deleted: 3` means that revisions 0 to 2 are deleted.
#[derive(Default)]
struct Model {
    appended: usize,
    deleted: usize,
    truncated: usize,
    erased: usize,
}

fn payload(revision: usize) -> String {
    format!("<event {revision}>")
}

impl Model {
    fn first_visible(&self) -> usize {
        self.deleted.max(self.truncated).max(self.erased).min(self.appended)
    }

    fn set_metadata(&mut self, metadata: Metadata) {
        self.truncated = 0;
        match metadata {
            Metadata::Unrestricted(_) => {}
            Metadata::TruncateBefore(revision) => self.truncated = revision,
            Metadata::Deleted => self.deleted = self.appended,
        }
    }

    fn execute(&mut self, node: &mut Node, op: &Op) {
        match op {
            Op::Append => {
                let link = format!("{}@user-1", self.appended);
                node.append(&[("user-1", "noted", &payload(self.appended)), ("links", "$>", &link)]);
                self.appended += 1;
            }
            Op::AppendAfterMarker => {
                let data = payload(self.appended);
                let append = node.events(&[("$$user-1", "$metadata", DELETED), ("user-1", "noted", &data)]);
                if let Reply::Done { .. } = node.apply(&Command::MultiAppend(append).encode(None)) {
                    self.appended += 1;
                    self.set_metadata(Metadata::Deleted);
                }
            }
            Op::Delete => {
                assert!(matches!(node.remove_stream("user-1", false), Reply::Done { .. }));
                self.set_metadata(Metadata::Deleted);
            }
            Op::SetMetadata { versions, is_multi_append } => {
                // The write is rejected if the metadata stream is tombstoned.
                if let Reply::Done { .. } = write_metadata(node, versions, *is_multi_append) {
                    for metadata in versions {
                        self.set_metadata(*metadata);
                    }
                }
            }
            Op::DeleteMetadata { is_final } => {
                node.remove_stream("$$user-1", *is_final);
                if *is_final {
                    self.truncated = 0;
                }
            }
            Op::Restart => {
                node.store_files();
                node.restart();
            }
            Op::Scavenge => {
                *node = node.scavenged();
                self.erased = self.first_visible();
            }
        }
    }

    fn check(&self, node: &Node) {
        let visible: Vec<_> = (self.first_visible()..self.appended).map(payload).collect();
        let subscription = Request::new(Source::Stream("user-1".into()), Begin::Start);
        assert_eq!(node.payloads(subscription), visible);
        for name in ["user-1", "links", "$ce-user", "$et-noted"] {
            let mut request = stream(name);
            request.resolves_links = true;
            let targets = node.read(request).into_iter().filter_map(|item| item.into_parts().0);
            assert_eq!(targets.map(|event| event.sent.data).collect::<Vec<_>>(), visible, "{name}");
        }

        // Hidden events stay in `$all` and on disk until they are erased.
        let all = node.payloads(request(Source::All));
        let stored = node.stored_text();
        for revision in 0..self.appended {
            assert_eq!(all.contains(&payload(revision).into()), revision >= self.erased);
            assert_eq!(stored.contains(&payload(revision)), revision >= self.erased);
        }
    }
}

fn write_metadata(node: &mut Node, versions: &[Metadata], is_multi_append: bool) -> Reply {
    let versions: Vec<String> = versions.iter().map(|metadata| metadata.to_json()).collect();
    let events: Vec<_> = versions.iter().map(|json| ("$$user-1", "$metadata", &json[..])).collect();
    let append = node.events(&events);
    if is_multi_append {
        return node.apply(&Command::MultiAppend(append).encode(None));
    }
    let events = append.events.into_iter().map(|(_, event)| event).collect();
    let write = Write { stream: "$$user-1".into(), expected: Expected::Any, events };
    node.apply(&Command::Append(Append { writes: vec![write], checks: Vec::new() }).encode(None))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("HARNESS_NIGHT").is_some() { 2000 } else { 100 }))]

    #[test]
    fn deleted_events_stay_hidden_and_the_next_scavenge_erases_them(
        file_size in 2..30_u64,
        before_upgrade in prop::collection::vec(select(vec![Op::Append, Op::Delete, Op::Restart]), 0..5),
        after_upgrade in prop::collection::vec(op(), 0..30),
    ) {
        let mut node = Node::new(file_size);
        let mut model = Model::default();
        for op in [Op::Append].iter().chain(&before_upgrade) {
            model.execute(&mut node, op);
        }
        node.apply(&Command::EnableDeleteGuard.encode(None));
        for op in after_upgrade.iter().chain(&[Op::Scavenge]) {
            model.execute(&mut node, op);
            model.check(&node);
        }
    }
}

#[test]
fn marker_that_precedes_the_stream_deletes_its_events_only_with_the_guard() {
    for has_guard in [false, true] {
        let mut node = Node::new(100);
        node.append(&[("$$a", "$metadata", DELETED)]);
        node.append(&[("a", "t", "1"), ("a", "t", "2")]);
        if has_guard {
            node.apply(&Command::EnableDeleteGuard.encode(None));
        }
        node.append(&[("$$a", "$metadata", "{}"), ("$$a", "$metadata", "{}")]);
        assert_eq!(node.payloads(stream("a")).len(), if has_guard { 0 } else { 2 });

        // Provoke a rejection to read `since`, the first revision after the deletion. Without the guard it
        // must stay 0, so that old logs replay to the same state.
        let append = Append { writes: Vec::new(), checks: vec![("a".into(), Expected::NoStream)] };
        let reply = node.apply(&Command::Append(append).encode(None));
        let Reply::Refused(StoreError::Unexpected { since, .. }) = reply else { panic!("{reply:?}") };
        assert_eq!(since, if has_guard { 2 } else { 0 });
    }
}

#[test]
fn guard_changes_only_the_truncation() {
    let mut node = Node::new(100);
    node.apply(&Command::EnableDeleteGuard.encode(None));
    node.append(&[("a", "t", "1"), ("$$a", "$metadata", DELETED)]);
    node.append(&[("$$a", "$metadata", r#"{"$acl":{"$r":"hr"},"price":1.10}"#)]);
    assert_eq!(node.payloads(stream("$$a")), [r#"{"$acl":{"$r":"hr"},"$tb":1,"price":1.10}"#]);
}

#[test]
fn events_that_an_old_log_undeleted_stay_visible() {
    let mut node = Node::new(100);
    node.append(&[
        ("a", "t", "1"),
        ("$$a", "$metadata", DELETED),
        ("$$a", "$metadata", "{}"),
        ("a", "t", "2"),
    ]);
    node.apply(&Command::EnableDeleteGuard.encode(None));
    node.append(&[("$$a", "$metadata", "{}")]);
    assert_eq!(node.scavenged().payloads(stream("a")), ["1", "2"]);

    let view = node.store.view();
    let mut undeleted = node.audited_events();
    undeleted.retain(|event| delete_guard::was_undeleted(&view, event));
    assert_eq!(undeleted.iter().map(|event| event.position).collect::<Vec<_>>(), [1]);
}

#[test]
fn deleted_settings_are_erased_after_a_metadata_write() {
    let mut node = Node::new(100);
    node.apply(&Command::EnableDeleteGuard.encode(None));
    node.append(&[("$settings", "t", "secret")]);
    node.remove_stream("$settings", false);
    node.append(&[("$$$settings", "$metadata", "{}")]);
    assert!(!node.scavenged().stored_text().contains("secret"));
}

#[test]
fn guard_needs_level_4_and_a_snapshot_that_older_releases_reject() {
    let command = Command::EnableDeleteGuard.encode(None);
    assert_eq!(command, Bytes::from_static(&[1, 6]));
    // Start from a scavenged store, which is already at feature level 3. The command must still require
    // level 4.
    let mut node = Node::new(100).scavenged();
    let machine = AuthStore::from(node.store.clone());
    assert_eq!(machine.level_of(&command), 4);
    assert_eq!(machine.level_of(&Caller::System.attach(command.clone())), 4);

    node.apply(&command);
    assert_eq!(node.store.freeze().next().unwrap()[0], 8);
}
