//! Keeps the secrets of an application out of histories, pages and messages.
//!
//! A secret is replaced by its stand-in where it enters the harness, in the answer to an op. The stand-in is replaced by
//! the secret where it leaves, in the arguments of an op. So generators, checkers and reports never hold a secret, and
//! can still compare two of them: equal values have equal stand-ins.
//!
//! A stand-in is a hash with a random key, so it does not help to guess a weak password.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fmt, mem};

use serde_json::Value;
use workload::application::text_of;

/// A shorter secret could be a part of any text, so it is replaced only in the field that names it.
const MIN_LENGTH: usize = 8;
/// A shorter text is no token, unless the file says so.
const TOKEN_LENGTH: usize = 20;
const PREFIX: &str = "secret-";
const STAND_IN_LENGTH: usize = PREFIX.len() + 16;

/// The secrets of one system.
#[derive(Default)]
pub(crate) struct Secrets {
    /// The names of the fields and arguments whose values are secret.
    names: BTreeSet<String>,
    key: RandomState,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    by_stand_in: HashMap<String, Value>,
    /// Each spelling of a long secret with its stand-in, by its last bytes: tokens often begin alike.
    by_ending: HashMap<[u8; MIN_LENGTH], Vec<(String, String)>>,
    /// The hashes of the long texts that the history already has.
    public: HashSet<u64>,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").field("names", &self.names).finish_non_exhaustive()
    }
}

impl Secrets {
    pub(crate) fn new(names: BTreeSet<String>) -> Secrets {
        Secrets { names, ..Secrets::default() }
    }

    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// From now on, this text is replaced wherever it occurs.
    pub(crate) fn learn(&self, secret: &str) {
        if secret.len() >= MIN_LENGTH {
            self.stand_in(&secret.into());
        }
    }

    /// The same for a text that may be a token. If the history has it already, a stand-in would hide nothing, and would
    /// make equal values look different.
    pub(crate) fn suspect(&self, text: &str) {
        if text.len() >= TOKEN_LENGTH && !self.lock().public.contains(&self.key.hash_one(text)) {
            self.learn(text);
        }
    }

    fn publish(&self, text: &str) {
        if text.len() >= TOKEN_LENGTH {
            self.lock().public.insert(self.key.hash_one(text));
        }
    }

    /// Makes this value a secret, and returns its stand-in.
    pub(crate) fn stand_in(&self, secret: &Value) -> String {
        let stand_in = format!("{PREFIX}{:016x}", self.key.hash_one(secret.to_string()));
        let mut known = self.lock();
        if known.by_stand_in.insert(stand_in.clone(), secret.clone()).is_none() {
            for spelling in spellings(&text_of(secret)) {
                if let Some(ending) = spelling.as_bytes().last_chunk() {
                    known.by_ending.entry(*ending).or_default().push((spelling, stand_in.clone()));
                }
            }
        }
        stand_in
    }

    /// Replaces the fields that are named as secret, and all known secrets within texts.
    pub(crate) fn conceal(&self, value: &mut Value) {
        // Another field may repeat a secret before the field that names it.
        self.conceal_named(value);
        for_each_text(value, &mut |text| {
            *text = self.concealed(text);
            self.publish(text);
        });
    }

    fn conceal_named(&self, value: &mut Value) {
        match value {
            Value::Array(elements) => elements.iter_mut().for_each(|element| self.conceal_named(element)),
            Value::Object(fields) => {
                for (name, field) in fields {
                    if !self.is_named(name) {
                        self.conceal_named(field);
                    } else if !field.is_null() {
                        if !field.is_string() {
                            for_each_text(field, &mut |part| self.suspect(part));
                        }
                        *field = self.stand_in(field).into();
                    }
                }
            }
            _ => {}
        }
    }

    /// The text with all known secrets replaced.
    pub(crate) fn concealed(&self, text: &str) -> String {
        let known = self.lock();
        if known.by_ending.is_empty() {
            return text.to_owned();
        }

        // Going backwards, the longest secret that ends at a place also covers those that begin alike.
        let mut parts = Vec::new();
        let mut rest = text;
        let mut end = text.len();
        while let Some(ending) = text.as_bytes()[..end].last_chunk() {
            let candidates = known.by_ending.get(ending).into_iter().flatten();
            let found = candidates.filter(|(secret, _)| text.as_bytes()[..end].ends_with(secret.as_bytes()));
            if let Some((secret, stand_in)) = found.max_by_key(|(secret, _)| secret.len()) {
                parts.extend([&rest[end..], stand_in]);
                end -= secret.len();
                rest = &text[..end];
            } else {
                end -= 1;
            }
        }
        parts.push(rest);
        parts.into_iter().rev().collect()
    }

