//! Compares the acknowledged writes with the values that exist at the end of a run.
//!
//! The rule passes only if at least one write had to survive, and each surviving value can only have come
//! from its write. A missing write is a violation only if the list of values appears to be complete. In all
//! other cases the result is undecided.

use itertools::Itertools as _;
use system_file::Durability;
use workload::application::{Anomaly, Finding, Ruling, Survival};

use super::super::Results;
use super::listing::Listing;
use super::value::quote;
use super::writes::{Write, Writes};
use crate::settings::secrets::Secrets;

/// The maximum number of writes that a finding lists as evidence.
const MAX_EVIDENCE: usize = 8;
/// Common page sizes. A result with exactly this many entries may be paginated.
const PAGE_SIZES: [usize; 14] = [5, 10, 15, 20, 25, 30, 40, 50, 100, 200, 250, 500, 1_000, 10_000];

/// A durability rule, and the writes that it applies to.
pub(super) struct Comparison<'a> {
    pub(super) name: &'a str,
    pub(super) rule: &'a Durability,
    pub(super) writes: &'a Writes,
    /// The values that existed before the run, as far as they are known.
    pub(super) before: &'a Listing,
    pub(super) secrets: &'a Secrets,
}

impl Comparison<'_> {
    /// Evaluates the rule. `listings` holds each node's surviving values, or the error from reading them.
    pub(super) fn judge(&self, listings: &[Result<Listing, String>]) -> Results {
        let (listings, errors): (Vec<&Listing>, Vec<&String>) =
            listings.iter().map(Result::as_ref).partition_result();
        let required = self.required();
        let has_all_nodes = errors.is_empty() && !listings.iter().any(|listing| listing.omits_nodes);

        // Collect the reasons for an undecided result. They are reported only if no violation is found.
        let mut doubts =
            errors.iter().map(|why| (*why).clone()).chain(self.writes.doubt.clone()).collect_vec();
        let mut findings = Vec::new();
        match self.find_missing(&required, &listings, has_all_nodes) {
            Ok(finding) => findings.extend(finding),
            Err(why) => doubts.push(why),
        }
        if self.rule.exactly_once {
            findings.extend(
                listings.iter().find_map(|listing| {
                    self.find_duplicates(listing).or_else(|| self.find_reexecuted(listing))
                }),
            );
            doubts.extend(listings.iter().find_map(|listing| partial_listing(listing)));
        }
        if !findings.is_empty() {
            return Ok(findings);
        }

        doubts.extend(self.find_ambiguous(&required, &listings));
        if required.is_empty() {
            doubts.push(self.nothing_to_check());
        }
        match doubts.into_iter().next() {
            Some(why) => Err(why),
            None => Ok(vec![self.holds(&required)]),
        }
    }

    /// Returns the writes that must survive: those that were acknowledged and not deliberately removed.
    fn required(&self) -> Vec<&Write> {
        self.acknowledged().filter(|write| !self.writes.removed.contains(&write.id)).collect()
    }

    fn acknowledged(&self) -> impl Iterator<Item = &Write> {
        self.writes.all.iter().filter(|write| write.acknowledged.is_some())
    }

    /// Returns the finding about missing writes, or the reason why their absence proves nothing.
    fn find_missing(
        &self,
        required: &[&Write],
        listings: &[&Listing],
        has_all_nodes: bool,
    ) -> Result<Option<Finding>, String> {
        let missing_from = |listing: &Listing| {
            required.iter().copied().filter(|write| listing.count(&write.id) == 0).collect_vec()
        };
        let worst = listings.iter().map(|listing| (*listing, missing_from(listing)));
        let Some((listing, missing)) = worst.max_by_key(|(_, missing)| missing.len()) else {
            return Ok(None);
        };
        if missing.is_empty() {
            return Ok(None);
        }
        if let Some(why) = self.other_explanation(listing, required, &missing) {
            return Err(format!("{}, but {why}", self.describe_missing(listing, required, &missing)));
        }

        // Call a write lost only if every node was read and none has it. Otherwise, report it only as missed.
        let is_lost =
            |write: &&Write| has_all_nodes && listings.iter().all(|other| other.count(&write.id) == 0);
        let lost = missing.iter().copied().filter(is_lost).collect_vec();
        let (anomaly, shown) =
            if lost.is_empty() { (Anomaly::MissedWrite, &missing) } else { (Anomaly::LostWrite, &lost) };

        let mut reason = self.describe_missing(listing, required, shown);
        if listing.final_op.is_some() && PAGE_SIZES.contains(&listing.entries) {
            reason = format!(
                "{reason}; the result has exactly {} entries, so check that it is not paginated",
                listing.entries
            );
        }
        let mut finding = self.violation(anomaly, &reason, listing, shown);
        let kept = required.iter().filter(|write| listings.iter().all(|other| self.is_kept(write, other)));
        // Discount one lost write for each op that may have removed an unknown value.
        let proven = lost.iter().skip(self.writes.unknown_removals).map(|write| write.invoked);
        finding.writes = Some(self.survival(required.len(), kept.count(), proven.collect()));
        Ok(Some(finding))
    }

    fn describe_missing(&self, listing: &Listing, required: &[&Write], missing: &[&Write]) -> String {
        format!(
            "{} is missing {} of {} acknowledged values of `{}`, such as {}",
            listing.source,
            missing.len(),
            required.len(),
            self.rule.acknowledged,
            self.describe(missing[0])
        )
    }

    /// Looks for an explanation other than data loss for the `missing` writes, such as a paginated result.
    fn other_explanation(
        &self,
        listing: &Listing,
        required: &[&Write],
        missing: &[&Write],
    ) -> Option<String> {
        let kept = required.iter().copied().filter(|write| listing.count(&write.id) > 0).collect_vec();
        let new_entries = listing.entries.saturating_sub(self.before.entries);
        let matches_nothing = self.writes.all.iter().all(|write| listing.count(&write.id) == 0);

        if let Some(sign) = &listing.sign_of_more {
            Some(format!(
                "it seems to be paginated: {sign}; make the op return everything, or use `appears-in.sql`"
            ))
        } else if listing.final_op.is_some()
            && PAGE_SIZES.contains(&listing.entries)
            && self.is_cut_off(&kept, missing)
        {
            Some(format!(
                "it seems to be paginated: it has exactly {} entries, and only the oldest or the newest writes; make the \
                 op return everything, or use `appears-in.sql`",
                listing.entries
            ))
        } else if matches_nothing && new_entries >= required.len() {
            Some(format!(
                "it has {} other values, such as {}; check that `appears-in` selects the same field",
                listing.entries,
                listing.example.as_deref().unwrap_or_default()
            ))
        } else if self.writes.has_unknown_batch || missing.len() <= self.writes.unknown_removals {
            let count = self.writes.unknown_removals;
            Some(format!("{count} ops of `unless` may have removed a value without returning it"))
        } else {
            None
        }
    }

    /// True if the result looks truncated: it has only the oldest or only the newest writes, and no fault
    /// explains the rest being lost.
    fn is_cut_off(&self, kept: &[&Write], missing: &[&Write]) -> bool {
        let last_invoked =
            |writes: &[&Write]| writes.iter().map(|write| write.invoked).max().unwrap_or_default();
        let first_acknowledged =
            |writes: &[&Write]| writes.iter().filter_map(|write| write.acknowledged).min();
        let (Some(first_kept), Some(first_missing)) = (first_acknowledged(kept), first_acknowledged(missing))
        else {
            return false;
        };
        let last_missing = last_invoked(missing);
        let next_fault = self.writes.faults.iter().find(|index| **index > last_missing);

        let has_oldest = last_invoked(kept) < first_missing && next_fault.is_none();
        let has_newest = last_missing < first_kept && next_fault.is_none_or(|index| *index > first_kept);
        has_oldest || has_newest
    }

    /// Finds a value that was written once but appears several times. This includes ops that timed out,
    /// because clients retry only idempotent ops.
    fn find_duplicates(&self, listing: &Listing) -> Option<Finding> {
        let is_duplicate = |write: &&Write| {
            self.writes.counts[&write.id] == 1 && listing.count(&write.id) > self.before.count(&write.id) + 1
        };
        let duplicates = self.writes.all.iter().filter(is_duplicate).collect_vec();
        let first = duplicates.first()?;
        let mut reason = format!(
            "{} has {} copies of the `{}` {}",
            listing.source,
            listing.count(&first.id),
            self.rule.acknowledged,
            self.describe(first)
        );
        if duplicates.len() > 1 {
            reason = format!("{reason}; in all, {} values appear more than once", duplicates.len());
        }
        Some(self.violation(Anomaly::Duplicate, &reason, listing, &duplicates))
    }

    /// Finds an op whose retry created a second value, such as another order with a new ID.
    fn find_reexecuted(&self, listing: &Listing) -> Option<Finding> {
        let all = &self.writes.all;
        let mut pairs = self.writes.diverged.iter().map(|(first, second)| [&all[*first], &all[*second]]);
        let pair = pairs.find(|pair| pair.iter().all(|write| self.is_kept(write, listing)))?;
        let reason = format!(
            "two attempts of one op returned different values of `{}`, and {} has both: {} and {}",
            self.rule.acknowledged,
            listing.source,
            self.describe(pair[0]),
            self.describe(pair[1])
        );
        Some(self.violation(Anomaly::Duplicate, &reason, listing, &pair))
    }

    /// True if the write provably survived: no other write has its value, and the value appears more often
    /// than before the run.
    fn is_kept(&self, write: &Write, listing: &Listing) -> bool {
        self.writes.counts[&write.id] == 1 && listing.count(&write.id) > self.before.count(&write.id)
    }

    /// Describes a write whose survival can't be proven, because another write or pre-existing data has the
    /// same value.
    fn find_ambiguous(&self, required: &[&Write], listings: &[&Listing]) -> Option<String> {
        let write =
            required.iter().find(|write| listings.iter().any(|listing| !self.is_kept(write, listing)))?;
        let value = format!("the `{}` {}", self.rule.acknowledged, self.describe(write));
        let mut others = self.writes.all.iter().filter(|other| !std::ptr::eq(*other, *write));
        Some(match others.find(|other| other.id == write.id) {
            Some(other) => format!(
                "{value} is also the value of the op at index {}, so one can hide the loss of the other; use a \"unique\" \
                 or \"uuid\" argument, since a service may reuse an ID after it has lost a write",
                other.invoked
            ),
            None => {
                format!("{value} existed before the run, which can hide its loss; use a \"uuid\" argument")
            }
        })
    }

    fn nothing_to_check(&self) -> String {
        let op = &self.rule.acknowledged.op;
        if self.acknowledged().next().is_none() {
            format!("no `{op}` was acknowledged, so there was nothing to lose")
        } else {
            format!(
                "`unless` exempts every acknowledged `{op}`; give the ops that remove values a lower `weight`"
            )
        }
    }

    fn holds(&self, required: &[&Write]) -> Finding {
        let count = required.len();
        let once = if self.rule.exactly_once { " exactly once" } else { "" };
        let mut reason =
            format!("{count} of {count} acknowledged values of `{}` appear{once}", self.rule.acknowledged);
        let exempt = self.acknowledged().count() - count;
        if exempt > 0 {
            reason = format!("{reason}, and `unless` exempts {exempt} more");
        }
        let mut finding = Finding::new(self.name, Ruling::Valid, reason);
        finding.writes = Some(self.survival(count, count, Vec::new()));
        finding
    }

    fn violation(&self, anomaly: Anomaly, reason: &str, listing: &Listing, writes: &[&Write]) -> Finding {
        let mut finding = Finding::new(self.name, Ruling::Invalid, format!("{anomaly}: {reason}"));
        finding.anomaly = Some(anomaly);
        let evidence = writes.iter().map(|write| write.invoked).dedup().take(MAX_EVIDENCE);
        finding.ops = evidence.chain(listing.final_op).collect();
        let is_name = |step: &&String| *step != "*" && step.parse::<usize>().is_err();
        let name = self.rule.acknowledged.path.iter().rfind(is_name).map_or("id", String::as_str);
        finding.rows = writes.iter().map(|write| vec![(name.to_owned(), write.text.clone())]).collect();
        finding
    }

    fn survival(&self, acknowledged: usize, kept: usize, lost: Vec<u64>) -> Survival {
        Survival { op: self.rule.acknowledged.op.clone(), acknowledged, kept, lost }
    }

    fn describe(&self, write: &Write) -> String {
        let name = self.rule.acknowledged.path.last().map_or("", String::as_str);
        format!("{} (index {})", quote(name, &write.text, self.secrets), write.invoked)
    }
}

fn partial_listing(listing: &Listing) -> Option<String> {
    let sign = listing.sign_of_more.as_ref()?;
    Some(format!("{} seems to be paginated, so it can hide duplicates: {sign}", listing.source))
}
