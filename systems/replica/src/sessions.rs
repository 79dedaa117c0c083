//! Exactly-once execution of requests (Raft dissertation, §6.3).
//!
//! A request can reach the log twice if a client retries it or the network duplicates a message. Each request
//! therefore has an ID, made of a session and a sequence number. The replicated state records the executed
//! IDs and their replies. Deduplication depends only on the log, so all nodes make the same decision.
//!
//! Sequence number 1 opens a session. Each request carries a *floor*, below which all requests have
//! completed, so their replies can be discarded. A request isn't executed if it is below the floor or its
//! session is unknown. Its outcome is *unknown*, because the table can't tell whether it was executed
//! earlier.
//!
//! A membership change takes effect when its entry is appended, before it is executed. So a leader checks
//! this table first, and does not append a change that would not be executed ([`Sessions::would_execute`]).
//!
//! The table holds at most [`LIMIT`] sessions, and evicts the least recently used session. If a duplicate of
//! a session's first request arrives after the eviction, it reopens the session and is executed again. The
//! duplicate would have to be in flight while 10,000 other sessions were used.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};
use raft::machine::Unreadable;
use raft::{Request, RequestId, SessionId, Wall};

/// The default capacity of the session table.
pub const LIMIT: usize = 10_000;

/// The target size of a piece of the encoded table, in bytes.
const PIECE: usize = 64 << 10;

/// The requests that have been executed, with their replies.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Sessions<R> {
    open: BTreeMap<SessionId, Session<R>>,
    limit: usize,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Session<R> {
    /// All requests with lower sequence numbers have completed.
    floor: u64,
    /// The timestamp of the last request, and its log index to break ties.
    used: (Wall, u64),
    /// The replies to executed requests, keyed by sequence number, from `floor` up. A value is `None` if the
    /// request has no reply.
    replies: BTreeMap<u64, Option<R>>,
}

/// The result of checking a request against the session table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SessionCheck<R> {
    /// The request is new. Execute it, and [`Sessions::record`] the reply.
    Execute,
    /// The request was already executed, with this reply.
    Repeat(Option<R>),
    /// The table can't tell whether the request was executed. Don't execute it.
    Forgotten,
}

impl<R: Clone> Sessions<R> {
    /// An empty table for up to `limit` sessions.
    pub(crate) fn new(limit: usize) -> Sessions<R> {
        Sessions { open: BTreeMap::new(), limit }
    }

    /// Decides whether to execute a committed request. `stamp` and `index` come from its log entry. A
    /// session's first request opens the session.
    pub(crate) fn admit(&mut self, request: &Request, stamp: Wall, index: u64) -> SessionCheck<R> {
        let RequestId { session, seq } = request.id;
        if seq == 1 && !self.open.contains_key(&session) {
            self.make_room();
            let new = Session { floor: 1, used: (stamp, index), replies: BTreeMap::new() };
            self.open.insert(session, new);
        }
        let Some(session) = self.open.get_mut(&session) else { return SessionCheck::Forgotten };
        session.used = (stamp, index);
        if let Some(reply) = session.replies.get(&seq) {
            return SessionCheck::Repeat(reply.clone());
        }
        if seq < session.floor {
            return SessionCheck::Forgotten;
        }
        session.raise_floor(request.floor.min(seq));
        SessionCheck::Execute
    }

    /// Whether [`Sessions::admit`] would decide to execute this request if its entry came next.
    pub(crate) fn would_execute(&self, id: RequestId) -> bool {
        match self.open.get(&id.session) {
            Some(session) => id.seq >= session.floor && !session.replies.contains_key(&id.seq),
            None => id.seq == 1,
        }
    }

    /// Records the reply to an executed request.
    pub(crate) fn record(&mut self, id: RequestId, reply: Option<R>) {
        let session = self
            .open
            .get_mut(&id.session)
            .expect("the request has just been accepted, so its session is open");
        session.replies.insert(id.seq, reply);
    }

    /// Forgets that a request was executed. Only used to implement `Bug::ExecuteTwice`.
    pub(crate) fn forget(&mut self, id: RequestId) {
        if let Some(session) = self.open.get_mut(&id.session) {
            session.replies.remove(&id.seq);
        }
    }

    /// Whether this session is open.
    pub(crate) fn knows(&self, session: SessionId) -> bool {
        self.open.contains_key(&session)
    }

    /// How many sessions are open.
    pub fn len(&self) -> usize {
        self.open.len()
    }

    /// Whether no session is open.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Serializes the table for a snapshot, in pieces of about 64 KiB. A session is never split across
    /// pieces.
    pub(crate) fn pieces(&self, encode: impl Fn(&R, &mut Vec<u8>)) -> Vec<Bytes> {
        let mut pieces = Vec::new();
        let mut out = Vec::new();
        for (id, session) in &self.open {
            if out.len() >= PIECE {
                pieces.push(Bytes::from(std::mem::take(&mut out)));
            }
            for number in [id.0, session.floor, session.used.0.0, session.used.1] {
                out.put_u64_le(number);
            }
            out.put_u64_le(session.replies.len() as u64);
            for (seq, reply) in &session.replies {
                out.put_u64_le(*seq);
                out.put_u8(u8::from(reply.is_some()));
                if let Some(reply) = reply {
                    encode(reply, &mut out);
                }
            }
        }
        if !out.is_empty() {
            pieces.push(Bytes::from(out));
        }
        pieces
    }

