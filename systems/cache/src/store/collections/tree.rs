//! A sequence of byte strings with logarithmic access, insertion and removal by position.
//!
//! It is a B-tree whose leaves are [blocks](super::block), and whose nodes count the items below them. The
//! tree doesn't order its items. If the caller keeps them sorted, [`Items::partition_point`] finds the rank
//! of a value.
//!
//! One allocation holds up to 128 items, so copying or freeing a million items takes milliseconds. Unlike a
//! hash table, the tree never pauses to grow.

use std::mem;
use std::ops::Range;
use std::sync::Arc;

use super::block::{self, Block, MAX_BYTES, MAX_ITEMS, Parts};
use crate::store::copy_on_write::CowVec;

/// The maximum number of children of a branch.
const MAX_CHILDREN: usize = 32;

/// A sequence of byte strings.
#[derive(Clone)]
pub(super) struct Tree {
    root: Node,
    /// The total size of all blocks.
    bytes: usize,
}

#[derive(Clone)]
pub(super) struct Node {
    /// The number of items in this subtree. Only the root can be empty.
    len: usize,
    content: Content,
}

#[derive(Clone)]
enum Content {
    Leaf(CowVec<u8>),
    Branch(Vec<Node>),
}

/// A read-only view of a tree, or of a block that is stored elsewhere.
#[derive(Clone, Copy)]
pub(super) enum Items<'a> {
    Leaf(Block<'a>),
    Branch { len: usize, children: &'a [Node] },
}

/// A block of `len` items that a snapshot shares with a tree.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct SharedBlock {
    pub(super) bytes: Arc<Vec<u8>>,
    pub(super) len: usize,
}

impl Tree {
    /// Creates a tree from a block of `len` items.
    pub(super) fn from_block(block: Vec<u8>, len: usize) -> Tree {
        Tree { bytes: block.len(), root: Node { len, content: Content::Leaf(block.into()) } }
    }

    /// True if the tree is a single block of at most `MAX_BYTES`.
    pub(super) fn is_small(&self) -> bool {
        matches!(self.root.content, Content::Leaf(_)) && self.bytes <= MAX_BYTES
    }

    /// Returns the only block of a [small](Tree::is_small) tree.
    pub(super) fn into_block(self) -> Vec<u8> {
        let Content::Leaf(mut block) = self.root.content else {
            unreachable!("a small tree has no branches")
        };
        mem::take(&mut *block)
    }

    /// Returns the blocks in order, for a snapshot.
    pub(super) fn share(&mut self) -> Vec<SharedBlock> {
        let mut blocks = Vec::new();
        self.root.share(&mut blocks);
        blocks
    }

    pub(super) fn items(&self) -> Items<'_> {
        self.root.items()
    }

    /// Estimates the memory in bytes, including the nodes and unused capacity.
    pub(super) fn memory(&self) -> usize {
        self.bytes + self.bytes / 8 + self.root.len
    }

    pub(super) fn insert(&mut self, index: usize, item: Parts<'_>) {
        let is_at_end = index == 0 || index == self.root.len;
        if let Some(right) = self.root.insert(index, item, is_at_end, &mut self.bytes) {
            let len = self.root.len + right.len;
            let left = mem::replace(&mut self.root, Tree::default().root);
            self.root = Node { len, content: Content::Branch(vec![left, right]) };
        }
    }

    pub(super) fn remove(&mut self, range: Range<usize>) {
        if range.is_empty() {
            return;
        }
        self.bytes -= self.root.remove(range);
        while let Content::Branch(children) = &mut self.root.content
            && children.len() <= 1
        {
            self.root = children.pop().unwrap_or(Tree::default().root);
        }
    }
}

impl Default for Tree {
    fn default() -> Tree {
        Tree::from_block(Vec::new(), 0)
    }
}

