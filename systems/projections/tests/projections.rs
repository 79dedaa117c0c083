//! Tests projection definitions and the states that they compute from events.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

#[path = "projections/node.rs"]
mod node;
#[path = "projections/rebuild.rs"]
mod rebuild;
#[path = "projections/scavenge.rs"]
mod scavenge;

use std::io;

use events::{Event, EventId, NewEvent};
use projections::state_file::{self, ReadAt};
use projections::{Changes, Codes, Definition, Fold, Projection, Registry, Scope, StateFile, Value, Version};
use raft::Wall;

const BALANCES: &str = r#"
name = "balances"

[[rule]]
type = "transferred"
key = "data.from"
sum.balance = "-data.amount"

[[rule]]
type = "transferred"
key = "data.to"
sum.balance = "data.amount"
count = "received"
append.senders = "data.from"
set.latest = "time"
"#;

fn event(position: u64, stream: &'static str, kind: &'static str, data: &'static str) -> Event {
    let sent = NewEvent {
        id: EventId([7; 16]),
        kind: kind.into(),
        is_json: true,
        metadata: "".into(),
        data: data.into(),
    };
    Event {
        position,
        revision: 0,
        stamp: Wall(position * 1_000_000),
        stream: stream.into(),
        is_last: true,
        sent,
    }
}

fn fold(definition: &str, events: &[Event]) -> Fold {
    let mut fold = Fold::new(Version::new(1, Definition::parse(definition).unwrap()));
    for event in events {
        fold.apply(event);
    }
    fold
}

fn record(fold: &Fold, key: &str) -> String {
    serde_json::to_string(fold.record(key).unwrap()).unwrap()
}

