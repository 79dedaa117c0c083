//! Chooses random positions for `SPOP`, `SRANDMEMBER`, `ZRANDMEMBER` and `HRANDFIELD`.

use std::collections::BTreeMap;

use super::Call;
use crate::command::{CommandError, number};
use crate::store::eviction::random;

/// The maximum number of members in a sample with repetitions. The limit is needed because sampling blocks
/// all other clients.
const MAX_REPEATED: usize = 1 << 20;

const TOO_MANY: CommandError = CommandError::Other("ERR value is out of range");

/// A request for random members.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    count: usize,
    may_repeat: bool,
    seed: u64,
    /// The maximum total size of the members in a sample with repetitions.
    max_bytes: usize,
}

impl Sample {
    /// Creates a request for up to `count` distinct members.
    pub(super) fn distinct(call: &mut Call<'_, '_>, count: usize) -> Sample {
        Sample { count, may_repeat: false, seed: call.store.eviction.number(), max_bytes: call.longest }
    }

    /// Parses a count. A negative count allows repetitions.
    pub(super) fn parse(call: &mut Call<'_, '_>, count: &[u8]) -> Result<Sample, CommandError> {
        let count = number(count)?;
        let may_repeat = count < 0;
        let count = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
        if may_repeat && count > MAX_REPEATED {
            return Err(TOO_MANY);
        }
        Ok(Sample { may_repeat, ..Sample::distinct(call, count) })
    }

    /// Returns the positions of the sample, each below `len`.
    pub(super) fn positions(mut self, len: usize) -> impl ExactSizeIterator<Item = usize> {
        let count = if self.may_repeat && len > 0 { self.count } else { self.count.min(len) };
        let mut below = move |end: usize| usize::try_from(random(&mut self.seed) % end as u64).unwrap_or(0);
        // This is a Fisher-Yates shuffle that stores only the positions that it has changed.
        let mut swapped = BTreeMap::new();
        (0..count).map(move |next| {
            if self.may_repeat || count == 1 {
                return below(len);
            }
            let chosen = next + below(len - next);
            swapped.insert(chosen, swapped.get(&next).copied().unwrap_or(next)).unwrap_or(chosen)
        })
    }

    /// Rejects a sample with repetitions if its reply would be too large. `size` returns the size of a
    /// member.
    pub(super) fn check_size(
        self,
        len: usize,
        size: impl Fn(usize) -> usize,
    ) -> Result<Sample, CommandError> {
        if self.may_repeat && self.positions(len).map(size).sum::<usize>() > self.max_bytes {
            return Err(TOO_MANY);
        }
        Ok(self)
    }
}
