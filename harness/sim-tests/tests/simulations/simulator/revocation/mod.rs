//! Tests access revocation in the key-value store, under partitions, pauses, restarts and leader changes.
//!
//! An admin creates one user after another, lets each of them work for a while, and then revokes their access
//! for good. Meanwhile, the recent users keep reading and writing at all nodes. No request that starts after
//! its user's revocation was acknowledged may succeed, and nodes that have applied the same entries must have
//! the same state.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

mod cluster;

use std::collections::BTreeMap;

use bytes::Bytes;
use kv::auth::{AuthReply, Caller, Change, Mode, Permission, TokenDigest, encode_change, encode_command};
use kv::{Command, Keys, LeaseId, Put, Query, Range};
use raft::{Bug, Bugs, RequestId, SessionId};
use rand::RngExt as _;
use replica::{Call, CallId, CallOutcome};

use self::cluster::{AuthCall, Cluster, NODES};

// These durations are in simulation steps of 10 ms.
const RUN_LENGTH: u64 = 2000;
const FAULT_LENGTH: u64 = 150;
const ADMIN_RETRY_INTERVAL: u64 = 12;

/// The number of admin changes that enable authentication, and the number of changes per user. The last
/// change for a user revokes their access.
const SETUP_CHANGES: usize = 3;
const CHANGES_PER_USER: usize = 6;

const KEY: Bytes = Bytes::from_static(b"key");

fn token(user: usize) -> TokenDigest {
    (user as u128).to_be_bytes()
}

/// Returns the change at position `number` in the admin's sequence: first the setup, then the changes for
/// each user.
fn admin_change(number: usize) -> Change {
    let root = || "root".to_owned();
    let Some(number) = number.checked_sub(SETUP_CHANGES) else {
        return [Change::AddUser(root(), None), Change::GrantRole(root(), root()), Change::Enable][number]
            .clone();
    };
    let user = number / CHANGES_PER_USER;
    // Each user has a role with the same name.
    let name = format!("u{user}");
    match (number % CHANGES_PER_USER, user % 5) {
        (0, _) => Change::AddUser(name, Some("hash".into())),
        (1, _) => Change::AddRole(name),
        (2, _) => Change::GrantPermission(name, Permission::new(Keys::One(KEY), Mode::ReadWrite)),
        (3, _) => Change::GrantRole(name.clone(), name),
        (4, _) => Change::Login(name, "hash".into(), token(user)),
        (_, 0) => Change::RevokePermission(name, Keys::One(KEY)),
        (_, 1) => Change::RevokeRole(name.clone(), name),
        (_, 2) => Change::DeleteRole(name),
        (_, 3) => Change::DeleteUser(name),
        (_, _) => Change::SetPassword(name, "new hash".into()),
    }
}

enum Pending {
    /// An admin change, identified by its argument to `admin_change`.
    Change(usize),
    Request {
        starts_after_revocation: bool,
    },
}

#[derive(Default, Debug)]
struct Counts {
    allowed: usize,
    denied_after_revocation: usize,
    allowed_after_revocation: usize,
}

struct Run {
    cluster: Cluster,
    pending: BTreeMap<CallId, Pending>,
    last_call: u64,
    acknowledged_changes: usize,
    counts: Counts,
}

impl Run {
    fn execute(seed: u64, bugs: Bugs) -> Run {
        let cluster = Cluster::new(seed, bugs);
        let mut run = Run {
            cluster,
            pending: BTreeMap::new(),
            last_call: 0,
            acknowledged_changes: 0,
            counts: Counts::default(),
        };
        for step in 1..=RUN_LENGTH {
            if step % FAULT_LENGTH == 0 {
                run.cluster.inject_fault();
            }
            if step % ADMIN_RETRY_INTERVAL == 0 {
                run.send_change();
            }
            run.send_request();
            run.step();
        }

        run.cluster.heal();
        for _ in 0..FAULT_LENGTH * 4 {
            run.step();
        }
        assert!(run.cluster.has_converged(), "seed {seed}");
        run
    }

