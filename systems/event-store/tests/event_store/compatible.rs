//! Tests of `KurrentDB` behaviour that its clients rely on.

use wire::event_store::client::streams::read_resp;

use super::*;

#[tokio::test]
async fn large_event_is_appended_by_default() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "a", vec![event(1, &"x".repeat(7 << 20))]).await.unwrap();
}

#[tokio::test]
async fn append_with_the_same_id_twice_can_be_repeated() {
    let server = Running::start();
    let mut client = server.client().await;
    let events = || vec![event(1, "1"), event(2, "2"), event(1, "3"), event(1, "4")];
    let first = append(&mut client, "a", events()).await.unwrap();
    append(&mut client, "a", vec![event(5, "5")]).await.unwrap();
    assert_eq!(append(&mut client, "a", events()).await.unwrap(), first);
    assert_eq!(read(&mut client, of_stream("a", 0)).await.unwrap().len(), 5);
}

#[tokio::test]
async fn stream_with_metadata_only_exists_for_an_append() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "$$a", vec![event(1, r#"{"$maxCount":9}"#)]).await.unwrap();
    for (stream, is_appended) in [("a", true), ("a", true), ("b", false)] {
        let expected = Some(append_req::options::ExpectedStreamRevision::StreamExists(Empty {}));
        let options =
            append_req::Options { stream_identifier: Some(name(stream)), expected_stream_revision: expected };
        let contents =
            [append_req::Content::Options(options), append_req::Content::ProposedMessage(event(2, "2"))];
        let contents = contents.map(|content| AppendReq { content: Some(content) });
        let response = client.append(futures_util::stream::iter(contents)).await.unwrap().into_inner();
        assert_eq!(matches!(response.result, Some(append_resp::Result::Success(_))), is_appended, "{stream}");
    }
    // The second append to `a` reused the event ID, so it was deduplicated.
    assert_eq!(read(&mut client, of_stream("a", 0)).await.unwrap().len(), 1);
}

#[tokio::test]
async fn read_ends_with_the_last_revision_of_the_stream() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "a", (0..5).map(|id| event(id, "1")).collect()).await.unwrap();
    let mut request = of_stream("a", 1);
    let options = request.options.as_mut().unwrap();
    options.count_option = Some(CountOption::Count(2));
    options.control_option = Some(read_req::ControlOption { compatibility: 1 });
    let messages = read(&mut client, request).await.unwrap();
    assert_eq!(messages.len(), 3);
    assert_eq!(messages[2].content, Some(Content::LastStreamPosition(4)));
}

#[tokio::test]
async fn filtered_subscription_gets_a_checkpoint_every_32_events() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "a", (0..200).map(|id| event(id, "1")).collect()).await.unwrap();
    let prefix = read_req::filter_options::Expression { regex: String::new(), prefix: vec!["a".to_owned()] };
    let filter = read_req::FilterOptions {
        filter: Some(read_req::filter_options::Filter::StreamIdentifier(prefix)),
        checkpoint_interval_multiplier: 2,
        ..read_req::FilterOptions::default()
    };
    let mut request = all(AllFrom::Start, 0);
    let options = request.options.as_mut().unwrap();
    options.filter_option = Some(FilterOption::Filter(filter));
    options.count_option = Some(CountOption::Subscription(read_req::SubscriptionOptions {}));
    let mut messages = client.read(request).await.unwrap().into_inner();
    let (mut last, mut checkpoints) = (0, Vec::new());
    loop {
        match messages.message().await.unwrap().unwrap().content.unwrap() {
            Content::Event(event) => last = event.event.unwrap().commit_position,
            Content::Checkpoint(read_resp::Checkpoint { commit_position, .. }) => {
                assert_eq!(commit_position, last, "a checkpoint follows its event");
                checkpoints.push(commit_position);
            }
            Content::CaughtUp(_) => break,
            _ => {}
        }
    }
    assert_eq!(checkpoints, [63, 127, 191, 200]);
}

#[tokio::test]
async fn stale_read_header_is_case_insensitive() {
    let (server, _peers) = Running::start_without_quorum().await;
    let mut request = tonic::Request::new(all(AllFrom::Start, 1));
    request.metadata_mut().insert("requires-leader", "False".parse().unwrap());
    StreamsClient::new(server.endpoint().connect_lazy()).read(request).await.unwrap();
}

/// Protobuf decodes an unknown kind of expectation or filter as unset. The server must reject such a request
/// instead of ignoring the option.
#[tokio::test]
async fn request_with_an_unknown_option_is_rejected() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "a", vec![event(1, "1")]).await.unwrap();
    let options = append_req::Options { stream_identifier: Some(name("a")), expected_stream_revision: None };
    let contents =
        [append_req::Content::Options(options), append_req::Content::ProposedMessage(event(2, "2"))];
    let contents = contents.map(|content| AppendReq { content: Some(content) });
    let rejected = client.append(futures_util::stream::iter(contents)).await.unwrap_err();
    assert_eq!(rejected.code(), Code::InvalidArgument, "{rejected}");
    let options =
        tombstone_req::Options { stream_identifier: Some(name("a")), expected_stream_revision: None };
    let rejected = client.tombstone(TombstoneReq { options: Some(options) }).await.unwrap_err();
    assert_eq!(rejected.code(), Code::InvalidArgument, "{rejected}");
    let mut filtered = of_stream("a", 0);
    filtered.options.as_mut().unwrap().filter_option =
        Some(FilterOption::Filter(read_req::FilterOptions::default()));
    assert_eq!(read(&mut client, filtered).await.unwrap_err().code(), Code::InvalidArgument);
    assert_eq!(read(&mut client, of_stream("a", 0)).await.unwrap().len(), 1);
}
