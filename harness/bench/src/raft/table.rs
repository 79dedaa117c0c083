//! Summarizes and prints the benchmark's results. A *turn* is one measurement of one system, and each system
//! gets one turn per *round*.

use std::fmt;
use std::time::Duration;

use history::text::count;
use runner::results::figures::median;
use serde::Serialize;

use super::{Contender, Kind};

/// The metrics from one measurement (*turn*) of one system.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct Sample {
    /// The throughput during the measurement window.
    pub(crate) ops_per_second: f64,
    /// The median latency of requests that began in the window.
    #[serde(rename = "p50_us", serialize_with = "micros")]
    pub(crate) p50: Duration,
    /// The 99th percentile latency.
    #[serde(rename = "p99_us", serialize_with = "micros")]
    pub p99: Duration,
    /// CPU time of all nodes per request.
    #[serde(rename = "cpu_per_op_us", serialize_with = "micros")]
    pub(crate) cpu_per_op: Duration,
    /// The total anonymous resident memory of all nodes at the end of the measurement, in bytes. It includes
    /// the data that earlier measurements wrote.
    #[serde(rename = "memory_bytes")]
    pub memory: u64,
}

fn micros<S: serde::Serializer>(duration: &Duration, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_f64(duration.as_secs_f64() * 1e6)
}

/// A measurement that was excluded from the results, for example because the leader changed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct DiscardedTurn {
    /// The name of the measured system.
    pub(crate) system: String,
    /// The round in which the measurement was taken, counting from 1.
    pub(crate) round: usize,
    /// The reason that the measurement was discarded.
    pub why: String,
}

/// The results for one kind of request and one number of clients.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The kind of request.
    pub(crate) kind: Kind,
    /// The number of clients.
    pub(crate) clients: usize,
    /// The median of each metric per system, or `None` if all of the system's measurements were discarded.
    pub medians: Vec<Option<Sample>>,
    /// The first system's metrics divided by the second's, as the median over all rounds. `None` if there is
    /// only one system.
    pub ratio: Option<Ratio>,
    /// The samples by system and round. `None` means that every attempt was discarded.
    pub(crate) turns: Vec<Vec<Option<Sample>>>,
    /// The measurements that were discarded, for example because the leader changed.
    #[serde(rename = "spoilt")]
    pub discarded: Vec<DiscardedTurn>,
}

/// The first system's metrics divided by the second's. A ratio is `None` if there were no comparable samples,
/// for example because the CPU time was too short to measure.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct Ratio {
    /// Throughput: more is better.
    pub throughput: Option<f64>,
    /// Median latency: less is better.
    pub(crate) p50: Option<f64>,
    /// Tail latency: less is better.
    pub(crate) p99: Option<f64>,
    /// CPU time: less is better.
    pub(crate) cpu: Option<f64>,
}

impl Row {
    /// Summarizes the samples, which are indexed as `turns[system][round]`.
    pub(super) fn new(
        kind: Kind,
        clients: usize,
        turns: Vec<Vec<Option<Sample>>>,
        discarded: Vec<DiscardedTurn>,
    ) -> Row {
        let medians = turns.iter().map(|turns| median_sample(turns)).collect();
        let ratio = match turns.as_slice() {
            [one, other, ..] => Some(ratio(one, other)),
            _ => None,
        };
        Row { kind, clients, medians, ratio, turns, discarded }
    }
}

/// Computes median ratios over the rounds in which both systems have a sample.
fn ratio(one: &[Option<Sample>], other: &[Option<Sample>]) -> Ratio {
    let rounds = one.iter().zip(other).filter_map(|(one, other)| Some(((*one)?, (*other)?)));
    let rounds: Vec<(Sample, Sample)> = rounds.collect();
    let of = |figure: fn(&Sample) -> f64| {
        let figures = rounds.iter().map(|(one, other)| (figure(one), figure(other)));
        let comparable = figures.filter(|(one, other)| *one > 0.0 && *other > 0.0);
        median(comparable.map(|(one, other)| one / other).collect())
    };
    Ratio {
        throughput: of(|sample| sample.ops_per_second),
        p50: of(|sample| sample.p50.as_secs_f64()),
        p99: of(|sample| sample.p99.as_secs_f64()),
        cpu: of(|sample| sample.cpu_per_op.as_secs_f64()),
    }
}

