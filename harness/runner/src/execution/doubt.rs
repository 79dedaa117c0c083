//! The reasons why a run without a violation can still be *unknown*.
//!
//! There are two kinds, and a series of runs treats them differently. An *inconclusive* run tested too
//! little, so a series tolerates a few of them. An *undecided* run saw something suspicious but couldn't
//! prove a violation, and a single such run keeps its series from being *valid*.

use report::{Finding, Kind};

/// The verdict is *unknown* if a kind of op was attempted at least this many times and never succeeded.
pub(crate) const ATTEMPTS_WITHOUT_SUCCESS: u64 = 10;

/// One reason why a run is *unknown*.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Doubt {
    pub(crate) reason: Reason,
    pub(crate) sentence: String,
}

/// The reasons that a run without a violation can have the verdict *unknown*.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reason {
    Interrupted,
    /// A requested fault was not injected, or had no effect.
    FaultUntested,
    /// A schedule step never fired because no request matched its trigger, although other steps did fire.
    StepNeverFired,
    /// A write between two roles hasn't had every requested fault.
    WritesUntested,
    /// A kind of fault that the user named had no effect, although other faults did.
    KindUntested,
    /// The call or output line that a schedule step waits for never came.
    TriggerMissing,
    /// A schedule step that waits for a call or an output line fired, but had no effect.
    StepUntested,
    /// A requested disk fault only hit nodes that keep no data on the faulty disk.
    DiskBypassed,
    /// The clients didn't execute the operations that could show a violation.
    TooFewOps,
    /// The faults erased all copies of the data, so no result after that counts.
    LossAllowed,
    /// The time limit ended a long election before it could count as stalled.
    ElectionCutShort,
    NoFailover,
    MembershipStuck,
    NodeKeepsFailing,
    NoRecovery,
    /// An operation worked until a fault, and has only been rejected since.
    OnlyRejections,
    /// One node rejects all writes while other nodes accept some, and no fault explains that.
    NodeRejectsWrites,
    /// A node that isn't a standby got clients and never served them.
    NodeNeverServed,
    OpNeverSucceeded,
    NoAgreement,
    /// The history has a violation, but the servers may be unrelated.
    UnconfirmedCluster,
    FinalReadsMissing,
    ClientSilent,
    ClientCheckFailed,
    InvariantUndecided,
    OutputUnsearched,
    /// A checker could not check some of the results.
    ResultsUnchecked,
    CheckUndecided,
    /// The check during the run found a violation that the final check didn't confirm.
    ChecksDisagree,
    HarnessFailed,
}

impl Reason {
    /// Combines this reason with a message for the user.
    pub(crate) fn because(self, sentence: impl Into<String>) -> Doubt {
        Doubt { reason: self, sentence: sentence.into() }
    }

    /// True if a node that is down at the end of the run would explain this reason.
    pub(crate) fn follows_from_outage(self) -> bool {
        matches!(
            self,
            Reason::NoFailover
                | Reason::ElectionCutShort
                | Reason::MembershipStuck
                | Reason::NoRecovery
                | Reason::NodeNeverServed
                | Reason::OpNeverSucceeded
                | Reason::NoAgreement
                | Reason::FinalReadsMissing
                | Reason::InvariantUndecided
                | Reason::ResultsUnchecked
        )
    }

