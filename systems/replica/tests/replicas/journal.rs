//! The state machine of the tests: a journal, to which each command adds a line.
//!
//! Every reply has all lines so far. So a test sees which writes were executed, how often and in which order.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use raft::machine::{Attachment, Content, Unreadable};
use raft::{Command, Entry, Membership, StateMachine};

#[derive(Default)]
pub(crate) struct Journal {
    pub(crate) lines: Vec<Bytes>,
    /// The number of lines per attachment file, or 0 to disable attachments.
    pub(crate) attachment_lines: usize,
    /// The length and hash of each attachment file that has been written to disk.
    pub(crate) attachments: Vec<Attachment>,
}

impl StateMachine for Journal {
    type Query = ();
    type Reply = Vec<Bytes>;
    type Frozen = std::vec::IntoIter<Bytes>;

    fn check(&self, command: &Command) -> Result<(), Unreadable> {
        if command == "from a later version" { Err(Unreadable("unknown version".to_owned())) } else { Ok(()) }
    }

    fn apply(&mut self, _: &Entry, command: &Command) -> Vec<Bytes> {
        self.lines.push(command.clone());
        self.lines.clone()
    }

    fn membership(&mut self, _: &Entry, _: &Membership) -> Vec<Bytes> {
        self.lines.clone()
    }

    fn query(&self, (): &()) -> Vec<Bytes> {
        self.lines.clone()
    }

    /// Serializes the state. A piece starts with `@` if it describes an attachment, or with `-` if it holds
    /// lines.
    fn freeze(&self) -> std::vec::IntoIter<Bytes> {
        let attachment = |of: &Attachment| [b"@", &of.length.to_le_bytes()[..], &of.hash].concat();
        let lines = |lines: &[Bytes]| {
            let mut piece = b"-".to_vec();
            Journal::encode_reply(&lines.to_vec(), &mut piece);
            piece
        };
        let pieces = self.attachments.iter().map(attachment).chain(self.lines.chunks(10).map(lines));
        pieces.map(Bytes::from).collect::<Vec<_>>().into_iter()
    }

    fn restore(&mut self, pieces: &mut dyn Iterator<Item = Bytes>) -> Result<(), Unreadable> {
        self.lines.clear();
        self.attachments.clear();
        for mut piece in pieces {
            if piece.get_u8() == b'@' {
                let length = piece.get_u64_le();
                self.attachments.push(Attachment { length, hash: piece[..].try_into().unwrap() });
            } else {
                self.lines.extend(Journal::decode_reply(&mut piece)?);
            }
        }
        Ok(())
    }

    fn attachments(&self) -> Arc<[Attachment]> {
        self.attachments.clone().into()
    }

    fn unstored(&self) -> Option<Content> {
        let mut parts = self.lines.chunks_exact(self.attachment_lines.max(1)).skip(self.attachments.len());
        let part = parts.next().filter(|_| self.attachment_lines > 0)?.to_vec();
        Some(Box::new(part.into_iter().map(|line| [&line[..], b"\n"].concat().into())))
    }

    fn stored(&mut self, attachment: Attachment) {
        self.attachments.push(attachment);
    }

    fn encode_reply(lines: &Vec<Bytes>, out: &mut Vec<u8>) {
        out.put_u16_le(lines.len().try_into().unwrap());
        for line in lines {
            out.put_u16_le(line.len().try_into().unwrap());
            out.put_slice(line);
        }
    }

    fn decode_reply(from: &mut Bytes) -> Result<Vec<Bytes>, Unreadable> {
        let count = from.get_u16_le();
        let line = |_| {
            let length = from.get_u16_le();
            from.split_to(length.into())
        };
        Ok((0..count).map(line).collect())
    }
}
