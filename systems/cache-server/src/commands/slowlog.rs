//! `SLOWLOG`: the most recent slow requests.

use std::collections::VecDeque;
use std::time::Duration;

use cache::command::table::{self, Spec};
use cache::command::{CommandError, integer, shown};
use cache::reply;

use super::{Done, Turn, error, is};

/// The maximum number of arguments in a slow log entry, and the maximum bytes per argument.
const WORDS: usize = 32;
const BYTES: usize = 128;
/// Words that suggest that a request contains a password, as in `ACL SETUSER`. The slow log omits the
/// arguments of such requests.
const SECRET_WORDS: [&str; 5] = ["acl", "auth", "masterauth", "requirepass", "tls-key-file-pass"];

/// The slow log. Entries are stored as encoded replies, newest first.
#[derive(Debug, Default)]
pub(crate) struct Slowlog {
    entries: VecDeque<Vec<u8>>,
    next: i64,
}

impl Turn<'_> {
    pub(super) fn log_if_slow(&mut self, spec: &Spec, words: &[&[u8]], took: Duration) {
        let micros = i64::try_from(took.as_micros()).unwrap_or(i64::MAX);
        let settings = &self.server.settings;
        let log = &mut self.server.slowlog;
        if micros < settings.slower_than {
            return;
        }
        // Log only the command's name if its arguments may contain a password.
        let names_secret = |word: &&[u8]| SECRET_WORDS.iter().any(|secret| is(word, secret));
        let is_secret = spec.has(table::NO_AUTH) || words.iter().any(names_secret);
        let max_words = if is_secret { 1 } else { WORDS - usize::from(words.len() > WORDS) };
        let more =
            |count: usize, what: &str| (count > 0).then(|| format!("... ({count} more {what})").into_bytes());
        let short = |word: &&[u8]| {
            [
                &word[..word.len().min(BYTES)],
                &more(word.len().saturating_sub(BYTES), "bytes").unwrap_or_default(),
            ]
            .concat()
        };
        let kept: Vec<Vec<u8>> = words
            .iter()
            .take(max_words)
            .map(short)
            .chain(more(words.len().saturating_sub(max_words), "arguments"))
            .collect();
        let mut entry = Vec::new();
        reply::list(&mut entry, 6);
        for number in [log.next, (self.now.0 / 1000).cast_signed(), micros] {
            reply::integer(&mut entry, number);
        }
        reply::strings(&mut entry, &kept);
        reply::text(
            &mut entry,
            self.connection
                .stream
                .socket()
                .peer_addr()
                .map_or_default(|address| address.to_string())
                .as_bytes(),
        );
        reply::text(&mut entry, &self.connection.name);
        log.next += 1;
        log.entries.push_front(entry);
        log.entries.truncate(settings.slowlog_length.try_into().unwrap_or(0));
    }

    pub(super) fn slowlog(&mut self, words: &[&[u8]]) -> Done {
        let (entries, out) = (&mut self.server.slowlog.entries, &mut self.connection.replies);
        match (&*words[1].to_ascii_lowercase(), &words[2..]) {
            (b"len", []) => reply::integer(out, entries.len().try_into().unwrap_or(i64::MAX)),
            (b"reset", []) => {
                entries.clear();
                reply::status(out, "OK");
            }
            (b"get", count @ ([] | [_])) => {
                let count =
                    count.first().map_or(Some(10), |count| integer(count)).filter(|count| *count >= -1);
                let count = count.ok_or_else(|| error("ERR count should be greater than or equal to -1"))?;
                let latest = entries.iter().take(count.try_into().unwrap_or(usize::MAX));
                reply::list(out, latest.len());
                out.extend(latest.flatten());
            }
            _ => return Err(error(CommandError::Subcommand(shown(words[1]), "SLOWLOG"))),
        }
        Ok(())
    }
}
