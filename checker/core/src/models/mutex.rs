//! The model of a mutex: there must be a release between any two successful acquires.
//!
//! Any process may release the mutex, not only its holder. For the format of the ops, see [`MutexOp`].

pub use history::{MutexDone, MutexOp};

use crate::interface::{Interval, Model};
use crate::linearizable::Linearizable;

/// The model of a mutex. It starts free.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Mutex;

impl Model for Mutex {
    type Op = MutexOp;
    /// True if the mutex is held.
    type State = bool;

    fn init(&self) -> bool {
        false
    }

    fn advance(&self, held: &mut bool, op: &MutexOp, _: Option<&MutexDone>, _: Interval) -> Option<bool> {
        let before = std::mem::replace(held, *op == MutexOp::Acquire);
        Some(before != *held)
    }

    fn show(&self, held: &bool) -> String {
        if *held { "held" } else { "free" }.to_owned()
    }
}

/// Creates a linearizability checker for mutexes.
pub fn mutex() -> Linearizable<Mutex> {
    Linearizable::new("mutex", Mutex)
}
