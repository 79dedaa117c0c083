//! Tests the links that show deletions in `$ce-` streams, and the guard against undoing a soft delete, with
//! data and members from older releases.

use std::path::Path;

use futures_util::stream::{self, StreamExt as _};
use wire::event_store::client::groups;
use wire::event_store::client::groups::persistent_subscriptions_client::PersistentSubscriptionsClient;

use super::backups::{back_up, start_restored};
use super::*;

/// A backup that release 80b3236 wrote. It contains an event in `person-1`, that stream's tombstone, and one
/// event each in `person-2` and `person-3`. The group `workers` on `$ce-person` has acknowledged the links up
/// to `person-2`.
pub(super) const OLD_BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/event_store/backup-80b3236");

pub(super) async fn tombstone(client: &mut StreamsClient<Channel>, stream: &str) {
    let expected = Some(tombstone_req::options::ExpectedStreamRevision::Any(Empty {}));
    let options =
        tombstone_req::Options { stream_identifier: Some(name(stream)), expected_stream_revision: expected };
    client.tombstone(TombstoneReq { options: Some(options) }).await.unwrap();
}

/// Returns the data of the links in `$ce-person`.
pub(super) async fn category(server: &Running) -> Vec<String> {
    let responses = read(&mut server.client().await, of_stream("$ce-person", 0)).await.unwrap();
    let data = |response: ReadResp| match response.content {
        Some(Content::Event(event)) => event.event.unwrap().data.escape_ascii().to_string(),
        other => panic!("{other:?}"),
    };
    responses.into_iter().map(data).collect()
}

/// Returns the revisions of the next two links that the group `workers` delivers.
pub(super) async fn next_deliveries(server: &Running) -> Vec<u64> {
    let endpoint = server.endpoint();
    let options = groups::read_req::Options {
        stream_identifier: Some(name("$ce-person")),
        group_name: "workers".to_owned(),
        buffer_size: 10,
        ..Default::default()
    };
    let request = groups::ReadReq { content: Some(groups::read_req::Content::Options(options)) };
    let requests = stream::iter([request]).chain(stream::pending());
    let mut client = PersistentSubscriptionsClient::new(endpoint.connect_lazy());
    let mut responses = client.read(requests).await.unwrap().into_inner();
    let mut revisions = Vec::new();
    while revisions.len() < 2 {
        let response = timeout(TIMEOUT, responses.message()).await.unwrap().unwrap().unwrap();
        if let Some(groups::read_resp::Content::Event(event)) = response.content {
            revisions.push(event.link.unwrap().stream_revision);
        }
    }
    revisions
}

#[tokio::test]
async fn old_store_keeps_its_link_revisions_and_links_new_deletions() {
    let mut server = start_restored(Path::new(OLD_BACKUP), &[], &[]);
    tombstone(&mut server.client().await, "person-2").await;
    let expected = ["0@person-1", "0@person-2", "0@person-3", "9223372036854775807@person-2"];
    assert_eq!(category(&server).await, expected);
    assert_eq!(next_deliveries(&server).await, [2, 3]);
    assert!(server.answer("read $et-$deleted").contains("9223372036854775807@person-2"));

    server.kill_and_restart(NO_FLAGS);
    assert_eq!(category(&server).await, expected, "after a restart");
    let backup = server.directory.path().join("backup");
    assert!(back_up(&server, &backup).status.success());
    assert_eq!(category(&start_restored(&backup, &[], &[])).await, expected, "after a restore");
}

#[tokio::test]
async fn deletion_through_metadata_gets_a_link() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "person-1", vec![event(1, "1")]).await.unwrap();
    append(&mut client, "$$person-1", vec![event(2, r#"{"$tb":9223372036854775807}"#)]).await.unwrap();
    assert_eq!(category(&server).await, ["0@person-1", "0@$$person-1"]);
}

/// The test simulates an outdated member by not starting n3. A member that has never started is assumed to
/// support no new features.
#[tokio::test]
async fn deletion_has_no_link_and_cannot_be_undone_while_a_member_is_outdated() {
    let peers = [(); 3].map(|()| Port::reserve().unwrap());
    let [n1, n2, n3] = peers.each_ref().map(Port::address);
    let list = format!("n1=http://{n1},n2=http://{n2},n3=http://{n3}");
    let nodes = ["n1", "n2"].map(|name| Running::start_with(&["--name", name, "--initial-cluster", &list]));
    let mut client = nodes[0].client().await;
    append(&mut client, "person-1", vec![event(1, "1")]).await.unwrap();
    tombstone(&mut client, "person-1").await;
    nodes[0].until_logged("until all members are upgraded");
    assert_eq!(category(&nodes[1]).await, ["0@person-1"]);

    // The delete guard can't be enabled either, so a write that would undo a delete has to wait for the
    // upgrade.
    append(&mut client, "person-2", vec![event(2, "2")]).await.unwrap();
    append(&mut client, "$$person-2", vec![event(3, r#"{"$tb":9223372036854775807}"#)]).await.unwrap();
    let rejected = append(&mut client, "$$person-2", vec![event(4, "{}")]).await.unwrap_err();
    assert!(rejected.message().contains("needs a later version than member"), "{rejected}");
    append(&mut client, "$$person-3", vec![event(5, "{}")]).await.unwrap();

    let _upgraded = Running::start_with(&["--name", "n3", "--initial-cluster", &list]);
    poll(|| nodes[0].run("append $$person-2 $metadata {}", ""), |output| output.status.success());
    assert_eq!(nodes[1].answer("read person-2"), "");
}
