//! For any input, a reader returns a history or an error with its position.
//!
//! The corpora of the fuzz targets are replayed, then mutated thousands of times by a seeded generator: bytes
//! flipped, repeated or dropped, lines swapped, and pieces of other files or of the grammar inserted. This
//! does not replace a coverage-guided fuzzer, but it runs everywhere, in each test run.
#![expect(clippy::unwrap_used, reason = "the helpers are tests too")]

use std::fs;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use history::{Format, Plain, Reader};

#[path = "../../../../histories/fuzz/properties.rs"]
mod properties;

use properties::check;

const TARGETS: [(&str, Option<Format>); 5] = [
    ("jsonl", Some(Format::JsonLines)),
    ("edn", Some(Format::JepsenEdn)),
    ("jepsen_log", Some(Format::JepsenLog)),
    ("porcupine_kv", Some(Format::PorcupineKv)),
    ("opening", None),
];

fn corpus(target: &str) -> Vec<Vec<u8>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../histories/fuzz/corpus").join(target);
    let mut files: Vec<_> = fs::read_dir(directory).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    files.iter().map(|file| fs::read(file).unwrap()).collect()
}

/// A `SplitMix64` random number generator, used to choose mutations.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        let value = (mixed ^ (mixed >> 31)) % limit.max(1) as u64;
        usize::try_from(value).expect("it is less than a usize")
    }
}

/// JSON and EDN fragments that mutations insert.
const PIECES: [&str; 26] = [
    "{",
    "}",
    "[",
    "]",
    "(",
    ")",
    "\"",
    "\\",
    ";",
    "#",
    "#_",
    "#{",
    ":",
    ",",
    "\n",
    "\t",
    "nil",
    "null",
    "-1",
    "1e999",
    "18446744073709551616",
    ":key nil",
    ":value [1 2]",
    ":process :nemesis",
    "\u{a0}é",
    ":result false",
];

/// Picks a random file from `all` and applies one to four mutations.
fn mutated(random: &mut Random, all: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = all[random.below(all.len())].clone();
    for _ in 0..=random.below(4) {
        let at = random.below(bytes.len() + 1);
        let until = (at + 1 + random.below(12)).min(bytes.len());
        match random.below(7) {
            0 if at < bytes.len() => bytes[at] ^= 1 << random.below(8),
            1 => drop(bytes.drain(at.min(until)..until)),
            2 => bytes.truncate(at),
            3 => {
                let piece = PIECES[random.below(PIECES.len())].bytes();
                drop(bytes.splice(at..at, piece));
            }
            4 => {
                let other = &all[random.below(all.len())];
                let from = random.below(other.len() + 1);
                drop(bytes.splice(at..at, other[from..].iter().copied()));
            }
            5 => {
                let twice = bytes[at.min(until)..until].to_vec();
                drop(bytes.splice(at..at, twice));
            }
            _ => {
                let mut lines: Vec<&[u8]> = bytes.split_inclusive(|&byte| byte == b'\n').collect();
                let (one, two) = (random.below(lines.len()), random.below(lines.len()));
                if !lines.is_empty() {
                    lines.swap(one, two);
                }
                bytes = lines.concat();
            }
        }
    }
    bytes
}

#[test]
fn corpora_are_read_or_rejected_with_position() {
    for (target, format) in TARGETS {
        let files = corpus(target);
        assert!(files.len() >= 3, "{target}");
        for bytes in &files {
            check(format, bytes);
        }
    }
}

#[test]
fn positions_are_valid_with_other_line_endings_and_encodings() {
    for (target, format) in TARGETS {
        for bytes in corpus(target) {
            let text = String::from_utf8_lossy(&bytes);
            check(format, text.replace('\n', "\r").as_bytes());
            check(format, text.replace('\n', "\r\n").as_bytes());
            for unit in [u16::to_le_bytes, u16::to_be_bytes] {
                let marked: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(unit).collect();
                check(format, &marked);
                check(format, &marked[2..]);
            }
        }
    }
}

#[test]
fn corpora_contain_valid_and_invalid_files() {
    for (target, format) in TARGETS {
        let Some(format) = format else { continue };
        let read = corpus(target)
            .iter()
            .map(|bytes| Reader::<_, Plain>::with_format(format, bytes.as_slice()).read_all().is_ok())
            .collect::<Vec<_>>();
        assert!(read.contains(&true) && read.contains(&false), "{target}: {read:?}");
    }
}

#[test]
fn mutated_files_are_read_or_rejected_with_position() {
    // Reuse the property tests' seed, which is fixed in CI.
    let first: u64 = std::env::var("PROPTEST_RNG_SEED").map_or(0, |seed| seed.parse().unwrap());
    for (target, format) in TARGETS {
        let files = corpus(target);
        for seed in (0..2_000).map(|number| first.wrapping_add(number)) {
            let bytes = mutated(&mut Random(seed), &files);
            let outcome = std::panic::catch_unwind(|| check(format, &bytes));
            assert!(outcome.is_ok(), "{target}, seed {seed}: {}", String::from_utf8_lossy(&bytes));
        }
    }
}

/// Repeats the same bytes forever.
struct Endless(&'static [u8]);

impl Read for Endless {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let taken = self.0.len().min(into.len());
        into[..taken].copy_from_slice(&self.0[..taken]);
        Ok(taken)
    }
}

#[test]
fn endless_line_is_rejected_within_bounded_memory() {
    for (format, text) in [
        (Format::JsonLines, "{\"index\":0,"),
        (Format::JepsenLog, "INFO "),
        (Format::PorcupineKv, "{:process 0 "),
        (Format::JepsenEdn, "{:a \\} \"b\" "),
    ] {
        // Use large chunks to reach the size limit quickly.
        let text: &'static [u8] = text.repeat(1 << 14).leak().as_bytes();
        let mut from = BufReader::with_capacity(1 << 20, Endless(text));
        assert!(!from.fill_buf().unwrap().is_empty());
        let error = Reader::<_, Plain>::with_format(format, from).read_all().unwrap_err().to_string();
        let expected = format!("is not a line of {format}: it is longer than 64 MiB");
        assert!(error.starts_with("line 1") && error.ends_with(&expected), "{error}");
    }
}
