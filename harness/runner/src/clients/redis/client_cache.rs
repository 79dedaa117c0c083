//! Redis client-side caching: a client caches values until the server invalidates them.
//!
//! The client processes pending invalidations before it uses a cached value. When a connection closes, the
//! client drops the values that it read through it, because it would miss their invalidations.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::SocketAddr;

use bytes::{Buf as _, Bytes};
use futures_util::FutureExt as _;
use tokio::io::AsyncReadExt as _;
use tokio::task::unconstrained;
use workload::redis::{Command, RedisResponse, Reply};

use super::{Connection, resp};

/// The cached values by key, each with the server that it came from.
#[derive(Default)]
pub(super) struct ClientCache {
    values: HashMap<Bytes, (SocketAddr, Reply)>,
}

/// An invalidation that the server pushed.
pub enum Push {
    /// The value of this key is outdated.
    Outdated(Bytes),
    /// Any value from this server may be outdated.
    Everything,
}

impl ClientCache {
    /// Processes pending invalidations, then returns the cached reply to `command`, if any.
    pub(super) fn reply_to(
        &mut self,
        command: &Command,
        connections: &mut BTreeMap<SocketAddr, Connection>,
    ) -> Option<Reply> {
        let mut ended = Vec::new();
        for (address, connection) in &mut *connections {
            match connection.take_pushes() {
                Ok(pushes) => pushes.into_iter().for_each(|push| self.handle(*address, push)),
                Err(_) => ended.push(*address),
            }
        }
        for address in ended {
            connections.remove(&address);
            self.forget(address);
        }
        self.values.get(key_of(command)?).map(|(_, reply)| reply.clone())
    }

    /// Caches the reply to a `GET`. Any other command evicts its key, because it may have changed the value.
    pub(super) fn answered(&mut self, command: &Command, from: SocketAddr, reply: &Reply) {
        if let Some(key) = key_of(command) {
            self.values.insert(key.clone(), (from, reply.clone()));
        } else if let Some(key) = command.words.get(1) {
            self.values.remove(key);
        }
    }

    pub(super) fn handle(&mut self, from: SocketAddr, push: Push) {
        match push {
            // Evict the key even if its cached value now comes from another server.
            Push::Outdated(key) => {
                self.values.remove(&key);
            }
            Push::Everything => self.forget(from),
        }
    }

    /// Drops all values that came from this server.
    pub(super) fn forget(&mut self, server: SocketAddr) {
        self.values.retain(|_, (from, _)| *from != server);
    }
}

/// Returns the key of a `GET` command, or `None` for other commands, whose replies aren't cached.
fn key_of(command: &Command) -> Option<&Bytes> {
    match &command.words[..] {
        [name, key] if name == "GET" => Some(key),
        _ => None,
    }
}

impl Connection {
    /// Switches to RESP3 and turns on tracking, so that the server pushes invalidations.
    pub async fn with_tracking(mut self) -> io::Result<Connection> {
        self.configure(&["HELLO", "3"]).await?;
        self.configure(&["CLIENT", "TRACKING", "ON"]).await?;
        Ok(self)
    }

    /// Like [`Connection::call`], but also returns the invalidation messages that precede the response.
    pub async fn call_tracking(&mut self, words: &[Bytes]) -> io::Result<(Vec<Push>, RedisResponse)> {
        resp::send(&mut self.stream, words).await?;
        let mut pushes = Vec::new();
        loop {
            self.read_more().await?;
            pushes.extend(self.take_pushes()?);
            if !self.read.is_empty() && self.read[0] != b'>' {
                return Ok((pushes, resp::receive(&mut self.stream, &mut self.read).await?));
            }
        }
    }

    /// Waits for a push message from the server.
    pub async fn pushed(&mut self) -> io::Result<()> {
        while self.take_pushes()?.is_empty() {
            self.read_more().await?;
        }
        Ok(())
    }

    async fn read_more(&mut self) -> io::Result<()> {
        match self.stream.read_buf(&mut self.read).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }

    /// Returns the invalidation messages that have already arrived, without waiting.
    fn take_pushes(&mut self) -> io::Result<Vec<Push>> {
        let bad = |why| io::Error::new(io::ErrorKind::InvalidData, why);
        // Without `unconstrained`, Tokio's cooperative scheduling could hide an invalidation that has
        // arrived.
        while let Some(read) = unconstrained(self.read_more()).now_or_never() {
            read?;
        }
        let mut pushes = Vec::new();
        while self.read.first() == Some(&b'>')
            && let Some((response, length)) = RedisResponse::parse(&self.read).map_err(bad)?
        {
            self.read.advance(length);
            match response {
                RedisResponse::Reply(Reply::List(said)) => match &said[..] {
                    [Reply::Text(kind), Reply::List(keys)] if kind == "invalidate" => {
                        let key =
                            |key: &Reply| if let Reply::Text(key) = key { Some(key.clone()) } else { None };
                        pushes.extend(keys.iter().filter_map(key).map(Push::Outdated));
                    }
                    _ => pushes.push(Push::Everything),
                },
                _ => pushes.push(Push::Everything),
            }
        }
        Ok(pushes)
    }
}
