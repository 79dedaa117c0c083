//! The encoding of numbers and byte strings. All numbers are little-endian.

use bytes::{Buf as _, BufMut, Bytes, TryGetError};

/// Why bytes cannot be decoded.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum Malformed {
    /// The input is truncated.
    #[error("ends too early")]
    Short,
    /// The format has a version that this build does not read.
    #[error("has version {0}, which this build does not read")]
    Version(u8),
    /// A field has an unknown value.
    #[error("has an unknown {0}")]
    Unknown(&'static str),
    /// The input has trailing bytes.
    #[error("has {0} bytes too many")]
    Trailing(usize),
}

impl From<TryGetError> for Malformed {
    fn from(_: TryGetError) -> Malformed {
        Malformed::Short
    }
}

pub(crate) fn put_numbers<const N: usize>(numbers: [u64; N], out: &mut Vec<u8>) {
    for number in numbers {
        out.put_u64_le(number);
    }
}

/// Writes a byte string of up to 65,535 bytes, after its length.
pub(crate) fn put_short(text: &[u8], out: &mut impl BufMut) {
    out.put_u16_le(u16::try_from(text.len()).expect("the length of names is checked"));
    out.put_slice(text);
}

pub(crate) fn put_long(text: &[u8], out: &mut impl BufMut) {
    out.put_u32_le(u32::try_from(text.len()).expect("the size of an append is checked"));
    out.put_slice(text);
}

pub(crate) fn get_short(from: &mut Bytes) -> Result<Bytes, Malformed> {
    let length = from.try_get_u16_le()?;
    take(from, length.into())
}

pub(crate) fn get_long(from: &mut Bytes) -> Result<Bytes, Malformed> {
    let length = from.try_get_u32_le()?;
    take(from, usize::try_from(length).map_err(|_| Malformed::Short)?)
}

pub(crate) fn take(from: &mut Bytes, length: usize) -> Result<Bytes, Malformed> {
    if from.len() < length { Err(Malformed::Short) } else { Ok(from.split_to(length)) }
}

/// Reads a list, decoding each item with `get`.
pub(crate) fn get_list<T>(
    from: &mut Bytes,
    get: impl Fn(&mut Bytes) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let length = from.try_get_u32_le()?;
    // The length may be corrupt, so limit the preallocation.
    let mut items = Vec::with_capacity(length.min(256) as usize);
    for _ in 0..length {
        items.push(get(from)?);
    }
    Ok(items)
}

pub(crate) fn put_list<T>(items: &[T], out: &mut Vec<u8>, put: impl Fn(&T, &mut Vec<u8>)) {
    out.put_u32_le(u32::try_from(items.len()).expect("the size of an append is checked"));
    for item in items {
        put(item, out);
    }
}

pub(crate) fn at_end<T>(value: T, from: &Bytes) -> Result<T, Malformed> {
    if from.is_empty() { Ok(value) } else { Err(Malformed::Trailing(from.len())) }
}
