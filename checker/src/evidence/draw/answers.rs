//! The top of a page. It answers three questions: was anything lost, how long did writes stop, and under which
//! fault did that happen?
//!
//! An answer claims no more than the history shows. In particular, a fault is named because of when it
//! happened, which does not prove that it was the cause.

use std::fmt::Write as _;
use std::time::Duration;

use history::{History, Operation};
use rustc_hash::FxHashSet;
use serde::Serialize;

use crate::assessment::Assessment;
use crate::evidence::diagnosis::{Diagnosis, LOST_WRITE, Leadership, MISSED_WRITE, Period, STALE_READ};
use crate::evidence::draw::bands::{Fault, faults};
use crate::evidence::draw::charts::{length, start};
use crate::evidence::draw::cycle;
use crate::evidence::draw::impact::{Holds, Loss, Outage};
use crate::evidence::draw::run::RunSummary;
use crate::evidence::draw::text::abridged;
use crate::evidence::draw::totals::Totals;
use crate::evidence::draw::words::{counted, duration, escaped, grouped};
use crate::verdict::Witness;

/// An outage is highlighted from this length on, in nanoseconds.
const LONG_OUTAGE: u64 = 1_000_000_000;

/// How many faults or changes of leader an answer names.
const MAX_NAMED: usize = 2;

/// What is known about a run. All times are those of its history.
pub(super) struct Answers<'a> {
    /// The verdict on the run.
    word: &'a str,
    witness: Option<&'a Witness>,
    /// The time that is shown as 0; `None` for a history without times.
    pub(super) start: Option<u64>,
    pub(super) diagnosis: Diagnosis,
    pub(super) loss: Loss,
    pub(super) outage: Option<Outage>,
    pub(super) totals: Option<&'a Totals>,
    pub(super) holds: Holds,
    pub(super) faults: Vec<Fault>,
    pub(super) leaders: Vec<NewLeader>,
    /// When the op that cannot be explained began and was answered.
    pub(super) violation: Option<(u64, u64)>,
}

/// A change of leader.
#[derive(Serialize)]
pub(super) struct NewLeader {
    time: u64,
    node: String,
}

/// One question with its answer.
struct Answer {
    question: &'static str,
    /// `bad`, `warning`, `good` or `plain`: a class of the style sheet.
    tone: &'static str,
    short: String,
    detail: String,
}

