//! Deliberate bugs in the event store's consumer groups and multi-stream appends. The workload `queue` finds
//! them.

crate::bugs::bugs! {
    /// A deliberate bug that can be enabled in the event store.
    pub enum Bug;

    CheckpointAtLastAck "checkpoint-at-last-ack":
        "a group's checkpoint moves to the last acknowledged event, although an earlier one is unacknowledged"
        => "an event that is lost in a failover";
    CheckpointBeforeParking "checkpoint-before-parking":
        "a group's checkpoint passes a parked event that is still only in the leader's memory"
        => "a parked event that is lost in a failover";
    EntryPerStream "entry-per-stream":
        "an append to several streams is written as one log entry for each stream"
        => "an append that is visible in only one of its streams";
    ParkOnDisconnect "park-on-disconnect":
        "a consumer's disconnect uses up a retry of each event in its buffer"
        => "an event that is parked although no consumer failed to process it";
}

impl Bug {
    /// All bugs.
    pub const ALL: &[Bug] = &BUGS;
}
