//! Tests for a consumer group's lag: the number of events that it has yet to finish processing.

use events::group::{Backlog, BacklogMeter};

use super::*;

impl Leader {
    fn meter(&self) -> BacklogMeter {
        BacklogMeter::new(self.node.store.view().group(&self.id).unwrap()).unwrap()
    }

    fn backlog(&self, meter: &mut BacklogMeter) -> Backlog {
        let view = self.node.store.view();
        let statistics = self.dispatcher.statistics();
        let group = view.group(&self.id).unwrap();
        meter.measure((&view, &self.node.archive), group, Some(&statistics), || true).unwrap()
    }

    fn checkpoint(&self) -> Option<u64> {
        self.node.store.view().group(&self.id).unwrap().checkpoint()
    }
}

fn filtered(field: Field, prefix: &str) -> Definition {
    let mut all = definition("$all", |_| {});
    all.filter = Some(FilterText::new(field, String::new(), vec![prefix.to_owned()]));
    all
}

#[test]
fn lag_counts_only_the_unfinished_events_of_the_group() {
    let sources = [
        definition("job-1", |_| {}),
        definition("$ce-job", |_| {}),
        definition("$et-job", |_| {}),
        filtered(Field::Type, "job"),
        filtered(Field::Stream, "$idx-ce-job"),
    ];
    for source in sources {
        let mut leader = Leader::new(source.clone());
        let mut meter = leader.meter();
        for _ in 0..5 {
            leader.node.append(&[("job-1", "job", "a"), ("clicks", "click", ""), ("clicks", "click", "")]);
        }
        leader.node.store_files();
        assert_eq!(leader.backlog(&mut meter).lag, 5, "{source:?}");

        // Delivered but unacked events still count as lag. An ack lowers the lag immediately, before any
        // checkpoint.
        let consumer = leader.connect(10);
        let got = leader.receive(consumer);
        leader.answer(consumer, &got[1..3], &Action::Finish);
        assert_eq!(leader.backlog(&mut meter).lag, 3, "{source:?}");

        leader.answer(consumer, &got, &Action::Finish);
        leader.wait(2);
        leader.node.append(&[("clicks", "click", "")]);
        let backlog = leader.backlog(&mut meter);
        assert_eq!((backlog.lag, backlog.last), (0, leader.checkpoint()), "{source:?}");
    }
}

#[test]
fn lag_follows_a_group_through_a_long_backlog_and_a_failover() {
    let mut leader = Leader::new(filtered(Field::Type, "job"));
    let mut meter = leader.meter();
    leader.node.append(&[("jobs", "job", "a"), ("clicks", "click", "")].repeat(7000));
    let consumer = leader.connect(900);
    for round in 0..7 {
        assert_eq!(leader.backlog(&mut meter).lag, 7000 - 900 * round);
        let got = leader.receive(consumer);
        leader.is_cut_off = true;
        leader.answer(consumer, &got, &Action::Finish);
    }

    // No checkpoint was stored, so the next leader starts over.
    leader.fail_over();
    assert_eq!(leader.backlog(&mut meter).lag, 7000);
}

#[test]
fn interrupted_scan_gives_an_upper_bound_and_continues() {
    let mut leader = Leader::new(filtered(Field::Type, "job"));
    leader.node.append(&vec![("clicks", "click", ""); 5999]);
    leader.node.store.skip_positions(1_000_000_000, raft::Wall(1)).unwrap();
    let view = leader.node.store.view();
    let group = view.group(&leader.id).unwrap();
    let mut meter = leader.meter();
    let mut measure = || {
        let backlog = meter.measure((&view, &leader.node.archive), group, None, || false).unwrap();
        (backlog.lag, backlog.is_exact)
    };
    assert_eq!([measure(), measure()], [(6000 - 4096, false), (0, true)]);
}

#[test]
fn parked_events_count_as_lag_only_while_they_are_replayed() {
    let mut leader = Leader::new(definition("$all", |_| {}));
    let mut meter = leader.meter();
    leader.node.append(&[("jobs", "job", "a"), ("jobs", "job", "b")]);
    let consumer = leader.connect(10);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got, &park());
    leader.dispatcher.disconnect(consumer, leader.now.mono);
    leader.wait(2);
    let backlog = leader.backlog(&mut meter);
    assert_eq!((backlog.lag, &backlog.oldest_parked.unwrap().1[..]), (0, "no stock"));

    leader.replay(u64::MAX);
    let backlog = leader.backlog(&mut meter);
    assert_eq!((backlog.lag, backlog.replaying, backlog.oldest_parked), (2, 2, None));
    let consumer = leader.connect(10);
    let got = leader.receive(consumer);
    leader.answer(consumer, &got[..1], &Action::Finish);
    assert_eq!(leader.backlog(&mut meter).lag, 1);
}

