//! Checks that consumer groups redeliver each event until it is acked or parked, even across leader changes.

use std::time::Duration;

use bytes::Bytes;
use events::access::Caller;
use events::cursor::{Begin, Request, Source};
use events::filter::Field;
use events::group::{
    Action, Change, ConsumerId, Definition, Dispatcher, FilterText, GroupId, GroupSettings, Start, Strategy,
};
use events::{Command, Delete, EventId, Expected, Reply, StoreError};
use raft::{Now, StateMachine as _};

use crate::testing::Node;

mod backlog;

/// A simulated leader that runs the dispatcher of one consumer group.
struct Leader {
    node: Node,
    id: GroupId,
    dispatcher: Dispatcher,
    now: Now,
    /// Every command that the dispatcher has proposed. While `is_cut_off` is true, commands are recorded here
    /// but not applied.
    written: Vec<Bytes>,
    is_cut_off: bool,
}

/// An event that a consumer received.
#[derive(Debug)]
struct Received {
    id: EventId,
    data: String,
    retries: u32,
}

fn data(got: &[Received]) -> String {
    got.iter().map(|got| &got.data[..]).collect()
}

fn definition(source: &str, change: impl FnOnce(&mut GroupSettings)) -> Definition {
    let mut settings = GroupSettings::default();
    (settings.start, settings.resolves_links) = (Start::At(0), true);
    change(&mut settings);
    Definition::new(GroupId::new(source, "workers"), settings)
}

impl Leader {
    /// Creates a group on the stream `jobs`, and appends one event per letter.
    fn with_jobs(letters: &str, change: impl FnOnce(&mut GroupSettings)) -> Leader {
        let mut leader = Leader::new(definition("jobs", change));
        for letter in letters.chars() {
            leader.node.append(&[("jobs", "job", &letter.to_string())]);
        }
        leader
    }

    fn new(definition: Definition) -> Leader {
        let mut node = Node::new(3);
        let id = definition.id.clone();
        assert!(matches!(node.apply(&Change::Create { definition, start: 0 }.encode()), Reply::Done { .. }));
        let view = node.store.view();
        let dispatcher = Dispatcher::new(&view, view.group(&id).unwrap(), 1000).unwrap();
        Leader { node, id, dispatcher, now: Now::default(), written: Vec::new(), is_cut_off: false }
    }

    fn fail_over(&mut self) {
        self.node.store_files();
        self.node.restart();
        let view = self.node.store.view();
        let seed = 2000 + 1000 * self.written.len() as u64;
        self.dispatcher = Dispatcher::new(&view, view.group(&self.id).unwrap(), seed).unwrap();
        self.is_cut_off = false;
    }

    /// Steps the dispatcher until it has nothing more to do at the current time.
    fn settle(&mut self) {
        loop {
            let step = self.dispatcher.step(&self.node.store.view(), &self.node.archive, self.now).unwrap();
            if let Some(command) = step.command {
                if !self.is_cut_off {
                    self.node.apply(&command);
                }
                self.written.push(command);
            } else if step.due.is_none_or(|due| due > self.now.mono) {
                return;
            }
        }
    }

    fn wait(&mut self, seconds: u64) {
        self.settle();
        self.now.mono = self.now.mono.after(Duration::from_secs(seconds));
        self.settle();
    }

    fn connect(&mut self, capacity: usize) -> ConsumerId {
        self.dispatcher.connect(capacity).unwrap()
    }

    fn receive(&mut self, consumer: ConsumerId) -> Vec<Received> {
        self.settle();
        let mut all = Vec::new();
        loop {
            let view = self.node.store.view();
            let page = self.dispatcher.take(&Caller::System, consumer, &view, &self.node.archive, self.now);
            let page = page.unwrap().unwrap();
            if page.is_empty() {
                return all;
            }
            for delivery in page {
                let id = delivery.item.event().sent.id;
                let data = String::from_utf8(delivery.item.into_parts().0.unwrap().sent.data.into()).unwrap();
                all.push(Received { id, data, retries: delivery.retries });
            }
        }
    }

