//! Deliberate bugs in the event store. Most of them look like a plausible implementation.
//!
//! Three of the bugs affect event files on disk. They are implemented in lower-level crates, which check for
//! the variants with the same names in [`raft`].

use crate::bugs::{BugId, KnownBug, raft};

crate::bugs::bugs! {
    /// A deliberate bug that can be enabled in the event store.
    pub enum Bug;

    RetryAppendsTwice "retry-appends-twice":
        "a retried append is appended again"
        => "an event that is stored twice";
    ExpectationBeforeLog "expectation-before-log":
        "an append's expected revision is checked before it enters the log, instead of when it is applied"
        => "an append that was not as expected";
    RefusedTakesPosition "refused-takes-position":
        "a rejected append uses up a position"
        => "a gap in the positions";
    SealDropsLast "seal-drops-last":
        "the last event of each event file is lost: it is neither in that file nor in the next"
        => "a lost event";
    SealByLocalClock "seal-by-local-clock":
        "a node also starts a new event file after its process has run for some time, so the nodes split \
         their files at different events"
        => "nodes with different files";
    SnapshotBeforeFiles "snapshot-before-files":
        "an event file counts as stored before it is durable, so a snapshot may refer to a missing file"
        => "events that cannot be read";
    InstallBeforeFiles "install-before-files":
        "a fetched snapshot is installed before the event files that it refers to have arrived"
        => "events that cannot be read";
    SkipFileNameSync "skip-file-name-sync":
        "the name of an event file is not synced, so a power failure may remove the file"
        => "events that cannot be read";
    EndAtDamage "end-at-damage":
        "a reader mistakes a damaged event for the end of the stream"
        => "a read that lacks events";
    SplitAppendVisible "split-append-visible":
        "a reader can see the first events of an append without its last"
        => "an append that is seen in part";
    ResumeSkipsOne "resume-skips-one":
        "a resumed subscription skips an event"
        => "a subscription that lacks an event";
    CheckpointAhead "checkpoint-ahead":
        "a checkpoint names the next event, which was not sent yet"
        => "a subscription that lacks an event";
    RenewDeleted "renew-deleted":
        "an append from before the deletion of its stream is appended again when it is retried"
        => "an event that is stored twice";
    DropMetadata "drop-metadata":
        "a deletion drops the other metadata of the stream, such as `$maxCount`"
        => "a read with events that should be hidden";
    PositionBeforeState "position-before-state":
        "a state file names the position of an event whose changes it lacks"
        => "a projection with a wrong state after a restart";
    ReplayRepeatsOne "replay-repeats-one":
        "a projection that continues from a state file applies the event at its position again"
        => "a projection with a wrong state after a restart";
    StateDependsOnClock "state-depends-on-clock":
        "a projection uses the node's clock as the time of an event"
        => "nodes with different states of a projection";
    StateDependsOnMapOrder "state-depends-on-map-order":
        "if a projection emits several events for one input event, their order differs between processes"
        => "emitted events in another order";
    UpcastTwice "upcast-twice":
        "an event in an old schema version is converted twice before a projection gets it"
        => "a projection with a wrong state";
    KeepSkipped "keep-skipped":
        "a rule that skips an event keeps what it has changed before the error"
        => "a projection with a wrong state";
    EmitWithoutRevision "emit-without-revision":
        "emitted events get a new ID with each attempt, and are appended whatever the revision of the \
         output stream"
        => "an event that is emitted twice";
    StateFileBeforeEmitted "state-file-before-emitted":
        "a projection's state file is written and used before its emitted events are stored"
        => "an event that is never emitted";
    AsOfIncludesNext "as-of-includes-next":
        "a historical query includes the next event"
        => "a response from another position";
    ReplacedTooEarly "replaced-too-early":
        "a new version of a projection starts to emit events before it has replaced the old version"
        => "an event that is emitted twice";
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
    pub const ALL: [Bug; 28] = BUGS;

    /// The bugs in consumer groups and multi-stream appends, which only the `queue` workload finds.
    pub const QUEUE: [Bug; 4] =
        [Bug::CheckpointAtLastAck, Bug::CheckpointBeforeParking, Bug::EntryPerStream, Bug::ParkOnDisconnect];

    const fn id(self) -> BugId {
        match self {
            Bug::SnapshotBeforeFiles => raft::Bug::SnapshotBeforeFiles.id(),
            Bug::InstallBeforeFiles => raft::Bug::InstallBeforeFiles.id(),
            Bug::SkipFileNameSync => raft::Bug::SkipFileNameSync.id(),
            _ => BugId::Server(self as u8),
        }
    }
}

/// Returns the bugs that `event-store` can enable: its own bugs, and then the Raft bugs.
pub fn supported() -> Vec<KnownBug> {
    KNOWN.into_iter().chain(raft::Bug::ALL.map(|bug| *bug.known())).collect()
}
