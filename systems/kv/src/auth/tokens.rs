//! The tokens of logged-in clients.
//!
//! Tokens are replicated, so a client can log in on one member and use its token on all of them. Only a hash
//! of each token is stored, which is useless to someone who reads a data directory or a backup.
//!
//! A token expires when it has been idle for its time to live (TTL). The state has no clock, so it counts
//! *ticks*. The leader advances the tick through the log, [`TICKS_PER_TTL`] times per TTL. Reads don't go
//! through the log, so the member that sees a token in use proposes to renew it, at most once per tick. With
//! a TTL of 300 s, a token expires 300 to 330 s after its last use.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft::chunks::Map;

/// The hash of a token.
pub type TokenDigest = [u8; 16];

/// The number of whole ticks that a token can stay idle.
pub const TICKS_PER_TTL: u32 = 10;

/// The maximum number of tokens.
const MAX_TOKENS: usize = 50_000;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Token {
    pub(super) user: Arc<str>,
    /// The tick in which the token was issued or last renewed.
    pub(super) renewed: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Tokens {
    pub(super) by_digest: Map<Token>,
    pub(super) tick: u64,
}

impl Tokens {
    pub(super) fn issue(&mut self, digest: &TokenDigest, user: Arc<str>) {
        if self.by_digest.len() >= MAX_TOKENS {
            self.evict();
        }
        self.by_digest.insert(Bytes::copy_from_slice(digest), Token { user, renewed: self.tick });
    }

    pub(super) fn renew(&mut self, digest: &TokenDigest) {
        if let Some(token) = self.by_digest.get_mut(digest) {
            token.renewed = self.tick;
        }
    }

    pub(super) fn end_tick(&mut self, tick: u64) {
        // Ignore a duplicate proposal, which two successive leaders can cause. It would make tokens expire
        // early.
        if tick != self.tick {
            return;
        }
        self.tick += 1;
        self.remove_where(|token| token.renewed + u64::from(TICKS_PER_TTL) <= tick);
    }

    pub(super) fn remove_where(&mut self, is_removed: impl Fn(&Token) -> bool) {
        let removed = self.by_digest.iter().filter(|(_, token)| is_removed(token));
        let digests: Vec<Bytes> = removed.map(|(digest, _)| digest.clone()).collect();
        for digest in digests {
            self.by_digest.remove(&digest);
        }
    }

    /// Removes the older half of the tokens of the user with the most tokens. A client that keeps logging in
    /// therefore evicts its own user's tokens first. Removing many tokens at a time keeps this scan rare.
    fn evict(&mut self) {
        let mut by_user: BTreeMap<&str, Vec<(u64, Bytes)>> = BTreeMap::new();
        for (digest, token) in self.by_digest.iter() {
            by_user.entry(&token.user).or_default().push((token.renewed, digest.clone()));
        }
        let mut tokens = by_user.into_values().max_by_key(Vec::len).unwrap_or_default();
        tokens.sort();
        for (_, digest) in &tokens[..tokens.len().div_ceil(2)] {
            self.by_digest.remove(digest);
        }
    }
}
