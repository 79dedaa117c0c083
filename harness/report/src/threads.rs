//! Configures the global thread pool from `--threads`.

use crate::exit::CliError;

/// The maximum number of threads. More threads would only add contention.
pub const MAX_THREADS: usize = 256;

/// Sets the number of threads of this process. The default is one per core.
pub fn use_threads(threads: Option<usize>) -> Result<(), CliError> {
    let Some(threads) = threads else { return Ok(()) };
    if !(1..=MAX_THREADS).contains(&threads) {
        return Err(CliError::usage(format_args!(
            "--threads {threads}: must be between 1 and {MAX_THREADS}"
        )));
    }
    rayon::ThreadPoolBuilder::new().num_threads(threads).build_global().map_err(CliError::internal)
}

/// Returns the size of the current thread pool.
pub fn count() -> usize {
    rayon::current_num_threads()
}