    /// The same for a text that may be JSON, whose fields can name further secrets.
    pub(crate) fn concealed_body(&self, text: &str) -> String {
        let Ok(original) = serde_json::from_str::<Value>(text) else { return self.concealed(text) };
        let mut value = original.clone();
        self.conceal(&mut value);
        if value == original { text.to_owned() } else { value.to_string() }
    }

    /// Puts the secrets back into the arguments of an op.
    pub(crate) fn reveal(&self, value: &mut Value) {
        match value {
            Value::Array(elements) => elements.iter_mut().for_each(|element| self.reveal(element)),
            Value::Object(fields) => fields.values_mut().for_each(|field| self.reveal(field)),
            Value::String(text) => *value = self.revealed(text),
            _ => {}
        }
    }

    fn revealed(&self, text: &str) -> Value {
        self.publish(text);
        let known = self.lock();
        if let Some(secret) = known.by_stand_in.get(text) {
            return secret.clone();
        }
        let stand_ins =
            text.match_indices(PREFIX).filter_map(|(start, _)| text.get(start..start + STAND_IN_LENGTH));
        let mut revealed = text.to_owned();
        for (stand_in, secret) in stand_ins.filter_map(|stand_in| known.by_stand_in.get_key_value(stand_in)) {
            revealed = revealed.replace(stand_in, &text_of(secret));
        }
        revealed.into()
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Calls `change` for each string in a value, and for the name of each field.
pub(crate) fn for_each_text(value: &mut Value, change: &mut dyn FnMut(&mut String)) {
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(|element| for_each_text(element, change)),
        Value::Object(fields) => {
            for (mut name, mut field) in mem::take(fields) {
                change(&mut name);
                for_each_text(&mut field, change);
                fields.insert(name, field);
            }
        }
        Value::String(text) => change(text),
        _ => {}
    }
}

/// A secret as it is, as a URL has it, and as JSON has it.
fn spellings(secret: &str) -> BTreeSet<String> {
    let as_json = Value::from(secret).to_string();
    let in_json = as_json[1..as_json.len() - 1].to_owned();
    [secret.to_owned(), percent_encoded(secret), in_json].into()
}

/// A text for a path, a query or a form.
pub(crate) fn percent_encoded(text: &str) -> String {
    use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn secrets() -> Secrets {
        Secrets::new(["token".to_owned(), "pin".to_owned()].into())
    }

    #[test]
    fn named_field_is_replaced_wherever_its_value_occurs() {
        let secrets = secrets();
        let answer = json!({ "link": "é /x?t=a%2Fb-long-one&", "in": [{ "token": "a/b-long-one", "pin": 12 }], "n": 12 });
        let mut concealed = answer.clone();
        secrets.conceal(&mut concealed);
        let token = concealed["in"][0]["token"].as_str().unwrap();
        assert_eq!(concealed["link"], format!("é /x?t={token}&"));
        assert_eq!(concealed["n"], 12);
        assert!(concealed["in"][0]["pin"].as_str().unwrap().starts_with(PREFIX));
        assert_eq!(secrets.concealed("a/b-long-onea/b-long-one."), format!("{token}{token}."));

        let mut arguments = json!({ "both": concealed["in"], "header": format!("Bearer {token}") });
        secrets.reveal(&mut arguments);
        assert_eq!(arguments, json!({ "both": answer["in"], "header": "Bearer a/b-long-one" }));
    }

    #[test]
    fn only_equal_secrets_of_one_system_have_equal_stand_ins() {
        let [one, other] = [secrets(), secrets()];
        assert_eq!(one.stand_in(&json!("x")), one.stand_in(&json!("x")));
        assert_ne!(one.stand_in(&json!("x")), one.stand_in(&json!("y")));
        assert_ne!(one.stand_in(&json!("x")), other.stand_in(&json!("x")));
    }

    #[test]
    fn suspect_is_secret_only_if_it_is_long_and_new() {
        let secrets = secrets();
        let [argument, answer, token] = ["argument", "answer", "token"].map(|text| text.repeat(4));
        secrets.reveal(&mut json!({ "order": argument }));
        secrets.conceal(&mut json!([answer]));
        for text in [&argument, &answer, &token, "confirmed"] {
            secrets.suspect(text);
            let mut fields = json!({ text: 1 });
            secrets.conceal(&mut fields);
            assert_eq!(fields.get(text).is_none(), text == token, "{text}");
        }
    }
}
