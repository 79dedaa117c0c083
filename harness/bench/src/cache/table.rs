//! Summarizes and prints the cache benchmark's results. A *turn* is one measurement of one system, and each
//! system gets one turn per *round*.

use std::fmt;
use std::time::Duration;

use history::text::count;
use runner::results::figures::median;
use serde::Serialize;

use super::{Command, System};

/// The size of a value in bytes.
pub(super) const VALUE: usize = 64;

/// The metrics of one measurement, or the medians or ratios of several measurements.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub(crate) struct Sample {
    /// Completed commands per second.
    pub(crate) commands_per_second: f64,
    /// The median latency of a pipelined batch.
    pub(crate) p50_us: f64,
    /// The 99th percentile latency of a pipelined batch.
    pub(crate) p99_us: f64,
    /// The total CPU time of all server processes per command, in microseconds.
    pub(crate) cpu_per_command_us: f64,
    /// The clients' CPU time per command, in microseconds.
    pub(crate) client_cpu_per_command_us: f64,
}

impl Sample {
    /// Builds a sample by calling `compute` with the accessor of each metric.
    fn each(compute: impl Fn(fn(&Sample) -> f64) -> f64) -> Sample {
        Sample {
            commands_per_second: compute(|sample| sample.commands_per_second),
            p50_us: compute(|sample| sample.p50_us),
            p99_us: compute(|sample| sample.p99_us),
            cpu_per_command_us: compute(|sample| sample.cpu_per_command_us),
            client_cpu_per_command_us: compute(|sample| sample.client_cpu_per_command_us),
        }
    }

    fn medians(turns: &[Sample]) -> Sample {
        Sample::each(|figure| median(turns.iter().map(figure).collect()).unwrap_or(f64::NAN))
    }

    /// Returns the CPU utilization of `[servers, clients]`, as percentages of one core.
    fn busy(&self) -> [f64; 2] {
        [self.cpu_per_command_us, self.client_cpu_per_command_us]
            .map(|micros| self.commands_per_second * micros / 1e4)
    }
}

/// One system's results within a table row.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(crate) struct Measured {
    /// The name of the system.
    pub(crate) system: &'static str,
    /// The median of each metric.
    pub(crate) medians: Sample,
    /// The individual measurements, one per round.
    pub(crate) turns: Vec<Sample>,
}

/// The results for one command and pipeline depth.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(crate) struct Row {
    /// The measured command, `SET` or `GET`.
    pub(crate) command: Command,
    /// The number of commands per pipelined batch.
    pub(crate) pipeline: usize,
    /// The results of `cache-server`, and then those of the systems that it is compared with.
    pub(crate) systems: Vec<Measured>,
    /// The first system's metrics divided by the second's, as the median over all rounds. `None` if there is
    /// only one system.
    pub(crate) ratio: Option<Sample>,
}

impl Row {
    /// Computes the medians and ratios. `turns` holds each system's name and its measurements in round order.
    pub(super) fn new(command: Command, pipeline: usize, turns: Vec<(&'static str, Vec<Sample>)>) -> Row {
        let ratio = match turns.as_slice() {
            [(_, ours), (_, theirs), ..] => Some(Sample::each(|figure| {
                let both = ours.iter().zip(theirs).map(|(ours, theirs)| figure(ours) / figure(theirs));
                // Skip divisions by zero, which occur when a measurement is too short to register any CPU
                // time.
                median(both.filter(|ratio| ratio.is_finite()).collect()).unwrap_or(f64::NAN)
            })),
            _ => None,
        };
        let measured =
            |(system, turns): (_, Vec<Sample>)| Measured { system, medians: Sample::medians(&turns), turns };
        Row { command, pipeline, systems: turns.into_iter().map(measured).collect(), ratio }
    }
}

/// The results of the benchmark.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(crate) struct Table {
    /// The number of nodes of `cache-server`.
    pub(crate) nodes: u16,
    /// The number of connections.
    pub(crate) clients: usize,
    /// The number of distinct keys that the clients accessed.
    pub(crate) keys: u32,
    /// The duration of each measurement.
    #[serde(rename = "turn_seconds", serialize_with = "crate::turns::as_seconds")]
    pub(crate) turn: Duration,
    /// The number of measurements per system for each row.
    pub(crate) rounds: usize,
    /// One row for each combination of command and pipeline depth.
    pub(crate) rows: Vec<Row>,
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let headings = ["", "", "commands/s", "p50 µs", "p99 µs", "CPU µs", "server", "clients"];
        let mut lines = vec![headings.map(String::from).to_vec()];
        lines.extend(self.rows.iter().flat_map(Row::lines));
        writeln!(f, "{}", history::text::table(lines, &[2, 3, 4, 5, 6, 7]).join("\n"))?;