impl Node {
    fn items(&self) -> Items<'_> {
        match &self.content {
            Content::Leaf(bytes) => Items::Leaf(Block::new(bytes, self.len)),
            Content::Branch(children) => Items::Branch { len: self.len, children },
        }
    }

    fn share(&mut self, blocks: &mut Vec<SharedBlock>) {
        match &mut self.content {
            Content::Leaf(bytes) => blocks.push(SharedBlock { bytes: bytes.share(), len: self.len }),
            Content::Branch(children) => children.iter_mut().for_each(|child| child.share(blocks)),
        }
    }

    fn first(&self) -> &[u8] {
        let mut node = self;
        loop {
            match node.items() {
                Items::Leaf(mut block) => return block.pop_front().unwrap_or_default(),
                Items::Branch { children, .. } => node = &children[0],
            }
        }
    }

    /// Returns the total size of the blocks in this subtree.
    fn bytes(&self) -> usize {
        match &self.content {
            Content::Leaf(bytes) => bytes.len(),
            Content::Branch(children) => children.iter().map(Node::bytes).sum(),
        }
    }

    /// Inserts an item, and adds its size to `total`. Returns the new right sibling if this node had to be
    /// split.
    fn insert(&mut self, index: usize, item: Parts<'_>, is_at_end: bool, total: &mut usize) -> Option<Node> {
        let old_len = self.len;
        self.len += 1;
        let right = match &mut self.content {
            Content::Leaf(bytes) => {
                *total += block::insert(bytes, old_len, index, item);
                if old_len == 0 || self.len <= MAX_ITEMS && bytes.len() <= MAX_BYTES {
                    return None;
                }
                // For an insertion at either end of the tree, split off only the new item. Lists grow at
                // their ends, so splitting in the middle would leave every block half empty.
                let at = if is_at_end { index.max(1) } else { self.len / 2 };
                Node {
                    len: self.len - at,
                    content: Content::Leaf(block::split_off(bytes, self.len, at).into()),
                }
            }
            Content::Branch(children) => {
                let (child, index) = find_child(children, old_len, index);
                let sibling = children[child].insert(index, item, is_at_end, total)?;
                children.insert(child + 1, sibling);
                if children.len() <= MAX_CHILDREN {
                    return None;
                }
                let right = children.split_off(children.len() / 2);
                children.shrink_to_fit();
                Node { len: right.iter().map(|child| child.len).sum(), content: Content::Branch(right) }
            }
        };
        self.len -= right.len;
        Some(right)
    }

    /// Removes the items in `range`, which must not be empty. Returns the number of bytes removed.
    fn remove(&mut self, range: Range<usize>) -> usize {
        let old_len = self.len;
        self.len -= range.len();
        let children = match &mut self.content {
            Content::Leaf(bytes) => return block::remove(bytes, old_len, range),
            Content::Branch(children) => children,
        };
        let (first, mut start) = find_child(children, old_len, range.start);
        let mut child = first;
        let mut remaining = range.len();
        let mut removed = 0;
        while remaining > 0 {
            let count = remaining.min(children[child].len - start);
            if count == children[child].len {
                removed += children.remove(child).bytes();
            } else {
                removed += children[child].remove(start..start + count);
                child += 1;
            }
            remaining -= count;
            start = 0;
        }

        // Merge small neighbors, so that scattered removals don't leave many nearly empty blocks.
        merge_with_next(children, first);
        if first > 0 {
            merge_with_next(children, first - 1);
        }
        removed
    }
}

/// Merges a child with its right neighbor if together they fill at most half a node.
fn merge_with_next(children: &mut Vec<Node>, index: usize) {
    let Some([left, right]) = children.get_mut(index..index + 2) else { return };
    match (&mut left.content, &mut right.content) {
        (Content::Leaf(own), Content::Leaf(other))
            if left.len + right.len <= MAX_ITEMS / 2 && own.len() + other.len() <= MAX_BYTES / 2 =>
        {
            *own = block::join(Block::new(own, left.len), Block::new(other, right.len)).into();
        }
        (Content::Branch(own), Content::Branch(other)) if own.len() + other.len() <= MAX_CHILDREN / 2 => {
            own.append(other);
        }
        _ => return,
    }
    left.len += right.len;
    children.remove(index + 1);
}

/// Returns the child that contains a position, and the position within that child. The position `len` is at
/// the end of the last child.
fn find_child(children: &[Node], len: usize, mut index: usize) -> (usize, usize) {
    let last = children.len() - 1;
    if let Some(in_last) = index.checked_sub(len - children[last].len) {
        return (last, in_last);
    }
    let mut child = 0;
    while index >= children[child].len {
        index -= children[child].len;
        child += 1;
    }
    (child, index)
}

impl<'a> Items<'a> {
    pub(super) fn len(self) -> usize {
        match self {
            Items::Leaf(block) => block.len(),
            Items::Branch { len, .. } => len,
        }
    }

    /// Returns the block that contains a position, and the position within that block.
    fn find_block(mut self, mut index: usize) -> (Block<'a>, usize) {
        loop {
            match self {
                Items::Leaf(block) => return (block, index),
                Items::Branch { len, children } => {
                    let child;
                    (child, index) = find_child(children, len, index);
                    self = children[child].items();
                }
            }
        }
    }

    /// Iterates over the items at these positions, which must exist.
    pub(super) fn range(self, range: Range<usize>) -> Iter<'a> {
        Iter { items: self, range, front: Block::default(), back: Block::default() }
    }

    /// Counts the items that satisfy `is_before` by binary search, so those items must come first in the
    /// tree. Returns the count and the last such item.
    pub(super) fn partition_point(mut self, is_before: impl Fn(&[u8]) -> bool) -> (usize, Option<&'a [u8]>) {
        let mut skipped = 0;
        loop {
            match self {
                Items::Leaf(block) => {
                    let (count, last) = block.partition_point(&is_before);
                    return (skipped + count, last);
                }
                Items::Branch { children, .. } => {
                    let child = children[1..].partition_point(|child| is_before(child.first()));
                    skipped += children[..child].iter().map(|child| child.len).sum::<usize>();
                    self = children[child].items();
                }
            }
        }
    }
}

/// An iterator over a range of items. It descends the tree once per block.
#[derive(Clone)]
pub(super) struct Iter<'a> {
    items: Items<'a>,
    range: Range<usize>,
    /// The unread parts of the blocks at both ends of the range.
    front: Block<'a>,
    back: Block<'a>,
}

impl<'a> Iterator for Iter<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let index = self.range.next()?;
        if self.front.len() == 0 {
            let (block, index) = self.items.find_block(index);
            self.front = block.split_at(index).1;
        }
        self.front.pop_front()
    }
}

impl DoubleEndedIterator for Iter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let index = self.range.next_back()?;
        if self.back.len() == 0 {
            let (block, index) = self.items.find_block(index);
            self.back = block.split_at(index + 1).0;
        }
        self.back.pop_back()
    }
}
