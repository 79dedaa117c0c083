//! Copy-on-write collections: a clone takes constant time, and later changes to the original do not affect
//! it.
//!
//! A snapshot must capture the state at one log index while later entries keep changing it. Copying a large
//! state would block the state machine for too long. These collections therefore store their items in chunks
//! that are shared between clones. A write only copies the chunk that it changes, and only if that chunk is
//! still shared. The first write after a clone also copies the table of chunk pointers.

mod list;
mod map;

pub use list::List;
pub use map::{Chunk, Map};
