//! Tests the write-ahead log under power failures, I/O errors, full disks and bit flips.

mod attachments;
mod bugs;
mod common;
mod directory;
mod hardware;
mod lossy;
mod power;
mod random;
mod snapshots;
