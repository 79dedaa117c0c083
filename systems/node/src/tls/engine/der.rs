//! Splits DER, in which each value is a tag, a length and that many bytes.

/// A value in DER, and what follows it.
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

    /// The bytes of a bit string, which begins with its number of unused bits.
    pub(super) fn bits(der: &'a [u8]) -> Option<&'a [u8]> {
        Element::first(der)?.content.get(1..)
    }
}

/// The contents of consecutive values.
pub(super) fn values(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::successors(Element::first(bytes), |element| Element::first(element.rest))
        .map(|element| element.content)
}
