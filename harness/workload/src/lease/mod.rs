//! Leases: locks whose holders renew their leases, move their keys to other leases, or leave without a
//! release.
//!
//! The ops are the same as for a [lock](checker::lock), but a holder may acquire its lock again to extend its
//! hold. The op's value encodes how the hold is extended ([`Claim`]). The `check` module verifies that no
//! lease expires early, and that every lease eventually expires.

mod check;
mod generator;
mod store;

use std::time::Duration;

use checker::Checker;
use checker::lock::{Op, Ret};
use history::Outcome;

use crate::Locks;
use crate::generator::{Generator, Workload};
use crate::registry::{Choice, Definition, Flag};

/// How long a lease lasts, in seconds and in nanoseconds.
const TTL_SECONDS: u64 = 3;
const TTL: u64 = TTL_SECONDS * 1_000_000_000;

/// The number of TTLs that a healed store may take to expire a lease. Each election can restart the lease's
/// timer.
const EXPIRY_FACTOR: u32 = 5;
const MAX_EXPIRY_TIME: u64 = EXPIRY_FACTOR as u64 * TTL;

#[expect(clippy::cast_possible_truncation, reason = "a few seconds")]
const LEASE_TIME: Flag =
    Flag::seconds("lease-time", "How long each lease in the history lasts", TTL_SECONDS as u32, 86_400)
        .above_zero()
        .only_for_histories();

/// The `lock` workload that acquires and releases are delegated to.
const LOCKS: Locks = Locks { locks: 3, expiry_ms: TTL_SECONDS * 1000, clients_pause: false, fencing: false };

pub(crate) fn definition() -> Definition<Leases> {
    let description = "like lock, but holders also renew their leases, move their keys to new leases, or leave; checks \
         that no lease expires early, and that every lease expires";
    let checker = |choice: &Choice| {
        let is_given = !choice.flags().is_empty();
        is_given.then(|| Box::new(check::LeasesEndOnTime(choice.duration(LEASE_TIME))) as _)
    };
    // `with_any_ops` keeps this workload from being detected by its op names, which are the same as those of
    // `lock`.
    Definition::new("lease", description, |_| Leases)
        .with_flags(&[LEASE_TIME])
        .with_other_checker(checker)
        .with_any_ops()
        .for_stores()
}

/// A workload of locks with leases that are renewed, replaced and abandoned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Leases;

impl Workload for Leases {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        Box::new(generator::Clients::new(seed))
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![Box::new(check::LeasesEndOnTime(Duration::from_secs(TTL_SECONDS)))]
    }

    fn taken(&self, op: &Op, outcome: Outcome<Ret>, took: Duration) -> Result<Outcome<Ret>, String> {
        LOCKS.taken(op, outcome, took)
    }
}

/// The purpose of an `acquire`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Purpose {
    /// Take the lock if it is free.
    Take,
    /// Take the lock after all faults are healed, when every earlier lease must expire.
    TakeAtEnd,
    /// Renew the holder's lease.
    Renew,
    /// Attach the lock's key to a new lease. The value is the number of earlier moves since the lock was
    /// taken.
    Move(u64),
}

/// The decoded value of an `acquire`.
///
/// The last nine decimal digits identify the *hold*, which is one client's ownership of a lock from taking it
/// to releasing it. The leading digits encode the purpose. If the op grants a lease, the whole number is both
/// the lease ID and the key's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Claim {
    hold: u64,
    purpose: Purpose,
}

impl Claim {
    const HOLDS: u64 = 1_000_000_000;

    fn from_number(number: u64) -> Claim {
        let purpose = match number / Claim::HOLDS {
            0 => Purpose::Take,
            1 => Purpose::TakeAtEnd,
            2 => Purpose::Renew,
            code => Purpose::Move(code - 3),
        };
        Claim { hold: number % Claim::HOLDS, purpose }
    }

    fn number(self) -> u64 {
        let code = match self.purpose {
            Purpose::Take => 0,
            Purpose::TakeAtEnd => 1,
            Purpose::Renew => 2,
            Purpose::Move(earlier) => 3 + earlier,
        };
        code * Claim::HOLDS + self.hold
    }
}
