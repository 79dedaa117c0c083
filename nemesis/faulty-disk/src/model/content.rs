//! File contents, stored in copy-on-write pages.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The size of a page of Linux's cache, in bytes.
pub(crate) const PAGE: u64 = 4096;

type Page = [u8; 4096];

static ZEROS: Page = [0; 4096];

/// The bytes of a file. Pages of zeros take no memory, and a copy shares all pages until they change.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Content {
    len: u64,
    /// The nonzero pages, by page number. Bytes beyond `len` are always zero, so files with equal contents
    /// compare equal.
    pages: BTreeMap<u64, Arc<Page>>,
}

impl Content {
    pub(crate) fn from_bytes(bytes: &[u8]) -> Content {
        let mut content = Content::default();
        content.write(0, bytes);
        content
    }

    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Returns the memory used by the file's pages, in bytes.
    pub(crate) fn stored(&self) -> u64 {
        self.pages.len() as u64 * PAGE
    }

    /// Whether the page with this number has only zeros.
    pub(crate) fn is_blank(&self, number: u64) -> bool {
        !self.pages.contains_key(&number)
    }

    /// Returns the offset and data of each nonzero page that overlaps this range.
    pub(crate) fn pages(&self, bytes: Range<u64>) -> impl Iterator<Item = (u64, &[u8])> {
        self.pages.range(pages_of(bytes)).map(|(number, page)| {
            let offset = number * PAGE;
            (offset, &page[..index(PAGE.min(self.len - offset))])
        })
    }

    /// Counts the bytes in this range that read as zeros. The range is clipped to the file and split at page
    /// boundaries, and only all-zero pieces count.
    pub(crate) fn zeroed_in(&self, bytes: &Range<u64>) -> u64 {
        if bytes.start >= self.len {
            return 0;
        }
        let is_zeroed = |piece: &Range<u64>| {
            self.page(piece.start / PAGE)[within_page(piece)] == ZEROS[within_page(piece)]
        };
        let zeroed = pieces(bytes.start..bytes.end.min(self.len), PAGE).filter(is_zeroed);
        zeroed.map(|piece| piece.end - piece.start).sum()
    }

    /// Reads up to `len` bytes, stopping at the end of the file.
    pub(crate) fn read(&self, offset: u64, len: u64) -> Vec<u8> {
        let available = len.min(self.len.saturating_sub(offset));
        let mut data = Vec::with_capacity(index(available));
        for piece in pieces(offset..offset + available, PAGE) {
            data.extend_from_slice(&self.page(piece.start / PAGE)[within_page(&piece)]);
        }
        data
    }

    pub(crate) fn write(&mut self, offset: u64, data: &[u8]) {
        let end = offset + data.len() as u64;
        for piece in pieces(offset..end, PAGE) {
            let bytes = &data[index(piece.start - offset)..index(piece.end - offset)];
            self.write_in_page(&piece, bytes);
        }
        self.len = self.len.max(end);
    }

    pub(crate) fn resize(&mut self, len: u64) {
        let boundary = len.next_multiple_of(PAGE);
        self.pages.split_off(&(boundary / PAGE));
        if len < boundary {
            self.write_in_page(&(len..boundary), &ZEROS[..index(boundary - len)]);
        }
        self.len = len;
    }

    /// Replaces page `number` with the same page of `other`, sharing its memory. The caller must set the
    /// length afterwards.
    pub(crate) fn share_page(&mut self, other: &Content, number: u64) {
        match other.pages.get(&number) {
            Some(page) => self.pages.insert(number, Arc::clone(page)),
            None => self.pages.remove(&number),
        };
    }

    /// Returns the byte ranges that are missing or different in `other`. Differences on consecutive pages are
    /// merged into one range.
    pub(crate) fn missing_in(&self, other: &Content) -> Vec<Range<u64>> {
        let common = self.len.min(other.len);
        let mut numbers: Vec<u64> = self.pages.keys().chain(other.pages.keys()).copied().collect();
        numbers.sort_unstable();
        numbers.dedup();

        let mut parts = Vec::new();
        for number in numbers.into_iter().take_while(|number| number * PAGE < common) {
            let start = number * PAGE;
            let size = index(PAGE.min(common - start));
            let (own, others) = (&self.page(number)[..size], &other.page(number)[..size]);
            if std::ptr::eq(own, others) || own == others {
                continue;
            }
            let mut differing = (0..size).filter(|at| own[*at] != others[*at]);
            let first = differing.next().expect("the pages differ");
            let last = differing.next_back().unwrap_or(first);
            parts.push(start + first as u64..start + last as u64 + 1);
        }
        if common < self.len {
            parts.push(common..self.len);
        }

        let mut ranges: Vec<Range<u64>> = Vec::new();
        for part in parts {
            match ranges.last_mut() {
                Some(last) if part.start / PAGE <= last.end.div_ceil(PAGE) => last.end = part.end,
                _ => ranges.push(part),
            }
        }
        ranges
    }

    fn page(&self, number: u64) -> &Page {
        self.pages.get(&number).map_or(&ZEROS, |page| page)
    }

    fn write_in_page(&mut self, piece: &Range<u64>, bytes: &[u8]) {
        let number = piece.start / PAGE;
        if self.page(number)[within_page(piece)] == *bytes {
            return;
        }
        let page = Arc::make_mut(self.pages.entry(number).or_insert_with(|| Arc::new(ZEROS)));
        page[within_page(piece)].copy_from_slice(bytes);
        if *page == ZEROS {
            self.pages.remove(&number);
        }
    }
}

/// Splits a range of bytes at the multiples of `unit`.
pub(crate) fn pieces(bytes: Range<u64>, unit: u64) -> impl Iterator<Item = Range<u64>> {
    let mut start = bytes.start;
    std::iter::from_fn(move || {
        let piece = start..bytes.end.min((start + 1).next_multiple_of(unit));
        start = piece.end;
        (!piece.is_empty()).then_some(piece)
    })
}

/// The numbers of the pages that these bytes are in.
pub(crate) fn pages_of(bytes: Range<u64>) -> Range<u64> {
    bytes.start / PAGE..bytes.end.div_ceil(PAGE)
}

/// Converts an offset to a buffer index.
pub(crate) fn index(offset: u64) -> usize {
    offset.try_into().expect("the buffer is in memory")
}

fn within_page(piece: &Range<u64>) -> Range<usize> {
    let start = index(piece.start % PAGE);
    start..start + index(piece.end - piece.start)
}