#[test]
fn every_operator_changes_the_record_of_its_key() {
    let fold = fold(
        BALANCES,
        &[
            event(1, "bank", "transferred", r#"{"from":"alice","to":"bob","amount":30}"#),
            event(2, "bank", "opened", r#"{"account":"carol"}"#),
            event(3, "bank", "transferred", r#"{"from":"carol","to":"bob","amount":0.5}"#),
            event(4, "$bank", "transferred", r#"{"from":"carol","to":"bob","amount":1000}"#),
        ],
    );
    assert_eq!(record(&fold, "alice"), r#"{"balance":-30}"#);
    assert_eq!(
        record(&fold, "bob"),
        r#"{"balance":30.5,"latest":3,"received":2,"senders":["alice","carol"]}"#
    );
    assert_eq!((fold.records().len(), fold.position(), fold.record("dave")), (3, 4, None));
}

#[test]
fn sum_of_integers_is_exact() {
    let amount = r#"{"from":"a","to":"b","amount":9223372036854775807}"#;
    let events: Vec<Event> = (1..=3).map(|position| event(position, "bank", "transferred", amount)).collect();
    assert!(record(&fold(BALANCES, &events), "a").contains("-27670116110564327421"));
}

#[test]
fn event_without_an_expected_field_stops_the_projection_before_it() {
    let good = event(1, "bank", "transferred", r#"{"from":"alice","to":"bob","amount":30}"#);
    for (data, why) in [
        (r#"{"from":"alice","amount":30}"#, "it has no data.to"),
        (r#"{"from":"alice","to":"bob","amount":"30"}"#, "data.amount is not a number"),
        (r#"{"from":[],"to":"bob","amount":30}"#, "data.from is neither a string nor an integer"),
        ("30 from alice", "its data is not JSON"),
    ] {
        let fold = fold(BALANCES, &[good.clone(), event(2, "bank", "transferred", data), good.clone()]);
        let failure = fold.failure().unwrap().to_string();
        assert!(
            failure.starts_with("stopped at position 2, event `transferred` in stream `bank`"),
            "{failure}"
        );
        assert!(failure.contains(why), "{failure}");
        assert_eq!((fold.position(), record(&fold, "alice")), (1, r#"{"balance":-30}"#.to_owned()));
    }
}

#[test]
fn rule_can_skip_events_that_lack_what_it_needs() {
    let definition = BALANCES.replace("[[rule]]", "[[rule]]\non_error = \"skip\"");
    let fold = fold(
        &definition,
        &[
            event(1, "bank", "transferred", r#"{"from":"alice","to":"bob","amount":30}"#),
            event(2, "bank", "transferred", r#"{"from":"alice","amount":5}"#),
            event(3, "bank", "transferred", r#"{"from":"alice","to":"bob","amount":"5"}"#),
        ],
    );
    assert_eq!((record(&fold, "alice"), fold.position()), (r#"{"balance":-35}"#.to_owned(), 3));
    assert!(record(&fold, "bob").contains(r#""balance":30"#));
}

#[test]
fn error_in_a_definition_names_its_line() {
    let rule = "name = \"n\"\n[[rule]]\n";
    for (text, expected) in [
        ("name = \"n\"\nrule = 7", "line 2: "),
        ("name = \"a b\"", "line 1: name: must be 1 to 64 letters, digits, `-` or `_`"),
        ("name = \"n\"", "line 1: there is no [[rule]]"),
        (&format!("{rule}key = \"data.x\""), "line 2: the rule changes nothing"),
        (
            &format!("{rule}count = \"all\"\nkey = \"dta.x\""),
            "line 4: `dta.x`: unknown `dta`; an event has data,",
        ),
        (&format!("{rule}sum.x = \"stream.x\""), "line 3: `stream.x`: only data and metadata have fields"),
        (&format!("{rule}count = \"all\"\nkeys = \"data.x\""), "line 4: unknown field `keys`"),
        (&format!("{rule}count = \"x\"\nset.x = \"data\""), "field `x`: can only be changed in one way"),
        (&format!("{rule}count = \"all\"\ntype = \"*-x\""), "line 2: `*-x`: `*` can only be at the end"),
        (
            &format!("{rule}count = \"all\"\ntype = []"),
            "line 2: an empty list of types or streams selects nothing",
        ),
        (&format!("{rule}count = 7"), "line 3: expected a string or a list of strings"),
        (&format!("{rule}sum.x = \"=5\""), "line 3: sum.x: a string cannot be summed"),
        (&format!("{rule}count = \"x\"\ntype = \"\""), "line 2: a type or stream name must not be empty"),
        ("name = \"n\"\n[rule]\ncount = \"x\"", "a rule needs double brackets: [[rule]]"),
        (&format!("{rule}emit.data.x = \"data\""), "missing field `type`"),
        (
            &format!("{rule}emit.type = \"$x\""),
            "line 3: the type of an emitted event must have 1 to 4096 bytes, and must not start with `$`",
        ),
        (&format!("emit_from = 7\n{rule}count = \"x\""), "line 1: emit_from: no rule emits anything"),
        (&format!("emit_from = -7\n{rule}emit.type = \"x\""), "emit_from: expected \"start\" or a position"),
        (
            &format!("code = \"n-1\"\n{rule}count = \"x\""),
            "line 3: a projection must have either `code` or rules",
        ),
    ] {
        let why = Definition::parse(text).unwrap_err().to_string();
        assert!(why.contains(expected), "{text}\n{why}");
    }
}

#[test]
fn rule_can_set_a_constant() {
    let fold = fold("name = 'n'\n[[rule]]\nset.state = '=open'", &[event(1, "a", "opened", "")]);
    assert_eq!(record(&fold, "all"), r#"{"state":"open"}"#);
}

/// A projection that adds up each player's points, and emits an event when they pass a multiple of 100. It
/// upcasts the old event type `scored-tens`, which counts in tens.
struct Points;

impl Projection for Points {
    fn apply(&self, event: &Event, changes: &mut Changes<'_>) -> Result<(), String> {
        let points = std::str::from_utf8(&event.sent.data).ok().and_then(|text| text.parse::<i64>().ok());
        let points = points.ok_or("the data is no number of points")?;
        let player = String::from_utf8_lossy(&event.stream);
        let before = changes.get(&player).map_or(0, |record| match record["points"] {
            Value::Integer(points) => points,
            _ => 0,
        });
        changes.add(&*player, "points", points);
        if before / 100 < (before + i128::from(points)) / 100 {
            changes.emit("hundred-reached", &player)?;
        }
        if points == 0 {
            changes.remove(&*player);
        }
        Ok(())
    }

    fn upcast(&self, event: &Event) -> Result<Option<Event>, String> {
        if event.sent.kind != "scored-tens" {
            return Ok(None);
        }
        let tens: i64 = std::str::from_utf8(&event.sent.data).unwrap().parse().map_err(|_| "not in tens")?;
        let sent =
            NewEvent { kind: "scored".into(), data: (tens * 10).to_string().into(), ..event.sent.clone() };
        Ok(Some(Event { sent, ..event.clone() }))
    }
}

#[test]
fn projection_in_rust_converts_old_events_and_emits_new_ones() {
    let text = "name = 'points'\ncode = 'points-1'\nemit_from = 'start'";
    let definition = Definition::parse(text).unwrap();
    let mut registry = Registry::new(Codes::default().with("points-1", Points));
    let created = projections::registry::Change::Created(text.to_owned());
    registry.apply(&event(1, "$projections", created.kind(), text));
    let mut fold = Fold::new(registry.entries()["points"].current.clone());
    let emitted: Vec<NewEvent> =
        [("ann", "scored", "70"), ("bob", "scored-tens", "9"), ("ann", "scored-tens", "5")]
            .into_iter()
            .zip(2..)
            .flat_map(|((stream, kind, data), position)| fold.apply(&event(position, stream, kind, data)))
            .collect();
    assert_eq!(
        (record(&fold, "ann"), record(&fold, "bob")),
        (r#"{"points":120}"#.into(), r#"{"points":90}"#.into())
    );
    assert_eq!(emitted.len(), 1);
    assert_eq!((&emitted[0].kind[..], &emitted[0].data[..]), (&b"hundred-reached"[..], &b"\"ann\""[..]));
    assert_eq!(emitted[0].id, fold.version().emitted_id(0));
    fold.apply(&event(5, "ann", "scored", "0"));
    assert_eq!(fold.record("ann"), None);
    fold.apply(&event(6, "bob", "scored-tens", "x"));
    let failure = fold.failure().unwrap().to_string();
    assert!(failure.ends_with("event `scored-tens` in stream `bob`: not in tens"), "{failure}");

    let mut without = Fold::new(Version::new(1, definition));
    without.apply(&event(1, "ann", "scored", "1"));
    let failure = without.failure().unwrap().to_string();
    assert!(failure.ends_with("this program has no Rust projection `points-1`"), "{failure}");
}

#[test]
fn event_before_the_first_output_needs_no_data_for_it() {
    let rule = "[[rule]]\ncount = 'orders'\nemit.type = 'mail-due'\nemit.data.to = 'data.customer'";
    let events = [(3, "{}"), (11, r#"{"customer":"ann"}"#), (12, "{}")]
        .map(|(position, data)| event(position, "order", "shipped", data));
    for (emit_from, on_error, stopped_at, state) in [
        ("", "stop", Some(12), r#"{"orders":2}"#),
        ("emit_from = 4", "stop", Some(12), r#"{"orders":2}"#),
        ("emit_from = 3", "stop", Some(3), ""),
        ("emit_from = 'start'", "stop", Some(3), ""),
        ("", "skip", None, r#"{"orders":1}"#),
    ] {
        let text = format!("name = 'mails'\n{emit_from}\n{rule}\non_error = '{on_error}'");
        let mut created = event(10, "$projections", "$projection-created", "");
        created.sent.data = text.clone().into();
        let mut registry = Registry::default();
        registry.apply(&created);
        let mut fold = Fold::new(registry.entries()["mails"].current.clone());
        let emitted = events.iter().flat_map(|event| fold.apply(event)).count();
        assert_eq!(fold.failure().map(|failure| failure.position), stopped_at, "{text}");
        let found = if fold.records().is_empty() { String::new() } else { record(&fold, "all") };
        assert_eq!((&found[..], emitted), (state, usize::from(!state.is_empty())), "{text}");
        // A replacement version that isn't current yet must fail on the event at position 3 in the same cases
        // as the current version.
        let next = Version::new(2, Definition::parse(&text).unwrap());
        let mut fold = Fold::new(next);
        fold.apply(&events[0]);
        assert_eq!(fold.failure().is_some(), stopped_at == Some(3), "{text}");
    }
}

#[test]
fn foreign_event_in_output_stops_projection() {
    let text = "name = 'mails'\nemit_from = 'start'\n[[rule]]\ntype = 'paid'\nemit.type = 'mail-due'\nemit.data.to = 'data'";
    let mut registry = Registry::default();
    registry.apply(&event(1, "$projections", "$projection-created", text));
    let mut fold = Fold::new(registry.entries()["mails"].current.clone());
    let emitted = fold.apply(&event(2, "shop", "paid", "7"));
    assert_eq!(emitted[0].data, r#"{"to":7}"#);
    let metadata = r#"{"$causationId":"07070707-0707-0707-0707-070707070707"}"#;
    assert_eq!(emitted[0].metadata, metadata);
    let mut own = event(3, "emitted-mails-1", "mail-due", "");
    own.sent = emitted[0].clone();
    fold.apply(&own);
    // The projection ignores the output of its own other versions, but consumes the output of the projection
    // `mails-x`.
    fold.apply(&event(4, "emitted-mails-7", "paid", "1"));
    assert_eq!(fold.apply(&event(5, "emitted-mails-x-7", "paid", "1")).len(), 1);
    assert_eq!(fold.failure(), None);
    fold.apply(&Event { position: 6, revision: 1, ..own.clone() });
    let failure = fold.failure().unwrap().to_string();
    let expected = "stopped at position 6, event `mail-due` in stream `emitted-mails-1`: the projection did not emit this event into its output";
    assert_eq!(failure, expected);
}

#[derive(Debug)]
struct Memory(Vec<u8>);

impl ReadAt for Memory {
    fn read_at(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let offset = usize::try_from(offset).unwrap();
        let part = self.0.get(offset..offset + length);
        part.map(<[u8]>::to_vec).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

/// Returns transfers to up to 2,000 accounts, which is enough for a state file with several blocks.
fn transfers(positions: std::ops::RangeInclusive<u64>) -> Vec<Event> {
    let transfer = |position| {
        let data = format!(r#"{{"from":"bank","to":"account-{:05}","amount":{position}}}"#, position % 2_000);
        let mut event = event(position, "bank", "transferred", "");
        event.sent.data = data.into();
        event
    };
    positions.map(transfer).collect()
}

fn saved(fold: &Fold) -> Memory {
    let mut file = Vec::new();
    assert_eq!(state_file::write(fold, &mut file).unwrap(), file.len() as u64);
    Memory(file)
}

fn opened(file: Memory, fold: &Fold) -> io::Result<StateFile<Memory>> {
    let size = file.0.len() as u64;
    StateFile::open(file, size, fold.definition())
}

#[test]
fn fold_from_a_state_file_ends_like_a_fold_from_the_start() {
    let (early, late) = (transfers(1..=3_000), transfers(3_001..=7_000));
    let mut fold = fold(BALANCES, &early);
    let file = opened(saved(&fold), &fold).unwrap();
    assert_eq!((file.position(), file.digest()), (3_000, state_file::digest(&fold)));
    let mut resumed = file.resume(fold.version().clone(), Scope::All).unwrap();
    let one = Scope::Key("account-00042".into());
    let mut single = file.resume(fold.version().clone(), one).unwrap();
    let few = Scope::Prefix("account-0004".into());
    let few = file.resume(fold.version().clone(), few).unwrap();
    assert_eq!((single.records().len(), few.records().len()), (1, 10));
    for event in &late {
        fold.apply(event);
        resumed.apply(event);
        single.apply(event);
    }
    assert_eq!(resumed.records(), fold.records());
    assert_eq!(state_file::digest(&resumed), state_file::digest(&fold));
    assert_eq!(single.record("account-00042"), fold.record("account-00042"));
    assert_eq!(single.records().len(), 1);
}

/// Registers a projection with a memory limit, and returns its version.
fn limited(text: &str, max_memory: u64) -> Version {
    let mut registry = Registry::default().with_max_memory(max_memory);
    let mut created = event(1, "$projections", "$projection-created", "");
    created.sent.data = text.to_owned().into();
    registry.apply(&created);
    registry.versions().next().unwrap().clone()
}

/// Returns events of varying size that are spread over 50 keys.
fn notes(positions: std::ops::RangeInclusive<u64>) -> Vec<Event> {
    let note = |position| {
        let text = "x".repeat(1_000 + usize::try_from(position).unwrap() % 7 * 100);
        let mut event = event(position, "s", "noted", "");
        event.sent.data = format!(r#"{{"key":{},"text":"{text}"}}"#, position % 50).into();
        event
    };
    positions.map(note).collect()
}

const NOTES: &str = "name = 'notes'\n[[rule]]\nkey = 'data.key'\ncount = 'notes'\nset.last = 'data.text'\nappend.all = 'data'";

#[test]
fn state_that_takes_too_much_memory_stops_the_projection() {
    let events = notes(2..=2_000);
    let mut fold = Fold::new(limited(NOTES, 1 << 20));
    let mut unlimited = Fold::new(limited(NOTES, u64::MAX));
    let mut file = None;
    for event in &events {
        if event.position == 300 {
            file = Some(saved(&fold));
        }
        fold.apply(event);
        unlimited.apply(event);
    }
    assert_eq!((unlimited.failure(), unlimited.position()), (None, 2_000));
    let failure = fold.failure().unwrap();
    assert!(failure.why.contains("more than 1 MiB of memory") && fold.is_too_large(), "{failure}");
    assert!((400..900).contains(&failure.position) && fold.position() == failure.position - 1, "{failure}");
    assert!(fold.records().is_empty(), "they would still take memory");

    // A fold that resumes from a state file stops at the same event.
    let file = opened(file.unwrap(), &fold).unwrap();
    let mut resumed = file.resume(fold.version().clone(), Scope::All).unwrap();
    for event in events.iter().filter(|event| event.position >= 300) {
        resumed.apply(event);
    }
    assert_eq!(resumed.failure(), Some(failure));

    // Loading must fail for a state file that was saved under a higher memory limit and no longer fits.
    let file = opened(saved(&unlimited), &unlimited).unwrap();
    let error = file.resume(fold.version().clone(), Scope::All).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::OutOfMemory, "{error}");
}

#[test]
fn emitting_projection_that_is_too_large_is_not_replaced() {
    let text = format!("{NOTES}\n[[rule]]\nemit.type = 'seen'");
    let mut fold = Fold::new(limited(&text, 1 << 20));
    let new = Definition::parse(&format!("emit_from = 7\n{text}")).unwrap();
    assert_eq!(fold.check_successor(&new, None), Ok(()));
    for event in notes(2..=2_000) {
        fold.apply(&event);
    }
    let why = fold.check_successor(&new, None).unwrap_err();
    assert!(why.contains("delete the projection and create it again"), "{why}");
}

#[test]
fn single_event_cannot_take_more_memory_than_the_limit() {
    let fields: Vec<String> = (0..1_000).map(|number| format!("set.f{number} = 'data'")).collect();
    for on_error in ["stop", "skip"] {
        let text = format!("name = 'n'\n[[rule]]\non_error = '{on_error}'\n{}", fields.join("\n"));
        let mut fold = Fold::new(limited(&text, 1 << 20));
        let mut large = event(2, "s", "t", "");
        large.sent.data = format!("\"{}\"", "x".repeat(10_000)).into();
        fold.apply(&large);
        assert!(fold.is_too_large() && fold.position() == 0);
    }
}

#[test]
fn state_without_records_can_be_stored() {
    for (version, text) in [(1, BALANCES), (2, "name = 'n'\n[[rule]]\ntype = 'x'\nemit.type = 'y'")] {
        let fold = fold(text, &[event(1, "bank", "opened", "")]);
        // A projection that emits nothing must keep format version 1, so that earlier releases can read its
        // state files.
        assert_eq!(saved(&fold).0[8..10], [version, 0]);
        let read = opened(saved(&fold), &fold).unwrap().resume(fold.version().clone(), Scope::All).unwrap();
        assert_eq!((read.position(), state_file::digest(&read)), (1, state_file::digest(&fold)));
    }
}

#[test]
fn damaged_state_file_is_rejected() {
    let fold = fold(BALANCES, &transfers(1..=3_000));
    let sound = saved(&fold).0;
    let all = |file: Vec<u8>| opened(Memory(file), &fold)?.resume(fold.version().clone(), Scope::All);
    assert_eq!(all(sound.clone()).unwrap().records(), fold.records());
    for place in (0..sound.len()).step_by(997).chain([sound.len() - 1]) {
        let mut damaged = sound.clone();
        damaged[place] ^= 1;
        assert!(all(damaged).is_err(), "byte {place}");
        all(sound[..place].to_vec()).unwrap_err();
    }
    let other = Definition::parse(&BALANCES.replace("balances", "others")).unwrap();
    let size = sound.len() as u64;
    let error = StateFile::open(Memory(sound), size, &other).unwrap_err();
    assert_eq!(error.to_string(), "it belongs to another definition");
}

#[test]
fn definitions_in_the_manual_are_valid() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/systems/projections.md");
    let page = std::fs::read_to_string(page).unwrap();
    let documents: Vec<&str> =
        page.split("```toml\n").skip(1).map(|rest| rest.split("```").next().unwrap()).collect();
    assert!(!documents.is_empty());
    for document in documents {
        Definition::parse(document).unwrap();
    }
}
