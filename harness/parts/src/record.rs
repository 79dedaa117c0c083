//! The file of a part: `part.json`.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::ops::Range;
use std::path::Path;

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use crate::part::{Part, length};
use crate::results::Results;

pub(crate) const FILE: &str = "part.json";
const FORMAT: u32 = 1;

/// What all parts of a search have in common.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Search {
    /// The subcommand, and all flags that decide what the run of a seed is.
    pub command: String,
    /// A checksum of the files that decide it, too.
    pub files: u32,
    /// The seeds of all parts.
    pub seeds: Range<u64>,
    /// From this many runs on, each requested kind of fault must have had an effect.
    pub enough_runs: u64,
}

/// The content of the file.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    format: u32,
    pub(crate) version: String,
    pub(crate) search: Search,
    pub(crate) part: Part,
    /// How long the part has worked.
    pub(crate) millis: u64,
    /// Those of the part's first seeds.
    pub(crate) results: Results,
}

impl Record {
    pub(crate) fn new(search: Search, part: Part) -> Record {
        Record { format: FORMAT, version: version(), search, part, millis: 0, results: Results::default() }
    }

    pub(crate) fn read(folder: &Path) -> io::Result<Record> {
        #[derive(Deserialize)]
        struct Header {
            format: u32,
            version: String,
        }
        let json = fs::read(folder.join(FILE))?;
        let Header { format, version } = serde_json::from_slice(&json)?;
        if format != FORMAT {
            return Err(io::Error::other(format!(
                "it was written by version {version} in a different format"
            )));
        }
        let record: Record = serde_json::from_slice(&json)?;
        if record.results.runs > length(&record.seeds()) {
            return Err(io::Error::other("it counts more runs than the part has seeds"));
        }
        Ok(record)
    }

    /// Replaces the file. After a kill or a power failure, it has the old content or the new one.
    pub(crate) fn write(&self, folder: &Path) -> io::Result<()> {
        let next = folder.join(FILE).with_added_extension("new");
        let mut file = File::create(&next)?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.sync_data()?;
        fs::rename(next, folder.join(FILE))
    }

    pub(crate) fn seeds(&self) -> Range<u64> {
        self.part.seeds(&self.search.seeds)
    }

    pub(crate) fn unfinished(&self) -> Range<u64> {
        let seeds = self.seeds();
        seeds.start + self.results.runs..seeds.end
    }

    /// Why its results cannot be added to those of the other one, such as `another version (2, not 1)`.
    pub(crate) fn mismatch(&self, other: &Record) -> Option<String> {
        let flags = |record: &Record| {
            let Search { command, seeds, .. } = &record.search;
            let all = format!("{command} --seeds {seeds:?} --part N/{}", record.part.count);
            all.replace(" --", "\n--").lines().map(str::to_owned).collect::<Vec<_>>()
        };
        let (own, others) = (flags(self), flags(other));
        let only = |these: &[String], those: &[String], word: &str| {
            let flags = these.iter().filter(|flag| !those.contains(flag)).join(" ");
            (!flags.is_empty()).then(|| format!("{word} `{flags}`"))
        };
        if self.version != other.version {
            Some(format!("another version ({}, not {})", self.version, other.version))
        } else if own != others {
            let both = [only(&own, &others, "with"), only(&others, &own, "without")];
            Some(format!("another search ({})", both.iter().flatten().join(", ")))
        } else {
            (self.search != other.search)
                .then(|| "another search (its schedule, system file or program differs)".to_owned())
        }
    }
}

/// The version of this program, with the id that the linker gave it: any change of the code may change what a seed does.
pub(crate) fn version() -> String {
    const NOTE: &[u8] = b"\x03\0\0\0GNU\0";
    let mut start = [0; 4096];
    let read = File::open("/proc/self/exe").and_then(|mut program| program.read_exact(&mut start));
    let id =
        read.ok().and_then(|()| start.windows(NOTE.len() + 4).find_map(|bytes| bytes.strip_prefix(NOTE)));
    let id = id.map(|id| format!("+{:02x}", id.iter().format(""))).unwrap_or_default();
    format!("{}{id}", env!("CARGO_PKG_VERSION"))
}
