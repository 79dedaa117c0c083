//! Command-line options for reading a history: its format, its time unit, and the meaning of ambiguous lines.

use clap::ValueEnum;
use history::{Format, Reading, TimeUnit};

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