    /// Connects a new consumer, and returns the concatenated data of the events that it receives.
    fn receive_anew(&mut self) -> String {
        let consumer = self.connect(100);
        data(&self.receive(consumer))
    }

    fn answer(&mut self, consumer: ConsumerId, got: &[Received], action: &Action) {
        let ids: Vec<EventId> = got.iter().map(|got| got.id).collect();
        self.dispatcher.answer(consumer, &ids, action, self.now.mono);
    }

    fn replay(&mut self, until: u64) {
        self.node.apply(&Change::Replay { id: self.id.clone(), until }.encode());
    }

    fn parked(&self) -> usize {
        let view = self.node.store.view();
        view.group(&self.id).unwrap().parked(&view).count()
    }
}

fn park() -> Action {
    Action::Park("no stock".to_owned())
}

#[test]
fn checkpoint_stops_at_the_first_unfinished_event() {
    let mut leader = Leader::with_jobs("abcd", |_| {});
    let consumer = leader.connect(10);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got[..1], &Action::Finish);
    leader.answer(consumer, &got[2..], &Action::Finish);
    leader.wait(2);
    leader.fail_over();
    assert_eq!(leader.receive_anew(), "bcd");
}

#[test]
fn idle_group_writes_nothing() {
    let mut all = definition("$all", |_| {});
    all.filter = Some(FilterText::new(Field::Type, "^job$".to_owned(), Vec::new()));
    let mut leader = Leader::new(all);
    leader.node.append(&[("jobs", "job", "a")]);
    let consumer = leader.connect(10);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got, &Action::Finish);
    leader.wait(2);
    assert_eq!(leader.written.len(), 1);

    leader.node.append(&[("mails", "mail", "b")]);
    leader.wait(3600);
    assert_eq!((leader.written.len(), leader.node.store.position()), (1, 2));
}

#[test]
fn late_event_is_retried_and_then_parked() {
    let mut leader = Leader::with_jobs("a", |settings| settings.max_retries = 2);
    let consumer = leader.connect(1);
    for retries in 0..=2 {
        let got = leader.receive(consumer);
        assert_eq!((data(&got), got[0].retries), ("a".to_owned(), retries));
        leader.wait(29);
        assert!(leader.receive(consumer).is_empty());
        leader.wait(1);
    }
    assert!(leader.receive(consumer).is_empty());
    assert_eq!(leader.parked(), 1);
}

#[test]
fn short_lived_workers_process_every_event() {
    let mut leader = Leader::with_jobs("abcdef", |settings| settings.max_retries = 0);
    let mut processed = String::new();
    for earlier_workers in 0..6 {
        let worker = leader.connect(10);
        let got = leader.receive(worker);
        assert_eq!(got[0].retries, earlier_workers);
        processed += &got[0].data;
        leader.answer(worker, &got[..1], &Action::Finish);
        leader.dispatcher.disconnect(worker, leader.now.mono);
    }
    leader.wait(2);
    assert_eq!((&processed[..], leader.parked()), ("abcdef", 0));
}

#[test]
fn disconnects_do_not_use_up_retries() {
    let mut leader = Leader::with_jobs("a", |settings| settings.max_retries = 2);
    for _ in 0..5 {
        let worker = leader.connect(1);
        leader.receive(worker);
        leader.dispatcher.disconnect(worker, leader.now.mono);
    }

    // The event survives a nack and a timeout, and only its third failure parks it.
    let worker = leader.connect(1);
    let got = leader.receive(worker);
    leader.answer(worker, &got, &Action::Retry);
    assert_eq!(data(&leader.receive(worker)), "a");
    leader.wait(30);
    let got = leader.receive(worker);
    assert_eq!((got[0].retries, leader.parked()), (7, 0));
    leader.answer(worker, &got, &Action::Retry);
    leader.settle();
    assert_eq!(leader.parked(), 1);
}

#[test]
fn buffered_events_do_not_time_out_while_the_worker_makes_progress() {
    let mut leader = Leader::with_jobs("abcdef", |settings| settings.max_retries = 0);
    let worker = leader.connect(10);
    for event in leader.receive(worker) {
        leader.wait(29);
        leader.answer(worker, &[event], &Action::Finish);
    }
    assert_eq!((leader.parked(), leader.receive(worker).len()), (0, 0));
}

