//! Keeps the secrets of an application out of histories, reports and messages.
//!
//! A secret in a response is replaced by a placeholder, so generators and reports never see it. The real
//! value is restored in the arguments of outgoing ops, and in the history that an invariant reads. Equal
//! values have equal placeholders, and each placeholder maps back to exactly one value.
//!
//! A placeholder is a hash with a random key, so it does not help to guess a weak password.
//!
//! In messages and logs, a [password from the configuration](passwords) becomes `[redacted]`, which is the
//! same in every replay. In the values of ops it gets a placeholder too.

mod encodings;
mod matcher;
mod passwords;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fmt, mem};

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};
use itertools::Itertools as _;
use serde_json::Value;
use workload::application::text_of;

pub(crate) use self::encodings::percent_encoded;
use self::matcher::Matcher;
use self::passwords::Passwords;
use crate::capture::{Redactor, Replacement};
use crate::classifier::Classifier;
use crate::classifier::tokens::{TOKEN_LENGTH, find_tokens, is_ordinary_data};

/// The beginning of every placeholder.
pub(crate) const PREFIX: &str = "secret-";
pub(crate) const REDACTED: &str = "[redacted]";
const PLACEHOLDER_LENGTH: usize = PREFIX.len() + 16;

/// The known secrets of the system under test, such as tokens and passwords, and the placeholders that
/// replace them in output.
#[derive(Default)]
pub(crate) struct Secrets {
    /// The names of the fields and arguments whose values are secret.
    pub(crate) names: BTreeSet<String>,
    key: RandomState,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    by_placeholder: HashMap<String, Value>,
    matcher: Matcher,
    /// Short secret values from ops. They can be as common as `1`, so only `concealed_output` searches for
    /// them.
    short: Matcher,
    passwords: Passwords,
    /// The hashes of long strings that already appear unredacted in the history.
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

    /// True if no secret has been registered yet. Passwords from `learn_password` don't count.
    pub(crate) fn is_empty(&self) -> bool {
        let known = self.lock();
        known.matcher.is_empty() && known.by_placeholder.is_empty()
    }

    /// Registers a secret, so that it is replaced wherever it occurs. Ignores strings shorter than 8 bytes.
    pub(crate) fn learn(&self, secret: &str) {
        self.lock().matcher.add(secret);
    }

    /// Registers a secret, and each of its long lines as a separate secret.
    pub(crate) fn learn_with_lines(&self, secret: &str) {
        with_long_lines(secret).for_each(|part| self.learn(part));
    }

    /// Registers a password from the configuration.
    pub(crate) fn learn_password(&self, password: &str) {
        self.lock().passwords.add(password);
    }

    /// Registers everything that a classifier has found in the configuration.
    pub(crate) fn learn_classified(&self, classifier: &Classifier) {
        let certain = classifier.distinctive(false);
        for password in &certain {
            self.learn_password(password);
        }
        let passwords = &mut self.lock().passwords;
        for password in classifier.indistinctive() {
            passwords.add_trivial(&password);
        }
        for suspect in classifier.distinctive(true).iter().filter(|value| !certain.contains(value)) {
            passwords.add_suspect(suspect);
        }
    }

    /// Decodes HTTP Basic credentials (`user:password` in Base64), and registers the password as a secret.
    pub(crate) fn learn_basic_password(&self, credentials: &str) {
        let decoded =
            BASE64_STANDARD_NO_PAD.decode(credentials.trim().trim_end_matches('=')).unwrap_or_default();
        if let Some((_, password)) = String::from_utf8_lossy(&decoded).split_once(':') {
            self.learn(password);
        }
    }

    /// Registers a string as a secret if it could be a token: it is long enough, and is not ordinary data
    /// such as a timestamp.
    pub(crate) fn suspect(&self, text: &str) {
        if text.len() >= TOKEN_LENGTH && !is_ordinary_data(text) {
            self.learn_unless_public(text);
        }
    }

    /// Registers the words in `text` that look like tokens as secrets.
    pub(crate) fn suspect_words(&self, text: &str) {
        for token in find_tokens(text) {
            self.learn_unless_public(token);
        }
    }

    /// Registers a secret, unless it already appears in the history. Replacing it then would hide nothing,
    /// and would make equal values look different.
    fn learn_unless_public(&self, text: &str) {
        let is_public = self.lock().public.contains(&self.key.hash_one(text));
        if !is_public {
            self.learn(text);
        }
    }

    fn publish(&self, text: &str) {
        if text.len() >= TOKEN_LENGTH {
            self.lock().public.insert(self.key.hash_one(text));
        }
    }

    /// Registers a JSON value and each string and number in it as secrets. Returns the placeholder for the
    /// whole value.
    pub(crate) fn register_value(&self, secret: &Value) -> String {
        for_each_scalar(secret, &mut |part| {
            let text = text_of(part);
            self.learn(&text);
            self.lock().short.add_word(&text);
        });
        self.placeholder(secret.clone())
    }

