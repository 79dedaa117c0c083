//! The channel binding `tls-server-end-point` (RFC 5929, section 4.1): a hash of the server's certificate.
//!
//! SCRAM mixes it into the proof of the password. A login relayed by a man in the middle then fails, even if
//! the client trusts the attacker's certificate.

use sha2::{Digest as _, Sha256, Sha384, Sha512};

/// The DER-encoded OID prefixes of the RSA and ECDSA-with-SHA-2 signature algorithms. One more byte selects
/// the hash function.
const RSA: [u8; 8] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01];
const ECDSA: [u8; 7] = [0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03];

/// Hashes a DER certificate with the hash function of its signature algorithm. Returns `None` for unsupported
/// algorithms, such as Ed25519.
pub(super) fn of_certificate(certificate: &[u8]) -> Option<Vec<u8>> {
    // Extract the signature algorithm's OID. A certificate is a DER sequence of its content, its signature
    // algorithm and its signature.
    let (fields, _) = split_element(certificate)?;
    let (_content, rest) = split_element(fields)?;
    let (algorithm, _) = split_element(rest)?;
    let (identifier, _) = split_element(algorithm)?;
    match (identifier.strip_prefix(&RSA), identifier.strip_prefix(&ECDSA)) {
        // The RSA suffix 5 means SHA-1, for which RFC 5929 prescribes SHA-256 instead.
        (Some([5 | 11]), _) | (_, Some([2])) => Some(Sha256::digest(certificate).to_vec()),
        (Some([12]), _) | (_, Some([3])) => Some(Sha384::digest(certificate).to_vec()),
        (Some([13]), _) | (_, Some([4])) => Some(Sha512::digest(certificate).to_vec()),
        _ => None,
    }
}

/// Splits off the first DER element. Returns its content and the remaining input.
fn split_element(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let [_tag, first, rest @ ..] = der else { return None };
    if *first < 0x80 {
        return rest.split_at_checked(usize::from(*first));
    }
    let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
    let length = digits
        .iter()
        .try_fold(0_usize, |length, digit| length.checked_mul(256)?.checked_add((*digit).into()))?;
    rest.split_at_checked(length)
}
