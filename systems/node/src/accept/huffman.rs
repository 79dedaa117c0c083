//! Decodes the Huffman code of HTTP/2's headers (RFC 7541, appendix B), as far as host names need it.
//!
//! The code is canonical: the codes of one length are consecutive numbers, in the order of their symbols.

/// The symbols of the codes with up to 13 bits, in the order of the codes. They include all that a host name
/// may have.
const SYMBOLS: &[u8] =
    b"012aceiost %-./3456789=A_bdfghlmnpru:BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz&*,;XZ!\"()?'+|#>\0$@[]~";
/// How many codes have 1, 2, 3 … bits.
const COUNTS: [usize; 30] =
    [0, 0, 0, 0, 10, 26, 32, 6, 0, 5, 3, 2, 6, 2, 3, 0, 0, 0, 3, 8, 13, 26, 29, 12, 4, 15, 19, 29, 0, 4];

/// Decodes a string. Each symbol with a longer code becomes a zero byte.
pub(super) fn decode(bytes: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    // The bits that were read of a symbol, their distance from the first code of that length, and the shorter
    // codes.
    let (mut length, mut distance, mut shorter) = (0, 0, 0);
    for bit in bytes.iter().flat_map(|byte| (0..8).rev().map(move |place| byte >> place & 1)) {
        distance = 2 * distance + usize::from(bit);
        if distance < COUNTS[length] {
            text.push(SYMBOLS.get(shorter + distance).copied().unwrap_or(0));
            (length, distance, shorter) = (0, 0, 0);
        } else {
            distance -= COUNTS[length];
            shorter += COUNTS[length];
            length += 1;
        }
    }
    text
}

#[cfg(test)]
#[test]
fn examples_of_the_rfc_are_decoded() {
    let host = [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
    assert_eq!(decode(&host), b"www.example.com");
    assert_eq!(decode(&[0xff, 0xaf, 0xfd, 0xff, 0xf3]), b"#[]");
    assert_eq!(decode(&[0xff; 15]), [0; 4], "the longest code has 30 ones");
}
