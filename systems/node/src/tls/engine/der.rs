//! A minimal parser for ASN.1 DER, the tag-length-value encoding of certificates.

/// One parsed DER value: its content without the tag and length, and the remaining input.
pub(super) struct Element<'a> {
    pub(super) content: &'a [u8],
    pub(super) rest: &'a [u8],
}

impl<'a> Element<'a> {
    pub(super) fn first(der: &'a [u8]) -> Option<Element<'a>> {
        let ([_tag, first], der) = der.split_first_chunk()?;
        let (length, der) = if *first < 0x80 {
            (usize::from(*first), der)
        } else {
            let (digits, der) = der.split_at_checked(usize::from(first - 0x80))?;
            (digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit)), der)
        };
        let (content, rest) = der.split_at_checked(length)?;
        Some(Element { content, rest })
    }

    /// Parses a DER `BIT STRING`, and returns its content without the leading byte that counts the unused
    /// bits.
    pub(super) fn bits(der: &'a [u8]) -> Option<&'a [u8]> {
        Element::first(der)?.content.get(1..)
    }
}

/// Iterates over consecutive DER values, and yields the content of each.
pub(super) fn values(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::successors(Element::first(bytes), |element| Element::first(element.rest))
        .map(|element| element.content)
}
