//! Tests that idle subscriptions wake up promptly.

use wire::event_store::client::streams::read_req::filter_options;

use super::*;

/// Builds a subscription to the streams whose names start with `prefix`.
fn follow(prefix: &str, window: u32) -> ReadReq {
    let expression = filter_options::Expression { prefix: vec![prefix.to_owned()], regex: String::new() };
    let mut request = all(AllFrom::Start, 0);
    let options = request.options.as_mut().unwrap();
    options.count_option = Some(CountOption::Subscription(read_req::SubscriptionOptions {}));
    options.filter_option = Some(FilterOption::Filter(read_req::FilterOptions {
        filter: Some(filter_options::Filter::StreamIdentifier(expression)),
        window: Some(filter_options::Window::Max(window)),
        checkpoint_interval_multiplier: 1,
    }));
    request
}

/// A timeout shorter than the interval at which an idle subscription polls for events.
const SOON: Duration = Duration::from_secs(20);

#[tokio::test]
async fn idle_subscription_gets_checkpoints_and_its_events() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "others", vec![event(1, "1")]).await.unwrap();
    let mut following = client.read(follow("orders", 10)).await.unwrap().into_inner();
    while !matches!(following.message().await.unwrap().unwrap().content, Some(Content::CaughtUp(_))) {}
    for number in 2..=11 {
        append(&mut client, "others", vec![event(number, "1")]).await.unwrap();
    }
    let message = timeout(SOON, following.message()).await.unwrap().unwrap().unwrap();
    let Some(Content::Checkpoint(checkpoint)) = message.content else { panic!("{message:?}") };
    assert_eq!(checkpoint.commit_position, 11);
    append(&mut client, "others", vec![event(12, "1")]).await.unwrap();
    append(&mut client, "orders", vec![event(13, "1")]).await.unwrap();
    let message = timeout(SOON, following.message()).await.unwrap().unwrap().unwrap();
    let Some(Content::Event(event)) = message.content else { panic!("{message:?}") };
    assert_eq!(event.event.unwrap().commit_position, 13);
}
