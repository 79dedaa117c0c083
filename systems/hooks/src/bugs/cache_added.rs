//! Deliberate bugs in the cache's lists and sets.

crate::bugs::bugs! {
    /// A deliberate bug that can be enabled in the cache's list and set commands.
    pub enum Bug;

    RepeatSpop "repeat-spop":
        "replicas pick their own member for SPOP instead of receiving the primary's choice"
        => "copies with different data";
    /// (breaks rule D3 in `cache::replication`)
    UnblockEarly "unblock-early":
        "a blocking pop responds before the replicas have acknowledged it"
        => "an element that is popped twice";
}

impl Bug {
    /// All bugs.
    pub const ALL: &[Bug] = &BUGS;
}
