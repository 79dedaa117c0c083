//! Takes a snapshot of one collection, and converts it into edits that rebuild the collection. This is part
//! of a store's [snapshot](crate::store::snapshot).

use std::collections::VecDeque;
use std::sync::Arc;

use super::block::Block;
use super::tree::{Items, SharedBlock};
use super::{Collection, Type, View};
use crate::mutation::Edit;

/// The maximum number of blocks in one edit of a set or a sorted set. Inserting a member takes far longer
/// than sending it, so a limit in bytes isn't enough.
const MAX_SET_BLOCKS: usize = 8;

/// The members of a collection that have yet to be copied.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(in crate::store) struct CollectionSnapshot {
    kind: Type,
    /// True if the blocks belong to the index, which is where a large set keeps its members.
    is_index: bool,
    blocks: VecDeque<SharedBlock>,
    /// The number of members that `next_edit` has returned so far.
    position: usize,
}

impl CollectionSnapshot {
    pub(super) fn from_large(collection: &mut Collection) -> CollectionSnapshot {
        let kind = collection.kind;
        let (tree, is_index) = match &mut collection.index {
            Some(index) if kind == Type::Set => (index, true),
            _ => (&mut collection.items, false),
        };
        CollectionSnapshot { kind, is_index, blocks: tree.share().into(), position: 0 }
    }

    pub(super) fn from_small(kind: Type, block: &[u8], len: usize) -> CollectionSnapshot {
        let block = SharedBlock { bytes: Arc::new(block.to_vec()), len };
        CollectionSnapshot { kind, is_index: false, blocks: [block].into(), position: 0 }
    }

    /// Returns an edit that adds the next members, up to about `max_size` bytes.
    pub(in crate::store) fn next_edit(&mut self, max_size: usize) -> Option<Edit> {
        let mut blocks = vec![self.blocks.pop_front()?];
        let mut size = blocks[0].bytes.len();
        while size < max_size
            && (self.kind.is_sequence() || blocks.len() < MAX_SET_BLOCKS)
            && let Some(block) = self.blocks.pop_front()
        {
            size += block.bytes.len();
            blocks.push(block);
        }
        let members = blocks.iter().flat_map(|block| {
            let items = Items::Leaf(Block::new(&block.bytes, block.len));
            View { kind: self.kind, items, index: self.is_index.then_some(items) }.scored(0..block.len)
        });
        let edit = self.kind.insertion(self.position, members);
        self.position += blocks.iter().map(|block| block.len).sum::<usize>();
        Some(edit)
    }
}
