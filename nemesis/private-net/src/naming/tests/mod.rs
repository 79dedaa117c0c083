//! Tests request naming with scripted client-server conversations. `check` also replays a script with random
//! TCP segment sizes and random corruption.

mod protocols;
mod removal;

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::Conversation;
use super::values::MAX_NAME_LENGTH;

/// The bytes that one side sends before the other side speaks, and the expected result.
#[derive(Clone)]
struct Turn {
    from_client: bool,
    bytes: Vec<u8>,
    names: Vec<&'static str>,
    is_empty: bool,
}

fn client(bytes: impl Into<Vec<u8>>, names: &[&'static str]) -> Turn {
    Turn { from_client: true, bytes: bytes.into(), names: names.to_vec(), is_empty: false }
}

fn server(bytes: impl Into<Vec<u8>>, names: &[&'static str]) -> Turn {
    Turn { from_client: false, ..client(bytes, names) }
}

fn empty_response(bytes: impl Into<Vec<u8>>, names: &[&'static str]) -> Turn {
    Turn { is_empty: true, ..server(bytes, names) }
}

impl Turn {
    fn send(&self, conversation: &mut Conversation, segment_size: usize) -> Vec<String> {
        let send = if self.from_client { Conversation::client_sent } else { Conversation::server_sent };
        self.bytes.chunks(segment_size).flat_map(|segment| send(conversation, segment)).collect()
    }
}

/// Feeds the script to a new `Conversation`, one TCP segment per turn, and checks the reported request names.
fn play(script: &[Turn]) -> Conversation {
    let mut conversation = Conversation::default();
    for (index, turn) in script.iter().enumerate() {
        assert_eq!(turn.send(&mut conversation, usize::MAX), turn.names, "turn {index}");
        if !turn.from_client {
            assert_eq!(conversation.response_was_empty(), turn.is_empty, "turn {index}");
        }
    }
    conversation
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
        let mut whole = Conversation::default();
        let mut split = Conversation::default();
        for turn in &script {
            let names = turn.send(&mut whole, usize::MAX);
            assert_eq!(turn.send(&mut split, rng.random_range(1..20)), names, "seed {seed}");
            for name in names {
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
