//! Hashes and verifies passwords off the event loop, one at a time.
//!
//! `KurrentDB`'s clients send their password with every call, so successful checks are cached. A cache entry
//! is a salted digest of the password, the stored hash and the client's address:
//!
//! - Because it includes the stored hash, changing a password invalidates the entry.
//! - Because it includes the address, a client elsewhere can't use the cache to test guesses quickly.

use std::collections::HashSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;

use super::turns::{Turn, Turns};
use super::{CredentialsError, hash_password, matches};

/// The maximum number of entries in each of the password cache's two sets, `current` and `previous`.
const MAX_CACHED: usize = 8192;
/// After a wrong password, no other password from that address is hashed for this long.
const FAILURE_DELAY: Duration = Duration::from_millis(100);

/// Hashes and verifies passwords for one server. Clones share the cache and the limits.
#[derive(Clone)]
pub struct PasswordHasher(Arc<Inner>);

struct Inner {
    salt: [u8; 32],
    verified: Mutex<Cache>,
    turns: Turns,
    /// A semaphore with one permit, so that password hashing never uses more than one core.
    worker: Arc<Semaphore>,
}

type Digest = [u8; 32];

/// An approximate LRU set of successful password checks. When `current` is full, it replaces `previous`. A
/// hit in `previous` moves the entry back to `current`.
#[derive(Default)]
struct Cache {
    current: HashSet<Digest>,
    previous: HashSet<Digest>,
}

impl Cache {
    fn contains(&mut self, digest: &Digest) -> bool {
        if self.previous.remove(digest) {
            self.insert(*digest);
        }
        self.current.contains(digest)
    }

    fn insert(&mut self, digest: Digest) {
        if self.current.len() >= MAX_CACHED {
            self.previous = std::mem::take(&mut self.current);
        }
        self.current.insert(digest);
    }
}

impl Default for PasswordHasher {
    fn default() -> PasswordHasher {
        PasswordHasher(Arc::new(Inner {
            salt: rand::random(),
            verified: Mutex::default(),
            turns: Turns::default(),
            worker: Arc::new(Semaphore::new(1)),
        }))
    }
}

impl PasswordHasher {
    /// Hashes a new password.
    pub async fn hash(&self, password: &str) -> Result<String, CredentialsError> {
        let _turn = self.turn(None).await?;
        let password = password.to_owned();
        self.run(move || hash_password(&password)).await?
    }

    /// Checks a password from a client against a stored hash, which is `None` if the user doesn't exist.
    pub async fn verify(
        &self,
        password: &str,
        hash: Option<&str>,
        client: Option<IpAddr>,
    ) -> Result<(), CredentialsError> {
        let digest = self.digest(password, hash.unwrap_or_default(), client);
        if self.cache().contains(&digest) {
            return Ok(());
        }

        // Wait for this client's earlier checks, and then look in the cache again. A new client often sends
        // many concurrent calls, and only the first needs to run bcrypt.
        let turn = self.turn(client).await?;
        if self.cache().contains(&digest) {
            return Ok(());
        }

        let password = password.to_owned();
        let hash = hash.map(str::to_owned);
        let hasher = self.clone();
        // Run the check in its own task, so that a client can't avoid `FAILURE_DELAY` by cancelling its call.
        let check = tokio::spawn(async move {
            let _turn = turn;
            if hasher.run(move || matches(&password, hash.as_deref())).await? {
                hasher.cache().insert(digest);
                return Ok(());
            }
            tokio::time::sleep(FAILURE_DELAY).await;
            Err(CredentialsError::WrongPassword)
        });
        check.await.unwrap_or(Err(CredentialsError::Busy))
    }

    async fn turn(&self, client: Option<IpAddr>) -> Result<Turn, CredentialsError> {
        let turn = self.0.turns.join(client).ok_or(CredentialsError::Busy)?;
        Ok(turn.await)
    }

    /// Runs `work` on a blocking thread. Only one such job runs at a time.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, CredentialsError> {
        let permit = Arc::clone(&self.0.worker).acquire_owned().await.expect("the semaphore is never closed");
        // Move the permit into the blocking task, which keeps running even if the caller is cancelled.
        let result = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        // Report a cancelled or panicked task as `Busy`. Cancellation only happens during shutdown.
        result.await.map_err(|_| CredentialsError::Busy)
    }

    fn digest(&self, password: &str, hash: &str, client: Option<IpAddr>) -> Digest {
        let address = match client {
            Some(IpAddr::V4(address)) => address.to_ipv6_mapped().octets(),
            Some(IpAddr::V6(address)) => address.octets(),
            None => [0; 16],
        };
        let mut digest = Sha256::new_with_prefix(self.0.salt);
        digest.update(address);
        digest.update(hash.len().to_le_bytes());
        digest.update(hash);
        digest.update(password);
        digest.finalize().into()
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.0.verified.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for PasswordHasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PasswordHasher").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use futures_util::FutureExt as _;

    use super::*;

    const CLIENT: Option<IpAddr> = Some(IpAddr::V4(Ipv4Addr::LOCALHOST));

    #[tokio::test]
    async fn only_the_same_password_hash_and_address_are_cached() {
        let hasher = PasswordHasher::default();
        let hash = hasher.hash("secret").await.unwrap();
        let new_hash = hasher.hash("changed").await.unwrap();
        assert_eq!(hasher.verify("secret", Some(&hash), CLIENT).await, Ok(()));

        assert_eq!(hasher.verify("secret", Some(&hash), CLIENT).now_or_never(), Some(Ok(())));
        assert_eq!(hasher.verify("secret", Some(&hash), None).now_or_never(), None);
        for (password, hash) in [("wrong", Some(&*hash)), ("secret", Some(&*new_hash)), ("secret", None)] {
            assert_eq!(hasher.verify(password, hash, CLIENT).await, Err(CredentialsError::WrongPassword));
        }
    }

    #[tokio::test]
    async fn cancelled_attempt_keeps_its_turn() {
        let hasher = PasswordHasher::default();
        assert_eq!(hasher.verify("guess", None, CLIENT).now_or_never(), None);
        assert!(hasher.turn(CLIENT).now_or_never().is_none());
    }

    #[test]
    fn cache_is_bounded_and_keeps_entries_that_are_in_use() {
        let digest = |number: usize| Sha256::digest(number.to_le_bytes()).into();
        let mut cache = Cache::default();
        for number in 0..3 * MAX_CACHED {
            cache.insert(digest(number));
            assert!(cache.contains(&digest(0)));
        }
        assert!(!cache.contains(&digest(1)));
        assert!(cache.current.len() + cache.previous.len() <= 2 * MAX_CACHED);
    }
}
