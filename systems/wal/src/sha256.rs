//! SHA-256 for the log's entries and attachments, from the fastest library in this build.
//!
//! On a CPU without SHA instructions, `ring` is about 1.7 times as fast as `sha2`. It takes much longer to
//! compile, so it is only used in builds that need it for TLS anyway. Both compute the same hashes.

#[cfg(not(feature = "ring"))]
use sha2::Digest as _;

/// A running hash.
#[cfg(feature = "ring")]
pub(crate) struct Sha256(ring::digest::Context);
/// A running hash.
#[cfg(not(feature = "ring"))]
pub(crate) struct Sha256(sha2::Sha256);

impl Default for Sha256 {
    fn default() -> Sha256 {
        #[cfg(feature = "ring")]
        return Sha256(ring::digest::Context::new(&ring::digest::SHA256));
        #[cfg(not(feature = "ring"))]
        return Sha256(sha2::Sha256::new());
    }
}

impl Sha256 {
    /// Hashes the concatenation of `parts`.
    pub(crate) fn digest(parts: &[&[u8]]) -> [u8; 32] {
        let mut hash = Sha256::default();
        for part in parts {
            hash.update(part);
        }
        hash.finish()
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(crate) fn finish(self) -> [u8; 32] {
        #[cfg(feature = "ring")]
        return self.0.finish().as_ref().try_into().expect("a SHA-256 has 32 bytes");
        #[cfg(not(feature = "ring"))]
        return self.0.finalize().into();
    }
}
