//! Computes the answers to two questions in the HTML report: was anything lost, and how long did writes stop?
//! For locks, the first question is instead whether two clients held a lock at the same time.
//!
//! An answer claims no more than the history shows. A question that the workload can't answer is left out.

use std::fmt::Write as _;
use std::time::Duration;

use checker_core::scan::Loss;
use checker_core::{Assessment, Names, Witness};
use history::{History, Untyped};
use maud::{Html, html};
use rustc_hash::FxHashSet;
use serde::Serialize;

use crate::diagnosis::{Diagnosis, LOST_WRITE, MISSED_WRITE};
use crate::draw::bands::{Band, bands};
use crate::draw::charts::{length, start};
use crate::draw::figures::FigureOptions;
use crate::draw::impact::{Holds, Outage};
use crate::draw::totals::Totals;
use crate::draw::words::{counted, duration, grouped};

/// The minimum length of a highlighted outage, in nanoseconds.
const LONG_OUTAGE: u64 = 1_000_000_000;

/// The maximum number of faults that an answer lists by name. With more faults, it gives only their count.
const MAX_NAMED: usize = 2;

/// The measurements behind the HTML report's questions, such as "Was anything lost?". All times use the
/// history's clock.
pub(super) struct Answers<'a> {
    is_valid: bool,
    pub(super) witness: Option<&'a Witness>,
    pub(super) names: &'a Names,
    /// The time at which the charts begin; `None` for a history without times.
    pub(super) start: Option<u64>,
    diagnosis: &'a Diagnosis,
    pub(super) loss: Loss,
    pub(super) outage: Option<Outage>,
    pub(super) totals: Option<&'a Totals>,
    pub(super) holds: Holds,
    pub(super) faults: Vec<Band>,
    pub(super) leaders: Vec<NewLeader>,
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
    /// The CSS class: `bad`, `warning`, `good` or `plain`.
    tone: &'static str,
    short: String,
    detail: String,
}

impl<'a> Answers<'a> {
    /// Measures a history.
    pub(super) fn measure(
        history: &History<Untyped<'_>, ()>,
        assessment: &'a Assessment,
        options: &FigureOptions<'a>,
    ) -> Answers<'a> {
        let word = options.verdict;
        let names = &assessment.names;
        let start = length(history).map(|_| if options.starts_at_zero { 0 } else { start(history) });
        let leaders = options.leaders.iter().filter_map(|(time, leader)| {
            Some(NewLeader { time: time.as_nanos().try_into().ok()?, node: names.node(leader) })
        });
        let mut faults = bands(&history.nemesis);
        for fault in &mut faults {
            fault.label = with_role_names(&fault.label, names);
            fault.name = with_role_names(&fault.name, names);
        }