#[test]
fn workers_that_hang_and_are_killed_park_only_the_event_they_hang_on() {
    let mut leader = Leader::with_jobs("abc", |settings| settings.max_retries = 2);
    for _ in 0..3 {
        let worker = leader.connect(10);
        assert_eq!(data(&leader.receive(worker)), "abc");
        leader.wait(30);
        leader.dispatcher.disconnect(worker, leader.now.mono);
    }
    assert_eq!((leader.parked(), leader.receive_anew()), (1, "bc".to_owned()));
}

#[test]
fn responses_to_later_events_do_not_extend_a_timeout() {
    let mut leader = Leader::with_jobs("abcd", |_| {});
    let worker = leader.connect(10);
    let got = leader.receive(worker);
    leader.wait(10);
    leader.answer(worker, &got[..1], &Action::Finish);
    leader.wait(20);
    leader.answer(worker, &got[2..3], &Action::Finish);

    // An event's timeout restarts when the consumer responds to the event before it. So `b` times out 30 s
    // after the response to `a`, and `d` 30 s after the response to `c`.
    leader.wait(9);
    assert_eq!(data(&leader.receive(worker)), "");
    leader.wait(1);
    assert_eq!(data(&leader.receive(worker)), "b");
    leader.wait(20);
    assert_eq!(data(&leader.receive(worker)), "d");
}

#[test]
fn late_ack_finishes_and_late_retry_is_ignored() {
    let mut leader = Leader::with_jobs("a", |_| {});
    let slow = leader.connect(1);
    let other = leader.connect(1);
    let got = leader.receive(slow);
    leader.wait(30);
    assert_eq!(data(&leader.receive(other)), "a");
    leader.answer(slow, &got, &Action::Retry);
    assert!(leader.receive(slow).is_empty());
    leader.answer(slow, &got, &Action::Finish);
    leader.wait(30);
    assert_eq!(leader.receive_anew(), "");
    assert!(leader.receive(slow).is_empty() && leader.receive(other).is_empty());
}

#[test]
fn repeated_ack_does_not_finish_another_event_with_its_id() {
    let mut leader = Leader::new(definition("$all", |_| {}));
    let mut append = leader.node.events(&[("p", "x", "a"), ("q", "x", "b")]);
    append.events[1].1.id = append.events[0].1.id;
    leader.node.apply(&Command::MultiAppend(append).encode(None));
    let first = leader.connect(1);
    let second = leader.connect(1);
    let got = leader.receive(first);
    leader.receive(second);
    leader.answer(first, &got, &Action::Finish);
    leader.answer(first, &got, &Action::Finish);
    leader.dispatcher.disconnect(second, leader.now.mono);
    assert_eq!(data(&leader.receive(first)), "b");
}

#[test]
fn event_that_was_never_sent_is_not_parked() {
    let mut leader = Leader::with_jobs("ab", |settings| settings.max_retries = 0);
    let paused = leader.connect(10);
    leader.wait(30);
    leader.wait(30);
    assert_eq!((leader.parked(), data(&leader.receive(paused))), (0, "ab".to_owned()));
}

#[test]
fn slow_commit_confirms_a_checkpoint_that_was_sent_again() {
    let mut leader = Leader::with_jobs("a", |_| {});
    let consumer = leader.connect(10);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got, &park());
    leader.is_cut_off = true;
    for _ in 0..2 {
        // Simulate a slow commit: wait until the dispatcher has resent its command, and then apply the
        // second-to-last copy.
        leader.wait(3);
        leader.wait(3);
        leader.node.apply(&leader.written[leader.written.len() - 2].clone());
    }
    assert_eq!(leader.node.store.view().group(&leader.id).unwrap().checkpoint(), Some(0));
}

#[test]
fn group_keeps_its_category_when_a_client_writes_to_that_name() {
    let mut leader = Leader::new(definition("$ce-job", |_| {}));
    leader.node.append(&[("$ce-job", "oops", "x"), ("job-1", "job", "a")]);
    leader.fail_over();
    assert_eq!(leader.receive_anew(), "a");
}

