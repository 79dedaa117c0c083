//! Finds the reads of a register, collection or counter that fail to reflect an earlier write.

use rustc_hash::FxHashMap;
use serde_json::Value;

use super::{Fate, KeyHistory, Miss, Read, Reads, Visibility, Write};
use crate::scan::element;

/// The reads of one key with their results, in the order of their invocations.
type Contents<'a> = &'a mut dyn Iterator<Item = (Read, Value)>;

/// The earliest evidence that a write has taken effect.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Proof {
    /// The completion line of `op`, which is either the write itself or a read that returned its value.
    line: u64,
    op: usize,
}

impl Proof {
    fn of_write(write: &Write) -> Option<Proof> {
        write.acknowledged.map(|line| Proof { line, op: write.op })
    }

    fn of_read(read: Read) -> Proof {
        Proof { line: read.ended, op: read.op }
    }

    /// Stores this proof in `known`, unless `known` already holds an earlier proof.
    fn offer_to(self, known: &mut Option<Proof>) {
        *known = Some(known.map_or(self, |known| known.min(self)));
    }
}

/// When a register got the value that a read returned.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Written {
    Initially,
    /// The value was written by one or more ops. `first` and `last` are the invocation lines of the first and
    /// last of them, and all had taken effect by line `by`. `first` is `None` if the value is also the
    /// initial value.
    Between {
        first: Option<u64>,
        last: u64,
        by: u64,
    },
    /// No write explains the value, or a write with an unknown outcome may have set it at any time.
    Unknown,
}

impl Written {
    /// True if the value was certainly written before this write began.
    fn precedes(self, write: &Write) -> bool {
        match self {
            Written::Initially => true,
            Written::Between { by, .. } => by < write.invoked,
            Written::Unknown => false,
        }
    }

    /// True if all writes of this value came after the `older` value was written, and before line `before`. A
    /// value that was also written earlier doesn't qualify, because reading it could mean that even more
    /// writes were lost.
    fn is_between(self, older: Written, before: u64) -> bool {
        let Written::Between { first: Some(first), by, .. } = self else { return false };
        match older {
            Written::Initially => by < before,
            Written::Between { by: older, .. } => older < first && by < before,
            Written::Unknown => false,
        }
    }
}

/// The write whose value a register holds at the end.
struct LastWrite<'a> {
    write: &'a Write,
    proof: Proof,
    value: Written,
    /// The reads that return this value, in the order of their invocations.
    reads: Vec<Read>,
    /// Entry `i` is the read in `reads[i..]` that completes first.
    first_to_end: Vec<Read>,
}

impl LastWrite<'_> {
    /// Returns the read of this value that ends first, among those that begin after a line.
    fn first_read_after(&self, line: u64) -> Option<Read> {
        self.first_to_end.get(self.reads.partition_point(|read| read.invoked <= line)).copied()
    }
}

