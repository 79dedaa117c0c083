//! Evaluates the invariants of an application, and records the results in the history.
//!
//! A query runs at every node of its role: a replica, or a primary that was replaced, shows a state that has existed, too.
//! During the run, a node may not answer. At the end, each must.

pub(super) mod model;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::BufReader;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use checker::{Budget, Checker as _, Verdict, proof};
use futures_util::future::join_all;
use history::{Key, Operation as _, Reader};
use itertools::Itertools as _;
use nemesis::NodeId;
use nemesis_net::Launch;
use nemesis_net::process::describe;
use serde::Deserialize;
use serde_json::json;
use system_file::Scope;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use workload::application::{Argument, Call, Finding, Ops, Ruling, text_of};

use crate::cluster::inquiries::last_line;
use crate::cluster::interface::invariant::{Invariant, Query, QueryError, Row, Subject};
use crate::cluster::programs::Programs;
use crate::error::Error;
use crate::execution::recorder::Recorder;

/// How long a query may take during the run. Then the next one uses a new connection.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// How many rows a report quotes.
const QUOTED_ROWS: usize = 4;

/// The invariants of a run under way.
#[derive(Default)]
pub(crate) struct Evaluation {
    invariants: Vec<Arc<Watched>>,
    watchers: JoinSet<Result<(), Error>>,
    /// The time for each invariant at the start and at the end.
    limit: Duration,
    /// How many were evaluated at the end.
    final_checks: u64,
}

/// An invariant, and what has become of it during the run.
struct Watched {
    invariant: Invariant,
    /// The names of the arguments that identify an op.
    unique: BTreeSet<String>,
    evaluations: AtomicU64,
    is_violated: AtomicBool,
    /// The first error that no fault explains. It may come from the very rows that violate the invariant.
    error: OnceLock<String>,
}

/// The last line of an invariant's program.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Answer {
    verdict: Ruling,
    reason: Option<String>,
    #[serde(default)]
    ops: Vec<u64>,
}

impl Evaluation {
    pub(crate) fn new(invariants: Vec<Invariant>, ops: &Ops, limit: Duration) -> Evaluation {
        let arguments = ops.values().flat_map(|op| &op.arguments);
        let unique = arguments.filter(|(_, argument)| matches!(argument, Argument::Unique));
        let unique: BTreeSet<String> = unique.map(|(name, _)| name.clone()).collect();
        let watched = |invariant| {
            Arc::new(Watched {
                invariant,
                unique: unique.clone(),
                evaluations: AtomicU64::new(0),
                is_violated: AtomicBool::new(false),
                error: OnceLock::new(),
            })
        };
        Evaluation {
            invariants: invariants.into_iter().map(watched).collect(),
            watchers: JoinSet::new(),
            limit,
            final_checks: 0,
        }
    }

    /// Refuses a query that no node can run, before the clients begin.
    pub(crate) async fn try_queries(&self) -> Result<(), Error> {
        for Invariant { name, subject } in self.invariants.iter().map(|watched| &watched.invariant) {
            let Subject::Query { query, nodes, .. } = subject else { continue };
            let answers = ask_all(&**query, nodes, self.limit).await;
            if let Some((node, Err(why))) =
                answers.first().filter(|_| answers.iter().all(|(_, rows)| rows.is_err()))
            {
                return Err(Error::Plan(format!(
                    "the query of the invariant \"{name}\" fails at {node}: {why}"
                )));
            }
        }
        Ok(())
    }

    /// Begins to repeat the queries that have an interval.
    pub(crate) fn watch(&mut self, recorder: &Arc<Recorder>) {
        for watched in &self.invariants {
            let Subject::Query { nodes, .. } = &watched.invariant.subject else { continue };
            for node in nodes.keys() {
                self.watchers.spawn(Arc::clone(watched).watch(*node, Arc::clone(recorder)));
            }
        }
    }

    /// How often invariants were evaluated. None without any.
    pub(crate) fn checks(&self) -> Option<u64> {
        let during_run = self.invariants.iter().map(|watched| watched.evaluations.load(Ordering::Relaxed));
        (!self.invariants.is_empty()).then(|| during_run.sum::<u64>() + self.final_checks)
    }

    /// Ends those queries.
    pub(crate) async fn stop(&mut self) -> Result<(), Error> {
        self.watchers.abort_all();
        while let Some(ended) = self.watchers.join_next().await {
            ended.unwrap_or(Ok(()))?;
        }
        Ok(())
    }

