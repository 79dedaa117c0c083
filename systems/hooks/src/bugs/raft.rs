//! Deliberate bugs in the Raft protocol, the on-disk log, and the replies to clients.
//!
//! Each bug has shipped in a real system, or is common in student implementations. Section numbers refer to
//! the extended Raft paper, and "dissertation" means Ongaro's dissertation.

use crate::bugs::BugId;

crate::bugs::bugs! {
    /// A deliberate Raft bug. Most bugs have a short alias, such as `R7`, which also works on the command
    /// line.
    ///
    /// [`Bug::ALL`] lists the bugs that can affect any state machine. [`Bug::ATTACHMENTS`] lists those that
    /// need a state machine whose snapshots refer to separate files.
    pub enum Bug;

    /// (violates Raft paper §5.2)
    VoteTwice "vote-twice" "R1":
        "a node grants every vote request, even if it has voted in that term"
        => "two leaders in a term";
    /// (violates Raft paper Figure 2)
    ForgetVote "forget-vote" "R2":
        "a node forgets its vote when it restarts"
        => "two leaders in a term";
    /// (violates Raft paper Figure 2)
    ForgetTerm "forget-term" "R3":
        "a node returns to the term of its last entry when it restarts"
        => "two leaders in a term";
    AckBeforeSync "ack-before-sync" "R4":
        "a follower acknowledges entries before they are on its disk"
        => "a lost write";
    /// (violates Raft paper §5.4.1)
    VoteForAnyLog "vote-for-any-log" "R5":
        "a node votes for candidates whose log is less up to date than its own"
        => "a lost write";
    /// (violates Raft paper §5.4.1)
    CompareIndexFirst "compare-index-first" "R6":
        "a node takes the longer of two logs for the more up-to-date one, whatever its last term"
        => "a lost write";
    /// (violates Raft paper §5.4.2, Figure 8)
    CommitOldTerm "commit-old-term" "R7":
        "a leader commits an entry of an earlier term by counting replicas"
        => "a lost write";
    CountHalf "count-half" "R8":
        "half of the voters count as a majority"
        => "two leaders in a term";
    /// (violates Raft paper §5.3)
    TrustLeaderCommit "trust-leader-commit" "R9":
        "a follower commits up to the leader's commit index, though its own entries may differ"
        => "a wrong entry applied";
    /// (violates Raft paper §5.3)
    SkipTermCheck "skip-term-check" "R10":
        "a follower accepts an append if its log is long enough, whatever the term of the entry before"
        => "a wrong entry applied";
    /// (violates Raft paper §5.3)
    KeepConflict "keep-conflict" "R11":
        "a follower keeps entries that conflict with those of its leader"
        => "a wrong entry applied";
    /// (violates Raft paper §5.3)
    CutOnStaleAppend "cut-on-stale-append" "R12":
        "an old or repeated append deletes the entries after it"
        => "a lost write";
    /// (violates Raft paper §8). This bug also disables check-quorum, which would make the leader step down
    /// before it could serve many stale reads.
    SkipReadQuorum "skip-read-quorum" "R13":
        "a leader serves reads without confirming with a quorum that it is still the leader"
        => "a stale read";
    /// (violates Raft paper §8)
    ReadBeforeOwnCommit "read-before-own-commit" "R14":
        "a new leader serves reads before it knows the commit index"
        => "a stale read";
    /// (violates Raft dissertation §6.4)
    ReuseReadRound "reuse-read-round" "R15":
        "a read is confirmed by replies that were sent before it"
        => "a stale read";
    /// (violates Raft paper §5.1)
    IgnoreGreaterTerm "ignore-greater-term" "R18":
        "a leader does not step down when it sees a greater term"
        => "a node that stops serving";
    /// (violates Raft paper §8)
    IgnoreSessions "ignore-sessions" "R19":
        "a retried request is executed again"
        => "a write executed twice";
    /// (violates Raft paper §5.2)
    FixElectionTimer "fix-election-timer" "R29":
        "the election timeout is not random, so candidates keep splitting the vote"
        => "long elections";
    /// (violates Raft dissertation §9.6)
    SkipPreVote "skip-pre-vote" "R30":
        "a node starts elections without a pre-vote, and deposes a working leader when it returns"
        => "needless elections";
    CountOldAnswers "count-old-answers" "R31":
        "replies to requests of an earlier term are counted"
        => "a lost write";
    /// (violates Raft dissertation §10.2.1)
    CountUnsynced "count-unsynced" "R32":
        "a leader counts itself for entries that are not on its disk yet"
        => "a lost write";
    /// (violates Raft paper §5.3)
    ExecuteBeforeCommit "execute-before-commit" "R33":
        "a leader applies and acknowledges writes before they are committed"
        => "a lost write";
    FailInDoubt "fail-in-doubt" "R34":
        "a client is told that its write failed when the outcome is unknown"
        => "a write that took effect though it failed";
    SkipChecksum "skip-checksum" "R35":
        "checksums are not verified when the log is opened"
        => "a wrong entry applied";
    KeepTornTail "keep-torn-tail" "R36":
        "a torn record at the end of the log is kept, and new ones are written after it"
        => "a lost write";
    AckBeforeQuorum "ack-before-quorum":
        "a leader commits an entry before a quorum has it"
        => "a lost write";
    SkipSync "skip-sync":
        "writes are never synced, so a power failure may lose them"
        => "a lost write";
    IgnoreFailedSync "ignore-failed-sync":
        "a failed sync counts as successful"
        => "a lost write";
    SkipFolderSync "skip-folder-sync":
        "the name of a new segment is not synced, so a power failure may remove the file"
        => "a lost write";
    KeepMark "keep-mark":
        "truncating the log does not reset its recorded synced position, so the log seems damaged"
        => "a node that does not start";
    /// (violates Raft dissertation §6.4.1)
    TrustClocks "trust-clocks" "R16":
        "a lease is as long as the election timeout, as if all clocks ran equally fast"
        => "a stale read";
    /// (violates Raft dissertation §6.4.1)
    LeaseFromAnswer "lease-from-answer" "R17":
        "a lease starts with the reply to a heartbeat instead of the heartbeat"
        => "a stale read";
    /// (violates Raft paper §7)
    InstallOverNewer "install-over-newer" "R21":
        "a snapshot replaces a log that is newer"
        => "a lost write";
    /// (violates Raft paper §7)
    WrongSnapshotTerm "wrong-snapshot-term" "R22":
        "a snapshot gives its last entry the term of the leader that offers it"
        => "a node that stops serving";
    /// (violates Raft paper §7)
    CompactUnapplied "compact-unapplied" "R23":
        "compaction discards entries that are not applied yet"
        => "a wrong entry applied";
    /// (violates Ongaro's 2015 correction to Raft dissertation §4.1)
    ChangeBeforeOwnCommit "change-before-own-commit" "R25":
        "a new leader changes the members before an entry of its term is committed"
        => "two leaders in a term";
    /// (violates Raft dissertation §4.1)
    ChangeTwice "change-twice" "R26":
        "a leader changes the members again before the last change is committed"
        => "two leaders in a term";
    /// (violates Raft paper §6)
    CountRemoved "count-removed" "R27":
        "a voter that was removed still counts in every majority"
        => "a cluster that commits nothing";
    /// (violates Raft dissertation §4.2.1)
    CountLearners "count-learners" "R28":
        "learners count as voters, however little of the log they have"
        => "a lost write";
    /// (violates Raft paper §6)
    CountNewOnly "count-new-only":
        "only the new voters of a joint membership count"
        => "two leaders in a term";
    /// (violates Raft dissertation §3.10)
    KeepTransfer "keep-transfer":
        "a failed leadership transfer never ends, so the leader accepts no writes"
        => "a cluster that commits nothing";
    /// (violates Raft dissertation §6.2)
    SkipQuorumCheck "skip-quorum-check":
        "a leader that hears from no quorum does not step down"
        => "a leader that serves no client";
    SnapshotWithoutSessions "snapshot-without-sessions" "R20":
        "a snapshot lacks the session table, so retried requests are executed again"
        => "nodes that disagree";
    ExecuteTwice "execute-twice" "R24":
        "a snapshot covers one entry more than it says, so that entry is applied twice"
        => "a write executed twice";
    SnapshotBeforeFiles "snapshot-before-files":
        "a file counts as stored before it survives a crash, so a snapshot may refer to a missing file"
        => "events that cannot be read";
    InstallBeforeFiles "install-before-files":
        "a fetched snapshot is installed before the files that it refers to are there"
        => "events that cannot be read";
    SkipFileNameSync "skip-file-name-sync":
        "the name of a file is not synced, so a power failure may remove the file"
        => "events that cannot be read";
}