#[test]
fn replay_leaves_out_hidden_events() {
    let mut leader = Leader::with_jobs("ab", |_| {});
    let consumer = leader.connect(10);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got, &park());
    leader.wait(2);
    leader.node.append(&[("$$jobs", "$metadata", r#"{"$tb":1}"#)]);
    leader.replay(u64::MAX);
    assert_eq!(data(&leader.receive(consumer)), "b");
}

#[test]
fn events_of_a_lost_consumer_go_to_the_others() {
    let mut leader = Leader::with_jobs("abcd", |_| {});
    let first = leader.connect(10);
    let second = leader.connect(10);
    assert_eq!([first, second].map(|consumer| data(&leader.receive(consumer))), ["ac", "bd"]);
    leader.dispatcher.disconnect(first, leader.now.mono);
    assert_eq!(data(&leader.receive(second)), "ac");
}

#[test]
fn single_consumer_is_preferred_until_it_is_full() {
    let mut leader = Leader::with_jobs("abcd", |settings| settings.strategy = Strategy::DispatchToSingle);
    let consumers = [leader.connect(3), leader.connect(3)];
    assert_eq!(consumers.map(|consumer| data(&leader.receive(consumer))), ["abc", "d"]);
}

#[test]
fn pinned_stream_stays_with_the_consumer_that_has_its_events() {
    let mut leader = Leader::new(definition("$ce-order", |settings| settings.strategy = Strategy::Pinned));
    let append = |leader: &mut Leader, letters: &str| {
        for letter in letters.chars() {
            leader.node.append(&[(&format!("order-{letter}"), "placed", &letter.to_string())]);
        }
    };
    let first = leader.connect(100);
    append(&mut leader, "abcd");
    let mut got = leader.receive(first);
    let second = leader.connect(100);
    append(&mut leader, "abcd");
    assert_eq!(data(&leader.receive(second)), "");

    got.extend(leader.receive(first));
    leader.answer(first, &got, &Action::Finish);
    append(&mut leader, "abcdabcd");
    let shares = [first, second].map(|consumer| data(&leader.receive(consumer)));
    assert!(shares == ["acac", "bdbd"] || shares == ["bdbd", "acac"], "{shares:?}");
}

#[test]
fn correlated_events_go_to_one_consumer() {
    let mut leader =
        Leader::new(definition("$all", |settings| settings.strategy = Strategy::PinnedByCorrelation));
    let consumers = [leader.connect(10), leader.connect(10)];
    let mut append = leader.node.events(&[("a", "x", "a"), ("b", "x", "b"), ("c", "x", "c")]);
    append.events.iter_mut().for_each(|(_, event)| event.metadata = r#"{"$correlationId":"7"}"#.into());
    leader.node.apply(&Command::MultiAppend(append).encode(None));
    assert!(consumers.map(|consumer| data(&leader.receive(consumer))).contains(&"abc".to_owned()));
}

#[test]
fn parked_event_holds_the_checkpoint_until_it_is_stored() {
    let mut leader = Leader::with_jobs("ab", |_| {});
    let consumer = leader.connect(10);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got[..1], &park());
    leader.answer(consumer, &got[1..], &Action::Finish);
    leader.is_cut_off = true;
    leader.wait(5);
    leader.fail_over();
    assert_eq!(leader.receive_anew(), "ab");

    // Apply the deposed leader's commands late, including its retries. The event must be parked only once.
    assert!(leader.written.len() > 1);
    for command in leader.written.clone() {
        leader.node.apply(&command);
    }
    assert_eq!(leader.parked(), 1);
}

#[test]
fn replay_continues_after_a_failover() {
    let mut leader = Leader::new(definition("$ce-job", |_| {}));
    leader.node.append(&[("job-1", "job", "a"), ("job-2", "job", "b"), ("job-3", "job", "c")]);
    let consumer = leader.connect(10);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got, &park());
    leader.wait(2);
    let request = Request {
        resolves_links: true,
        ..Request::new(Source::Stream(leader.id.parked_stream()), Begin::Start)
    };
    let (event, link) = leader.node.read(request).remove(1).into_parts();
    assert_eq!(event.unwrap().stream, "job-2");
    assert_eq!(
        link.unwrap().sent.metadata,
        r#"{"reason":"no stock","subscriptionEventNumber":1,"position":2}"#
    );

    leader.replay(2);
    let again = leader.receive(consumer);
    assert_eq!((data(&again), again[0].id, leader.parked()), ("ab".to_owned(), got[0].id, 1));
    leader.answer(consumer, &again[..1], &Action::Finish);
    leader.wait(2);
    leader.fail_over();
    assert_eq!(leader.receive_anew(), "b");
}

#[test]
fn deleting_the_parked_stream_discards_its_events() {
    let mut leader = Leader::with_jobs("a", |_| {});
    let consumer = leader.connect(10);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got, &park());
    leader.wait(2);
    let stream = leader.id.parked_stream();
    let id = EventId([9; 16]);
    leader.node.apply(
        &Command::Delete(Delete { stream, expected: Expected::Any, is_final: false, id }).encode(None),
    );

    leader.node.append(&[("jobs", "job", "b")]);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got, &park());
    leader.wait(2);
    leader.replay(u64::MAX);
    assert_eq!(data(&leader.receive(consumer)), "b");
}

