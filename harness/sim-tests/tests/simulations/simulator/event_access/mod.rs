//! Tests access revocation in the event store, under partitions, leader changes and restarts.
//!
//! An admin gives one new user after another access to a stream, and then revokes it in one of several ways.
//! Meanwhile, clients keep using the recent users. As in the server, a client logs in against the state of
//! its own node, which may lag. No write or linearizable read may succeed if it starts after its revocation
//! was acknowledged.

mod cluster;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use events::access::{AccessError, Caller, Change, StoredSettings};
use events::cursor::Source;
use events::{Append, Archive, Command, EventId, Expected, NewEvent, NoFiles, Reply, Store, Write};
use raft::Mono;
use rand::RngExt as _;
use replica::{Call, CallId, CallOutcome};

use self::cluster::Cluster;

const TICKS: usize = 2000;
/// The timeout for an admin call. It is needed because a node that restarts never responds to earlier calls.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The time for which a user has access.
const GRANT_DURATION: Duration = Duration::from_millis(200);
const PASSWORD_HASH: &str = "first";

fn user(grant: usize) -> String {
    format!("user{grant}")
}

fn stream(grant: usize) -> String {
    format!("stream{grant}-orders")
}

fn append(stream: String, data: String, id: u128) -> Bytes {
    let event = NewEvent {
        id: EventId(id.to_be_bytes()),
        kind: "t".into(),
        data: data.into(),
        ..NewEvent::default()
    };
    let write = Write { stream: stream.into(), expected: Expected::Any, events: vec![event] };
    Command::Append(Append { writes: vec![write], checks: Vec::new() }).encode(None)
}

fn encode(change: &Change) -> Bytes {
    change.encode().expect("the names are valid")
}

