//! The logger for the harness's own warnings.

use std::io;

use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::debug_fn;

/// Installs a logger that prints the libraries' `tracing` warnings on stderr, formatted like the harness's
/// other warnings.
pub(crate) fn log_warnings() {
    let fields = debug_fn(|out, field, value| {
        let value = format!("{value:?}");
        match field.name() {
            "message" => write!(out, "warning: {}", history::printable_lines(&value)),
            name => write!(out, " ({name}: {})", history::printable(&value)),
        }
    });
    let lines = tracing_subscriber::fmt().with_max_level(LevelFilter::WARN).fmt_fields(fields);
    let lines = lines.without_time().with_level(false).with_target(false).with_ansi(false);
    let lines = lines.with_writer(io::stderr).log_internal_errors(false);
    // Ignore the error, which only means that a logger is already installed.
    let _ = lines.try_init();
}