impl KeyHistory<'_> {
    /// Finds the reads of a register that missed a write, meaning that they returned a value written before
    /// that write began.
    pub(super) fn register_misses(&self, contents: Contents<'_>) -> Vec<Miss> {
        let mut writers: FxHashMap<&Value, Vec<usize>> = FxHashMap::default();
        for (position, write) in self.writes.iter().enumerate() {
            writers.entry(&write.value).or_default().push(position);
        }

        // A read proves that a write has taken effect if no other write can explain its result.
        let mut proofs: Vec<Option<Proof>> = self.writes.iter().map(Proof::of_write).collect();
        let mut reads = Vec::new();
        let mut sources = Vec::new();
        for (read, value) in contents {
            let all = writers.get(&value).map_or(&[][..], Vec::as_slice);
            let in_time = &all[..all.partition_point(|&write| self.writes[write].invoked < read.ended)];
            let is_initial = self.is_initial(&value);
            if let [only] = *in_time
                && !is_initial
                && !read.is_cas
            {
                Proof::of_read(read).offer_to(&mut proofs[only]);
            }
            reads.push(read);
            sources.push((in_time.last().copied(), is_initial));
        }
        let reads = self.index_reads(reads);
        let written_up_to = self.written_up_to(&writers, &proofs);
        let written = sources.iter().map(|&(latest_writer, is_initial)| match latest_writer {
            Some(write) => written_up_to[write],
            None if is_initial => Written::Initially,
            None => Written::Unknown,
        });
        let written: Vec<Written> = written.collect();

        let last_write = self.last_write(&reads, &written, &proofs);

        // It is enough to compare each read with the newest write that was proven before the read began.
        let proven_writes = in_order_of_proof(&proofs);
        let mut proven = proven_writes.iter().copied().peekable();
        let mut newest: Option<(usize, Proof)> = None;
        let mut misses = Vec::new();
        for (position, read) in reads.all.iter().enumerate().filter(|(_, read)| !read.is_cas) {
            while let Some(next) = proven.next_if(|(_, proof)| proof.line < read.invoked) {
                newest = newest.max(Some(next));
            }
            let Some((write, proof)) = newest else { continue };
            let write = &self.writes[write];
            if written[position].precedes(write) {
                let visibility = |other: usize| match written[other] {
                    shown if shown.precedes(write) => Visibility::Misses,
                    shown if shown.is_between(written[position], read.invoked) => Visibility::Shows,
                    _ => Visibility::Unclear,
                };
                let mut miss = self.miss(&reads, position, write, proof.op, &visibility);
                // The read may have missed several concurrent writes. Report the write that a later read
                // returned, because that write provably survived.
                if miss.fate == Fate::Survived
                    && let Some(later) = self.proof_of_survival(&reads, position, write, &visibility)
                    && let (Some(survivor), _) = sources[later]
                    && let Some(proof) = proofs[survivor]
                {
                    miss.write = self.writes[survivor].op;
                    miss.value = self.writes[survivor].value.clone();
                    miss.proof = proof.op;
                }
                misses.push(miss);
            } else if let Some(last) = &last_write
                && last.proof.line < read.invoked
                && written[position] != last.value
            {
                misses.extend(self.miss_of_concurrent_writes(*read, written[position], last, &proven_writes));
            }
        }
        misses
    }

    fn is_initial(&self, value: &Value) -> bool {
        value.is_null() || value == self.initial
    }

    /// Finds the missed write when `read` began after the register's `last` write had taken effect, but
    /// returned the value of a concurrent write. `shown` says when that value was written.
    fn miss_of_concurrent_writes(
        &self,
        read: Read,
        shown: Written,
        last: &LastWrite<'_>,
        proven_writes: &[(usize, Proof)],
    ) -> Option<Miss> {
        let Written::Between { by: proven, .. } = shown else { return None };
        let later = last.first_read_after(read.ended);

        // If an earlier read returned the final value after both writes had taken effect, their order is
        // settled, and `read` missed the last write.
        if let Some(earlier) = last.first_read_after(proven).filter(|earlier| earlier.ended < read.invoked) {
            let has_one_write =
                matches!(last.value, Written::Between { first, last, .. } if first == Some(last));
            return Some(Miss {
                place: self.place.clone(),
                read: read.op,
                write: last.write.op,
                value: last.write.value.clone(),
                proof: earlier.op,
                fate: if later.is_some() && has_one_write { Fate::Survived } else { Fate::ShownEarlier },
            });
        }

        // No earlier read settled the order of the two writes, so report that `read` and the `later` read
        // disagree. `rival` is the write whose value `read` returned. If several writes have that value, it
        // is the last to be confirmed.
        let rival = proven_writes.binary_search_by_key(&proven, |(_, proof)| proof.line).ok()?;
        Some(self.disputed(&self.writes[proven_writes[rival].0], read, later?))
    }

    /// Returns the write whose value all final reads returned. Returns `None` if they disagree, or if a later
    /// write is known to have taken effect.
    fn last_write(
        &self,
        reads: &Reads,
        written: &[Written],
        proofs: &[Option<Proof>],
    ) -> Option<LastWrite<'_>> {
        let value = written[*reads.finals.first()?];
        let Written::Between { last: invoked, by: line, .. } = value else { return None };
        let mut proven = self.writes.iter().zip(proofs).filter_map(|(write, proof)| Some((write, (*proof)?)));
        let is_agreed = reads.finals.iter().all(|&read| written[read] == value);
        if !is_agreed || proven.clone().any(|(write, _)| value.precedes(write)) {
            return None;
        }
        let (write, proof) = proven.find(|(write, proof)| write.invoked == invoked && proof.line == line)?;
        let showing = reads.all.iter().zip(written).filter(|(read, shown)| !read.is_cas && **shown == value);
        let reads: Vec<Read> = showing.map(|(read, _)| *read).collect();
        let mut first_to_end = reads.clone();
        for position in (1..reads.len()).rev() {
            if first_to_end[position].ended < first_to_end[position - 1].ended {
                first_to_end[position - 1] = first_to_end[position];
            }
        }
        Some(LastWrite { write, proof, value, reads, first_to_end })
    }

    /// Returns, for each write, the range of lines in which its value was written, counting that write and
    /// earlier writes of the same value.
    fn written_up_to(
        &self,
        writers: &FxHashMap<&Value, Vec<usize>>,
        proofs: &[Option<Proof>],
    ) -> Vec<Written> {
        let mut written = vec![Written::Unknown; self.writes.len()];
        for (value, of_value) in writers {
            let first = if self.is_initial(value) { None } else { Some(self.writes[of_value[0]].invoked) };
            let mut by = 0;
            for &write in of_value {
                let Some(proof) = proofs[write] else { break };
                by = by.max(proof.line);
                written[write] = Written::Between { first, last: self.writes[write].invoked, by };
            }
        }
        written
    }

    /// Finds the missed writes on a key whose writes are all adds. The key is a counter if its first read
    /// returned a number, and otherwise a collection.
    pub(super) fn add_misses(&self, contents: Contents<'_>) -> Vec<Miss> {
        let mut contents = contents.peekable();
        if contents.peek().is_some_and(|(_, content)| content.is_number()) {
            self.counter_misses(&mut contents)
        } else {
            self.collection_misses(&mut contents)
        }
    }

    /// Finds the reads of a set, list or log that lack an element known to have been added before they began.
    fn collection_misses(&self, contents: Contents<'_>) -> Vec<Miss> {
        // Map each element to the position of its first add, which serves as the element's ID.
        let mut elements: FxHashMap<&Value, usize> = FxHashMap::default();
        let mut proofs: Vec<Option<Proof>> = vec![None; self.writes.len()];
        // For an element with several adds, the last line at which one of them may take effect.
        let mut repeated_until = vec![0; self.writes.len()];
        for (position, write) in self.writes.iter().enumerate() {
            let first = *elements.entry(&write.value).or_insert(position);
            if position != first {
                let ends = [first, position].map(|add| self.writes[add].acknowledged.unwrap_or(u64::MAX));
                repeated_until[first] = ends.into_iter().fold(repeated_until[first], u64::max);
            }
            if let Some(proof) = Proof::of_write(write) {
                proof.offer_to(&mut proofs[first]);
            }
        }

        let mut reads = Vec::new();
        let mut shown_by_read = Vec::new();
        for (read, content) in contents {
            let items = match content {
                Value::Array(items) => items,
                Value::Null => Vec::new(),
                _ => return Vec::new(),
            };
            let find = |item: Value| elements.get(&item).or_else(|| elements.get(&element(item))).copied();
            let mut shown: Vec<usize> = items.into_iter().filter_map(find).collect();
            shown.sort_unstable();
            for &add in shown.iter().filter(|&&add| self.writes[add].invoked < read.ended) {
                Proof::of_read(read).offer_to(&mut proofs[add]);
            }
            reads.push(read);
            shown_by_read.push(shown);
        }
        let reads = self.index_reads(reads);
        let shows = |read: usize, add: usize| shown_by_read[read].binary_search(&add).is_ok();

        let proven = in_order_of_proof(&proofs);
        let mut misses = Vec::new();
        for (position, read) in reads.all.iter().enumerate() {
            let due = &proven[..proven.partition_point(|(_, proof)| proof.line < read.invoked)];
            let mut missing = due.iter().filter(|(add, _)| !shows(position, *add));
            // A read may lack thousands of elements, so examine only two. The oldest is the most likely to be
            // lost, and the newest is the most likely to appear in a later read.
            for &(add, proof) in [missing.next(), missing.next_back()].into_iter().flatten() {
                let is_added_again = repeated_until[add] > read.invoked;
                let visibility = |other: usize| match (shows(other, add), is_added_again) {
                    (false, _) => Visibility::Misses,
                    (true, false) => Visibility::Shows,
                    (true, true) => Visibility::Unclear,
                };
                misses.push(self.miss(&reads, position, self.proven_add(add, proof), proof.op, &visibility));
            }
        }
        misses
    }

    /// Chooses which add of an element to report: the op in `proof` if that op added the element, and
    /// otherwise the element's `first` add.
    fn proven_add(&self, first: usize, proof: Proof) -> &Write {
        let first = &self.writes[first];
        let start = self.writes.partition_point(|add| add.op < proof.op);
        let mut of_proof = self.writes[start..].iter().take_while(|add| add.op == proof.op);
        of_proof.find(|add| add.value == first.value).unwrap_or(first)
    }

    /// Finds the reads of a counter that returned less than the sum of the acknowledged adds. A sum doesn't
    /// reveal which add is missing, so the last acknowledged add is reported.
    fn counter_misses(&self, contents: Contents<'_>) -> Vec<Miss> {
        // Give up if any add is negative, because it could explain a low sum.
        let amounts: Option<Vec<u64>> = self.writes.iter().map(|write| write.value.as_u64()).collect();
        let Some(amounts) = amounts else { return Vec::new() };
        let initial = i128::from(self.initial.as_i64().unwrap_or(0));
        let added = |sum: Value| u128::try_from(i128::from(sum.as_i64()?) - initial).ok();
        let sums = contents.filter_map(|(read, sum)| Some((read, added(sum)?)));
        let (reads, sums): (Vec<Read>, Vec<u128>) = sums.unzip();
        let reads = self.index_reads(reads);

        // Each read must return at least the acknowledged adds, and at most the invoked ones.
        let proofs: Vec<Option<Proof>> = self.writes.iter().map(Proof::of_write).collect();
        let proven = in_order_of_proof(&proofs);
        let acknowledged_sums = running_sums(proven.iter().map(|(add, _)| amounts[*add]));
        let invoked_sums = running_sums(amounts.iter().copied());
        let due = |read: usize| proven.partition_point(|(_, proof)| proof.line < reads.all[read].invoked);
        let floor = |read: usize| acknowledged_sums[due(read)];
        let ceiling = |read: usize| {
            invoked_sums[self.writes.partition_point(|add| add.invoked < reads.all[read].ended)]
        };

        let mut misses = Vec::new();
        for position in (0..sums.len()).filter(|&read| sums[read] < floor(read)) {
            let deficit = floor(position) - sums[position];
            let (add, proof) = proven[due(position) - 1];
            // If adds worth `deficit` were lost, no later read could exceed `ceiling - deficit`. A higher sum
            // shows that at least some of them survived.
            let visibility = |other: usize| match sums[other] {
                sum if sum < floor(other) => Visibility::Misses,
                sum if sum + deficit > ceiling(other) => Visibility::Shows,
                _ => Visibility::Unclear,
            };
            let mut miss = self.miss(&reads, position, &self.writes[add], proof.op, &visibility);
            // If a later read shows that the sum recovered, classify this read as stale even if the final
            // reads are too low. Their deficit must then come from a separate loss.
            if self.proof_of_survival(&reads, position, &self.writes[add], &visibility).is_some() {
                miss.fate = Fate::Survived;
            }
            misses.push(miss);
        }
        misses
    }
}

/// Returns the position and proof of each write that is known to have taken effect, sorted by the line of the
/// proof.
fn in_order_of_proof(proofs: &[Option<Proof>]) -> Vec<(usize, Proof)> {
    let mut proven: Vec<(usize, Proof)> =
        proofs.iter().enumerate().filter_map(|(write, proof)| Some((write, (*proof)?))).collect();
    proven.sort_by_key(|&(write, proof)| (proof, write));
    proven
}

/// Returns the prefix sums of `amounts`, starting with 0.
fn running_sums(amounts: impl Iterator<Item = u64>) -> Vec<u128> {
    let mut sums = vec![0];
    let mut sum = 0;
    for amount in amounts {
        sum += u128::from(amount);
        sums.push(sum);
    }
    sums
}