    /// Returns the finding kind and signature for this reason. Commands that execute many runs group their
    /// findings by signature.
    fn classify(self) -> (Kind, &'static str) {
        use Kind::{Inconclusive, Undecided};
        match self {
            Reason::Interrupted => (Inconclusive, "interrupted"),
            Reason::FaultUntested | Reason::KindUntested | Reason::DiskBypassed => {
                (Inconclusive, "a requested fault was not tested")
            }
            Reason::StepNeverFired | Reason::StepUntested => (Inconclusive, "a step never fired"),
            Reason::WritesUntested => (Inconclusive, "requests were not tested"),
            Reason::TriggerMissing => (Inconclusive, "the trigger of a step never occurred"),
            Reason::TooFewOps => (Inconclusive, "the run proves too little"),
            Reason::LossAllowed => (Inconclusive, "the faults erased all copies of the data"),
            Reason::ElectionCutShort => (Undecided, "the run ended during an election"),
            Reason::NoFailover => (Undecided, "no failover happened"),
            Reason::MembershipStuck => (Undecided, "a membership change did not finish"),
            Reason::NodeKeepsFailing => (Undecided, "a supervised node keeps failing"),
            Reason::NoRecovery => (Undecided, "the cluster did not recover"),
            Reason::OnlyRejections => (Undecided, "an operation is always rejected since a fault"),
            Reason::NodeRejectsWrites => (Undecided, "a node rejects every write"),
            Reason::NodeNeverServed => (Undecided, "a node never served its clients"),
            Reason::OpNeverSucceeded => (Undecided, "an operation never succeeded"),
            Reason::NoAgreement => (Undecided, "the nodes were not shown to agree"),
            Reason::UnconfirmedCluster => (Undecided, "the servers may not form one cluster"),
            Reason::FinalReadsMissing => (Undecided, "the final reads failed"),
            Reason::ClientSilent => (Undecided, "the client program did not respond"),
            Reason::ClientCheckFailed => (Undecided, "a check in the client failed"),
            Reason::InvariantUndecided => (Undecided, "an invariant is undecided"),
            Reason::OutputUnsearched => (Undecided, "output of a node was not searched"),
            Reason::ResultsUnchecked => (Undecided, "some results were not checked"),
            Reason::CheckUndecided => (Undecided, "the check did not decide"),
            Reason::ChecksDisagree => (Undecided, "the final check did not confirm a violation"),
            Reason::HarnessFailed => (Undecided, "the harness has failed"),
        }
    }

    /// Says what the user can change to get a verdict.
    fn hint(self) -> &'static str {
        match self {
            Reason::Interrupted => "let the run finish, or choose a shorter --time-limit",
            Reason::FaultUntested => {
                "a fault needs time and traffic: raise --time-limit, or change its timing with --interval"
            }
            Reason::StepNeverFired => {
                "compare the step with `requests` in results.json, or raise --time-limit"
            }
            Reason::WritesUntested => {
                "raise --time-limit, or omit it so that the run continues while it makes progress"
            }
            Reason::KindUntested => {
                "raise --time-limit, or remove the fault from --nemesis if it can't affect this system"
            }
            Reason::TriggerMissing | Reason::StepUntested => {
                "check the step's `on` key, or give it more time with --time-limit"
            }
            Reason::DiskBypassed => {
                "keep the nodes' data in {data}; for nodes that store nothing, use `kill` instead"
            }
            Reason::TooFewOps => {
                "raise --time-limit or --rate; `harness run --check` shows which operations work"
            }
            Reason::LossAllowed => {
                "add nodes, or choose faults that leave a copy of the data, such as partition"
            }
            Reason::ElectionCutShort => {
                "raise --time-limit (in a search, --for) to see whether the election finishes"
            }
            Reason::NoFailover => {
                "if the system needs longer to elect a leader, raise --failover-timeout, and --time-limit if you set it"
            }
            Reason::MembershipStuck
            | Reason::NodeKeepsFailing
            | Reason::NodeRejectsWrites
            | Reason::NodeNeverServed
            | Reason::NoAgreement => "look for the cause in nodes.log, next to the report",
            Reason::NoRecovery | Reason::FinalReadsMissing => {
                "look for the cause in nodes.log; if the system is only slow, raise --start-timeout"
            }
            Reason::UnconfirmedCluster => {
                r#"if the servers do share their data, add `agree = ["true"]` to the system file"#
            }
            Reason::OnlyRejections => "check whether a fault broke this operation, or its test data ran out",
            Reason::OpNeverSucceeded => {
                "`harness run --check` tries each operation without faults, and shows its errors"
            }
            Reason::ClientSilent | Reason::ClientCheckFailed => {
                "`harness run --check` tries the client program without faults"
            }
            Reason::InvariantUndecided => "`harness run --check` tries each invariant without faults",
            Reason::OutputUnsearched => {
                "make the node log less, and append to its output instead of reopening it"
            }
            Reason::ResultsUnchecked => "--verbose prints what the checker could verify",
            Reason::CheckUndecided | Reason::ChecksDisagree => {
                "run `harness check latest` with a higher --time-limit and --max-memory, or lower --concurrency"
            }
            Reason::HarnessFailed => "this is not a problem of the system under test; run it again",
        }
    }
}

impl From<Doubt> for Finding {
    fn from(doubt: Doubt) -> Finding {
        let (kind, signature) = doubt.reason.classify();
        let mut finding = Finding::new(kind, signature, doubt.sentence);
        let mut synopsis = finding.synopsis();
        synopsis.hint = Some(doubt.reason.hint().to_owned());
        finding.synopsis = Some(synopsis);
        finding
    }
}