        let totals = options.totals;
        let loss = Loss::assessed(history, word == "invalid", assessment.fates.as_ref(), &assessment.initial);
        let (loss, outage) = match totals {
            Some(totals) => (totals.complete(loss), totals.longest_outage()),
            None => (loss, Outage::longest(history)),
        };
        Answers {
            is_valid: word == "valid",
            witness: assessment.witness(),
            names,
            start,
            diagnosis: options.diagnosis,
            loss,
            outage: start.and(outage),
            totals,
            holds: Holds::from_history(history),
            faults,
            leaders: leaders.collect(),
        }
    }

    /// Returns the questions that this history can answer, with their answers.
    pub(super) fn html(&self) -> Html {
        let safety = if self.holds.0.is_empty() { self.lost_writes() } else { Some(self.shared_locks()) };
        let availability = self.outage.map(|outage| self.stopped_writes(outage));
        html! {
            @for answer in safety.iter().chain(&availability) {
                div class=(answer.tone) {
                    h2 { (answer.question) }
                    b { (answer.short) }
                    p { (answer.detail) }
                }
            }
        }
    }

    fn lost_writes(&self) -> Option<Answer> {
        let Loss { acknowledged, kept, doubtful, lost, .. } = self.loss;
        let all = counted(acknowledged, "acknowledged write");
        let (tone, short, detail) = if lost > 0 {
            let at_least = if self.loss.is_exact() { "" } else { "At least " };
            ("bad", format!("{at_least}{}", counted(lost, "write")), self.details_of_loss())
        } else if self.diagnosis.has(LOST_WRITE) {
            let detail = "The final reads miss a write that had taken effect. The history doesn't show how many are lost.";
            ("bad", "Yes".to_owned(), detail.to_owned())
        } else if doubtful > 0 {
            let missing = grouped(doubtful as u64);
            let detail =
                format!("The last reads miss {missing} of {all}, but these reads may have been stale.");
            ("warning", "Possibly".to_owned(), detail)
        } else if self.diagnosis.has(MISSED_WRITE) {
            let detail = "A read missed a write. The history doesn't show whether the write was lost or the read was stale.";
            ("warning", "Possibly".to_owned(), detail.to_owned())
        } else if !self.is_valid || kept == 0 {
            // Don't claim that nothing was lost if no write was confirmed or the run isn't valid. A finding,
            // such as a violated user invariant, may prove a loss that the reads don't show.
            return None;
        } else if kept == acknowledged {
            ("good", "No".to_owned(), format!("The last reads confirm {} of {all}.", grouped(kept as u64)))
        } else {
            let detail =
                format!("Reads confirm {} of {all}. The others could not be checked.", grouped(kept as u64));
            ("plain", "No loss seen".to_owned(), detail)
        };
        Some(Answer { question: "Was anything lost?", tone, short, detail })
    }

    fn details_of_loss(&self) -> String {
        let Loss { acknowledged, lost, keys, .. } = self.loss;
        let all = counted(acknowledged, "acknowledged write");
        let missing = grouped(lost as u64);
        let (are, they_were) = if lost == 1 { ("is", "It was") } else { ("are", "They were") };
        let keys = if keys > 1 { format!(" of {}", counted(keys, "key")) } else { String::new() };
        let mut text = format!("Of {all}, {missing} {are} missing from the final reads{keys}.");
        if let Some((first, last)) = self.lost_between() {
            let _ = write!(
                text,
                " {they_were} acknowledged {}{}.",
                Self::period(first, last),
                self.during(first, last)
            );
        }
        if self.is_valid {
            text.push_str(" This model allows lost writes.");
        }
        text
    }

    fn shared_locks(&self) -> Answer {
        let question = "Did two clients hold a lock at the same time?";
        let all = counted(self.holds.0.len(), "hold");
        let overlaps = self.holds.overlapping().count();
        if overlaps == 0 {
            return Answer {
                question,
                tone: "good",
                short: "No".to_owned(),
                detail: format!("No overlap in {all}."),
            };
        }
        let locks: FxHashSet<_> = self.holds.overlapping().map(|hold| &hold.key).collect();
        let count = grouped(overlaps as u64);
        let locks = counted(locks.len(), "lock");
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
        let [from, to] = [outage.from, outage.to].map(time);
        let during = self.during(outage.from, outage.to);
        let mut detail = if is_long {
            format!("From {from} to {to}{during}.")
        } else {
            format!(
                "This is the longest that clients tried to write without success. It began at {from}{during}."
            )
        };
        if !outage.is_over {
            detail.push_str(" No write succeeded afterwards.");
        }
        if is_long && outage.reads > 0 {
            let _ = write!(detail, " Meanwhile {} succeeded.", counted(outage.reads, "read"));
        }
        let tone = if is_long { "warning" } else { "plain" };
        Answer { question: "How long did writes stop?", tone, short: duration(outage.duration()), detail }
    }

    /// True if the witness shows two clients holding the same lock at the same time.
    pub(super) fn is_held_twice(&self) -> bool {
        let Some(witness) = self.witness else { return false };
        let is_about_holds = witness.ops.iter().all(|op| op.f == "acquire");
        is_about_holds && self.holds.overlapping().any(|hold| hold.from.index == witness.prefix_ends)
    }

    /// Returns the times at which the first and the last lost write were acknowledged.
    fn lost_between(&self) -> Option<(u64, u64)> {
        self.start?;
        Some((self.loss.moments.first()?.time, self.loss.moments.last()?.time))
    }

    /// Describes the faults that were active between `from` and `to`, such as ", during kill n1 and pause n2"
    /// or ", during 5 faults". Returns an empty string if there were none.
    fn during(&self, from: u64, to: u64) -> String {
        let is_active = |fault: &&Band| fault.began <= to && fault.ended.is_none_or(|end| end >= from);
        let active = self.faults.iter().filter(|fault| !fault.awaits).filter(is_active);
        let labels: Vec<&str> = active.map(|fault| fault.label.as_str()).collect();
        match labels.len() {
            0 => String::new(),
            1..=MAX_NAMED => format!(", during {}", labels.join(" and ")),
            count => format!(", during {}", counted(count, "fault")),
        }
    }

    /// Returns "at 4.0 s" or "between 4.0 s and 9.5 s".
    fn period(from: u64, to: u64) -> String {
        let [from, to] = [from, to].map(time);
        if from == to { format!("at {from}") } else { format!("between {from} and {to}") }
    }
}

/// Turns `kill n2` into `kill db (n2)`.
fn with_role_names(label: &str, names: &Names) -> String {
    let word = |word: &str| word.split('→').map(|id| names.node(id)).collect::<Vec<_>>().join("→");
    label.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

fn time(nanoseconds: u64) -> String {
    format!("{:.1} s", Duration::from_nanos(nanoseconds).as_secs_f64())
}
