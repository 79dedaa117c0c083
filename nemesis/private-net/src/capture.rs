//! Records frames in pcapng format as they are delivered or dropped.
//!
//! In pcapng, a timestamped comment must be attached to a frame, so a comment about the run gets a synthetic
//! frame that no host sees.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::addresses::Names;

/// The file size beyond which only comments are recorded.
const LIMIT: usize = 512 << 20;

const SECTION: u32 = 0x0A0D_0D0A;
const INTERFACE: u32 = 1;
const NAMES: u32 = 4;
const PACKET: u32 = 6;

/// An Ethernet header with the type for local experiments.
const COMMENT_FRAME: [u8; 14] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x88, 0xb5];

/// A capture file. Writing stops after the first error.
pub(crate) struct Capture {
    file: io::Result<BufWriter<File>>,
    bytes: usize,
}

impl Capture {
    pub(crate) fn new(file: File, names: &Names) -> Capture {
        let mut capture = Capture { file: Ok(BufWriter::with_capacity(256 << 10, file)), bytes: 0 };
        // The byte-order magic, version 1.0, and an unknown section length.
        capture.block(SECTION, &[0x1A2B_3C4D, 1, u32::MAX, u32::MAX], &[], []);
        // Declare one interface, with link type Ethernet (1) and no limit on the captured length (0).
        capture.block(INTERFACE, &[1, 0], &[], []);
        let names: Vec<Vec<u8>> =
            names.iter().map(|(address, name)| [&address.octets(), name.as_bytes(), &[0]].concat()).collect();
        capture.block(NAMES, &[], &[], names.iter().map(Vec::as_slice));
        capture
    }

    pub(crate) fn frame(&mut self, frame: &[u8], comment: Option<&str>) {
        if self.bytes < LIMIT {
            self.packet(frame, comment);
        }
    }

    pub(crate) fn comment(&mut self, comment: &str) {
        self.packet(&[&COMMENT_FRAME, comment.as_bytes()].concat(), Some(comment));
        self.write(BufWriter::flush);
    }

    /// Flushes the file. Fails if the capture is incomplete.
    pub(crate) fn finish(self) -> io::Result<()> {
        self.file?.flush()?;
        if self.bytes >= LIMIT {
            return Err(io::Error::other(format!("it is truncated after {} MiB", LIMIT >> 20)));
        }
        Ok(())
    }

    #[expect(
        clippy::cast_possible_truncation,
        reason = "the time is written in halves, and frames are short"
    )]
    fn packet(&mut self, frame: &[u8], comment: Option<&str>) {
        let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        let interface = 0;
        let length = frame.len() as u32;
        self.block(
            PACKET,
            &[interface, (time >> 32) as u32, time as u32, length, length],
            frame,
            comment.map(str::as_bytes),
        );
    }

    /// Writes a block. All `records` get code 1, which means a comment or an IPv4 name, depending on the
    /// block.
    fn block<'a>(
        &mut self,
        kind: u32,
        fields: &[u32],
        data: &[u8],
        records: impl IntoIterator<Item = &'a [u8]>,
    ) {
        let mut block: Vec<u8> =
            [kind, 0].iter().chain(fields).flat_map(|field| field.to_le_bytes()).collect();
        let mut append = |bytes: &[u8]| {
            block.extend(bytes);
            block.resize(block.len().next_multiple_of(4), 0);
        };
        append(data);
        for record in records {
            let length = u16::try_from(record.len()).unwrap_or(u16::MAX);
            append([1, length].map(u16::to_le_bytes).as_flattened());
            append(&record[..length.into()]);
        }
        append(&[0; 4]); // the end of the records
        let length = u32::try_from(block.len() + 4).expect("blocks are short").to_le_bytes();
        block[4..8].copy_from_slice(&length);
        block.extend(length);
        self.bytes += block.len();
        // Use a single write, so that the file ends with a complete block if the process is killed.
        self.write(|file| file.write_all(&block));
    }

    fn write(&mut self, write: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>) {
        if let Ok(Err(error)) = self.file.as_mut().map(write) {
            self.file = Err(error);
        }
    }
}
