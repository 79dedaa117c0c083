//! Gives the event store read access to the event files on a simulated disk.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use bytes::Bytes;
use events::{Damaged, Files};
use history::Outcome;
use litemap::LiteMap;
use wal::attachment::{Sums, file_name};
use workload::store::InvalidResponse;

use crate::cluster::disk::SimDisk;

/// The event files of a node.
pub(super) struct OnDisk {
    disk: Option<SimDisk>,
    /// The checksums of the files that were read.
    sums: RefCell<LiteMap<u64, Rc<Sums>>>,
    /// The numbers of the files for which a read failed, because of missing data or a wrong checksum.
    unreadable: RefCell<Vec<u64>>,
    /// The index files. The store tolerates losing them at any time, so they are only kept in memory.
    index: RefCell<BTreeMap<String, Bytes>>,
}

impl OnDisk {
    /// Creates a reader for the event files on `disk`. Without a disk, every read fails.
    pub(super) fn new(disk: Option<&SimDisk>) -> OnDisk {
        let (sums, unreadable, index) = Default::default();
        OnDisk { disk: disk.cloned(), sums, unreadable, index }
    }

    fn read_bytes(&self, number: u64, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        let found = self.disk.as_ref().and_then(|disk| disk.peek(&file_name(number), offset, length));
        found.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn sums(&self, number: u64) -> io::Result<Rc<Sums>> {
        if let Some(sums) = self.sums.borrow().get(&number) {
            return Ok(Rc::clone(sums));
        }
        let length = self
            .disk
            .as_ref()
            .and_then(|disk| disk.length(&file_name(number)))
            .ok_or(io::ErrorKind::NotFound)?;
        let sums = Rc::new(Sums::read(length, |offset, length| self.read_bytes(number, offset, length))?);
        self.sums.borrow_mut().insert(number, Rc::clone(&sums));
        Ok(sums)
    }
}

impl Files for OnDisk {
    fn read(&self, number: u64, offset: u64, length: usize) -> Result<Bytes, Damaged> {
        let read = |offset, length| self.read_bytes(number, offset, length);
        let part = self.sums(number).and_then(|sums| sums.part(offset, length, read));
        part.map_err(|why| {
            self.unreadable.borrow_mut().push(number);
            Damaged::new(number, why.to_string())
        })
    }

    fn load_index(&self, name: &str) -> Option<Bytes> {
        self.index.borrow().get(name).cloned()
    }

    fn save_index(&self, name: &str, content: &[u8]) {
        self.index.borrow_mut().insert(name.to_owned(), Bytes::copy_from_slice(content));
    }
}

/// Why a read failed.
pub(super) enum ReadError {
    Damaged(Damaged),
    InvalidResponse(InvalidResponse),
}

impl From<Damaged> for ReadError {
    fn from(why: Damaged) -> ReadError {
        ReadError::Damaged(why)
    }
}

impl From<InvalidResponse> for ReadError {
    fn from(why: InvalidResponse) -> ReadError {
        ReadError::InvalidResponse(why)
    }
}

impl ReadError {
    /// Converts the error into the op's outcome. The op fails if an injected fault corrupted the file. Any
    /// other read error is a bug, and is returned as [`InvalidResponse`].
    pub(super) fn outcome<Ret>(self, files: &OnDisk) -> Result<Outcome<Ret>, InvalidResponse> {
        let is_lost = |number| {
            files.unreadable.borrow().contains(&number)
                && files.disk.as_ref().is_some_and(|disk| disk.has_flipped_bit(&file_name(number)))
        };
        match self {
            ReadError::Damaged(why) if is_lost(why.number) => Ok(Outcome::Fail(why.to_string())),
            ReadError::Damaged(why) => {
                Err(InvalidResponse(format!("{why}, although no fault damaged the file")))
            }
            ReadError::InvalidResponse(why) => Err(why),
        }
    }
}