    fn placeholder(&self, secret: Value) -> String {
        let placeholder = format!("{PREFIX}{:016x}", self.key.hash_one(secret.to_string()));
        self.lock().by_placeholder.insert(placeholder.clone(), secret);
        placeholder
    }

    /// Replaces secrets with placeholders: the values of the fields listed in `names`, and known secrets
    /// inside any string.
    pub(crate) fn conceal(&self, value: &mut Value) {
        // Register the secret fields first, because an earlier field may contain a copy of their values.
        self.conceal_named(value);
        for_each_text(value, &mut |text| {
            let found = self.lock().matcher.find(text);
            *text = replace(text, found, &|secret| self.placeholder(secret.into()));
            self.publish(text);
        });
        self.conceal_passwords(value);
    }

    /// Replaces the passwords from the configuration with placeholders, in the arguments or result of an op.
    pub(crate) fn conceal_passwords(&self, value: &mut Value) {
        if self.lock().passwords.count() > 0 {
            self.conceal_passwords_in("", value);
        }
    }

    fn conceal_passwords_in(&self, field: &str, value: &mut Value) {
        let concealed = |field: Option<&str>, text: &str| {
            let found = self.lock().passwords.find_in_operation(field, text);
            replace(text, found, &|password| self.placeholder(password.into()))
        };
        match value {
            Value::Array(elements) => {
                for element in elements {
                    self.conceal_passwords_in(field, element);
                }
            }
            Value::Object(fields) => {
                for (name, mut inner) in mem::take(fields) {
                    self.conceal_passwords_in(&name, &mut inner);
                    fields.insert(concealed(None, &name), inner);
                }
            }
            Value::String(text) => *text = concealed(Some(field), text),
            _ => {}
        }
    }

    fn conceal_named(&self, value: &mut Value) {
        match value {
            Value::Array(elements) => elements.iter_mut().for_each(|element| self.conceal_named(element)),
            Value::Object(fields) => {
                for (name, field) in fields {
                    if !self.is_named(name) {
                        self.conceal_named(field);
                    } else if !field.is_null() {
                        *field = self.register_value(field).into();
                    }
                }
            }
            _ => {}
        }
    }

    /// Returns the text with known secrets and passwords replaced. Short secrets from ops and weak passwords
    /// such as `2024` are kept.
    pub(crate) fn concealed(&self, text: &str) -> String {
        let found = self.lock().matcher.find(text);
        self.replace(text, found)
    }

    /// Redacts text that is only displayed and never parsed. Unlike `concealed`, this also replaces weak
    /// passwords such as `2024`, and values that are only possibly secret.
    pub(crate) fn concealed_log(&self, text: &str) -> String {
        self.without_weak_passwords(&self.concealed(text))
    }

    /// Redacts a request's name, such as `GET /hooks/TOKEN`. A secret becomes `?` instead of a random
    /// placeholder, so that the name is the same in every run.
    pub(crate) fn concealed_name(&self, name: &str) -> String {
        let known = self.lock();
        let mut found = known.passwords.weak.find(name);
        // Request names replace the variable part of a value with `?`, so `correct-horse-9z` becomes
        // `correct-horse-?`. In that case, also search for the remaining words of secrets.
        let may_be_partial = ["…", "-?", "_?", ".?", "?-", "?_", "?."].iter().any(|gap| name.contains(gap));
        for matcher in [&known.matcher, &known.passwords.distinctive] {
            found.extend(matcher.find(name));
            found.extend(matcher.find_prefixes(name));
            if may_be_partial {
                found.extend(matcher.find_without_number(name));
                found.extend(matcher.find_truncated(name));
            }
        }
        replace(name, found, &|_| "?".to_owned())
    }

    fn without_weak_passwords(&self, text: &str) -> String {
        let found = self.lock().passwords.find_for_display(text);
        replace(text, found, &|_| REDACTED.to_owned())
    }

    /// Redacts a message of the harness. Also replaces truncated secrets, because messages may shorten the
    /// text that they quote.
    pub(crate) fn concealed_message(&self, text: &str) -> String {
        let known = self.lock();
        let found = [known.matcher.find(text), known.matcher.find_truncated(text)].concat();
        drop(known);
        self.without_weak_passwords(&self.replace(text, found))
    }

    /// Redacts the output of code that has seen the unredacted secrets, such as an invariant. Unlike
    /// `concealed`, this also replaces short and truncated secrets. Doing that in a history would redact too
    /// much ordinary data.
    pub(crate) fn concealed_output(&self, text: &str) -> String {
        let known = self.lock();
        let matcher = &known.matcher;
        let found = [matcher.find(text), known.short.find(text), matcher.find_truncated(text)].concat();
        drop(known);
        self.without_weak_passwords(&self.replace(text, found))
    }

