//! `harness list`: prints the available systems, workloads, faults, models, bugs, examples and suites.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use clap::{Args, ValueEnum};
use itertools::Itertools as _;
use nemesis::Kind;
use rayon::prelude::*;
use report::bugs::{self, KnownBug};
use report::exit::{CliError, Exit};
use report::render;
use runner::systems::{Lookup, catalog};
use runner::{Plan, registry};
use serde_json::{Map, Value, json};
use strum::IntoStaticStr;

use crate::source::Model;

/// The maximum line width of the overview that `harness list` prints without a topic.
const WIDTH: usize = 80;

/// List the systems, workloads, faults, models, bugs, examples and suites.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 done, 254 wrong arguments, 255 the harness itself failed.
Example:   harness list workloads")]
pub(crate) struct ListArgs {
    /// Describe each entry of this topic [default: list the names in all topics]
    #[arg(value_enum)]
    topic: Option<Topic>,

    /// Print the result as one JSON object, with no other text on standard output
    #[arg(long)]
    json: bool,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
enum Topic {
    #[value(alias = "system")]
    Systems,
    Options,
    #[value(alias = "workload")]
    Workloads,
    Protocols,
    Networks,
    #[value(aliases = ["fault", "nemesis", "nemeses"])]
    Faults,
    #[value(alias = "model")]
    Models,
    #[value(alias = "bug")]
    Bugs,
    Examples,
    Suites,
}

/// The description of `upgrade`. It is implemented with restarts, so it has no [`Kind`] to take a description
/// from.
const UPGRADE: &str = "run: restarts the nodes one at a time with the executable from --upgrade-to";
const KILL_AT_RESPONSE: &str =
    "run: a process is killed just before it gets a response from another role; `all` omits it";
const REQUESTS: &str = "run: the four faults above, at every distinct request between roles; `all` omits it";

/// A name and its description.
type Row = (String, String);

/// Returns the reason why a catalog system can't run on this machine, if any. This can be slow, because its
/// dependency checks may start an interpreter.
fn missing(name: &str) -> Option<String> {
    let system = runner::systems::find(name, &Lookup::default()).expect("the system is in the catalog");
    let plan = Plan::new(system, None, BTreeMap::new());
    let why = plan.and_then(|plan| plan.system.check(&plan)).err()?.to_string();
    Some(why.strip_prefix(&format!("{name}: ")).unwrap_or(&why).to_owned())
}

fn systems() -> Vec<Row> {
    let row = |name: String| {
        let system = runner::systems::find(&name, &Lookup::default()).expect("the system is in the catalog");
        (name, system.spec().description.clone())
    };
    catalog::names().into_iter().map(row).collect()
}

/// The options of the catalog systems, for `--set`.
fn options() -> Vec<Row> {
    let mut rows = Vec::new();
    for entry in catalog::entries() {
        for (name, default, about) in entry.options() {
            rows.push((name, format!("{}: {about} [default: {default}]", entry.name())));
        }
    }
    rows
}

impl Topic {
    fn name(self) -> &'static str {
        self.into()
    }

    fn rows(self) -> Vec<Row> {
        let row = |name: &str, description: &str| (name.to_owned(), description.to_owned());
        match self {
            Topic::Systems => systems(),
            Topic::Options => options(),
            Topic::Workloads => {
                workload::registry::entries().iter().map(|one| row(one.name(), one.description())).collect()
            }
            Topic::Protocols => {
                let built_in = registry::clients().iter().map(|one| row(one.name(), one.description()));
                let http = row("http", "a service, with the requests that its system file defines");
                built_in
                    .chain([http, row("command", "any other protocol, through a client program")])
                    .collect()
            }
            Topic::Networks => {
                registry::places().iter().map(|one| row(one.name(), one.description())).collect()
            }
            Topic::Faults => faults(),
            Topic::Models => Model::all().map(|model| row(model.name(), model.description())).collect(),
            Topic::Bugs => bugs(),
            Topic::Examples => crate::init::examples().map(|(name, about)| row(name, about)).collect(),
            Topic::Suites => bugs::SUITES.into_iter().map(|(name, about)| row(name, about)).collect(),
        }
    }

    /// Returns, for each row of `Topic::Systems`, why that system can't run on this machine. Empty for other
    /// topics.
    fn missing(self, rows: &[Row]) -> Vec<Option<String>> {
        if self == Topic::Systems {
            rows.par_iter().map(|(name, _)| missing(name)).collect()
        } else {
            Vec::new()
        }
    }
}

