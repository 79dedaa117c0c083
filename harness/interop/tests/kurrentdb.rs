//! The clients of KurrentDB (EventStoreDB) for Rust, Python and Node against `event-store`.

use std::time::Duration;

use interop::{Cluster, Divisible, Script};
use kurrentdb::{
    AppendToStreamOptions, Client, DeleteStreamOptions, Error, EventData, ReadAllOptions, ReadStreamOptions,
    StreamPosition, StreamState, SubscribeToAllOptions, SubscriptionFilter, TombstoneStreamOptions,
};
use tokio::time::timeout;
use uuid::Uuid;

fn event(kind: &str, number: u64) -> EventData {
    EventData::json(kind, &number).expect("a number is JSON").id(Uuid::new_v4())
}

fn connect(addresses: &str) -> Client {
    let settings = format!("kurrentdb://{addresses}?tls=false").parse().expect("the addresses are right");
    Client::new(settings).expect("a client starts")
}

/// Waits until the cluster has a leader.
async fn await_leader(client: &Client) {
    let any = AppendToStreamOptions::default();
    timeout(Duration::from_secs(30), async {
        while client.append_to_stream("ready", &any, event("Ready", 0)).await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await
    .expect("the cluster serves");
}

async fn numbers(client: &Client, stream: &str, options: &ReadStreamOptions) -> kurrentdb::Result<Vec<u64>> {
    let mut events = client.read_stream(stream, options).await?;
    let mut numbers = Vec::new();
    while let Some(event) = events.next().await? {
        numbers.push(event.get_original_event().as_json().expect("it was written as JSON"));
    }
    Ok(numbers)
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_client_appends_reads_and_deletes() {
    let cluster = Cluster::event_store(1);
    let client = connect(&cluster.endpoints());
    await_leader(&client).await;
    let when = |state| AppendToStreamOptions::default().stream_state(state);
    let first = vec![event("Placed", 1), event("Paid", 2)];
    let appended =
        client.append_to_stream("order-1", &when(StreamState::NoStream), first.clone()).await.unwrap();
    assert_eq!(appended.next_expected_version, 1);
    let again = client.append_to_stream("order-1", &when(StreamState::NoStream), first).await.unwrap();
    assert_eq!((again.next_expected_version, again.position), (1, appended.position));
    let late = when(StreamState::StreamRevision(7));
    let conflict = client.append_to_stream("order-1", &late, event("Sent", 3)).await;
    assert!(matches!(conflict, Err(Error::WrongExpectedVersion { .. })), "{conflict:?}");
    client
        .append_to_stream("order-1", &when(StreamState::StreamRevision(1)), event("Sent", 3))
        .await
        .unwrap();

    let forwards = ReadStreamOptions::default().position(StreamPosition::Start);
    assert_eq!(numbers(&client, "order-1", &forwards).await.unwrap(), [1, 2, 3]);
    let backwards = ReadStreamOptions::default().position(StreamPosition::End).backwards().max_count(2);
    assert_eq!(numbers(&client, "order-1", &backwards).await.unwrap(), [3, 2]);
    assert!(matches!(numbers(&client, "order-2", &forwards).await, Err(Error::ResourceNotFound)));

    client.delete_stream("order-1", &DeleteStreamOptions::default()).await.unwrap();
    assert!(matches!(numbers(&client, "order-1", &forwards).await, Err(Error::ResourceNotFound)));
    client.append_to_stream("order-1", &when(StreamState::NoStream), event("Placed", 4)).await.unwrap();
    assert_eq!(numbers(&client, "order-1", &forwards).await.unwrap(), [4]);
    client.tombstone_stream("order-1", &TombstoneStreamOptions::default()).await.unwrap();
    let rejected = client.append_to_stream("order-1", &when(StreamState::Any), event("Placed", 5)).await;
    assert!(matches!(rejected, Err(Error::ResourceDeleted)), "{rejected:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_client_subscribes_to_all_events() {
    let cluster = Cluster::event_store(3);
    let client = connect(&cluster.endpoints());
    await_leader(&client).await;
    let mut batch = Vec::new();
    for number in 0..20 {
        batch.push(event(if number % 2 == 0 { "Even" } else { "Odd" }, number));
    }
    let appender = client.batch_append(&kurrentdb::BatchAppendOptions::default()).await.unwrap();
    appender.append_to_stream("numbers", StreamState::NoStream, batch).await.unwrap();

    let filter = SubscriptionFilter::on_event_type().regex("^Even$");
    let even = SubscribeToAllOptions::default().position(StreamPosition::Start).filter(filter);
    let mut subscription = client.subscribe_to_all(&even).await;
    let mut seen = Vec::new();
    let mut last = None;
    while seen.len() < 5 {
        let event = timeout(Duration::from_secs(20), subscription.next()).await.unwrap().unwrap();
        seen.push(event.get_original_event().as_json::<u64>().unwrap());
        last = Some(event.get_original_event().position);
    }
    assert_eq!(seen, [0, 2, 4, 6, 8]);
    // A new subscription from the last event's position must continue without gaps or duplicates.
    let filter = SubscriptionFilter::on_event_type().regex("^Even$");
    let rest =
        SubscribeToAllOptions::default().position(StreamPosition::Position(last.unwrap())).filter(filter);
    let mut subscription = client.subscribe_to_all(&rest).await;
    client.append_to_stream("numbers", &AppendToStreamOptions::default(), event("Even", 20)).await.unwrap();
    let mut seen = Vec::new();
    while seen.last() != Some(&20) {
        let event = timeout(Duration::from_secs(20), subscription.next()).await.unwrap().unwrap();
        seen.push(event.get_original_event().as_json::<u64>().unwrap());
    }
    assert_eq!(seen, [10, 12, 14, 16, 18, 20]);

    let mut all = client.read_all(&ReadAllOptions::default().position(StreamPosition::Start)).await.unwrap();
    let mut count = 0;
    while all.next().await.unwrap().is_some() {
        count += 1;
    }
    assert!(count >= 22, "{count}");
}

#[test]
fn python_client_works() {
    let clusters = [1, 3].map(Cluster::event_store);
    let addresses =
        clusters.each_ref().map(|cluster| format!("kurrentdb://{}?tls=false", cluster.endpoints()));
    interop::run_python("kurrentdbclient==1.3.5", "kurrentdb.py", &addresses);
}

/// The client is connected to the leader, which is cut off. The client must look for another node by itself.
#[tokio::test(flavor = "multi_thread")]
async fn rust_client_leaves_a_node_that_is_cut_off() {
    let cluster = tokio::task::spawn_blocking(Divisible::event_store).await.unwrap();
    let client = connect(&cluster.endpoints());
    await_leader(&client).await;
    cluster.cut_off_leader();
    let begin = std::time::Instant::now();
    await_leader(&client).await;
    println!("Rust appends again after {:.1} s", begin.elapsed().as_secs_f64());
    tokio::task::spawn_blocking(|| drop(cluster)).await.unwrap();
}

#[test]
fn python_client_leaves_a_node_that_is_cut_off() {
    let Some(script) = Script::python("kurrentdbclient==1.3.5", "kurrentdb_partition.py") else { return };
    let cluster = Divisible::event_store();
    let address = format!("kurrentdb://{}?tls=false", cluster.endpoints());
    script.run_with(&address, || cluster.cut_off_leader());
}

#[test]
fn node_client_leaves_a_node_that_is_cut_off() {
    let Some(script) = Script::node("@kurrent/kurrentdb-client@1.3.1", "kurrentdb_partition.js") else {
        return;
    };
    let cluster = Divisible::event_store();
    let address = format!("kurrentdb://{}?tls=false", cluster.endpoints());
    script.run_with(&address, || cluster.cut_off_leader());
}
