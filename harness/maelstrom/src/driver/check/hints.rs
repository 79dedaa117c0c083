//! Hints about the cause of a failure, derived from the message journal. A hint never changes a verdict.

use std::collections::BTreeSet;

use crate::driver::journal::{Journal, Sent};
use crate::driver::settings::DriverSettings;
use crate::driver::{MILLISECOND, SECOND, json};

/// The maximum number of messages per second and link that an idle cluster can send without triggering a
/// hint. Gossip every 100 ms, including replies, stays below this rate.
const MAX_CALM_RATE: u64 = 25;

/// Returns a hint if the reply to the first request that matches `is_wanted` went to the wrong address.
pub(crate) fn misaddressed_reply(journal: &Journal, is_wanted: impl Fn(&Sent) -> bool) -> Option<String> {
    let request = journal.messages().find(|sent| is_wanted(sent))?;
    let id = field(request, "msg_id")?;
    let kind = format!("{}_ok", request.kind);

    // Message IDs are only unique per sender. Collect everyone who sent an identical request, because a reply
    // to any of them isn't misaddressed.
    let is_alike = |sent: &&Sent| {
        sent.dest == request.dest && sent.kind == request.kind && field(sent, "msg_id") == Some(id)
    };
    let owed: BTreeSet<&str> =
        journal.messages().filter(is_alike).flat_map(|sent| [&*sent.from, &*sent.src]).collect();

    let mut replies = journal.messages().filter(|sent| sent.id > request.id && sent.from == request.dest);
    let stray = replies.find(|sent| {
        *sent.kind == *kind && !owed.contains(&*sent.dest) && field(sent, "in_reply_to") == Some(id)
    })?;
    Some(format!(
        "{} sent `{kind}` to {}, not to {}, the `src` of the request",
        stray.from, stray.dest, request.src
    ))
}

/// Returns a field of the message body, or `None` if the journal truncated the body.
fn field<'a>(sent: &'a Sent, name: &str) -> Option<&'a str> {
    if sent.body.ends_with('}') { json::member(&sent.body, name) } else { None }
}

/// Returns a hint if the nodes keep sending at a high rate long after the last op.
pub(super) fn endless_messages(settings: &DriverSettings, journal: &Journal) -> Option<String> {
    if settings.settle < SECOND {
        return None;
    }
    let rate = journal.unsettled.saturating_mul(2 * SECOND) / settings.settle;
    let links = (settings.nodes.len() as u64).pow(2);
    (rate > MAX_CALM_RATE * links).then(|| {
        format!(
            "the messages never die down: long after the last op, the nodes still sent {rate} a second. \
             Do they pass on what they already know, or answer a reply?"
        )
    })
}

/// Returns a hint if a node replied to a client that had timed out and was closed. We drop such a reply, but
/// Maelstrom would stop reading that node's output.
pub(super) fn closed_client(journal: &Journal) -> Option<String> {
    let (node, client, time) = journal.to_closed_client.as_ref()?;
    Some(format!(
        "at {} ms, {node} replied to c{client}, which had timed out and was closed: the reply is dropped, but \
         Maelstrom would stop reading the output of {node}",
        time / MILLISECOND
    ))
}