    /// Evaluates all invariants that still hold, after the last op. `history` is the recorder's file.
    pub(crate) async fn conclude(&mut self, recorder: &Recorder, history: &Path) -> Result<(), Error> {
        self.stop().await?;
        let mut findings = Vec::new();
        for watched in self.invariants.iter().filter(|watched| !watched.is_violated.load(Ordering::Relaxed)) {
            let Invariant { name, subject } = &watched.invariant;
            let finding = match subject {
                Subject::Query { query, nodes, every } => {
                    watched.of_answers(ask_all(&**query, nodes, self.limit).await, every.is_some())
                }
                Subject::Program(launch) => {
                    run_program(name, launch, self.limit, recorder.next_index()).await
                }
                Subject::Model { launch, scope } => {
                    // A thread does not end when this future is dropped.
                    let cancel = CancellationToken::new();
                    let _cancels = cancel.clone().drop_guard();
                    let (name, launch, scope, history) =
                        (name.clone(), launch.clone(), scope.clone(), history.to_owned());
                    let check = move || check_model(&name, &launch, &scope, &history, cancel);
                    tokio::task::spawn_blocking(check).await.expect("checkers do not panic")
                }
            };
            self.final_checks += u64::from(finding.is_ok());
            findings.push(finding.unwrap_or_else(|why| Finding::new(name, Ruling::Unknown, why)));
        }
        if !findings.is_empty() {
            recorder.nemesis(proof::INVARIANTS, json!(findings))?;
        }
        Ok(())
    }
}

type Answers = Vec<(NodeId, Result<Vec<Row>, QueryError>)>;

async fn ask_all(query: &dyn Query, nodes: &BTreeMap<NodeId, SocketAddr>, limit: Duration) -> Answers {
    join_all(nodes.iter().map(async |(node, address)| (*node, query.at(*address).rows(limit).await))).await
}

impl Watched {
    async fn watch(self: Arc<Watched>, node: NodeId, recorder: Arc<Recorder>) -> Result<(), Error> {
        let Subject::Query { query, nodes, every: Some(every) } = &self.invariant.subject else {
            return Ok(());
        };
        let mut session = query.at(nodes[&node]);
        while !self.is_violated.load(Ordering::Relaxed) {
            sleep(*every).await;
            let rows = match session.rows(QUERY_TIMEOUT).await {
                Ok(rows) => rows,
                Err(QueryError::Unavailable(_)) => continue,
                Err(QueryError::Refused(why)) => {
                    self.error.get_or_init(|| format!("during the run, its query failed at {node}: {why}"));
                    continue;
                }
            };
            self.evaluations.fetch_add(1, Ordering::Relaxed);
            if !rows.is_empty() && !self.is_violated.swap(true, Ordering::Relaxed) {
                recorder.nemesis(proof::INVARIANTS, json!([self.violation(node, &rows)]))?;
            }
        }
        Ok(())
    }

    fn violation(&self, node: NodeId, rows: &[Row]) -> Finding {
        let quoted = &rows[..rows.len().min(QUOTED_ROWS)];
        let cell = |(column, text): &(String, Option<String>)| {
            format!("{column} {:.80}", text.as_deref().unwrap_or("NULL"))
        };
        let shown = quoted.iter().map(|row| format!("({})", row.iter().map(cell).join(", "))).join(", ");
        let more = if rows.len() > QUOTED_ROWS { " and more" } else { "" };
        let reason = format!("at {node}, its query returned {shown}{more}");

        let mut finding = Finding::new(&self.invariant.name, Ruling::Invalid, reason);
        // PostgreSQL folds the names of columns to lower case.
        let argument = |column: &str| self.unique.iter().find(|name| name.eq_ignore_ascii_case(column));
        let cells = quoted.iter().flatten().filter_map(|(column, text)| Some((argument(column)?, text)));
        finding.arguments =
            cells.filter_map(|(column, text)| Some((column.clone(), text.clone()?))).unique().collect();
        finding
    }

    /// The result of a query at the end.
    fn of_answers(&self, answers: Answers, was_watched: bool) -> Result<Finding, String> {
        for (node, rows) in &answers {
            if let Ok(rows @ [_, ..]) = rows.as_deref() {
                return Ok(self.violation(*node, rows));
            }
        }
        if let Some((node, Err(why))) = answers.into_iter().find(|(_, rows)| rows.is_err()) {
            return Err(format!("at the end, its query failed at {node}: {why}"));
        }
        if let Some(why) = self.error.get() {
            return Err(why.clone());
        }
        let reason = match self.evaluations.load(Ordering::Relaxed) {
            0 if was_watched => return Err("its query was never answered during the run".to_owned()),
            0 => "no row at the end".to_owned(),
            1 => "no row in one query during the run, or at the end".to_owned(),
            count => format!("no row in {count} queries during the run, or at the end"),
        };
        Ok(Finding::new(&self.invariant.name, Ruling::Valid, reason))
    }
}

