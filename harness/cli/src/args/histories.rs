//! The flags of `harness check` and `harness convert`, which read histories.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use terminal::build_server::BuildServer;
use terminal::flags::in_seconds;
use terminal::source::{FormatArg, Model, SemanticsArg, UnitArg};
use transactions::Level;

/// Check recorded histories.
///
/// Any client can record one: one JSON object a line, when an op is sent and when it is answered.
/// docs/testing/histories.md has the fields and a recorder in Python.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments or an unreadable history,
           255 the harness itself failed.
           With several histories, the worst counts, in this order: 255, 254, 1, 2, 0.
Example:   harness check histories/corpus/bad/stale-read.jsonl"
)]
pub(crate) struct CheckArgs {
    /// Histories or folders of runs; `-` is standard input. For a folder, problems that the run found,
    /// such as nodes with different data, count as well
    #[arg(value_name = "FILE", required = true)]
    pub(crate) files: Vec<PathBuf>,

    /// Data type to check against [see: harness list]
    #[arg(long, value_name = "MODEL", value_enum, default_value_t = Model::Auto)]
    pub(crate) model: Model,

    /// Isolation level that transactions should have: read-uncommitted, read-committed, repeatable-read, snapshot-isolation,
    /// strong-session-snapshot-isolation, strong-snapshot-isolation, serializable, strong-session-serializable or
    /// strict-serializable [default: serializable]
    #[arg(long, value_name = "LEVEL")]
    pub(crate) isolation: Option<Level>,

    /// Format of the files
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = FormatArg::Auto)]
    pub(crate) format: FormatArg,

    /// How to interpret a failed compare-and-set and a read of nil
    #[arg(long, alias = "reading", value_name = "SEMANTICS", value_enum, default_value_t = SemanticsArg::Auto)]
    pub(crate) semantics: SemanticsArg,

    /// Unit of the times in the files [default: ns, or s where they have a fraction]
    #[arg(long, value_name = "UNIT", value_enum)]
    pub(crate) time_unit: Option<UnitArg>,

    /// Check the files of several clients as one history, in the order of their times
    #[arg(long, conflicts_with = "online")]
    pub(crate) together: bool,

    /// Value of every key before the first op, as a read returns it, such as 0, or `[10,10,10]` for a bank
    /// [default: none; for a bank, the balances of its first read]
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    pub(crate) initial: Option<String>,

    /// Stop checking a history after this time, with the verdict unknown
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = in_seconds)]
    pub(crate) time_limit: f64,

    /// Stop checking a history when the search needs more memory than this, with the verdict unknown
    #[arg(long, value_name = "MIB", default_value_t = 1024)]
    pub(crate) max_memory: usize,

    /// Check each line as it arrives, and stop at the first violation; --time-limit has no effect then
    #[arg(long, conflicts_with = "html")]
    pub(crate) online: bool,

    /// Number of threads [default: one per core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,

    /// Write a page that shows one history and its verdict in a browser. Existing files are replaced only if
    /// harness wrote them
    #[arg(long, value_name = "PAGE")]
    pub(crate) html: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) build_server: BuildServer,

    /// Print one JSON object on standard output, and nothing else there
    #[arg(long)]
    pub(crate) json: bool,
}

/// Convert a history to another format, on standard output.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 written, 254 an unreadable history, 255 the harness itself failed.
Example:   harness convert histories/corpus/bad/stale-read.jsonl --to edn")]
pub(crate) struct ConvertArgs {
    /// History or folder of a run; `-` is standard input
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,

    /// Format to write
    #[arg(long, value_name = "FORMAT", value_enum)]
    pub(crate) to: Target,

    /// Format of the file
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = FormatArg::Auto)]
    pub(crate) format: FormatArg,

    /// How to interpret a failed compare-and-set and a read of nil
    #[arg(long, alias = "reading", value_name = "SEMANTICS", value_enum, default_value_t = SemanticsArg::Auto)]
    pub(crate) semantics: SemanticsArg,

    /// Unit of the times in the file [default: ns, or s where they have a fraction]
    #[arg(long, value_name = "UNIT", value_enum)]
    pub(crate) time_unit: Option<UnitArg>,
}

/// The formats that can be written.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Target {
    /// JSON lines, as runs record them
    Jsonl,
    /// Jepsen's EDN, one map a line, for Knossos, Elle and Jepsen
    Edn,
    /// Porcupine's operations, for Go's `json.Unmarshal`
    PorcupineJson,
}
