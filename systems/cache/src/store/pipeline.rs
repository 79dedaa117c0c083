//! Prefetching for pipelines of *plain* requests: `GET` and `SET` without options, which are the most common.
//!
//! These requests would spend most of their time on cache misses, for the hash table, its bucket and the
//! entry. We therefore parse several requests ahead and load the memory for all their keys together, so that
//! the misses overlap. The requests are then executed as usual.

use std::array;

use super::Store;
use super::table::Table;
use crate::mutation::{DatabaseEffect, DatabaseOp, Mutation};

/// The number of requests or mutations whose keys are prefetched together.
pub(super) const AHEAD: usize = 16;

/// A parsed `GET` or `SET`. `end` is the offset at which the next request begins.
#[derive(Clone, Copy, Default)]
struct Request<'a> {
    key: &'a [u8],
    end: usize,
}

impl Store {
    /// Applies mutations from another store, such as a shard's primary. Each call starts in database 0, so a
    /// mutation for another database must be in the same call as the mutation that selects that database.
    pub fn apply_mutations(&mut self, mutations: &[Mutation]) {
        let mut database = 0;
        for next in mutations.chunks(AHEAD) {
            if next.len() > 1 {
                let mut table = self.tables().nth(database);
                Table::read_ahead(&array::from_fn(|place| {
                    let mutation = next.get(place)?;
                    if let Some(selected) = mutation.selected() {
                        table = self.tables().nth(selected);
                    }
                    Some((table?, &mutation.key()?[..]))
                }));
            }
            for mutation in next {
                match mutation {
                    Mutation::Key(effect) => self.table_mut(database).apply(effect),
                    Mutation::Collection(effect) => {
                        self.table_mut(database).apply_edit(&effect.key, &effect.edit);
                    }
                    Mutation::Database(DatabaseEffect(op)) => self.apply_database_op(op, &mut database),
                }
            }
        }
    }

    fn apply_database_op(&mut self, op: &DatabaseOp, selected: &mut usize) {
        match op {
            DatabaseOp::Select(database) => *selected = usize::from(*database),
            DatabaseOp::Swap(one, other) => self.swap_databases(usize::from(*one), usize::from(*other)),
            DatabaseOp::Import { source, from, key, moves } => {
                let source = self.table_mut(usize::from(*source));
                if let Some(place) = source.find(from) {
                    let content = source.content(place, *moves);
                    self.table_mut(*selected).insert(key, content);
                }
            }
        }
    }

    /// Prefetches the keys of pipelined requests like [`read_ahead`], but from one database of this store.
    pub fn read_ahead(&self, database: usize, bytes: &[u8]) -> usize {
        let table = self.tables().nth(database);
        read_ahead_in(bytes, |_| table)
    }
}

/// Prefetches the data for the `GET` and `SET` requests at the start of `bytes` into the CPU cache. Returns
/// the number of requests covered. `store` maps a key to its store.
pub(crate) fn read_ahead<'a>(bytes: &'a [u8], store: impl Fn(&'a [u8]) -> Option<&'a Store>) -> usize {
    read_ahead_in(bytes, |key| Some(&store(key)?.keys))
}

fn read_ahead_in<'a>(bytes: &'a [u8], table: impl Fn(&'a [u8]) -> Option<&'a Table>) -> usize {
    let (requests, count) = parse_ahead(bytes, 0);
    if count > 1 {
        let key = |place: usize| {
            let key = requests[..count].get(place)?.key;
            Some((table(key)?, key))
        };
        Table::read_ahead(&array::from_fn(key));
    }
    count
}

/// Parses up to `AHEAD` plain requests, starting at `from`. Returns the requests and their count.
fn parse_ahead(bytes: &[u8], from: usize) -> ([Request<'_>; AHEAD], usize) {
    let mut requests = [Request::default(); AHEAD];
    let mut count = 0;
    let mut end = from;
    for request in &mut requests {
        let Some(found) = parse(bytes, end) else { break };
        *request = found;
        end = found.end;
        count += 1;
    }
    (requests, count)
}

/// Parses a `GET` or `SET` without options at offset `from`. Returns `None` for anything else, which is left
/// to the general parser in [`request`](crate::request).
fn parse(bytes: &[u8], from: usize) -> Option<Request<'_>> {
    let (name, rest) = bytes.get(from..)?.split_first_chunk()?;
    let sets = match name {
        b"*2\r\n$3\r\nGET\r\n" | b"*2\r\n$3\r\nget\r\n" => false,
        b"*3\r\n$3\r\nSET\r\n" | b"*3\r\n$3\r\nset\r\n" => true,
        _ => return None,
    };
    let (key, rest) = word(rest)?;
    let rest = if sets { word(rest)?.1 } else { rest };
    Some(Request { key, end: bytes.len() - rest.len() })
}

/// Parses a bulk string of less than 10,000 bytes, and returns it with the remaining input.
fn word(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let digit = |byte: &u8| usize::from(byte - b'0');
    let (length, rest) = match bytes {
        [b'$', a @ b'0'..=b'9', b'\r', b'\n', rest @ ..] => (digit(a), rest),
        [b'$', a @ b'0'..=b'9', b @ b'0'..=b'9', b'\r', b'\n', rest @ ..] => (digit(a) * 10 + digit(b), rest),
        [b'$', a @ b'0'..=b'9', b @ b'0'..=b'9', c @ b'0'..=b'9', b'\r', b'\n', rest @ ..] => {
            (digit(a) * 100 + digit(b) * 10 + digit(c), rest)
        }
        [
            b'$',
            a @ b'0'..=b'9',
            b @ b'0'..=b'9',
            c @ b'0'..=b'9',
            d @ b'0'..=b'9',
            b'\r',
            b'\n',
            rest @ ..,
        ] => (digit(a) * 1000 + digit(b) * 100 + digit(c) * 10 + digit(d), rest),
        _ => return None,
    };
    let (word, rest) = rest.split_at_checked(length)?;
    Some((word, rest.strip_prefix(b"\r\n")?))
}
