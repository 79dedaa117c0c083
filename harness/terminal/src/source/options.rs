//! What a user can say about a history: its format, its data type, and the meaning of ambiguous lines.

use clap::ValueEnum;
use history::{Format, Reading, TimeUnit};
use strum::{IntoStaticStr, VariantArray};

/// How to interpret a line where its format is ambiguous.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum SemanticsArg {
    /// `literal` for `jepsen-log`, `knossos` for `edn`; other formats are not ambiguous
    Auto,
    /// A failed compare-and-set found another value, and a read of nil found no value
    Literal,
    /// A failed compare-and-set may have failed for any reason, and a read of nil may have found any value
    Knossos,
}

impl SemanticsArg {
    /// The chosen interpretation; `None` for `auto`.
    pub fn chosen(self) -> Option<Reading> {
        match self {
            SemanticsArg::Auto => None,
            SemanticsArg::Literal => Some(Reading::Literal),
            SemanticsArg::Knossos => Some(Reading::Knossos),
        }
    }
}

/// The data types that a history can be checked against.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Model {
    /// Found out from the ops of the history
    Auto,
    /// Reads and writes
    Register,
    /// Reads, writes and compare-and-sets. A compare-and-set that found another value is checked as well
    CasRegister,
    /// Gets, puts and appends of strings; a missing key is the empty string
    Kv,
    /// Acquires and releases of a lock
    Lock,
    /// The same, but anyone may release it
    Mutex,
    /// Appends that return their offset, and reads from an offset to the end
    Log,
    /// Adds of elements, and reads of all elements
    Set,
    /// Adds of numbers, and reads of the sum
    Counter,
    /// Requests for new ids
    UniqueIds,
    /// Transfers between accounts that are never overdrawn, and reads of all balances
    Bank,
    /// Appends to the streams of an event store, and reads of them
    Events,
    /// Transfers in an event store, and balances that it computes from them
    Projection,
    /// Reads and writes of clients that keep values for a while
    CachedReads,
    /// Sets whose latest elements may be lost
    AsyncSet,
    /// Transactions, which should have the level of --isolation
    Transactions,
    /// Changes of keys with revisions, and watches of them
    Watch,
}

impl Model {
    /// All data types, without `Auto`, which is the first.
    pub const ALL: [Model; 16] = *Model::VARIANTS.last_chunk().unwrap();

    /// The name on the command line.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// A description for `harness list`.
    pub fn description(self) -> &'static str {
        match self {
            Model::Auto => "found out from the ops",
            Model::Register => "one value per key, read and written; initially none",
            Model::CasRegister => "a register with compare-and-set; a failed one is checked as well",
            Model::Kv => "one string per key, with get, put and append; initially empty",
            Model::Lock => "a lock that no two clients hold at the same time; initially free",
            Model::Mutex => "a lock that anyone may release; initially free",
            Model::Log => {
                "appends return their offset, reads return everything from an offset on; initially empty"
            }
            Model::Set => "elements are added, a read returns all of them; initially empty",
            Model::Counter => "numbers are added, a read returns the sum; initially 0",
            Model::UniqueIds => "every generated id is different",
            Model::Bank => "transfers between accounts that are never overdrawn; a read returns all balances",
            Model::Events => "events are appended to streams, in one global order; initially empty",
            Model::Projection => "each balance is the sum of all transfers up to its position; initially 0",
            Model::CachedReads => {
                "a register whose value may still be read for 0.25 s after it was replaced; every value is written once"
            }
            Model::AsyncSet => {
                "as set, but the latest elements may be lost, and losses are counted; initially empty"
            }
            Model::Transactions => {
                "transactions of appends to lists and reads, or of writes to registers and reads; initially empty"
            }
            Model::Watch => "each watch gets every change of its keys once, in the order of revisions",
        }
    }
}

/// The unit of the times in a file.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnitArg {
    /// Nanoseconds
    Ns,
    /// Microseconds
    Us,
    /// Milliseconds
    Ms,
    /// Seconds
    S,
}

impl From<UnitArg> for TimeUnit {
    fn from(unit: UnitArg) -> TimeUnit {
        match unit {
            UnitArg::Ns => TimeUnit::Nanoseconds,
            UnitArg::Us => TimeUnit::Microseconds,
            UnitArg::Ms => TimeUnit::Milliseconds,
            UnitArg::S => TimeUnit::Seconds,
        }
    }
}

/// The formats that can be read.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum FormatArg {
    /// Found out from the first line
    Auto,
    /// JSON lines, as runs record them
    Jsonl,
    /// Maps of Jepsen, Knossos or Elle: `{:process 0, :type :invoke, :f :read, :value nil}`
    Edn,
    /// Ops as Jepsen prints them in jepsen.log and history.txt: `INFO  jepsen.util - 0 :invoke :read nil`
    JepsenLog,
    /// Porcupine's key-value histories: `{:process 0, :type :invoke, :f :get, :key "0", :value nil}`
    PorcupineKv,
}

impl FormatArg {
    /// The chosen format; `None` for `auto`.
    pub fn chosen(self) -> Option<Format> {
        match self {
            FormatArg::Auto => None,
            FormatArg::Jsonl => Some(Format::JsonLines),
            FormatArg::Edn => Some(Format::JepsenEdn),
            FormatArg::JepsenLog => Some(Format::JepsenLog),
            FormatArg::PorcupineKv => Some(Format::PorcupineKv),
        }
    }

    /// The names of all formats, for messages.
    pub fn names() -> String {
        let formats = FormatArg::value_variants().iter().filter_map(|format| format.chosen());
        formats.map(|format| format.to_string()).collect::<Vec<_>>().join(", ")
    }
}