/// Each fault, with the commands that can inject it.
fn faults() -> Vec<Row> {
    let systems =
        catalog::names().into_iter().filter_map(|name| runner::systems::find(&name, &Lookup::default()).ok());
    let real: Vec<Kind> = systems.flat_map(|system| system.spec().allowed_faults()).collect();
    let row = |kind: Kind| {
        // List the commands that can inject this fault.
        let commands = match (kind.is_simulated(), real.contains(&kind)) {
            (true, true) => "run, sim",
            (true, false) => "sim",
            (false, _) => "run",
        };
        (kind.name().to_owned(), format!("{commands}: {}", kind.description()))
    };
    let others = [("kill-at-response", KILL_AT_RESPONSE), ("requests", REQUESTS), ("upgrade", UPGRADE)];
    let others = others.map(|(name, description)| (name.to_owned(), description.to_owned()));
    Kind::BUILT_IN.into_iter().map(row).chain(others).collect()
}

fn bugs() -> Vec<Row> {
    let of = |system: &str| {
        let lines = bugs::of(system).into_iter().map(|KnownBug { name, number, description, .. }| {
            let number = number.map_or_else(String::new, |number| format!(" (also {number})"));
            (name.to_owned(), format!("{system}: {description}{number}"))
        });
        lines.collect::<Vec<_>>()
    };
    bugs::SYSTEMS.into_iter().flat_map(of).collect()
}

/// Runs `harness list`.
pub(crate) fn list(args: &ListArgs) -> Result<Exit, CliError> {
    if args.json {
        let topics = args.topic.as_ref().map_or(Topic::value_variants(), std::slice::from_ref);
        let object: Map<String, Value> =
            topics.iter().map(|topic| (topic.name().to_owned(), entries(*topic))).collect();
        render::json(&object)?;
    } else {
        render::text(&args.topic.map_or_else(overview, table))?;
    }
    Ok(Exit::Valid)
}

/// Returns the rows of a topic as JSON.
fn entries(topic: Topic) -> Value {
    let rows = topic.rows();
    let entry = |(name, text): &Row| json!({ "name": name, "description": text });
    let mut entries: Vec<Value> = rows.iter().map(entry).collect();
    for (entry, missing) in entries.iter_mut().zip(topic.missing(&rows)) {
        entry["installed"] = json!(missing.is_none());
        entry["missing"] = json!(missing);
    }
    entries.into()
}

fn table(topic: Topic) -> String {
    let rows = topic.rows();
    let missing = topic.missing(&rows);
    let cells = rows.iter().enumerate().map(|(index, (name, description))| {
        let state = missing.get(index).map(|why| format!(" [{}]", why.as_deref().unwrap_or("installed")));
        [name.clone(), format!("{description}{}", state.unwrap_or_default())]
    });
    let mut text = format!("{}\n", topic.name());
    for line in history::text::table(cells, &[]) {
        let _ = writeln!(text, "  {line}");
    }
    if rows.is_empty() {
        text.push_str("  none in this build\n");
    }
    text
}

/// Returns a one-screen overview of the entries in all topics.
fn overview() -> String {
    let mut text = String::new();
    for topic in Topic::value_variants() {
        let rows = topic.rows();
        let words = match topic {
            Topic::Options => vec![format!("{} system options, for --set", rows.len())],
            Topic::Examples => vec![format!("{} examples, for `harness init`", rows.len())],
            Topic::Bugs => {
                // Count unique names, because a bug in shared code has a row for each server.
                let count = rows.iter().map(|(name, _)| name).unique().count();
                vec![format!("{count} known bugs in the built-in servers, for --bug")]
            }
            _ => rows.into_iter().map(|(name, _)| name).collect(),
        };
        let mut line = format!("{:10}", topic.name());
        for word in words {
            if line.len() + 1 + word.len() > WIDTH {
                let _ = writeln!(text, "{line}");
                line = " ".repeat(10);
            }
            let _ = write!(line, " {word}");
        }
        let _ = writeln!(text, "{line}");
    }
    text + "`harness list TOPIC` describes each entry, and says which systems are installed.\n"
}

#[cfg(test)]
mod tests {
    #[test]
    fn overview_fits_on_a_screen() {
        let overview = super::overview();
        assert!(overview.lines().count() <= 24, "{overview}");
        assert!(overview.lines().all(|line| line.len() <= super::WIDTH), "{overview}");
    }
}