#[test]
fn truncation_discards_the_oldest_parked_events_and_keeps_the_checkpoint() {
    let mut leader = Leader::with_jobs("abcd", |_| {});
    let consumer = leader.connect(10);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got[..3], &park());
    leader.wait(2);
    leader.wait(2);

    // The command must need only feature level 1, so that every release that supports groups can apply it.
    let command = leader.node.store.view().group(&leader.id).unwrap().truncate_parked(2);
    assert_eq!(leader.node.store.level_of(&command), 1);
    leader.node.apply(&command);
    assert_eq!(leader.parked(), 1);
    leader.replay(u64::MAX);
    leader.fail_over();
    assert_eq!(leader.receive_anew(), "cd");
}

#[test]
fn group_on_all_events_does_not_get_parked_links() {
    let mut leader = Leader::new(definition("$all", |_| {}));
    leader.node.append(&[("jobs", "job", "a")]);
    let consumer = leader.connect(10);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got, &park());
    leader.wait(2);
    assert_eq!((leader.node.store.position(), leader.receive(consumer).len()), (2, 0));
}

#[test]
fn consumer_that_never_answers_has_a_limited_window() {
    let mut leader = Leader::with_jobs("", |settings| settings.timeout_ms = 0);
    leader.node.append(&vec![("jobs", "job", "a"); 10_000]);
    let consumer = leader.connect(usize::MAX);
    assert_eq!(leader.receive(consumer).len(), 2000);
    leader.wait(3600);
    let statistics = leader.dispatcher.statistics();
    assert!(statistics.waiting < 2500 && statistics.delivered == 2000, "{statistics:?}");
}

#[test]
fn checkpoint_of_a_deleted_group_is_rejected() {
    let mut leader = Leader::with_jobs("ab", |_| {});
    let consumer = leader.connect(10);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got[..1], &park());
    leader.answer(consumer, &got[1..], &Action::Finish);
    leader.wait(2);

    let create = Change::Create { definition: definition("jobs", |_| {}), start: 0 }.encode();
    assert!(matches!(
        leader.node.apply(&create),
        Reply::Refused(StoreError::Unexpected { last: Some(_), .. })
    ));
    leader.node.apply(&Change::Delete { id: leader.id.clone() }.encode());
    leader.node.restart();
    leader.node.apply(&create);
    assert!(!leader.dispatcher.is_current(&leader.node.store.view()));
    for command in leader.written.clone() {
        assert!(matches!(leader.node.apply(&command), Reply::Refused(_)));
    }
    leader.fail_over();
    assert_eq!((leader.parked(), leader.receive_anew()), (0, "ab".to_owned()));
}