impl Bug {
    /// The bugs that can affect any state machine.
    pub const ALL: [Bug; 44] = *BUGS.first_chunk().unwrap();

    /// The bugs in the handling of attachments, which are immutable files that a snapshot refers to. They
    /// only affect state machines that use such files, such as the event store.
    pub const ATTACHMENTS: [Bug; 3] = *BUGS.last_chunk().unwrap();

    /// Returns the bug's `R…` alias, if it has one.
    pub fn number(self) -> Option<&'static str> {
        self.known().number
    }

    /// The crate that has the bug: `raft`, `wal` or `replica`.
    pub fn crate_name(self) -> &'static str {
        match self {
            Bug::SkipChecksum
            | Bug::KeepTornTail
            | Bug::SkipSync
            | Bug::IgnoreFailedSync
            | Bug::SkipFolderSync
            | Bug::KeepMark
            | Bug::SkipFileNameSync => "wal",
            Bug::IgnoreSessions
            | Bug::FixElectionTimer
            | Bug::ExecuteBeforeCommit
            | Bug::FailInDoubt
            | Bug::SnapshotWithoutSessions
            | Bug::ExecuteTwice
            | Bug::SnapshotBeforeFiles
            | Bug::InstallBeforeFiles => "replica",
            _ => "raft",
        }
    }

    pub(super) const fn id(self) -> BugId {
        BugId::Raft(self as u8)
    }
}

#[cfg(test)]
#[test]
fn numbers_have_no_gaps() {
    let mut numbers: Vec<&str> = Bug::ALL.into_iter().filter_map(Bug::number).collect();
    numbers.sort_unstable_by_key(|number| number[1..].parse::<u8>().ok());
    assert_eq!(numbers, (1..=36).map(|number| format!("R{number}")).collect::<Vec<_>>());
}
