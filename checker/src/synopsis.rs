//! The short description of a problem that appears at the start of terminal summaries and HTML reports.

use serde::{Deserialize, Serialize};

/// A summary of a problem that tells the reader at a glance what went wrong, where, and under which fault.
///
/// A synopsis is built where the problem is detected, because the details are only available there. All
/// fields are plain text, and may contain strings from the system under test.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Synopsis {
    /// A few words that name the problem, such as `stale read of k0`.
    pub headline: String,
    /// Complete sentences that describe the observed behavior, followed by the faults and leader changes
    /// around that time.
    pub sentences: Vec<String>,
    /// Preformatted lines, such as a timeline of operations or a stack trace. If space is limited, only the
    /// first lines are shown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub figure: String,
    /// A suggestion for what the user should change or try next.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}

impl Synopsis {
    /// Creates a synopsis that has only a headline.
    pub fn new(headline: impl Into<String>) -> Synopsis {
        Synopsis { headline: headline.into(), ..Synopsis::default() }
    }

    /// Adds a message as a sentence that ends with a period. The first word is capitalized only if it is
    /// listed in `OPENING_WORDS`, so that a name such as `n1` keeps its case.
    pub fn add_sentence(&mut self, message: &str) {
        if !message.is_empty() {
            self.sentences.push(as_sentence(message));
        }
    }
}

/// The words that are safe to capitalize at the start of a message. Any other word may be a name, which must
/// keep its case.
const OPENING_WORDS: &str = "a after all an at before between both client clients during each every faults from in interrupted it its message no none not nothing \
                             of on one only process since some the there these this transaction two until when while with";

pub(crate) fn as_sentence(message: &str) -> String {
    let mut sentence = message.to_owned();
    let first_word = message.split(' ').next().unwrap_or_default();
    if OPENING_WORDS.split(' ').any(|word| word == first_word) {
        sentence[..1].make_ascii_uppercase();
    }
    if !sentence.ends_with(['.', '?', '!', ':', '…']) {
        sentence.push('.');
    }
    sentence
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentence_keeps_the_case_of_names() {
        assert_eq!(as_sentence("the checker ran out of time"), "The checker ran out of time.");
        assert_eq!(as_sentence("n1 crashed"), "n1 crashed.");
        assert_eq!(as_sentence("db (n2) was killed."), "db (n2) was killed.");
        assert_eq!(as_sentence("élan"), "élan.");
    }
}