/// An exit code does not decide, since a program that crashes has one, too. The history has so many `lines`.
async fn run_program(name: &str, launch: &Launch, limit: Duration, lines: u64) -> Result<Finding, String> {
    let Ok(status) = timeout(limit, Programs::default().run(launch)).await else {
        return Err(format!("its program did not end within {limit:?}; `timeouts.setup` gives it more time"));
    };
    let status = status.map_err(|error| format!("its program did not start: {error}"))?;
    let line = last_line(&launch.stdout).unwrap_or_default();
    let answer = match serde_json::from_str::<Answer>(&line) {
        Ok(answer) if status.success() || answer.verdict != Ruling::Valid => answer,
        Err(error) if status.success() => {
            return Err(format!(
                r#"its program must print a last line such as {{"verdict":"valid"}}, not `{line:.200}` ({error})"#
            ));
        }
        _ => {
            let last = last_line(&launch.stderr).map_or_else(String::new, |line| format!(": {line:.200}"));
            return Err(format!("its program failed ({}){last}", describe(status)));
        }
    };
    if let Some(index) = answer.ops.iter().find(|index| **index >= lines) {
        return Err(format!("its program names the index {index}, which the history does not have"));
    }
    let reason = answer.reason.unwrap_or_else(|| "its program gave no details".to_owned());
    let mut finding = Finding::new(name, answer.verdict, reason);
    finding.ops = answer.ops;
    Ok(finding)
}

fn check_model(
    name: &str,
    launch: &Launch,
    scope: &Scope,
    path: &Path,
    cancel: CancellationToken,
) -> Result<Finding, String> {
    let file = File::open(path).map_err(|error| error.to_string())?;
    let mut history =
        Reader::<_, Call>::new(BufReader::new(file)).read_all().map_err(|error| error.to_string())?;
    history.attempts.retain(|attempt| scope.ops.contains(&attempt.op.ask().f));
    for attempt in &mut history.attempts {
        let key = scope.key.as_ref().and_then(|key| attempt.op.argument(key));
        attempt.key = key.map(|value| Key::new(text_of(value)));
    }
    let answered = history.attempts.iter().filter(|attempt| attempt.ret().is_some()).count();
    if answered == 0 {
        return Err("none of its ops succeeded".to_owned());
    }

    let model = model::start(launch, Budget::default().time, cancel).map_err(|error| error.to_string())?;
    let assessment = model.assess(&history, &Budget::default());
    if let Some(caveat) = assessment.caveat {
        return Err(caveat.to_string());
    }
    match assessment.verdict {
        Verdict::Valid { .. } => {
            Ok(Finding::new(name, Ruling::Valid, format!("one order explains all {answered} answers")))
        }
        Verdict::Unknown { .. } => {
            Err("the search ran out of time or memory; `key` or fewer clients shorten it".to_owned())
        }
        Verdict::Invalid { witness } => {
            let mut finding = Finding::new(name, Ruling::Invalid, witness.sentence);
            finding.ops = witness.ops.iter().map(|op| op.invoked).collect();
            Ok(finding)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::DEADLINE;

    /// What a shell script says about a history of ten lines.
    async fn answer_of(script: &str) -> Result<Finding, String> {
        let folder = tempfile::tempdir().unwrap();
        let launch = Launch {
            program: "sh".into(),
            arguments: vec!["-c".into(), script.into()],
            stdout: folder.path().join("stdout"),
            stderr: folder.path().join("stderr"),
            ..Launch::default()
        };
        run_program("it adds up", &launch, DEADLINE, 10).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn only_the_last_line_of_a_program_decides() {
        let valid = answer_of(r#"echo '{"verdict":"invalid"}'; echo '{"verdict":"valid"}'"#).await.unwrap();
        assert_eq!(valid.verdict, Ruling::Valid);
        let invalid =
            answer_of(r#"echo '{"verdict":"invalid","reason":"no","ops":[9]}'; exit 1"#).await.unwrap();
        assert_eq!(
            (invalid.verdict, &invalid.reason[..], &invalid.ops[..]),
            (Ruling::Invalid, "no", &[9][..])
        );

        for (script, words) in [
            (r#"echo '{"verdict":"valid"}'; echo oops >&2; exit 1"#, "(exit 1): oops"),
            (r#"echo '{"verdict":"invalid","ops":[10]}'"#, "which the history does not have"),
            ("true", "must print a last line"),
        ] {
            let why = answer_of(script).await.unwrap_err();
            assert!(why.contains(words), "{why}");
        }
    }
}