fn median_sample(turns: &[Option<Sample>]) -> Option<Sample> {
    let of = |figure: fn(&Sample) -> f64| median(turns.iter().flatten().map(figure).collect());
    let time = |figure| of(figure).and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let mut memory: Vec<u64> = turns.iter().flatten().map(|sample| sample.memory).collect();
    memory.sort_unstable();
    Some(Sample {
        ops_per_second: of(|sample| sample.ops_per_second)?,
        p50: time(|sample| sample.p50.as_secs_f64())?,
        p99: time(|sample| sample.p99.as_secs_f64())?,
        cpu_per_op: time(|sample| sample.cpu_per_op.as_secs_f64())?,
        memory: *memory.get(memory.len() / 2)?,
    })
}

/// The results of a benchmark.
#[derive(Clone, Debug, Serialize)]
pub struct Table {
    /// The measured systems and their settings, in the same order as [`Row::medians`].
    pub systems: Vec<Contender>,
    /// The duration of each measurement.
    #[serde(rename = "turn_seconds", serialize_with = "crate::turns::as_seconds")]
    pub(crate) turn: Duration,
    /// The number of measurements per system for each row.
    pub(crate) rounds: usize,
    /// One row for each combination of request kind and client count.
    pub rows: Vec<Row>,
}

impl Table {
    /// True if every system has a result in every row.
    pub fn is_complete(&self) -> bool {
        self.rows.iter().all(|row| row.medians.iter().all(Option::is_some))
    }
}

/// Prints each row as one line per system, followed by the ratios. Discarded turns follow the table.
impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let headings = ["", "clients", "", "ops/s", "p50 µs", "p99 µs", "CPU µs/op", "MiB", "turns"];
        let mut lines = vec![headings.map(String::from).to_vec()];
        lines.extend(self.rows.iter().flat_map(|row| row.lines(&self.systems)));
        writeln!(f, "{}", history::text::table(lines, &[1, 3, 4, 5, 6, 7, 8]).join("\n"))?;
        for row in &self.rows {
            let load = format!("{} with {}", row.kind, count(row.clients, "client"));
            for DiscardedTurn { system, round, why } in &row.discarded {
                writeln!(f, "{load}, {system}: turn {round} did not count: {why}")?;
            }
        }

        let turns = count(self.rounds, "turn");
        let seconds = self.turn.as_secs_f64();
        let again = if self.systems.len() > 1 { ", in alternating order" } else { "" };
        writeln!(f, "medians of {turns} of {seconds:.1} s each{again}")?;
        writeln!(
            f,
            "ops/s: ops completed during a turn; p50 and p99: latency of the ops that started during it"
        )?;
        write!(
            f,
            "MiB: anonymous memory of all nodes at the end of a turn, including data written in earlier \
             turns"
        )?;
        if let [first, second, ..] = self.systems.as_slice() {
            write!(f, "\nratio: {} divided by {}, median over adjacent turns", first.system, second.system)?;
            write!(f, "\nA higher ratio is better for ops/s, and a lower ratio for latency and CPU time")?;
        }
        for Contender { system, settings, .. } in &self.systems {
            let settings = settings.iter().map(|(key, value)| format!(" --{key} {value}"));
            write!(f, "\n{system} with{}", settings.collect::<String>())?;
        }
        Ok(())
    }
}

