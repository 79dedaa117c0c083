//! The parts of a run's record that are shown in its HTML report.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use crate::evidence::draw::words::escaped;

/// The summary of a run, read from its saved results. Fields that an older version didn't write are left
/// empty.
#[derive(Clone, PartialEq, Debug, Default, Deserialize)]
#[serde(default)]
pub struct RunSummary {
    /// The run's verdict: `valid`, `invalid` or `unknown`. A run can be invalid or unknown even if its
    /// history is valid.
    pub verdict: String,
    /// The reason why the run is not valid.
    pub reason: Option<String>,
    /// The program that was tested.
    pub program: Program,
    /// All changes of leadership.
    pub leaders: Vec<Leader>,
    /// The faults that the run injected.
    pub faults: Vec<RunFault>,
    /// Faults that were requested, but had no effect.
    pub untested: Vec<Untested>,
    /// The checkers' observations besides the verdict.
    pub remarks: Vec<String>,
    /// The requests that clients sent for the ops that contradict each other.
    pub sent: Vec<Sent>,
    /// Commands that repeat the run.
    pub commands: Commands,
}

/// The program under test.
#[derive(Clone, PartialEq, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Program {
    /// The system's name.
    pub system: String,
    /// The version that the program reports.
    pub version: Option<String>,
    /// The path of the executable.
    pub path: Option<String>,
}

/// A change of leadership.
#[derive(Clone, PartialEq, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Leader {
    /// Seconds since the start of the run.
    pub seconds: f64,
    /// The new leader.
    pub leader: String,
}

/// A fault that the run injected.
#[derive(Clone, PartialEq, Debug, Default, Deserialize)]
#[serde(default)]
pub struct RunFault {
    /// A description of the fault, its timing, and the evidence that it had an effect.
    pub text: String,
}

/// The requests that a client sent for one op.
#[derive(Clone, PartialEq, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Sent {
    /// A description of the op.
    pub op: String,
    /// The text of each request.
    pub requests: Vec<String>,
}

/// A fault that was requested but not tested, so the verdict says nothing about it.
#[derive(Clone, PartialEq, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Untested {
    /// The name of the fault.
    pub fault: String,
    /// The reason why the fault was not tested.
    pub why: String,
}

/// Shell commands that repeat a run or check its history again.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Commands {
    /// Checks the history again.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub check: String,
    /// Injects the same faults again.
    pub same_faults: Option<String>,
    /// Runs the same command again.
    pub repeat: String,
}

impl Program {
    /// Describes the program, such as `etcd 3.5.1 (/usr/bin/etcd)`. Empty if nothing is known.
    pub(super) fn described(&self) -> String {
        let version = self.version.as_ref().map_or_else(String::new, |version| format!(" {version}"));
        let path = self.path.as_ref().map_or_else(String::new, |path| format!(" ({path})"));
        format!("{}{version}{path}", self.system)
    }
}

impl RunSummary {
    /// Renders the report's list of injected faults as HTML. Empty if no fault has a description.
    pub(super) fn described_faults(&self) -> String {
        let known = self.faults.iter().filter(|fault| !fault.text.is_empty());
        let items = known.fold(String::new(), |out, fault| out + "<li>" + &escaped(&fault.text) + "</li>\n");
        if items.is_empty() {
            items
        } else {
            format!("<h2>Faults</h2>\n<ul class=\"faults\">\n{items}</ul>\n")
        }
    }

    /// Renders the clients' requests as HTML.
    pub(super) fn sent(&self) -> String {
        let mut out = String::new();
        for Sent { op, requests } in &self.sent {
            let _ = writeln!(out, "<h3>{}</h3>\n<pre>{}</pre>", escaped(op), escaped(&requests.join("\n")));
        }
        if out.is_empty() { out } else { format!("<h2>Requests of these operations</h2>\n{out}") }
    }

    /// Renders the commands that repeat the run or recheck its history as HTML.
    pub(super) fn commands(&self) -> String {
        let Commands { check, same_faults, repeat } = &self.commands;
        let named = [
            ("Repeat the run", Some(repeat)),
            ("Inject the same faults again", same_faults.as_ref()),
            ("Check the history again", Some(check)),
        ];
        let known = named.into_iter().filter_map(|(what, command)| Some((what, command?)));
        let mut out = String::new();
        for (what, command) in known.filter(|(_, command)| !command.is_empty()) {
            let _ = writeln!(out, "<dt>{what}</dt><dd><code>{}</code></dd>", escaped(command));
        }
        if out.is_empty() {
            out
        } else {
            format!("<h2 id=\"commands\">Commands</h2>\n<dl class=\"commands\">\n{out}</dl>\n")
        }
    }
}
