//! Types and methods that are kept for compatibility with the API of earlier releases.
//!
//! These types can't represent pub/sub messages, or changes to lists, sets and sorted sets. A [`Node`]
//! produces neither until its map [enables them](crate::map::Map::has_collections), and code written for an
//! earlier release never enables them.
//!
//! See [`Frame`] for the meaning of the fields of [`Message`] and its parts.

use std::time::Duration;

use raft::{Index, NodeId};
use serde::{Deserialize, Serialize};

use crate::command::table::{COLLECTION, READS, STREAM, Spec, TABLE, WRITES};
use crate::effect::{Effect, Journal};
use crate::map::{Incarnation, Proposal};
use crate::mutation::Mutation;
use crate::policy::Policy;
use crate::replication::message::frame;
use crate::replication::{Frame, Node, Refused};
use crate::reply::{self, Sink};
use crate::store::Context;
use crate::timers::{PassOutput, Timers};
use crate::{Command, Millis, Store};

/// The description of a command for clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Known {
    /// The command's name.
    pub name: &'static str,
    /// The number of words, including the name. A negative number is a minimum.
    pub arity: i64,
    /// The command's flag: `readonly`, `write`, or `fast` for a command that neither reads nor writes keys.
    pub flag: &'static str,
    /// The positions of the first and the last key (counted from the end if negative), and the distance
    /// between keys.
    pub keys: [i64; 3],
}

/// The first 100 commands of [`TABLE`]. Later commands are omitted, because changing the array's length would
/// break the public API.
pub const COMMANDS: [Known; 100] = {
    let mut all = [Known { name: "", arity: 0, flag: "", keys: [0; 3] }; 100];
    let mut line = 0;
    while line < all.len() {
        let spec = &TABLE[line];
        let flag = if spec.writes() {
            "write"
        } else if spec.has(READS) {
            "readonly"
        } else {
            "fast"
        };
        all[line] = Known { name: spec.name, arity: spec.arity, flag, keys: spec.positions };
        line += 1;
    }
    all
};

/// Finds a lowercase name in [`COMMANDS`]. Use [`named`](crate::command::table::named) to search all
/// commands.
pub fn known(name: &[u8]) -> Option<&'static Known> {
    COMMANDS.iter().find(|known| known.name.as_bytes() == name)
}

#[expect(missing_docs, reason = "it is only re-exported as a hidden item")]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Message {
    Batch(Batch),
    Ack { number: u64, map: Index },
}

#[expect(missing_docs, reason = "it is only re-exported as a hidden item")]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Batch {
    pub number: u64,
    pub previous: u64,
    pub map: Index,
    pub confirmed: u64,
    pub parts: Vec<Part>,
}

#[expect(missing_docs, reason = "it is only re-exported as a hidden item")]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Part {
    pub shard: u16,
    pub since: Index,
    pub what: What,
}

#[expect(missing_docs, reason = "it is only re-exported as a hidden item")]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum What {
    Record { seq: u64, effects: Record },
    Takeover { base: u64, tail: Vec<Record> },
    Copy { seq: u64, piece: u32, content: Vec<Effect>, last: bool },
    Shrink(u32),
}

#[doc(hidden)]
pub type Record = Vec<Effect>;

#[doc(hidden)]
impl Message {
    pub fn map(&self) -> Index {
        match self {
            Message::Batch(batch) => batch.map,
            Message::Ack { map, .. } => *map,
        }
    }

