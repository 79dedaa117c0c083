//! A vector that a store can share with a [snapshot](super::snapshot).
//!
//! `Arc::make_mut` also provides copy-on-write, but it costs an atomic operation for each write and an extra
//! pointer for each read. Snapshots are rare, so this vector only pays that price after one has been taken.

use std::mem;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// A vector that is copied if it changes while a snapshot still needs it.
#[derive(Debug)]
pub(super) enum CowVec<T> {
    Owned(Vec<T>),
    Shared(Arc<Vec<T>>),
}

impl<T: Clone> CowVec<T> {
    /// Returns the current contents, which later writes don't affect.
    pub(super) fn share(&mut self) -> Arc<Vec<T>> {
        let shared = match self {
            CowVec::Owned(items) => Arc::new(mem::take(items)),
            CowVec::Shared(shared) => Arc::clone(shared),
        };
        *self = CowVec::Shared(Arc::clone(&shared));
        shared
    }

    /// True if a write would have to copy the vector.
    pub(super) fn is_shared(&self) -> bool {
        matches!(self, CowVec::Shared(shared) if Arc::strong_count(shared) > 1)
    }

    #[cold]
    fn unshare(&mut self) {
        let CowVec::Shared(shared) = self else { return };
        let items = if let Some(items) = Arc::get_mut(shared) {
            mem::take(items)
        } else {
            // Keep the capacity, because the store has counted it as used memory.
            let mut items = Vec::with_capacity(shared.capacity());
            items.extend_from_slice(shared);
            items
        };
        *self = CowVec::Owned(items);
    }
}

impl<T> From<Vec<T>> for CowVec<T> {
    fn from(items: Vec<T>) -> CowVec<T> {
        CowVec::Owned(items)
    }
}

/// A clone shares nothing, so that cloning a store doesn't change how the original behaves.
impl<T: Clone> Clone for CowVec<T> {
    fn clone(&self) -> CowVec<T> {
        CowVec::Owned(self.to_vec())
    }
}

impl<T> Deref for CowVec<T> {
    type Target = Vec<T>;

    #[inline]
    fn deref(&self) -> &Vec<T> {
        match self {
            CowVec::Owned(items) => items,
            CowVec::Shared(items) => items,
        }
    }
}

impl<T: Clone> DerefMut for CowVec<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Vec<T> {
        if let CowVec::Shared(_) = self {
            self.unshare();
        }
        let CowVec::Owned(items) = self else { unreachable!("the vector was just unshared") };
        items
    }
}
