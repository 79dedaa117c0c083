//! Checks two session guarantees for stores that allow stale reads: monotonic reads and read-your-writes.
//!
//! Each process is a session. Values are unique, so each read identifies the write that it saw. Both
//! guarantees constrain the order of versions: a read must return a version at least as new as the session
//! last read, or last wrote. Writes are assumed to respect real-time order. The history is valid if some
//! order of the versions satisfies all constraints, that is, if the constraint graph is acyclic.

use std::collections::{BTreeMap, VecDeque};

use checker::register::{Op, Ret};
use checker::{Assessment, Budget, By, Caveat, Checker, Verdict, Witness};
use history::{Attempt, History, Key, Operation as _, Process};

use crate::messages::{acknowledged, named};
use crate::registry::{Choice, Flag};

pub(super) const MONOTONIC_READS: Flag = Flag::guarantee(
    "monotonic-reads",
    "instead of linearizability, check that no client reads an older value of a register than it has read \
     before",
);
pub(super) const READ_YOUR_WRITES: Flag = Flag::guarantee(
    "read-your-writes",
    "instead of linearizability, check that no client reads an older value of a register than it has written",
);

type Step = Attempt<Op, Ret>;

/// A description of a violation, and the ops involved.
type Violation<'a> = (String, Vec<&'a Step>);

/// Returns the session checker if the flags enable either guarantee.
pub(super) fn checker(choice: &Choice) -> Option<Box<dyn Checker<Op, Ret>>> {
    let sessions = Sessions {
        monotonic_reads: choice.has(MONOTONIC_READS),
        read_your_writes: choice.has(READ_YOUR_WRITES),
    };
    (sessions.monotonic_reads || sessions.read_your_writes).then(|| Box::new(sessions) as _)
}

#[derive(Clone, Copy)]
struct Sessions {
    monotonic_reads: bool,
    read_your_writes: bool,
}

impl Checker<Op, Ret> for Sessions {
    fn name(&self) -> &'static str {
        "sessions"
    }

    fn check(&self, history: &History<Op, Ret>, budget: &Budget) -> Verdict {
        self.assess(history, budget).verdict
    }

    fn assess(&self, history: &History<Op, Ret>, _: &Budget) -> Assessment {
        let mut keys: BTreeMap<Option<&Key>, Vec<&Step>> = BTreeMap::new();
        for step in &history.attempts {
            keys.entry(step.key.as_ref()).or_default().push(step);
        }
        let remark = "only session guarantees were checked, not linearizability".to_owned();
        let mut assessment = Assessment::new(Verdict::Valid { linearization: None }, vec![remark]);
        let mut violations = Vec::new();
        let mut compared = 0;
        for steps in keys.values() {
            match Versions::from_steps(steps) {
                Ok(mut versions) => {
                    violations.extend(versions.constrain(steps, *self).or_else(|| versions.cycle()));
                    compared += versions.compared;
                }
                Err(why) => assessment.caveat = Some(Caveat::Uncheckable(why)),
            }
        }

        let violated = violations.len();
        let by = || By { engine: "sessions".into(), since: "every value is written once".into() };
        let witnesses = violations.into_iter().map(|(sentence, ops)| Witness::of_rule(by(), sentence, &ops));
        if let Some(witness) = witnesses.min_by_key(|witness| witness.prefix_ends) {
            assessment.verdict = Verdict::Invalid { witness: Box::new(witness) };
            assessment.remarks.push(format!("keys with a violation: {violated} of {}", keys.len()));
        } else if compared == 0 {
            let why = "nothing to check: no read follows an op of the same process that it could contradict";
            assessment.caveat.get_or_insert(Caveat::Unchecked(why.to_owned()));
        }
        assessment
    }

    fn needs_whole_history(&self) -> bool {
        true
    }
}