        let Table { nodes, clients, keys, turn, rounds, rows } = self;
        let systems = rows.first().map_or(&[][..], |row| row.systems.as_slice());
        writeln!(f)?;
        writeln!(
            f,
            "{clients} connections, {keys} keys of 16 bytes with values of {} bytes; medians of {} of {} s",
            VALUE,
            count(rounds, "turn"),
            turn.as_secs_f64()
        )?;
        if *nodes > 1 {
            write!(f, "{nodes} nodes")?;
            if systems.iter().any(|measured| measured.system == System::Redis.name()) {
                write!(f, "; Redis has one replica, and clients send WAIT 1 0 after each group of SETs")?;
            }
            writeln!(f)?;
        }
        writeln!(f, "p50, p99: time until a client had all replies to one pipelined batch")?;
        writeln!(f, "CPU: server time per command; server, clients: share of a core that each used.")?;
        writeln!(
            f,
            "The server was the bottleneck only if its share is near 100 %. If neither share is, other"
        )?;
        write!(f, "programs were using the cores, and only the CPU time and the ratios are meaningful")?;
        if let [first, second, ..] = systems {
            write!(f, "\nratio: {} divided by {}, median over adjacent turns", first.system, second.system)?;
            write!(
                f,
                "\nA higher ratio is better for commands/s, and a lower ratio for latency and CPU time"
            )?;
        }
        Ok(())
    }
}

/// Formats a row label, such as `SET` or `GET, 16 at a time`.
pub(super) fn load(command: Command, pipeline: usize) -> String {
    let command = match command {
        Command::Set => "SET",
        Command::Get => "GET",
    };
    if pipeline == 1 { command.to_owned() } else { format!("{command}, {pipeline} at a time") }
}

impl Row {
    /// Returns the cells of one line for each system, and of a line with the ratios.
    fn lines(&self) -> Vec<Vec<String>> {
        let mut lines = Vec::new();
        for (number, Measured { system, medians, .. }) in self.systems.iter().enumerate() {
            let [server, clients] = medians.busy();
            lines.push(vec![
                if number == 0 { load(self.command, self.pipeline) } else { String::new() },
                String::from(*system),
                format!("{:.0}", medians.commands_per_second),
                format!("{:.0}", medians.p50_us),
                format!("{:.0}", medians.p99_us),
                format!("{:.2}", medians.cpu_per_command_us),
                format!("{server:.0} %"),
                format!("{clients:.0} %"),
            ]);
        }
        if let Some(ratio) = &self.ratio {
            let line = lines.push_mut(vec![String::new(), "ratio".to_owned()]);
            for figure in [ratio.commands_per_second, ratio.p50_us, ratio.p99_us, ratio.cpu_per_command_us] {
                line.push(if figure.is_finite() { format!("{figure:.2}") } else { "-".to_owned() });
            }
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turns(speeds: &[f64]) -> Vec<Sample> {
        let turn = |speed: &f64| Sample {
            commands_per_second: *speed,
            p50_us: 100.0,
            p99_us: 200.0,
            cpu_per_command_us: 0.0,
            client_cpu_per_command_us: 5000.0,
        };
        speeds.iter().map(turn).collect()
    }

    #[test]
    fn ratios_compare_neighbouring_turns() {
        // Both systems run at half speed in the last round, as on a busy machine. The ratio is still 2 in
        // every round.
        let systems =
            vec![("cache-server", turns(&[200.0, 200.0, 100.0])), ("redis", turns(&[100.0, 100.0, 50.0]))];
        let row = Row::new(Command::Set, 16, systems);
        let ratio = row.ratio.unwrap();
        assert_eq!(Some(ratio.commands_per_second), Some(2.0));
        assert!(ratio.cpu_per_command_us.is_nan(), "no CPU time was measured");
        let (turn, keys) = (Duration::from_secs(1), 1000);
        let table = Table { nodes: 1, clients: 50, keys, turn, rounds: 3, rows: vec![row] }.to_string();
        let line = |number: usize| table.lines().nth(number).unwrap().split_whitespace().collect::<Vec<_>>();
        assert_eq!(
            line(1),
            [
                "SET,",
                "16",
                "at",
                "a",
                "time",
                "cache-server",
                "200",
                "100",
                "200",
                "0.00",
                "0",
                "%",
                "100",
                "%"
            ]
        );
        assert_eq!(line(3), ["ratio", "2.00", "1.00", "1.00", "-"]);
    }
}