    /// The number of users whose revocation was acknowledged.
    fn revoked_users(&self) -> usize {
        self.acknowledged_changes.saturating_sub(SETUP_CHANGES) / CHANGES_PER_USER
    }

    /// Sends the admin's next change. Its request ID makes it safe to repeat.
    fn send_change(&mut self) {
        let number = self.acknowledged_changes;
        let request = Some(RequestId { session: SessionId(1), seq: number as u64 + 1 });
        let command = encode_change(&Caller::User("root".into()), &admin_change(number));
        self.send(Pending::Change(number), Call::Write { request, command });
    }

    /// Sends a read or a write, as the current user or as one of the last two revoked users.
    fn send_request(&mut self) {
        let revoked = self.revoked_users();
        let user = self.cluster.random.random_range(revoked.saturating_sub(2)..=revoked);
        let caller = Caller::Token(token(user));
        let call = if self.cluster.random.random_bool(0.7) {
            Call::Read((caller, Query::Range(Range::from_keys(Keys::One(KEY)))))
        } else {
            let put =
                Put { key: KEY, value: Some("value".into()), lease: Some(LeaseId::NONE), previous: false };
            Call::Write { request: None, command: encode_command(&caller, &Command::Put(put)) }
        };
        self.send(Pending::Request { starts_after_revocation: user < revoked }, call);
    }

    fn send(&mut self, pending: Pending, call: AuthCall) {
        self.last_call += 1;
        self.pending.insert(CallId(self.last_call), pending);
        let node = self.cluster.random.random_range(0..NODES);
        self.cluster.call(node, CallId(self.last_call), call);
    }

    fn step(&mut self) {
        for (id, outcome) in self.cluster.step() {
            let pending = self.pending.remove(&id).unwrap();
            let CallOutcome::Done(reply) = outcome else { continue };
            match (pending, reply) {
                (Pending::Change(number), reply) => {
                    assert_eq!(reply, AuthReply::Changed, "{:?}", admin_change(number));
                    if number == self.acknowledged_changes {
                        self.acknowledged_changes += 1;
                        // The change after a login is the revocation. Leave it to the periodic retry, so that
                        // the user has time to send requests.
                        let is_login = matches!(admin_change(number), Change::Login(..));
                        if !is_login {
                            self.send_change();
                        }
                    }
                }
                (Pending::Request { starts_after_revocation }, AuthReply::Rejected(_)) => {
                    self.counts.denied_after_revocation += usize::from(starts_after_revocation);
                }
                (Pending::Request { starts_after_revocation: true }, _) => {
                    self.counts.allowed_after_revocation += 1;
                }
                (Pending::Request { starts_after_revocation: false }, _) => self.counts.allowed += 1,
            }
        }
    }
}

#[test]
fn no_request_succeeds_after_a_revocation_and_replicas_agree() {
    let runs: Vec<Run> = (0..super::seeds(40)).map(|seed| Run::execute(seed, Bugs::none())).collect();
    for (seed, run) in runs.iter().enumerate() {
        let Counts { allowed, denied_after_revocation, allowed_after_revocation } = run.counts;
        let leaders = run.cluster.terms_with_leader.len();
        println!("seed {seed}: {} revocations, {leaders} leaders, {:?}", run.revoked_users(), run.counts);
        assert_eq!(allowed_after_revocation, 0, "seed {seed}");

        // Check that the run covered enough revocations, leader changes, requests and snapshots to be
        // meaningful.
        assert!(run.revoked_users() >= 5 && leaders >= 3, "seed {seed}");
        assert!(allowed >= 20 && denied_after_revocation >= 100, "seed {seed}");
        assert!(run.cluster.has_fetched_snapshot, "seed {seed}");
    }
}

#[test]
fn deposed_leader_that_serves_reads_is_detected() {
    let bugs = Bugs::of([Bug::SkipReadQuorum]);
    assert!((0..20).any(|seed| Run::execute(seed, bugs).counts.allowed_after_revocation > 0));
}