#[test]
fn update_moves_the_start_only_before_a_checkpoint() {
    let mut leader = Leader::with_jobs("abcd", |_| {});
    let start_at = |leader: &mut Leader, first| {
        let settings = definition("jobs", |settings| settings.start = Start::At(first)).settings;
        leader.node.apply(&Change::Update { id: leader.id.clone(), settings, start: first }.encode());
        leader.fail_over();
    };
    start_at(&mut leader, 1);
    let consumer = leader.connect(1);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got, &Action::Finish);
    leader.wait(2);
    start_at(&mut leader, 0);
    assert_eq!((data(&got), leader.receive_anew()), ("b".to_owned(), "cd".to_owned()));
}

/// Existing logs and snapshots contain JSON in exactly this form, so it must stay readable.
#[test]
fn stored_formats_of_groups_are_read() {
    const DEFINITION: &str = r#"{"id":{"source":"jobs","name":"workers"},"filter":null,"settings":{"start":{"At":0},"resolves_links":true,"strategy":"RoundRobin","timeout_ms":30000,"max_retries":10,"checkpoint_after_ms":2000,"max_checkpoint_count":1000,"max_consumers":0,"measures_times":false,"min_checkpoint_count":10,"live_buffer_size":500,"history_buffer_size":500,"read_batch_size":20}}"#;
    const PROGRESS: &str = r#"{"Progress":{"id":{"source":"jobs","name":"workers"},"version":1,"write":7,"next":5,"replayed":0,"parked":[{"number":2,"address":"2@jobs","note":{"reason":"r","subscriptionEventNumber":2,"position":3}}]}}"#;
    let with_length = |head: &[u8], text: &str| {
        Bytes::from([head, &u32::try_from(text.len()).unwrap().to_le_bytes(), text.as_bytes()].concat())
    };
    let mut node = Node::new(100);
    assert_eq!(node.store.freeze().next().unwrap()[0], 2);

    let create = with_length(
        &[1, 3],
        &format!(r#"{{"Change":{{"Create":{{"definition":{DEFINITION},"start":0}}}}}}"#),
    );
    assert_eq!(node.store.level_of(&create), 1);
    node.apply(&create);
    node.apply(&with_length(&[1, 3], PROGRESS));
    let group = format!(
        r#"{{"definition":{DEFINITION},"is_computed":false,"version":1,"next":5,"has_checkpoint":true,"replay_until":0,"last_write":7}}"#
    );
    let pieces: Vec<Bytes> = node.store.freeze().collect();
    assert_eq!((pieces[0][0], pieces.last()), (4, Some(&with_length(&[5], &group))));
    assert!(node.store.check(&with_length(&[1, 3], &PROGRESS.replace("replayed", "later"))).is_err());
}

#[test]
fn links_to_deleted_events_are_skipped() {
    for source in ["links", "$ce-job"] {
        let mut leader = Leader::new(definition(source, |_| {}));
        for (stream, data) in [("job-1", "a"), ("job-2", "b"), ("job-3", "c")] {
            leader.node.append(&[(stream, "job", data), ("links", "$>", &format!("0@{stream}"))]);
        }
        leader.node.remove_stream("job-1", false);
        leader.node = leader.node.scavenged();
        leader.fail_over();
        let consumer = leader.connect(1);
        let got = leader.receive(consumer);
        assert_eq!(data(&got), "b");

        // Delete the target of a link that is already in flight. The retry must skip that link.
        leader.node.remove_stream("job-2", false);
        leader.answer(consumer, &got, &Action::Retry);
        assert_eq!(data(&leader.receive(consumer)), "");
        assert!(leader.dispatcher.needs_step());
        assert_eq!(data(&leader.receive(consumer)), "c");
        leader.wait(10);
        assert_eq!(leader.node.store.view().group(&leader.id).unwrap().checkpoint(), Some(1));
    }
}

#[test]
fn link_to_an_unwritten_or_computed_event_is_its_own_target() {
    for source in ["links-1", "$ce-links"] {
        let mut leader = Leader::new(definition(source, |_| {}));
        leader.node.append(&[("job-1", "job", "a")]);
        leader.node.remove_stream("tombstoned", true);
        let targets = ["0@later", "1@job-1", "0@$ce-job", "9@tombstoned"];
        leader.node.append(&targets.map(|target| ("links-1", "$>", target)));
        assert_eq!(leader.receive_anew(), targets[..3].concat(), "{source}");
    }
}
