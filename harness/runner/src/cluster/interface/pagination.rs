//! Detects HTTP responses that hold only one page of a longer list, so that a durability check doesn't report
//! the entries on other pages as lost.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde_json::Value;

/// The names of fields and headers that lead to the next page, in lower case and without punctuation.
const NEXT_PAGE: [&str; 13] = [
    "continuationtoken",
    "hasmore",
    "hasnext",
    "hasnextpage",
    "istruncated",
    "next",
    "nextcursor",
    "nextlink",
    "nextpage",
    "nextpagetoken",
    "nextpageurl",
    "nexttoken",
    "odatanextlink",
];
/// The names of fields and headers that count the entries of all pages.
const TOTAL: [&str; 6] = ["count", "total", "totalcount", "totalelements", "totalitems", "totalrecords"];

/// The signs of pagination in one response.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pagination {
    pub(crate) has_next_page: bool,
    /// The number of entries on all pages.
    pub(crate) total: Option<usize>,
}

impl Pagination {
    /// Looks for pagination fields in a JSON body. Searches nested objects, but not arrays.
    pub(crate) fn from_body(body: &Value) -> Pagination {
        let mut pagination = Pagination::default();
        pagination.add_fields(body);
        pagination
    }

    fn add_fields(&mut self, value: &Value) {
        for (name, field) in value.as_object().into_iter().flatten() {
            self.add(name, field);
            self.add_fields(field);
        }
    }

    pub(crate) fn add_header(&mut self, name: &str, text: &str) {
        let value = serde_json::from_str(text).unwrap_or_else(|_| Value::from(text));
        self.add(name.trim_start_matches("x-"), &value);
    }

    fn add(&mut self, name: &str, value: &Value) {
        let name = name.to_ascii_lowercase().replace(|letter: char| !letter.is_ascii_alphabetic(), "");
        if NEXT_PAGE.contains(&name.as_str()) {
            self.has_next_page |= !(value.is_null() || *value == false || *value == "" || *value == 0);
        } else if TOTAL.contains(&name.as_str()) {
            self.total = self.total.max(value.as_u64().and_then(|total| total.try_into().ok()));
        }
    }

    /// Describes the evidence, if any, that the full list has more than `entries` entries.
    pub(crate) fn sign_of_more_than(self, entries: usize) -> Option<String> {
        match self.total {
            Some(total) if total > entries => {
                Some(format!("it has {entries} entries, but gives a total of {total}"))
            }
            _ => self.has_next_page.then(|| "it refers to a next page".to_owned()),
        }
    }
}

/// The pagination of the latest HTTP response to each watched op. Clients record it here for the durability
/// check, because the history doesn't include headers. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct LatestPages(Arc<Mutex<BTreeMap<String, Pagination>>>);

impl LatestPages {
    /// Starts recording pagination details for responses to the op with this name.
    pub(crate) fn watch(&self, op: &str) {
        self.lock().insert(op.to_owned(), Pagination::default());
    }

    /// Stores the result of `read` if the op is watched. Otherwise `read` isn't called, because parsing a
    /// large response is slow.
    pub(crate) fn update(&self, op: &str, read: impl FnOnce() -> Pagination) {
        if let Some(pagination) = self.lock().get_mut(op) {
            *pagination = read();
        }
    }

    pub(crate) fn get(&self, op: &str) -> Pagination {
        self.lock().get(op).copied().unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Pagination>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