    pub fn frame(&self) -> Vec<u8> {
        frame(self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Message, crate::DecodeError> {
        Ok(postcard::from_bytes_exact(bytes)?)
    }
}

#[expect(missing_docs, reason = "it is only re-exported as a hidden item")]
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Sent {
    pub proposals: Vec<Proposal>,
    pub messages: Vec<(NodeId, Message)>,
    pub beats: bool,
    pub may_end: bool,
}

// Convert by encoding and decoding, which works because `Message` and `Frame` have the same wire format.
fn to_frame(message: &Message) -> Frame {
    Frame::decode(&message.frame()[4..]).expect("every message is a valid frame")
}

fn to_message((node, frame): (NodeId, Frame)) -> (NodeId, Message) {
    (node, Message::decode(&frame.encode()[4..]).expect("a cluster with collections needs `flush_frames`"))
}

fn to_effect(mutation: Mutation) -> Option<Effect> {
    match mutation {
        Mutation::Key(effect) => Some(effect),
        Mutation::Database(effect) => effect.to_effect(),
        Mutation::Collection(_) => None,
    }
}

#[doc(hidden)]
impl Node {
    pub fn flush(&mut self, beat: bool, out: &mut Vec<(NodeId, Message)>) {
        self.flush_at(Duration::ZERO, beat, out);
    }

    pub fn flush_at(&mut self, now: Duration, beat: bool, out: &mut Vec<(NodeId, Message)>) {
        let mut frames = Vec::new();
        self.flush_frames(now, beat, &mut frames);
        out.extend(frames.into_iter().map(to_message));
    }

    pub fn holds(&self, message: &Message) -> bool {
        self.must_hold(&Frame::Ack { number: 0, map: message.map() })
    }

    #[expect(clippy::needless_pass_by_value, reason = "the signature is released")]
    pub fn receive(
        &mut self,
        from: NodeId,
        incarnation: Incarnation,
        message: Message,
    ) -> Result<(), Refused> {
        self.receive_frame(from, incarnation, to_frame(&message))
    }
}

#[doc(hidden)]
impl Timers {
    pub fn end_pass(&mut self, node: &mut Node, policy: &mut Policy, now: Duration, time: Millis) -> Sent {
        let PassOutput { proposals, messages, beats, may_end } = self.finish_pass(node, policy, now, time);
        Sent { proposals, messages: messages.into_iter().map(to_message).collect(), beats, may_end }
    }
}

#[doc(hidden)]
#[expect(clippy::needless_pass_by_value, reason = "the signatures are released")]
impl Store {
    /// Returns the effects that recreate all strings and hashes in database 0.
    pub fn effects(&self) -> impl Iterator<Item = Effect> {
        self.mutations().into_iter().filter_map(to_effect)
    }

    pub fn apply(&mut self, effect: Effect) {
        self.apply_mutations(&[Mutation::Key(effect)]);
    }

    pub fn apply_all(&mut self, effects: Vec<Effect>) {
        self.apply_mutations(&effects.into_iter().map(Mutation::Key).collect::<Vec<_>>());
    }

    pub fn call(
        &mut self,
        spec: &Spec,
        words: &[&[u8]],
        context: &mut Context<'_>,
        effects: Option<&mut Vec<Effect>>,
    ) {
        match effects {
            Some(_) => self.call_noting(spec, words, context, &mut { effects }),
            None => self.run(spec, words, context, None),
        }
    }

    pub fn execute_noting<J: Journal>(
        &mut self,
        command: Command,
        now: Millis,
        out: &mut impl Sink,
        journal: &mut J,
    ) {
        command.as_call(now, out, |spec, words, context| self.call_noting(spec, words, context, journal));
    }

    fn call_noting<J: Journal>(
        &mut self,
        spec: &Spec,
        words: &[&[u8]],
        context: &mut Context<'_>,
        journal: &mut J,
    ) {
        if spec.has(COLLECTION | WRITES) || spec.has(STREAM | WRITES) {
            return reply::error(
                context.out.out,
                "ERR a journal can't record changes to lists, sets, sorted sets or streams",
            );
        }
        let mut mutations = Vec::new();
        self.call_within(J::LONGEST, spec, words, context, Some(&mut mutations));
        mutations.into_iter().filter_map(to_effect).for_each(|effect| journal.note(|| effect));
    }
}
