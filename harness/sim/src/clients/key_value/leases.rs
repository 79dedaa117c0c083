//! Checks that no lease expires early, measured in true time rather than on a node's clock.
//!
//! A lease must last for its full TTL after its last renewal. The TTL also restarts after each election,
//! because a client can't renew without a leader. Clients don't see elections, so they can't check that
//! restart. This audit replays the log to find the entry that ends each lease, and counts situations for the
//! coverage report.

use std::collections::BTreeMap;
use std::time::Duration;

use kv::{Answer, Command, Keys, Lease, LeaseCommand, LeaseId, Query, Range, Step, Store};
use raft::{Bugs, Entry, Payload, StateMachine as _, Term};

use crate::checks::audit::{Findings, Timeline};
use crate::checks::failure::FailedCheck;

const RENEWED: &str = "lease renewed";
const EXPIRED: &str = "lease expired";
/// Coverage label: a lease was last renewed in one term and expired in a later term.
const INHERITED: &str = "inherited lease ended";
/// Coverage label: a lease was renewed after the leader decided to expire it, but before the expiry entered
/// the log.
const OVERTAKEN: &str = "renewal beat expiry";
/// Coverage label: a lease expiry was proposed in one term, and entered the log in a later term.
const OLD_TERM: &str = "expiry of older term";
const MOVED: &str = "key changed lease";

pub(super) const SITUATIONS: &[&str] = &[RENEWED, EXPIRED, INHERITED, OVERTAKEN, OLD_TERM, MOVED];

/// The last grant or renewal of a lease.
#[derive(Clone, Copy)]
struct Started {
    lease: Lease,
    time: u64,
    term: Term,
}

struct Auditor<'a> {
    timeline: &'a Timeline,
    store: Store,
    leases: BTreeMap<LeaseId, Started>,
    findings: Findings,
}

pub(super) fn audit(timeline: &Timeline, bugs: Bugs) -> Findings {
    let store = Store::new().with_bugs(bugs);
    let mut auditor = Auditor { timeline, store, leases: BTreeMap::new(), findings: Findings::default() };
    for (time, entry) in &timeline.entries {
        auditor.replay(*time, entry);
    }
    auditor.findings
}

impl Auditor<'_> {
    fn replay(&mut self, time: u64, entry: &Entry) {
        let Payload::Command(bytes) = &entry.payload else { return };
        let Ok(command) = kv::codec::decode(bytes.clone()) else { return };
        let term = entry.id.term;
        let moves_key = self.would_move_key(&command);
        let Ok(answer) = self.store.apply(entry, bytes).result else { return };
        match (command, answer) {
            (Command::Lease(command), Answer::Lease(lease, _)) => {
                self.leases.insert(lease.id, Started { lease, time, term });
                self.count(RENEWED, matches!(command, LeaseCommand::Renew(_)));
            }
            (Command::Lease(LeaseCommand::Revoke(id)), _) => drop(self.leases.remove(&id)),
            (Command::Lease(LeaseCommand::Expire(proposed_in, named)), Answer::Leases(ended)) => {
                for (id, renewal) in named {
                    let Some(started) = self.leases.get(&id) else { continue };
                    let is_renewed = started.lease.renewal != renewal;
                    self.count(OVERTAKEN, is_renewed && proposed_in == term);
                    self.count(OLD_TERM, !is_renewed && proposed_in != term);
                }
                for id in ended {
                    self.expired(id, time, term);
                }
            }
            (_, Answer::Txn(txn)) => self.count(MOVED, moves_key && txn.succeeded),
            _ => {}
        }
    }

    /// True if the command is a transaction whose success branch takes a key away from its current lease.
    fn would_move_key(&self, command: &Command) -> bool {
        let Command::Txn(txn) = command else { return false };
        txn.success.iter().any(|step| {
            let Step::Put(put) = step else { return false };
            let read = self.store.query(&Query::Range(Range::from_keys(Keys::One(put.key.clone()))));
            let Ok(Answer::Range(found)) = read.result else { return false };
            found.kvs.iter().any(|before| before.lease != LeaseId::NONE && Some(before.lease) != put.lease)
        })
    }

    fn expired(&mut self, id: LeaseId, time: u64, term: Term) {
        let Some(started) = self.leases.remove(&id) else { return };
        self.count(EXPIRED, true);
        self.count(INHERITED, started.term != term);

        // Allow for the leader's clock running as fast as the fastest clock of this run, and for rounding.
        let seconds = started.lease.seconds;
        let rate = 100 + u32::from(self.timeline.max_drift);
        let shortest = (Duration::from_secs(seconds) * 100 / rate).saturating_sub(Duration::from_millis(1));
        let (since, what) = match self.timeline.terms.get(&term) {
            Some(began) if *began > started.time => (*began, format!("the start of term {}", term.0)),
            _ => (started.time, "its last grant or renewal".to_owned()),
        };
        let lasted = Duration::from_nanos(time.saturating_sub(since));
        if lasted < shortest {
            let (id, millis) = (id.0, lasted.as_millis());
            let details = format!("lease {id} of {seconds} s expired {millis} ms after {what}");
            self.findings.violation.get_or_insert(FailedCheck::from_audit("no lease ends early", &details));
        }
    }

    fn count(&mut self, situation: &'static str, has_occurred: bool) {
        if has_occurred {
            self.findings.situations.push(situation);
        }
    }
}
