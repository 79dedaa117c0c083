//! Decodes the Huffman code of HTTP/2's headers (RFC 7541, appendix B), as far as host names need it.
//!
//! The code is canonical: the codes of one length are consecutive numbers, in the order of their symbols.

/// The symbols whose codes have at most 13 bits, in code order. They cover every character that is valid in a
/// host name.
const SYMBOLS: &[u8] =
    b"012aceiost %-./3456789=A_bdfghlmnpru:BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz&*,;XZ!\"()?'+|#>\0$@[]~";
/// `COUNTS[i]` is the number of codes that are `i + 1` bits long.
const COUNTS: [usize; 30] =
    [0, 0, 0, 0, 10, 26, 32, 6, 0, 5, 3, 2, 6, 2, 3, 0, 0, 0, 3, 8, 13, 26, 29, 12, 4, 15, 19, 29, 0, 4];

/// Decodes a Huffman-encoded string. A symbol that is not in `SYMBOLS` becomes a zero byte.
pub(super) fn decode(bytes: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    // For the symbol being decoded, `length` counts the bits consumed, `distance` is the offset from the
    // first code of the current length, and `shorter` counts all codes of smaller lengths.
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
