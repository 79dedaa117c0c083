//! Tests request naming with scripted client-server conversations. `check` also replays a script with random
//! TCP segment sizes and random corruption.

mod access;
mod http2;
mod messages;
mod operations;
mod protocols;
mod removal;

use std::time::Duration;

use nemesis::ResponseKind;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::values::MAX_NAME_LENGTH;
use super::{Conversation, Endpoints, Event, EventKind};

/// The bytes that one side sends before the other side speaks, and the expected result.
#[derive(Clone)]
struct Turn {
    from_client: bool,
    time: Duration,
    bytes: Vec<u8>,
    names: Vec<&'static str>,
    /// The kind of every event, or `None` for any request or message from the client.
    kind: Option<EventKind>,
}

fn client(bytes: impl Into<Vec<u8>>, names: &[&'static str]) -> Turn {
    Turn { from_client: true, time: Duration::ZERO, bytes: bytes.into(), names: names.to_vec(), kind: None }
}

fn server(bytes: impl Into<Vec<u8>>, names: &[&'static str]) -> Turn {
    Turn {
        from_client: false,
        kind: Some(EventKind::Response(ResponseKind::Content)),
        ..client(bytes, names)
    }
}

fn empty_response(bytes: impl Into<Vec<u8>>, names: &[&'static str]) -> Turn {
    Turn { kind: Some(EventKind::Response(ResponseKind::Empty)), ..server(bytes, names) }
}

fn write_error(bytes: impl Into<Vec<u8>>, names: &[&'static str]) -> Turn {
    Turn { kind: Some(EventKind::Response(ResponseKind::WriteError)), ..server(bytes, names) }
}

fn push(bytes: impl Into<Vec<u8>>, names: &[&'static str]) -> Turn {
    Turn { kind: Some(EventKind::Message), ..server(bytes, names) }
}

impl Turn {
    fn at(self, milliseconds: u64) -> Turn {
        Turn { time: Duration::from_millis(milliseconds), ..self }
    }

    fn with(self, access: nemesis::Access) -> Turn {
        Turn { kind: Some(EventKind::Request(access)), ..self }
    }

    fn send(&self, conversation: &mut Conversation, segment_size: usize) -> Vec<Event> {
        let send = if self.from_client { Conversation::client_sent } else { Conversation::server_sent };
        self.bytes.chunks(segment_size).flat_map(|segment| send(conversation, self.time, segment)).collect()
    }
}

fn names(events: Vec<Event>) -> Vec<String> {
    events.into_iter().map(|event| event.name).collect()
}

/// Feeds the script to a new `Conversation`, one TCP segment per turn, and checks the reported events.
fn play(script: &[Turn]) -> Conversation {
    let mut conversation = Conversation::new(Endpoints::default());
    for (index, turn) in script.iter().enumerate() {
        let events = turn.send(&mut conversation, usize::MAX);
        for event in &events {
            assert!(turn.kind.is_none_or(|kind| kind == event.kind), "turn {index}: {event:?}");
        }
        assert_eq!(names(events), turn.names, "turn {index}");
    }
    conversation
}

/// Checks that a conversation stops growing while the client sends endless messages.
fn assert_bounded(opening: &[Turn], message: impl Fn(u32) -> Vec<u8>) {
    let mut conversation = play(opening);
    // The debug output includes the buffers and tables, so its length tracks their size.
    let [earlier, later] = [10_000..15_000, 15_000..20_000].map(|indexes| {
        for index in indexes {
            conversation.client_sent(Duration::ZERO, &message(index));
        }
        format!("{conversation:?}").len()
    });
    assert!(later <= earlier + 100, "grew from {earlier} to {later}");
}

/// Plays the script, then checks that names are printable, short and independent of splits, even after
/// corruption.
fn check(script: &[Turn]) {
    play(script);
    for seed in 0..200 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut script = script.to_vec();
        for _ in 0..seed % 4 {
            let index = rng.random_range(0..script.len());
            corrupt(&mut script[index].bytes, &mut rng);
        }
        let mut whole = Conversation::new(Endpoints::default());
        let mut split = Conversation::new(Endpoints::default());
        for turn in &script {
            let expected = names(turn.send(&mut whole, usize::MAX));
            assert_eq!(names(turn.send(&mut split, rng.random_range(1..20))), expected, "seed {seed}");
            for name in expected {
                assert!(name.len() <= MAX_NAME_LENGTH + "COMMIT after ".len(), "seed {seed}: {name}");
                assert!(!name.contains(char::is_control), "seed {seed}: {name:?}");
            }
        }
    }
}

fn corrupt(bytes: &mut Vec<u8>, rng: &mut ChaCha8Rng) {
    let index = rng.random_range(0..bytes.len());
    match rng.random_range(0..4_u8) {
        0 => bytes.truncate(index + 1),
        1 => bytes[index..].fill_with(|| rng.random()),
        _ => bytes[index] = rng.random(),
    }
}