impl<'a> Answers<'a> {
    pub(super) fn of<O: Operation>(
        history: &History<O, O::Ret>,
        word: &'a str,
        assessment: &'a Assessment,
        run: &RunSummary,
        leadership: Option<&Leadership>,
    ) -> Answers<'a> {
        let start = length(history).map(|_| if leadership.is_some() { 0 } else { start(history) });
        let witness = assessment.witness();
        let diagnosis = Diagnosis::from_assessment(history, assessment, leadership);
        let leaders = run.leaders.iter().filter_map(|change| {
            let time = Duration::try_from_secs_f64(change.seconds).ok()?.as_nanos().try_into().ok()?;
            Some(NewLeader { time, node: change.leader.clone() })
        });
        let violation = witness.and_then(|witness| {
            let mut ended = history.attempts.iter().filter_map(|op| Some((op.invoked, op.completed?)));
            ended.find(|(_, end)| end.index == witness.prefix_ends).map(|(began, end)| (began.time, end.time))
        });
        let totals = assessment.totals.as_deref();
        let loss = Loss::assessed(history, word == "invalid", assessment.fates.as_ref());
        let (loss, outage) = match totals {
            Some(totals) => (totals.complete(loss), totals.longest_outage()),
            None => (loss, Outage::longest(history)),
        };
        Answers {
            word,
            witness,
            start,
            diagnosis: diagnosis.unwrap_or_default(),
            loss,
            outage: start.and(outage),
            totals,
            holds: Holds::of(history),
            faults: faults(&history.nemesis),
            leaders: leaders.collect(),
            violation,
        }
    }

    /// The most important finding, in one line.
    pub(super) fn headline(&self, cycle: Option<&cycle::Figure>) -> String {
        let Loss { lost, .. } = self.loss;
        // The cycle is only a symptom of a missed write.
        let is_about_miss =
            [LOST_WRITE, STALE_READ, MISSED_WRITE].into_iter().any(|name| self.diagnosis.has(name));
        match (self.word, cycle) {
            ("valid", _) if lost > 0 => "No violation was found: this model allows lost writes".to_owned(),
            ("valid", _) => "No violation was found".to_owned(),
            ("invalid", _) if lost > 0 => {
                let verb = if lost == 1 { "was" } else { "were" };
                format!("{}{} {verb} lost", self.at_least(), counted(lost, "acknowledged write"))
            }
            ("invalid", Some(cycle)) if !is_about_miss => cycle.headline(),
            ("invalid", _) if self.is_held_twice() => {
                "Two clients held the same lock at the same time".to_owned()
            }
            ("invalid", _) if self.witness.is_some() => match self.diagnosis.anomaly() {
                Some(name) => format!("Anomaly: {name}"),
                None => "Clients got answers that cannot be explained".to_owned(),
            },
            ("invalid", _) => "The run found a violation".to_owned(),
            _ => "There is no verdict".to_owned(),
        }
    }

    /// The questions that this history can be asked, with their answers.
    pub(super) fn html(&self) -> String {
        let safety = if self.holds.0.is_empty() { self.lost_writes() } else { self.shared_locks() };
        let answers =
            [Some(safety), self.outage.map(|outage| self.stopped_writes(outage)), self.circumstances()];
        let mut out = String::new();
        for Answer { question, tone, short, detail } in answers.into_iter().flatten() {
            let (short, detail) = (escaped(&short), escaped(&detail));
            let _ =
                writeln!(out, "<div class=\"{tone}\"><h2>{question}</h2><b>{short}</b><p>{detail}</p></div>");
        }
        out
    }

    /// The anomaly, the leader and the faults, as the entries of a list.
    pub(super) fn explanation(&self) -> String {
        let mut out = String::new();
        for (topic, sentence) in &self.diagnosis.sentences {
            let _ = writeln!(out, "<dt>{topic}</dt><dd>{}</dd>", escaped(&abridged(sentence)));
        }
        out
    }

    fn lost_writes(&self) -> Answer {
        let Loss { acknowledged, kept, doubtful, lost, .. } = self.loss;
        let all = counted(acknowledged, "acknowledged write");
        let (tone, short, detail) = if lost > 0 {
            ("bad", format!("{}{}", self.at_least(), counted(lost, "write")), self.details_of_loss())
        } else if self.diagnosis.has(LOST_WRITE) {
            let detail =
                "The final reads miss a write that had taken effect. The ops don't show how many are lost.";
            ("bad", "Yes".to_owned(), detail.to_owned())
        } else if doubtful > 0 {
            let missing = grouped(doubtful as u64);
            let detail =
                format!("The last reads lack {missing} of {all}, but these reads may have been stale.");
            ("warning", "Possibly".to_owned(), detail)
        } else if self.diagnosis.has(MISSED_WRITE) {
            let detail = "A read missed a write. The history can't tell whether the write was lost or the read was stale.";
            ("warning", "Possibly".to_owned(), detail.to_owned())
        } else if acknowledged == 0 {
            ("plain", "Nothing to lose".to_owned(), "No write was acknowledged.".to_owned())
        } else if kept == acknowledged {
            ("good", "No write is missing".to_owned(), format!("The last reads show every one of {all}."))
        } else if kept > 0 {
            let detail =
                format!("Reads confirm {} of {all}, and cannot tell for the rest.", grouped(kept as u64));
            ("plain", "None seen".to_owned(), detail)
        } else if self.diagnosis.has(STALE_READ) {
            let detail =
                "Another read shows the write that the stale read missed. The ops cannot confirm the others.";
            ("plain", "None seen".to_owned(), detail.to_owned())
        } else {
            let detail = "A later write can hide a lost one. To find lost writes, use the workload set or list-append.";
            ("plain", "Cannot tell".to_owned(), detail.to_owned())
        };
        Answer { question: "Was anything lost?", tone, short, detail }
    }

    fn details_of_loss(&self) -> String {
        let Loss { acknowledged, lost, keys, .. } = self.loss;
        let (all, missing) = (counted(acknowledged, "acknowledged write"), grouped(lost as u64));
        let (are, they_were) = if lost == 1 { ("is", "It was") } else { ("are", "They were") };
        let keys = if keys > 1 { format!(" of {}", counted(keys, "key")) } else { String::new() };
        let mut text = format!("Of {all}, {missing} {are} missing from the final reads{keys}.");
        if let Some((first, last)) = self.lost_between() {
            let _ = write!(text, " {they_were} acknowledged {}.", self.period(first, last));
        }
        text
    }

    fn shared_locks(&self) -> Answer {
        let question = "Did two clients hold a lock at once?";
        let (all, overlaps) = (counted(self.holds.0.len(), "hold"), self.holds.overlapping().count());
        if overlaps == 0 {
            return Answer {
                question,
                tone: "good",
                short: "No".to_owned(),
                detail: format!("No overlap in {all}."),
            };
        }
        let locks: FxHashSet<_> = self.holds.overlapping().map(|hold| &hold.key).collect();
        let (count, locks) = (grouped(overlaps as u64), counted(locks.len(), "lock"));
        let detail =
            format!("Of {all}, {count} began before the previous holder sent its release, on {locks}.");
        if self.is_held_twice() {
            return Answer {
                question,
                tone: "bad",
                short: format!("Yes, {}", counted(overlaps, "time")),
                detail,
            };
        }
        let detail = format!("{detail} Fencing, a lease or the model may allow that.");
        Answer { question, tone: "plain", short: counted(overlaps, "overlap"), detail }
    }

    fn stopped_writes(&self, outage: Outage) -> Answer {
        let is_long = outage.duration() >= LONG_OUTAGE;
        let (from, to) = (self.time(outage.from), self.time(outage.to));
        let mut detail = if is_long {
            format!("From {from} to {to}")
        } else {
            format!("The longest time without a successful write, at {from}")
        };
        let during = self.faults_within(outage.from, outage.to);
        if !during.is_empty() {
            let _ = write!(detail, ", during {}", named(&during));
        }
        detail.push('.');
        if !outage.is_over {
            detail.push_str(" No write succeeded afterwards.");
        }
        if is_long && outage.reads > 0 {
            let _ = write!(detail, " Meanwhile {} succeeded.", counted(outage.reads, "read"));
        }
        let tone = if is_long { "warning" } else { "plain" };
        Answer { question: "How long did writes stop?", tone, short: duration(outage.duration()), detail }
    }

    /// The faults and changes of leader around the loss, the violation or the outage: the first that there is.
    fn circumstances(&self) -> Option<Answer> {
        self.start?;
        let lost = self.lost_between();
        let contradiction = self.diagnosis.period.map(|Period { from, to }| (from, to));
        let (question, (from, to)) = match (lost, contradiction, self.outage) {
            (Some(period), ..) => ("Under which fault were writes lost?", period),
            (_, Some(period), _) => ("Which faults can have caused it?", period),
            (.., Some(outage)) => ("Under which fault did writes stop?", (outage.from, outage.to)),
            (None, None, None) => return None,
        };
        let answer = |short, detail| Some(Answer { question, tone: "plain", short, detail });
        if self.injected().next().is_none() {
            let detail = format!("The history records no fault.{}", self.leaders_within(0, u64::MAX));
            return answer("No fault".to_owned(), detail);
        }

        // A write is acknowledged before the fault that loses it, and a wrong answer comes after its fault.
        let during = self.faults_within(from, to);
        let later: Vec<&Fault> = self.injected().filter(|fault| fault.began > to && lost.is_some()).collect();
        let previous = self.injected().filter(|fault| fault.began < from).last();
        let (relation, faults) = match (during.is_empty(), later.is_empty(), previous) {
            (false, ..) if lost.is_none() && contradiction.is_some() => ("", during),
            (false, ..) => ("During ", during),
            (true, false, _) => ("Before ", later),
            (true, true, Some(previous)) => ("After ", vec![previous]),
            (true, true, None) => {
                return answer("No fault yet".to_owned(), "The first fault came later.".to_owned());
            }
        };
        let began = faults[0].began;
        let ended = faults.iter().map(|fault| fault.ended.unwrap_or(u64::MAX)).max()?;

        // An election may end after its fault does, so changes of leader count until the next fault.
        let end = ended.max(to);
        let calm_until = self.injected().map(|fault| fault.began).find(|&began| began > end);
        let leaders = self.leaders_within(began, calm_until.unwrap_or(u64::MAX));
        let span = |began, ended| match ended {
            u64::MAX => format!("from {} to the end", self.time(began)),
            _ => format!("from {} to {}", self.time(began), self.time(ended)),
        };
        let spans = match faults.len() {
            1 => format!("It lasted {}", span(began, ended)),
            ..=MAX_NAMED => {
                let own_span = |fault: &&Fault| span(fault.began, fault.ended.unwrap_or(u64::MAX));
                format!("They lasted {}", faults.iter().map(own_span).collect::<Vec<_>>().join(", and "))
            }
            _ => format!("They lasted {}, beginning with {}", span(began, ended), faults[0].label),
        };
        let detail = format!("{spans}.{leaders}");
        answer(format!("{relation}{}", named(&faults)), detail)
    }

    fn is_held_twice(&self) -> bool {
        let Some(witness) = self.witness else { return false };
        let is_about_holds = witness.ops.iter().all(|op| op.f == "acquire");
        is_about_holds && self.holds.overlapping().any(|hold| hold.from.index == witness.prefix_ends)
    }

    fn at_least(&self) -> &'static str {
        if self.loss.is_exact() { "" } else { "At least " }
    }

    /// When the first and the last lost write were acknowledged.
    fn lost_between(&self) -> Option<(u64, u64)> {
        self.start?;
        Some((self.loss.moments.first()?.time, self.loss.moments.last()?.time))
    }

    fn injected(&self) -> impl Iterator<Item = &Fault> {
        self.faults.iter().filter(|fault| !fault.awaits)
    }

    fn faults_within(&self, from: u64, to: u64) -> Vec<&Fault> {
        self.injected()
            .filter(|fault| fault.began <= to && fault.ended.is_none_or(|end| end >= from))
            .collect()
    }

    /// The changes of leader in this time, as sentences that each begin with a space.
    fn leaders_within(&self, from: u64, to: u64) -> String {
        let changes: Vec<_> =
            self.leaders.iter().filter(|change| (from..to).contains(&change.time)).collect();
        let mut text = String::new();
        for NewLeader { time, node } in changes.iter().take(MAX_NAMED) {
            let _ = write!(text, " {node} was first seen as leader at {}.", self.time(*time));
        }
        if changes.len() > MAX_NAMED {
            let _ = write!(text, " The leader changed {}.", counted(changes.len() - MAX_NAMED, "more time"));
        }
        text
    }

    /// A time of the history, counted from its first op.
    fn time(&self, time: u64) -> String {
        let since_start = Duration::from_nanos(time.saturating_sub(self.start.unwrap_or_default()));
        format!("{:.1} s", since_start.as_secs_f64())
    }

    /// Such as "at 4.0 s" or "between 4.0 s and 9.5 s".
    fn period(&self, from: u64, to: u64) -> String {
        let (from, to) = (self.time(from), self.time(to));
        if from == to { format!("at {from}") } else { format!("between {from} and {to}") }
    }
}

/// Such as "kill n1 and pause n2", or "5 faults".
fn named(faults: &[&Fault]) -> String {
    if faults.len() > MAX_NAMED {
        return counted(faults.len(), "fault");
    }
    faults.iter().map(|fault| fault.label.as_str()).collect::<Vec<&str>>().join(" and ")
}
