//! A checksummed file with a fixed number of integers. One process writes it, and other processes can read it
//! concurrently.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;
use std::{io, thread};

/// The maximum number of attempts to read a torn record. A write is a single system call, so a second attempt
/// nearly always succeeds.
const ATTEMPTS: u32 = 100;

/// The amount by which the pause grows after each torn read. Pausing lets a writer that was preempted
/// mid-write finish. All pauses add up to about half a second.
const BACKOFF: Duration = Duration::from_micros(100);

/// A file with a record of `N` numbers.
#[derive(Debug)]
pub(crate) struct Record<const N: usize> {
    file: File,
}

impl<const N: usize> Record<N> {
    /// Opens a record, and creates an empty file if there is none.
    pub(crate) fn open(path: &Path) -> io::Result<Record<N>> {
        let file = File::options().create(true).truncate(false).read(true).write(true).open(path)?;
        Ok(Record { file })
    }

    /// Reads the numbers, or returns `None` if nothing has been written yet.
    pub(crate) fn read(&self) -> io::Result<Option<[u64; N]>> {
        let mut bytes = vec![0; 8 * N + 4];
        for attempt in 0..ATTEMPTS {
            thread::sleep(attempt * BACKOFF);
            if self.file.read_at(&mut bytes, 0)? < bytes.len() {
                return Ok(None);
            }
            let (numbers, sum) = bytes.split_at(8 * N);
            if sum == crc32c::crc32c(numbers).to_le_bytes() {
                let (numbers, _) = numbers.as_chunks();
                return Ok(Some(std::array::from_fn(|at| u64::from_le_bytes(numbers[at]))));
            }
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, "a record is damaged"))
    }

    /// Replaces the numbers.
    pub(crate) fn write(&self, numbers: [u64; N]) -> io::Result<()> {
        let mut bytes: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        self.file.write_all_at(&bytes, 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_is_read_whole_while_it_is_written() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("record");
        let (writer, reader) = (Record::<8>::open(&path).unwrap(), Record::<8>::open(&path).unwrap());
        assert_eq!(reader.read().unwrap(), None);
        thread::scope(|scope| {
            let writing = scope.spawn(|| (0..10_000).for_each(|number| writer.write([number; 8]).unwrap()));
            let mut last = 0;
            while !writing.is_finished() {
                let Some(numbers) = reader.read().unwrap() else { continue };
                assert!(numbers == [numbers[0]; 8] && numbers[0] >= last, "{numbers:?} after {last}");
                last = numbers[0];
            }
        });
        assert_eq!(reader.read().unwrap(), Some([9_999; 8]));
    }

    #[test]
    fn damaged_record_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("record");
        let record = Record::open(&path).unwrap();
        record.write([1, 2]).unwrap();
        std::fs::write(&path, [7; 20]).unwrap();
        assert!(record.read().is_err());
    }
}
