//! Command-line options for reading a history: its format, its data type, and the meaning of ambiguous lines.

use clap::ValueEnum;
use history::{Format, Reading, TimeUnit};
use strum::{IntoStaticStr, VariantArray};

/// How to interpret a line where its format is ambiguous.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SemanticsArg {
    /// `literal` for Jepsen's logs of 2014; otherwise `knossos`, but unknown if a read of nil decides
    Auto,
    /// A failed compare-and-set found another value, and a read of nil found no value
    Literal,
    /// A failed compare-and-set may have failed for any reason, and a read of nil may have found any value
    Knossos,
}

impl SemanticsArg {
    /// The chosen interpretation; `None` for `auto`.
    pub(crate) fn chosen(self) -> Option<Reading> {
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
pub(crate) enum Model {
    /// Detect the model from the ops in the history
    Auto,
    /// Reads and writes
    Register,
    /// Reads, writes and compare-and-sets. A compare-and-set that found another value is checked as well
    CasRegister,
    /// Gets, puts and appends of strings; a missing key is the empty string
    Kv,
    /// Acquires and releases of a lock
    Lock,
    /// Like lock, but any client may release it
    Mutex,
    /// Appends that return their offset, and reads from an offset to the end
    Log,
    /// Additions to a set, and reads of the whole set
    Set,
    /// Additions to a counter, and reads of its value
    Counter,
    /// Requests for new IDs
    UniqueIds,
    /// Transfers between accounts that are never overdrawn, and reads of all balances
    Bank,
    /// Appends to the streams of an event store, and reads of them
    Events,
    /// Transfers in an event store, and the balances that a projection computes from them
    Projection,
    /// Reads and writes with client-side caching
    CachedReads,
    /// Sets that may lose their most recent elements
    AsyncSet,
    /// Transactions, checked against the level given by --isolation
    Transactions,
    /// Key changes with revisions, and watches on those keys
    Watch,
}

impl Model {
    /// All variants except `Auto`. This relies on `Auto` being declared first.
    pub(crate) const ALL: [Model; 16] = *Model::VARIANTS.last_chunk().unwrap();

    /// The name on the command line.
    pub(crate) fn name(self) -> &'static str {
        self.into()
    }

    /// A description for `harness list`.
    pub(crate) fn description(self) -> &'static str {
        match self {
            Model::Auto => "detected from the ops",
            Model::Register => "one value per key, with reads and writes; initially unset",
            Model::CasRegister => "a register with compare-and-set; failed compare-and-sets are checked too",
            Model::Kv => "one string per key, with get, put and append; initially empty",
            Model::Lock => "a lock that only one client can hold at a time; initially free",
            Model::Mutex => "a lock that any client may release; initially free",
            Model::Log => {
                "an append returns its offset, and a read returns all entries from a given offset; \
                 initially empty"
            }
            Model::Set => "clients add elements, and a read returns all of them; initially empty",
            Model::Counter => "clients add numbers, and a read returns the sum; initially 0",
            Model::UniqueIds => "every generated ID is unique",
            Model::Bank => "transfers between accounts that are never overdrawn; a read returns all balances",
            Model::Events => "events are appended to streams, in one global order; initially empty",
            Model::Projection => "each balance is the sum of all transfers up to its position; initially 0",
            Model::CachedReads => {
                "a register whose reads may be stale by up to 0.25 s; every value is written once"
            }
            Model::AsyncSet => {
                "like set, but the most recent elements may be lost, and losses are counted; initially empty"
            }
            Model::Transactions => {
                "transactions that read and append to lists, or read and write registers; initially empty"
            }
            Model::Watch => "each watch receives every change to its keys exactly once, in revision order",
        }
    }
}

/// The unit of the times in a file.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum UnitArg {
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
pub(crate) enum FormatArg {
    /// Detect the format from the first line
    Auto,
    /// JSON Lines, the format that `harness run` records
    Jsonl,
    /// EDN maps from Jepsen, Knossos or Elle: `{:process 0, :type :invoke, :f :read, :value nil}`
    Edn,
    /// Ops as Jepsen prints them in jepsen.log and history.txt: `INFO  jepsen.util - 0 :invoke :read nil`
    JepsenLog,
    /// Porcupine's key-value histories: `{:process 0, :type :invoke, :f :get, :key "0", :value nil}`
    PorcupineKv,
}

impl FormatArg {
    /// The chosen format; `None` for `auto`.
    pub(crate) fn chosen(self) -> Option<Format> {
        match self {
            FormatArg::Auto => None,
            FormatArg::Jsonl => Some(Format::JsonLines),
            FormatArg::Edn => Some(Format::JepsenEdn),
            FormatArg::JepsenLog => Some(Format::JepsenLog),
            FormatArg::PorcupineKv => Some(Format::PorcupineKv),
        }
    }

    /// The names of all formats, for messages.
    pub(crate) fn names() -> String {
        let formats = FormatArg::value_variants().iter().filter_map(|format| format.chosen());
        formats.map(|format| format.to_string()).collect::<Vec<_>>().join(", ")
    }
}
