//! The bugs of the cache's lists and sets.
//!
//! The list in [`cache`](crate::cache) is released and cannot grow, so new bugs go here.

crate::bugs! {
    /// A known bug of the cache.
    #[non_exhaustive]
    pub enum Bug;

    RepeatSpop "repeat-spop":
        "replicas pick their own member for SPOP instead of receiving the primary's choice"
        => "copies with different data";
    /// (D3)
    UnblockEarly "unblock-early":
        "a blocking pop responds before the replicas have acknowledged it"
        => "an element that is popped twice";
}

impl Bug {
    /// All bugs.
    pub const ALL: &[Bug] = &BUGS;
}