#[test]
fn hidden_events_are_not_lag() {
    let mut leader = Leader::with_jobs("abcd", |_| {});
    leader.node.append(&[("$$jobs", "$metadata", r#"{"$tb":3}"#)]);
    assert_eq!(leader.backlog(&mut leader.meter()).lag, 1);
}

#[test]
fn checkpoint_moves_past_skipped_events() {
    let mut leader = Leader::new(filtered(Field::Type, "job"));
    leader.connect(10);
    leader.node.append(&[("clicks", "click", ""); 50]);
    leader.wait(2);
    assert_eq!(leader.checkpoint(), Some(50));
}

#[test]
fn gaps_in_positions_and_skipped_deletions_are_not_lag() {
    for source in [filtered(Field::Type, "job"), filtered(Field::Stream, "$idx-ce-job")] {
        let mut leader = Leader::new(source.clone());
        let mut meter = leader.meter();
        leader.node.apply(&Command::EnableDeletionLinks.encode(None));
        leader.node.append(&[("job-1", "job", "a")]);
        leader.node.store.skip_positions(100, raft::Wall(1)).unwrap();
        leader.node.append(&[("job-2", "job", "b"), ("job-2", "job", "c")]);
        leader.node.append(&[("$$job-1", "$metadata", r#"{"$tb":9223372036854775807}"#)]);
        assert_eq!(leader.backlog(&mut meter).lag, 3, "{source:?}");

        let consumer = leader.connect(10);
        let got = leader.receive(consumer);
        leader.answer(consumer, &got[..2], &Action::Finish);
        assert_eq!(leader.backlog(&mut meter).lag, 1, "{source:?}");
    }
}

#[test]
fn erased_events_are_neither_delivered_nor_replayed() {
    // Each source with its expected lag after the scavenge. Index-based sources report one more, because the
    // index still counts the erased event `b`.
    let sources = [
        (definition("job-1", |_| {}), 1),
        (filtered(Field::Type, "job"), 1),
        (definition("$ce-job", |_| {}), 2),
        (filtered(Field::Stream, "$idx-ce-job"), 2),
    ];
    for (source, lag) in sources {
        let mut leader = Leader::new(source.clone());
        leader.node.append(&[("job-1", "job", "secret")]);
        let consumer = leader.connect(10);
        let got = leader.receive(consumer);
        leader.answer(consumer, &got, &Action::Park("cannot parse secret".to_owned()));
        leader.wait(60);
        leader.node.append(&[
            ("job-1", "job", "b"),
            ("job-1", "job", "c"),
            ("$$job-1", "$metadata", r#"{"$tb":2}"#),
        ]);
        assert!(leader.node.stored_text().contains("cannot parse secret"));

        leader.node = leader.node.scavenged();
        leader.node.append(&[("$$job-1", "$metadata", "{}")]);
        leader.fail_over();
        assert!(!leader.node.stored_text().contains("secret"), "{source:?}");
        assert_eq!(leader.backlog(&mut leader.meter()).lag, lag, "{source:?}");
        leader.replay(1);
        let consumer = leader.connect(10);
        let received: Vec<String> = leader.receive(consumer).into_iter().map(|got| got.data).collect();
        assert_eq!(received, ["c"], "{source:?}");
    }
}

#[test]
fn parking_reason_is_erased_with_the_metadata_that_it_quotes() {
    for is_replaced in [false, true] {
        let mut leader = Leader::new(filtered(Field::Type, "$metadata"));
        leader.node.append(&[("$$job-1", "$metadata", r#"{"$tb":9223372036854775807,"owner":"secret"}"#)]);
        let consumer = leader.connect(10);
        let got = leader.receive(consumer);
        leader.answer(consumer, &got, &Action::Park("cannot parse secret".to_owned()));
        leader.wait(60);
        assert!(leader.node.scavenged().stored_text().contains("cannot parse secret"));

        if is_replaced {
            leader.node.append(&[("$$job-1", "$metadata", "{}")]);
        } else {
            leader.node.remove_stream("job-1", true);
        }
        assert!(!leader.node.scavenged().stored_text().contains("secret"), "replaced: {is_replaced}");
    }
}

#[test]
fn only_erased_events_after_the_checkpoint_are_losses() {
    for source in [definition("job-1", |_| {}), definition("$ce-job", |_| {}), filtered(Field::Type, "job")] {
        let mut leader = Leader::new(source.clone());
        leader.node.append(&[("job-1", "job", "kept"), ("job-1", "job", "erased")]);
        let consumer = leader.connect(10);
        let got = leader.receive(consumer);
        leader.answer(consumer, &got, &Action::Finish);
        leader.wait(60);
        leader.node.append(&[("job-1", "job", "erased"), ("other", "t", "erased"), ("job-1", "job", "kept")]);

        let view = leader.node.store.view();
        let mut losses = events::group::Losses::new(&view);
        for event in leader.node.audited_events() {
            losses.add(&view, &event, event.sent.data == "erased");
        }
        assert_eq!(losses.by_group(), [(&leader.id, 1)], "{source:?}");
    }
}