impl Row {
    /// Returns the cells of one line for each system, and of a line with the ratios.
    fn lines(&self, systems: &[Contender]) -> Vec<Vec<String>> {
        let mut lines = Vec::new();
        let figures = systems.iter().zip(&self.medians).zip(&self.turns);
        for ((Contender { system, .. }, sample), turns) in figures {
            let line = lines.push_mut(vec![self.kind.to_string(), self.clients.to_string(), system.clone()]);
            match sample {
                None => line.push("no turn counted".to_owned()),
                Some(sample) => line.extend([
                    format!("{:.0}", sample.ops_per_second),
                    format!("{:.0}", sample.p50.as_secs_f64() * 1e6),
                    format!("{:.0}", sample.p99.as_secs_f64() * 1e6),
                    format!("{:.1}", sample.cpu_per_op.as_secs_f64() * 1e6),
                    (sample.memory >> 20).to_string(),
                    turns.iter().flatten().count().to_string(),
                ]),
            }
        }
        if let Some(ratio) = &self.ratio {
            let line = lines.push_mut(vec![String::new(), String::new(), "ratio".to_owned()]);
            for figure in [ratio.throughput, ratio.p50, ratio.p99, ratio.cpu] {
                line.push(figure.map_or_else(|| "-".to_owned(), |figure| format!("{figure:.2}")));
            }
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(ops: f64) -> Sample {
        let time = Duration::from_micros(100);
        Sample { ops_per_second: ops, p50: time, p99: time, cpu_per_op: time, memory: 1 << 20 }
    }

    fn row(one: Vec<Option<Sample>>, other: Vec<Option<Sample>>) -> Row {
        Row::new(Kind::Put, 1, vec![one, other], Vec::new())
    }

    fn is(found: Option<f64>, expected: f64) {
        assert!(found.is_some_and(|found| (found - expected).abs() < 1e-9), "{found:?} is not {expected}");
    }

    #[test]
    fn ratios_compare_neighbouring_turns() {
        // Both systems run at half speed in the last round, as on a busy machine. The ratio is still 2 in
        // every round.
        let one = [200.0, 200.0, 100.0].map(|ops| Some(sample(ops)));
        let other = [100.0, 100.0, 50.0].map(|ops| Some(sample(ops)));
        let row = row(one.into(), other.into());
        is(row.ratio.unwrap().throughput, 2.0);
        is(row.medians[0].map(|sample| sample.ops_per_second), 200.0);
    }

    #[test]
    fn turn_that_does_not_count_has_no_ratio() {
        let row =
            row(vec![Some(sample(100.0)), Some(sample(900.0)), None], vec![Some(sample(50.0)), None, None]);
        is(row.ratio.unwrap().throughput, 2.0);
        is(row.medians[0].map(|sample| sample.ops_per_second), 500.0);
        let none = self::row(vec![None], vec![Some(sample(50.0))]);
        assert_eq!(none.medians[0], None);
        let nothing = Ratio { throughput: None, p50: None, p99: None, cpu: None };
        assert_eq!(none.ratio, Some(nothing));
        let json = serde_json::to_string(&none).unwrap();
        assert!(json.contains("\"medians\":[null,{\"ops_per_second\":50.0,\"p50_us\":100.0,"), "{json}");
    }

    #[test]
    fn unmeasurable_cpu_time_has_no_ratio() {
        let unseen = Sample { cpu_per_op: Duration::ZERO, ..sample(100.0) };
        let ratio = row(vec![Some(unseen)], vec![Some(sample(50.0))]).ratio.unwrap();
        assert_eq!(ratio.cpu, None);
        is(ratio.throughput, 2.0);
    }

    #[test]
    fn table_explains_discarded_measurements() {
        let discarded =
            vec![DiscardedTurn { system: "raft".to_owned(), round: 1, why: "nobody answered".to_owned() }];
        let contender = |system: &str| Contender {
            system: system.to_owned(),
            bin: None,
            settings: [("election-timeout".to_owned(), "1000".to_owned())].into(),
        };
        let table = Table {
            systems: vec![contender("raft"), contender("etcd")],
            turn: Duration::from_secs(2),
            rounds: 1,
            rows: vec![Row::new(Kind::Put, 1, vec![vec![None], vec![Some(sample(50.0))]], discarded)],
        };
        assert!(!table.is_complete());
        let text = table.to_string();
        for said in [
            "raft   no turn counted",
            "with 1 client, raft: turn 1 did not count: nobody answered",
            "ratio                -       -       -          -\n",
            "medians of 1 turn of 2.0 s each",
            "\nratio: raft divided by etcd",
            "\netcd with --election-timeout 1000",
        ] {
            assert!(text.contains(said), "`{said}` is missing in\n{text}");
        }
    }
}
