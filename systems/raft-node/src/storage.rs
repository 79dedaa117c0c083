//! The command-line flags that configure the write-ahead log.

#[derive(clap::Args)]
pub(crate) struct StorageFlags {
    /// Size of each log segment, in bytes; smaller segments are removed sooner after a snapshot, and make
    /// restarts faster
    #[arg(
        long,
        value_name = "BYTES",
        default_value_t = wal::Options::default().segment_size,
        value_parser = clap::value_parser!(u64).range(4 << 10..=1 << 30)
    )]
    wal_segment_size: u64,
}

impl StorageFlags {
    pub(crate) fn options(&self) -> wal::Options {
        wal::Options { segment_size: self.wal_segment_size, ..wal::Options::default() }
    }
}
