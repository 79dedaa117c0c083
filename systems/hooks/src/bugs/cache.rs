//! Deliberate bugs in the cache. Most are plausible misreadings of the protocol.
//!
//! Labels such as C2 and D3 name the rule that a bug breaks. The rules are documented in `cache::map` and
//! `cache::replication`.

use crate::bugs::{BugId, KnownBug};

crate::bugs::bugs! {
    /// A deliberate bug that can be enabled in the cache.
    pub enum Bug;

    AnswerReadsAtOnce "answer-reads-at-once":
        "reads return before the replicas acknowledge"
        => "a read of a value that is gone later";
    AnswerWritesAtOnce "answer-writes-at-once":
        "writes are acknowledged before the replicas have them"
        => "a lost acknowledged write";
    /// (breaks rule D3 in `cache::replication`)
    AnswerAfterMajority "answer-after-majority":
        "writes wait only for a majority of the replicas, but any replica can become the primary"
        => "a lost acknowledged write";
    /// (breaks rule D1 in `cache::replication`)
    IgnoreMapVersion "ignore-map-version":
        "messages are accepted although their sender knows a newer shard map"
        => "a response from a replaced primary";
    /// (breaks rule D2 in `cache::replication`)
    IgnoreSince "ignore-since":
        "a replica accepts records from an earlier period in which the same node was primary"
        => "copies with different data";
    /// (breaks rule D2 in `cache::replication`)
    ApplyByAnother "apply-by-another":
        "a replica has records from primary A, and applies them when primary B confirms others with the same numbers"
        => "copies with different data";
    /// (breaks rule D6 in `cache::replication`)
    SkipTakeover "skip-takeover":
        "a replaced primary that becomes primary again continues with its old state"
        => "copies with different data";
    /// (breaks rule D5 in `cache::replication`)
    KeepTail "keep-tail":
        "a new primary does not send the records that it had not applied yet"
        => "a lost acknowledged write";
    /// (breaks rule D4 in `cache::replication`)
    RequireAfterProposal "require-after-proposal":
        "writes wait for a new node only once it is proposed as a member"
        => "a lost acknowledged write";
    /// (breaks rule D4 in `cache::replication`)
    ForgetProposed "forget-proposed":
        "writes do not wait for a new node while it is proposed as a member"
        => "a lost acknowledged write";
    /// (breaks rule D4 in `cache::replication`)
    ProposeEarly "propose-early":
        "a new node is proposed as a member before it has acknowledged its copy"
        => "a member without data";
    /// (breaks rule D4 in `cache::replication`)
    ReuseCopy "reuse-copy":
        "after a failed proposal, a node is proposed as a member again without a new copy"
        => "a lost acknowledged write";
    /// (breaks rule D4 in `cache::replication`)
    ApplyDuringCopy "apply-during-copy":
        "a new node applies records while its copy is incomplete, and the rest of the copy replaces them"
        => "a lost acknowledged write";
    /// (breaks rule C3 in `cache::map`)
    AddRestarted "add-restarted":
        "a late proposal adds a node that has since restarted and lost its copy of the shard"
        => "a member without data";
    /// (breaks rule D8 in `cache::replication`)
    DropCopy "drop-copy":
        "a new member drops its copy when the primary changes"
        => "a member without data";
    /// (breaks rule D7 in `cache::replication`)
    ExpireDuringHandover "expire-during-handover":
        "keys expire while their shard is being handed over"
        => "copies with different data";
    /// (breaks rule C4 in `cache::map`)
    KeepReplaced "keep-replaced":
        "a primary that was replaced stays a member"
        => "a member with records that no other has";
    /// (breaks rule C2 in `cache::map`)
    ShrinkBelowMinimum "shrink-below-minimum":
        "a shard's members are removed until only one is left"
        => "a shard that loses its last copy";
    RegisterLate "register-late":
        "a late registration of an exited process replaces the running one"
        => "a running process that counts as ended";
    ForgetExpiry "forget-expiry":
        "expired keys can return with another primary"
        => "copies with different data";
    IgnoreWindow "ignore-window":
        "in async mode, writes never wait for the replicas, however far they lag behind"
        => "a lost write that was older than the window";
    ReportAgain "report-again":
        "in async mode, a second failover changes a replaced primary's count of its lost writes"
        => "a wrong number of lost writes";
    KeepExpired "keep-expired":
        "caching clients are not notified when a key in a cluster expires"
        => "a read of a value that is gone";
    IgnoreDoubt "ignore-doubt":
        "caching clients are not notified when another node may have taken over"
        => "a read of a value that was replaced long ago";
    SplitTransaction "split-transaction":
        "a new primary applies only half of the last transaction"
        => "a transfer that changes only one account";
    RepeatScript "repeat-script":
        "replicas run a script again instead of receiving its effects"
        => "copies with different data";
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
    pub const ALL: [Bug; 28] = BUGS;

    const fn id(self) -> BugId {
        BugId::Server(self as u8)
    }
}

/// Returns the bugs that `cache-server` can enable.
pub fn supported() -> Vec<KnownBug> {
    KNOWN.into()
}
