//! Linearizability checks for ordinary tests.
//!
//! Describe the expected behavior with a [`Model`]. To look for races in a concurrent type, pass it to a
//! [`Stress`] test.
//!
//! To control the threads or tasks yourself, record their calls with a [`Recorder`], and end the test
//! with [`assert_linearizable`]. The guide in `docs/guides/library.md` also covers async code and timeouts.
//!
//! ```
//! use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
//!
//! use checker::testkit::{Model, Recorder, assert_linearizable};
//!
//! #[derive(Clone, Debug, PartialEq, Eq, Hash)]
//! struct Swap(u64);
//!
//! let cell = &AtomicU64::new(0);
//! let recorder = &Recorder::new();
//! std::thread::scope(|scope| {
//!     for value in 1..=4 {
//!         scope.spawn(move || recorder.record(Swap(value), || cell.swap(value, SeqCst)));
//!     }
//! });
//!
//! let model = Model::new(0, |state, &Swap(value)| std::mem::replace(state, value));
//! assert_linearizable(&model, &recorder.history());
//! ```

mod assertion;
mod error;
mod explain;
mod method;
mod model;
mod recorder;
mod stress;

pub use assertion::assert_linearizable;
pub use error::{CheckError, Violation};
pub use model::Model;
pub use recorder::{PendingOp, Recorder};
pub use stress::Stress;

/// The operations that a [`Recorder`] has seen, in the order of their invocations.
pub type History<Op, Ret> = history::History<Op, Ret>;