    /// Decodes one of the [`pieces`](Sessions::pieces) of a serialized table, and adds its sessions to this
    /// table.
    ///
    /// # Errors
    /// The bytes are not a valid piece.
    pub(crate) fn load(
        &mut self,
        mut piece: Bytes,
        decode: impl Fn(&mut Bytes) -> Result<R, Unreadable>,
    ) -> Result<(), Unreadable> {
        let short = |_| Unreadable("the session table ends too early".to_owned());
        while piece.has_remaining() {
            let mut number = || piece.try_get_u64_le().map_err(short);
            let (id, floor) = (SessionId(number()?), number()?);
            let used = (Wall(number()?), number()?);
            let count = number()?;
            let mut replies = BTreeMap::new();
            for _ in 0..count {
                let seq = piece.try_get_u64_le().map_err(short)?;
                let has_reply = piece.try_get_u8().map_err(short)? == 1;
                replies.insert(seq, if has_reply { Some(decode(&mut piece)?) } else { None });
            }
            self.open.insert(id, Session { floor, used, replies });
        }
        Ok(())
    }

    fn make_room(&mut self) {
        while self.open.len() >= self.limit {
            let oldest = self.open.iter().min_by_key(|(_, session)| session.used).map(|(id, _)| *id);
            self.open.remove(&oldest.expect("a full table has an oldest session"));
        }
    }
}

impl<R> Session<R> {
    fn raise_floor(&mut self, floor: u64) {
        if floor > self.floor {
            self.floor = floor;
            self.replies = self.replies.split_off(&floor);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(session: u64, seq: u64, floor: u64) -> Request {
        Request { id: RequestId { session: SessionId(session), seq }, floor }
    }

    fn execute(table: &mut Sessions<u64>, request: &Request, stamp: u64) {
        assert!(table.would_execute(request.id), "{request:?}");
        assert_eq!(table.admit(request, Wall(stamp), stamp), SessionCheck::Execute, "{request:?}");
        table.record(request.id, Some(request.id.seq * 10));
    }

    #[test]
    fn repeated_request_gets_the_same_reply() {
        let mut table = Sessions::new(LIMIT);
        let first = request(1, 1, 1);
        execute(&mut table, &first, 1);
        assert!(!table.would_execute(first.id));
        assert_eq!(table.admit(&first, Wall(2), 2), SessionCheck::Repeat(Some(10)));
    }

    #[test]
    fn table_is_decoded_from_its_pieces() {
        let mut table = Sessions::new(LIMIT);
        for session in 1..3000 {
            execute(&mut table, &request(session, 1, 1), session);
            execute(&mut table, &request(session, 2 + session % 3, 1 + session % 2), session);
        }
        let id = RequestId { session: SessionId(5), seq: 1 };
        table.record(id, None);
        let pieces = table.pieces(|reply, out| out.put_u64_le(*reply));
        assert!(pieces.len() > 2, "the table must have several pieces");
        let mut loaded = Sessions::new(LIMIT);
        let decode = |from: &mut Bytes| from.try_get_u64_le().map_err(|_| Unreadable("short".to_owned()));
        for piece in &pieces {
            loaded.load(piece.clone(), decode).unwrap();
        }
        assert_eq!(loaded, table);
        assert!(loaded.load(pieces[0].slice(..pieces[0].len() - 1), decode).is_err());
    }

    #[test]
    fn requests_of_one_session_may_arrive_out_of_order() {
        let mut table = Sessions::new(LIMIT);
        execute(&mut table, &request(1, 1, 1), 1);
        execute(&mut table, &request(1, 3, 1), 2);
        execute(&mut table, &request(1, 2, 1), 3);
        assert_eq!(table.admit(&request(1, 3, 1), Wall(4), 4), SessionCheck::Repeat(Some(30)));
    }

    #[test]
    fn requests_below_the_floor_are_not_executed() {
        let mut table = Sessions::new(LIMIT);
        execute(&mut table, &request(1, 1, 1), 1);
        execute(&mut table, &request(1, 4, 4), 2);
        assert!(!table.would_execute(request(1, 3, 1).id));
        assert_eq!(table.admit(&request(1, 3, 1), Wall(3), 3), SessionCheck::Forgotten);
        assert_eq!(table.admit(&request(1, 1, 1), Wall(4), 4), SessionCheck::Forgotten);
    }

    #[test]
    fn requests_of_unknown_sessions_are_not_executed() {
        let mut table: Sessions<u64> = Sessions::new(LIMIT);
        assert!(!table.would_execute(request(1, 2, 1).id));
        assert_eq!(table.admit(&request(1, 2, 1), Wall(1), 1), SessionCheck::Forgotten);
    }

    #[test]
    fn least_recently_used_session_is_evicted() {
        let mut table = Sessions::new(2);
        execute(&mut table, &request(1, 1, 1), 1);
        execute(&mut table, &request(2, 1, 1), 2);
        execute(&mut table, &request(1, 2, 1), 3);
        execute(&mut table, &request(3, 1, 1), 4);
        assert_eq!(table.len(), 2);
        assert_eq!(table.admit(&request(2, 2, 1), Wall(5), 5), SessionCheck::Forgotten);
        execute(&mut table, &request(1, 3, 1), 6);
    }
}