/// Returns the commands that give user number `grant` access, followed by the command that revokes it. Grant
/// 0 is anonymous access, which is revoked by enabling authentication.
fn commands(grant: usize) -> VecDeque<Bytes> {
    if grant == 0 {
        let settings =
            StoredSettings::read(&Store::new().view(), &Archive::new(NoFiles)).expect("it reads no file");
        return [encode(&Change::SetUpAdmin { password_hash: "admin".into(), settings, is_reset: false })]
            .into();
    }
    let name = user(grant);
    let id = 2 * grant as u128;
    let create = Change::CreateUser {
        name: name.clone(),
        full_name: String::new(),
        groups: vec!["staff".into()],
        password_hash: PASSWORD_HASH.into(),
    };
    let acls = format!(r#"{{"$streamPrefixAcls": {{"stream{grant}-": {{"$r": "staff", "$w": "staff"}}}}}}"#);
    let revoke = match grant % 6 {
        0 => encode(&Change::DeleteUser { name }),
        1 => encode(&Change::SetDisabled { name, is_disabled: true }),
        2 => encode(&Change::SetPassword { name, password_hash: "second".into() }),
        3 => encode(&Change::UpdateUser { name, full_name: String::new(), groups: Vec::new() }),
        4 => append(format!("$${}", stream(grant)), r#"{"$acl": {"$r": [], "$w": []}}"#.into(), id + 1),
        _ => append("$settings".into(), "{}".into(), id + 1),
    };
    [encode(&create), append("$settings".into(), acls, id), revoke].into()
}

/// A client's write or read that is in progress.
struct Attempt {
    grant: usize,
    caller: Caller,
    started_after_revocation: bool,
    /// True if the node's own state still allowed the request when it started.
    passed_locally: bool,
}

/// Counts of the scenarios that the runs exercised. The test fails if they are too low.
#[derive(Debug, Default)]
struct Coverage {
    allowed: u64,
    revocations: u64,
    /// Writes (and reads, below) that started after a revocation, but that the node's lagging local state
    /// would still have allowed.
    stale_writes: u64,
    stale_reads: u64,
    terms: u64,
}

struct Run<'a> {
    cluster: Cluster,
    coverage: &'a mut Coverage,
    /// True at index i if the revocation of user i's access was acknowledged.
    revoked: Vec<bool>,
    /// The admin's remaining commands for granting and then revoking the latest user's access.
    commands: VecDeque<Bytes>,
    admin_call: Option<CallId>,
    /// The time at which the admin's call times out, or at which the next call starts.
    admin_due: Mono,
    /// The credentials from each user's last login, by user number. Clients keep using them after a
    /// revocation, as a long-lived connection would.
    logins: BTreeMap<usize, Caller>,
    attempts: BTreeMap<CallId, Attempt>,
}

impl Run<'_> {
    fn tick(&mut self) {
        for (call, outcome) in self.cluster.tick() {
            if self.admin_call == Some(call) {
                self.finish_admin_call(matches!(outcome, CallOutcome::Done(Ok(Reply::Done { .. }))));
            } else if let (Some(attempt), CallOutcome::Done(reply)) = (self.attempts.remove(&call), outcome) {
                self.check(&attempt, &reply);
            }
        }
        if self.cluster.now.mono >= self.admin_due {
            match self.admin_call {
                Some(_) => self.finish_admin_call(false),
                None => self.start_admin_call(),
            }
        }
        if self.cluster.rng.random_bool(0.3) {
            let age = self.cluster.rng.random_range(0..3);
            self.start_attempt((self.revoked.len() - 1).saturating_sub(age));
        }
    }

    fn start_admin_call(&mut self) {
        let node = self.cluster.random_node();
        let command = Caller::System.attach(self.commands[0].clone());
        self.admin_call = Some(self.cluster.call(node, Call::Write { request: None, command }));
        self.admin_due = self.cluster.now.mono.after(TIMEOUT);
    }

    fn finish_admin_call(&mut self, succeeded: bool) {
        let grant = self.revoked.len() - 1;
        self.admin_call = None;
        self.admin_due = self.cluster.now.mono;
        match (succeeded, self.commands.len()) {
            // Grant 0 enables authentication, which all later grants need, so retry its command.
            (false, _) if grant == 0 => return,
            // The command may still take effect at any time, so move on to the next user without marking this
            // user as revoked.
            (false, _) => {}
            (true, 1) => {
                self.revoked[grant] = true;
                self.coverage.revocations += 1;
                // Send requests right after the acknowledgement, when other nodes are least likely to have
                // applied the revocation.
                for _ in 0..4 {
                    self.start_attempt(grant);
                }
            }
            (true, left) => {
                self.commands.pop_front();
                if left == 2 {
                    self.admin_due = self.cluster.now.mono.after(GRANT_DURATION);
                }
                return;
            }
        }
        self.revoked.push(false);
        self.commands = commands(grant + 1);
    }

    fn start_attempt(&mut self, grant: usize) {
        let node = self.cluster.random_node();
        let view = self.cluster.store(node).view();
        let account = view.access().user(&user(grant));
        if let Some(account) = account.filter(|account| account.password_hash == PASSWORD_HASH) {
            self.logins.insert(grant, account.caller());
        }
        let caller = self.logins.get(&grant).cloned().unwrap_or_default();

        let call = if self.cluster.rng.random_bool(0.5) {
            let command = caller.attach(append(stream(grant), String::new(), self.cluster.rng.random()));
            Call::Write { request: None, command }
        } else {
            Call::Read(())
        };
        let passed_locally = view.authorize_read(&caller, &Source::Stream(stream(grant).into())).is_ok();
        let attempt =
            Attempt { grant, caller, started_after_revocation: self.revoked[grant], passed_locally };
        self.attempts.insert(self.cluster.call(node, call), attempt);
    }

    fn check(&mut self, attempt: &Attempt, reply: &Result<Reply, AccessError>) {
        let (is_allowed, stale) = if let Ok(Reply::View(view)) = reply {
            let source = Source::Stream(stream(attempt.grant).into());
            (view.authorize_read(&attempt.caller, &source).is_ok(), &mut self.coverage.stale_reads)
        } else {
            (reply.is_ok(), &mut self.coverage.stale_writes)
        };
        if attempt.started_after_revocation {
            assert!(!is_allowed, "{:?} still has grant {}", attempt.caller, attempt.grant);
            *stale += u64::from(attempt.passed_locally);
        }
        self.coverage.allowed += u64::from(is_allowed);
    }
}

#[test]
fn nothing_succeeds_after_an_acknowledged_revocation() {
    let mut coverage = Coverage::default();
    let seeds = super::seeds(32);
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut run = Run {
            cluster: Cluster::new(seed),
            coverage: &mut coverage,
            revoked: vec![false],
            commands: commands(0),
            admin_call: None,
            admin_due: Mono::default(),
            logins: BTreeMap::new(),
            attempts: BTreeMap::new(),
        };
        for _ in 0..TICKS {
            run.tick();
        }
        run.coverage.terms += run.cluster.highest_term();
    }
    println!("{coverage:?}");
    let Coverage { allowed, revocations, stale_writes, stale_reads, terms } = coverage;
    let per_seed = [(allowed, 37), (revocations, 6), (stale_writes, 1), (stale_reads, 1), (terms, 1)];
    let is_enough = per_seed.iter().all(|(count, minimum)| *count > minimum * seeds);
    assert!(is_enough, "the runs prove too little: {coverage:?}");
}
