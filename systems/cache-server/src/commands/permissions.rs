//! The errors for requests that a user may not run, and the filter for commands that list keys.
//!
//! Redis words a denial differently for a client, a transaction and a script, and client libraries match
//! these strings.

use cache::command::shown;
use cache::command::table::Spec;
use cache::replication::AdmissionError;
use cache::reply;

use super::{Done, Turn, error};
use crate::acl::Denied;

/// Returns the error for a request that a client has sent.
#[cold]
pub(crate) fn denied_request(denied: Denied, words: &[&[u8]]) -> AdmissionError {
    match denied {
        Denied::NotLoggedIn => error("NOAUTH Authentication required."),
        Denied::UnknownSubcommand => {
            let subcommand = shown(words.get(1).copied().unwrap_or_default());
            let command = shown(words[0]).to_ascii_uppercase();
            error(format_args!("ERR unknown subcommand '{subcommand}'. Try {command} HELP."))
        }
        _ => error(format_args!("NOPERM this user has no permissions to {}", denied_action(denied))),
    }
}

/// Completes the sentence "this user has no permissions to".
pub(super) fn denied_action(denied: Denied) -> String {
    match denied {
        Denied::NotLoggedIn | Denied::UnknownSubcommand => "run this command".to_owned(),
        Denied::Command(name) => format!("run the '{name}' command"),
        Denied::OtherData(name) => format!("access all of the data that the '{name}' command can reach"),
        Denied::Key => "access one of the keys used as arguments".to_owned(),
        Denied::Channel => "access one of the channels used as arguments".to_owned(),
    }
}

/// Returns the error for a command that was allowed when it was queued, but no longer is at `EXEC`.
pub(super) fn denied_in_transaction(denied: Denied) -> AdmissionError {
    let action = match denied {
        Denied::Key | Denied::OtherData(_) => "touch the specified keys",
        Denied::Channel => "access one of the channels used as arguments",
        _ => "execute the command or subcommand",
    };
    error(format_args!(
        "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This \
         command is no longer allowed for the following reason: no permission to {action}"
    ))
}

/// Returns the error for a command that a script has called.
pub(super) fn denied_in_script(denied: Denied) -> String {
    let action = match denied {
        Denied::Key | Denied::OtherData(_) => {
            "access at least one of the keys mentioned in the command arguments"
        }
        Denied::Channel => "publish to the channel mentioned in the command",
        _ => "run this command or subcommand",
    };
    format!("ERR The user executing the script can't {action}")
}

impl Turn<'_> {
    /// Executes `KEYS` or `SCAN`, and removes the keys that the user may not read from the reply. Filtering
    /// happens here because the store doesn't know about users.
    #[cold]
    pub(super) fn list_readable_keys(&mut self, spec: &Spec, words: &[&[u8]]) -> Done {
        let mut start = self.connection.replies.len();
        self.store_command(spec, words)?;
        let replies = &mut self.connection.replies;
        if replies[start..].starts_with(b"-") {
            return Ok(());
        }

        // Skip the cursor, which precedes the keys in a `SCAN` reply.
        if spec.name == "scan" {
            let after_cursor =
                split_string(reply::header(&replies[start..]).1).map_or(&[][..], |(_, rest)| rest);
            start = replies.len() - after_cursor.len();
        }
        let array = replies.split_off(start);
        let mut rest = reply::header(&array).1;
        let mut keys = Vec::new();
        while let Some((key, next)) = split_string(rest) {
            if self.connection.login.may_read(key) {
                keys.push(key);
            }
            rest = next;
        }
        reply::strings(replies, &keys);
        Ok(())
    }
}

/// Splits encoded replies into the content of the first bulk string and the remaining replies.
fn split_string(replies: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = reply::header(replies);
    let (content, rest) = rest.split_at_checked(length.try_into().ok()?)?;
    Some((content, rest.strip_prefix(b"\r\n")?))
}