/// The versions of one register, as the nodes of a graph. An edge leads from an older version to a newer one.
struct Versions<'a> {
    /// The position of each value in `writes`.
    positions: BTreeMap<u64, usize>,
    writes: Vec<&'a Step>,
    /// For each write, the history index by which it must have happened. This is its acknowledgement or the
    /// first read of its value, whichever is earlier.
    known_by: Vec<u64>,
    /// The session constraints, as (older version, newer version, the two ops that require this order).
    constraints: Vec<(usize, usize, [&'a Step; 2])>,
    /// How many reads were compared with an earlier op of their session.
    compared: usize,
}

impl<'a> Versions<'a> {
    fn from_steps(steps: &[&'a Step]) -> Result<Versions<'a>, String> {
        let (positions, writes, known_by, constraints, compared) = Default::default();
        let mut versions = Versions { positions, writes, known_by, constraints, compared };
        for step in steps.iter().filter(|step| !step.failed()) {
            match step.op {
                Op::Read => {}
                Op::Cas { .. } => {
                    return Err(format!("only reads and writes can be checked, not {}", named(step)));
                }
                Op::Write(value) => {
                    if let Some(other) = versions.positions.insert(value, versions.writes.len()) {
                        let (first, second) = (named(versions.writes[other]), named(step));
                        return Err(format!(
                            "each value must be written once, but {first} and {second} write the same"
                        ));
                    }
                    versions.writes.push(step);
                    versions.known_by.push(acknowledged(step).unwrap_or(u64::MAX));
                }
            }
        }
        for step in steps {
            if let (Some(Ret::Value(Some(value))), Some(end)) = (step.ret(), acknowledged(step))
                && let Some(&version) = versions.positions.get(value)
            {
                versions.known_by[version] = versions.known_by[version].min(end);
            }
        }
        Ok(versions)
    }

    /// Collects the constraints of all sessions. Stops at the first read that returns an unwritten value or
    /// directly contradicts real-time order.
    fn constrain(&mut self, steps: &[&'a Step], sessions: Sessions) -> Option<Violation<'a>> {
        // For each session, the last version read and the last version written. Both are lower bounds for its
        // next read. A read doesn't clear the write's bound, because reads may not be monotonic.
        let mut floors: BTreeMap<Process, [Option<(usize, &Step)>; 2]> = BTreeMap::new();
        for &step in steps {
            let [read, written] = floors.entry(step.process).or_default();
            let value = match (step.op, step.ret()) {
                (Op::Write(value), Some(_)) if sessions.read_your_writes => {
                    *written = Some((self.positions[&value], step));
                    continue;
                }
                (Op::Read, Some(Ret::Value(value))) => *value,
                _ => continue,
            };
            let version = value.and_then(|value| self.positions.get(&value).copied());
            let is_written =
                version.is_some_and(|version| Some(self.writes[version].invoked.index) < acknowledged(step));
            if value.is_some() && !is_written {
                return Some((
                    format!("{} returned {}, which had not been written", named(step), shown(step)),
                    vec![step],
                ));
            }

            for (floor, earlier) in [*read, *written].into_iter().flatten() {
                self.compared += 1;
                match version {
                    Some(version) if version == floor => {}
                    Some(version) if self.known_by[version] > self.writes[floor].invoked.index => {
                        self.constraints.push((floor, version, [earlier, step]));
                    }
                    _ => return Some(self.went_back(earlier, step, floor, version)),
                }
            }
            if sessions.monotonic_reads {
                *read = version.map(|version| (version, step));
            }
        }
        None
    }

    fn went_back(
        &self,
        earlier: &'a Step,
        step: &'a Step,
        newer: usize,
        older: Option<usize>,
    ) -> Violation<'a> {
        let (guarantee, verb) =
            if earlier.op == Op::Read { (MONOTONIC_READS, "returned") } else { (READ_YOUR_WRITES, "wrote") };
        let (first, second) = (shown(earlier), shown(step));
        let why = match older {
            Some(_) => {
                format!("{second}, which is older: it had been written before the write of {first} began")
            }
            None => "no value".to_owned(),
        };
        let sentence = format!(
            "{}: {} {verb} {first}, and then {} returned {why}",
            guarantee.name(),
            named(earlier),
            named(step)
        );
        let writes = older.into_iter().chain([newer]).map(|version| self.writes[version]);
        (sentence, [earlier, step].into_iter().chain(writes).collect())
    }

    /// Builds the graph as adjacency lists, in which a session edge carries its constraint's index.
    ///
    /// The first nodes are the versions. They are followed by a chain of time nodes, one for each `known_by`
    /// entry. The chain encodes real-time order without an edge for every pair of versions.
    fn graph(&self) -> Vec<Vec<(usize, Option<usize>)>> {
        let count = self.writes.len();
        let mut edges = vec![Vec::new(); 2 * count];
        let mut by_time: Vec<usize> = (0..count).collect();
        by_time.sort_by_key(|version| self.known_by[*version]);
        for (moment, &version) in by_time.iter().enumerate() {
            edges[version].push((count + moment, None));
            edges[count + moment].extend((moment + 1 < count).then_some((count + moment + 1, None)));
            let before =
                by_time.partition_point(|other| self.known_by[*other] < self.writes[version].invoked.index);
            if let Some(last) = before.checked_sub(1) {
                edges[count + last].push((version, None));
            }
        }
        for (number, (older, newer, _)) in self.constraints.iter().enumerate() {
            edges[*older].push((*newer, Some(number)));
        }
        edges
    }

    /// Finds a cycle of constraints, which no order of the versions can satisfy.
    fn cycle(&self) -> Option<Violation<'a>> {
        let edges = self.graph();
        let mut incoming = vec![0_usize; edges.len()];
        edges.iter().flatten().for_each(|(to, _)| incoming[*to] += 1);
        let mut ordered: VecDeque<usize> = (0..edges.len()).filter(|node| incoming[*node] == 0).collect();
        while let Some(node) = ordered.pop_front() {
            for (to, _) in &edges[node] {
                incoming[*to] -= 1;
                ordered.extend((incoming[*to] == 0).then_some(*to));
            }
        }

        // Every node that the topological sort left behind has a predecessor that was also left, so walking
        // backwards must reach a cycle.
        let mut predecessors = BTreeMap::new();
        for from in (0..edges.len()).filter(|node| incoming[*node] > 0) {
            for (to, constraint) in &edges[from] {
                predecessors.entry(*to).or_insert((from, *constraint));
            }
        }
        let back = |node: &usize| predecessors.get(node).map(|(from, _)| *from);
        let start = std::iter::successors(predecessors.keys().next().copied(), back).nth(edges.len())?;
        let cycle = std::iter::successors(Some(start), |node| back(node).filter(|from| *from != start));

        let (mut parts, mut ops) = (Vec::new(), Vec::new());
        for node in cycle {
            ops.extend(self.writes.get(node));
            if let Some((.., [earlier, later])) =
                predecessors[&node].1.map(|number| &self.constraints[number])
            {
                parts.push(format!(
                    "{} saw {} after {} had {}",
                    named(later),
                    shown(later),
                    named(earlier),
                    shown(earlier)
                ));
                ops.extend([earlier, later]);
            }
        }
        parts.reverse();
        Some((format!("no order of the writes fits real time and these sessions: {}", parts.join("; ")), ops))
    }
}

/// The value that an op has read or written.
fn shown(step: &Step) -> String {
    step.ret().map_or_else(|| step.op.invocation().value, |ret| step.op.completion(ret).value).to_string()
}

#[cfg(test)]
mod tests {
    use history::{Kind, Line, Observation, Pairing};
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    /// Generates a history with three processes, up to four writes, and reads that may be stale.
    fn random_history(rng: &mut ChaCha8Rng) -> History<Op, Ret> {
        let (mut history, mut open, mut written) = (Pairing::default(), BTreeMap::new(), 0);
        for index in 0..rng.random_range(4..20) {
            let process = Process(rng.random_range(0..3));
            let kind = match open.remove(&process) {
                Some(Op::Read) => {
                    Kind::Ok(Ret::Value(Some(rng.random_range(0..=written)).filter(|value| *value > 0)))
                }
                Some(_) => Kind::Ok(Ret::Written),
                None if written < 4 && rng.random_bool(0.4) => {
                    written += 1;
                    Kind::Invoke(*open.entry(process).or_insert(Op::Write(written)))
                }
                None => Kind::Invoke(*open.entry(process).or_insert(Op::Read)),
            };
            history.push(Line::Client(Observation {
                index,
                time: index,
                process,
                node: None,
                key: None,
                kind,
            }));
        }
        history.finish()
    }

    /// Checks a history by trying every order of the four values.
    fn brute_force(steps: &[Step], sessions: Sessions) -> bool {
        let value = |step: &Step| match (step.op, step.ret()) {
            (Op::Write(value), _) => Some(value),
            (_, Some(Ret::Value(value))) => Some(value.unwrap_or(0)),
            _ => None,
        };
        (0..256_u64).any(|ranks| {
            let rank =
                |value: u64| if value == 0 { (0, 0) } else { (1 + (ranks >> (2 * (value - 1))) % 4, value) };
            let pairs = steps.iter().flat_map(|first| steps.iter().map(move |second| (first, second)));
            pairs.filter(|(first, second)| crate::messages::is_before(first, second)).all(
                |(first, second)| {
                    let is_promised = if first.op == Op::Read {
                        sessions.monotonic_reads
                    } else {
                        sessions.read_your_writes
                    };
                    let is_ordered =
                        second.op != Op::Read || (is_promised && first.process == second.process);
                    !is_ordered
                        || value(first)
                            .zip(value(second))
                            .is_none_or(|(older, newer)| rank(older) <= rank(newer))
                },
            )
        })
    }

    #[test]
    fn verdicts_agree_with_brute_force() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let (mut valid, mut cycles) = (0, 0);
        for number in 0..6000 {
            let history = random_history(&mut rng);
            let sessions = Sessions { monotonic_reads: number % 3 != 0, read_your_writes: number % 3 != 1 };
            let verdict = sessions.check(&history, &Budget::default());
            assert_eq!(verdict.word() == "valid", brute_force(&history.attempts, sessions), "{history:#?}");
            match verdict {
                Verdict::Invalid { witness } => {
                    cycles += usize::from(witness.sentence.starts_with("no order"));
                }
                _ => valid += 1,
            }
        }
        assert!(valid > 1000 && valid < 5500 && cycles > 10, "{valid} valid, {cycles} cycles");
    }
}