    /// Redacts a message body. If it is JSON, the values of the fields listed in `names` are registered as
    /// secrets too.
    pub(crate) fn concealed_body(&self, text: &str) -> String {
        let Ok(original) = serde_json::from_str::<Value>(text) else { return self.concealed(text) };
        let mut value = original.clone();
        // Don't call `conceal`, which would mark all other strings as public. The caller may record only part
        // of the body.
        self.conceal_named(&mut value);
        self.concealed(&if value == original { text.to_owned() } else { value.to_string() })
    }

    /// Replaces the byte ranges in `parts` with placeholders, and then replaces known passwords with
    /// `[redacted]`.
    fn replace(&self, text: &str, parts: Vec<Range<usize>>) -> String {
        let text = replace(text, parts, &|secret| self.placeholder(secret.into()));
        let passwords = &self.lock().passwords.distinctive;
        let mut found = passwords.find(&text);
        // A long line may have been cut off in the middle of a password.
        if text.ends_with('…') {
            found.extend(passwords.find_truncated(&text));
        }
        replace(&text, found, &|_| REDACTED.to_owned())
    }

    /// Replaces each placeholder in `value` with the secret that it hides. `value` holds an op's arguments or
    /// a line of the history.
    pub(crate) fn reveal(&self, value: &mut Value) {
        match value {
            Value::Array(elements) => elements.iter_mut().for_each(|element| self.reveal(element)),
            Value::Object(fields) => {
                for (name, mut field) in mem::take(fields) {
                    self.reveal(&mut field);
                    fields.insert(text_of(&self.revealed(&name)), field);
                }
            }
            Value::String(text) => *value = self.revealed(text),
            _ => {}
        }
    }

    fn revealed(&self, text: &str) -> Value {
        self.publish(text);
        let known = self.lock();
        if let Some(secret) = known.by_placeholder.get(text) {
            return secret.clone();
        }
        let candidates =
            text.match_indices(PREFIX).filter_map(|(start, _)| text.get(start..start + PLACEHOLDER_LENGTH));
        let mut revealed = text.to_owned();
        for (placeholder, secret) in candidates.filter_map(|found| known.by_placeholder.get_key_value(found))
        {
            revealed = revealed.replace(placeholder, &text_of(secret));
        }
        revealed.into()
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Redactor for Secrets {
    fn find(&self, text: &str, is_strict: bool) -> Vec<Replacement> {
        let known = self.lock();
        let mut secrets = known.matcher.find(text);
        let mut passwords = known.passwords.distinctive.find(text);
        passwords.extend(known.passwords.find_for_display(text));
        if is_strict {
            secrets.extend(known.short.find(text));
            secrets.extend(known.matcher.find_truncated(text));
            passwords.extend(known.passwords.distinctive.find_truncated(text));
        }
        drop(known);

        // Use a placeholder for a secret of an op, so that a reader can find the same value in the history.
        let starts: HashSet<usize> = secrets.iter().map(|secret| secret.start).collect();
        let replacement = |part: Range<usize>| match text.get(part.clone()) {
            Some(secret) if starts.contains(&part.start) => (part, self.placeholder(secret.into())),
            _ => (part, REDACTED.to_owned()),
        };
        merged([secrets, passwords].concat()).map(replacement).collect()
    }

    fn count(&self) -> usize {
        let known = self.lock();
        known.matcher.count() + known.short.count() + known.passwords.count()
    }
}

/// Returns a secret and each of its long lines. Logs are redacted line by line, so a multi-line secret such
/// as a PEM key would never match as a whole.
fn with_long_lines(secret: &str) -> impl Iterator<Item = &str> {
    secret.lines().map(str::trim).filter(|line| line.len() >= TOKEN_LENGTH).chain([secret])
}

/// Sorts ranges, and merges those that overlap.
fn merged(parts: Vec<Range<usize>>) -> impl Iterator<Item = Range<usize>> {
    parts.into_iter().sorted_by_key(|part| part.start).coalesce(|first, second| {
        if second.start < first.end {
            Ok(first.start..first.end.max(second.end))
        } else {
            Err((first, second))
        }
    })
}

/// Replaces each of these parts of the text. Parts that overlap get one replacement.
fn replace(text: &str, parts: Vec<Range<usize>>, replacement: &dyn Fn(&str) -> String) -> String {
    let mut replaced = String::new();
    let mut end = 0;
    for part in merged(parts) {
        replaced.push_str(&text[end..part.start]);
        end = part.end;
        replaced.push_str(&replacement(&text[part]));
    }
    replaced + &text[end..]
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

/// Calls `visitor` for each string and number in a value.
pub(crate) fn for_each_scalar(value: &Value, visitor: &mut dyn FnMut(&Value)) {
    match value {
        Value::Array(elements) => elements.iter().for_each(|element| for_each_scalar(element, visitor)),
        Value::Object(fields) => fields.values().for_each(|field| for_each_scalar(field, visitor)),
        Value::String(_) | Value::Number(_) => visitor(value),
        Value::Bool(_) | Value::Null => {}
    }
}
