//! Stores seeds that trigger specific failures in `tests/seeds.txt`, so that tests can replay them instead of
//! searching.
//!
//! A seed can stop triggering its failure when the simulator's random choices or a system's behavior change.
//! Set `UPDATE_GOLDENFILES` to make the tests find and store replacement seeds.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Mutex;
use std::{env, fs, thread};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/seeds.txt");
/// The number of seeds to try when searching for a replacement. The rarest failure needs about a tenth as
/// many.
const MAX_SEEDS: u64 = 5_000;

/// Serializes access to the seed file, because tests run in parallel and may all update it.
static FILE_LOCK: Mutex<()> = Mutex::new(());

/// Calls `shows` with the seed stored under the name `what`, and returns its result. If that is `None`,
/// panics, or searches for a new seed if `UPDATE_GOLDENFILES` is set.
#[track_caller]
pub(crate) fn replay<T>(what: &str, shows: impl Fn(u64) -> Option<T>) -> T {
    let stored = stored_seed(what);
    if let Some(shown) = stored.and_then(&shows) {
        return shown;
    }
    if env::var_os("UPDATE_GOLDENFILES").is_none() {
        let test = thread::current().name().unwrap_or_default().to_owned();
        let cause =
            stored.map_or("no seed is stored for".to_owned(), |seed| format!("seed {seed} no longer shows"));
        panic!(
            "{cause} `{what}`. Unless a check has been weakened, this finds a new seed:\n\
             UPDATE_GOLDENFILES=1 cargo test --release -p sim-tests {test}"
        );
    }
    let found = (0..MAX_SEEDS).find_map(|seed| Some((seed, shows(seed)?)));
    let (seed, shown) = found.unwrap_or_else(|| panic!("none of {MAX_SEEDS} seeds shows `{what}`"));
    store_seed(what, seed);
    shown
}

fn stored_seed(what: &str) -> Option<u64> {
    let _file = FILE_LOCK.lock().expect("no test panics with the file");
    read().1.get(what).copied()
}

fn store_seed(what: &str, seed: u64) {
    let _file = FILE_LOCK.lock().expect("no test panics with the file");
    let (mut text, mut seeds) = read();
    seeds.insert(what.to_owned(), seed);
    for (what, seed) in seeds {
        write!(text, "\n{what}: {seed}").expect("a string takes any text");
    }
    fs::write(FILE, text + "\n").expect("the file can be written");
}

/// Reads the seed file. Returns its header comment, and the seeds by name.
fn read() -> (String, BTreeMap<String, u64>) {
    let text = fs::read_to_string(FILE).expect("the file exists");
    let mut lines = text.lines();
    let comment = lines.next().unwrap_or_default().to_owned();
    let entry = |line: &str| {
        let (what, seed) = line.rsplit_once(": ")?;
        Some((what.to_owned(), seed.parse().ok()?))
    };
    (comment, lines.map(|line| entry(line).expect("a line is a name, a colon and a seed")).collect())
}
