//! Converts the built-in linearizability checkers to trait objects, to save compile time.
//!
//! [`Linearizable`] is generic, so every crate that calls it for a data type would compile the whole search
//! again, and in the `dev` profile without optimization. Behind a `Box<dyn Checker>` it is compiled in this
//! crate only.

use crate::interface::{Checker, Model, RetOf};
use crate::linearizable::Linearizable;
use crate::models::{bank::Bank, counter::Counter, log::Log, mutex::Mutex, register::Register, set::Set};

macro_rules! compile {
    ($($model:ty)*) => {$(
        impl From<Linearizable<$model>> for Box<dyn Checker<<$model as Model>::Op, RetOf<$model>>> {
            fn from(checker: Linearizable<$model>) -> Self {
                Box::new(checker)
            }
        }
    )*};
}

compile!(Bank Counter Log Mutex Register Set);
