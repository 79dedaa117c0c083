//! Invariants that a SQL query evaluates.
//!
//! A query runs on every node of its role, because even a replica or a deposed primary shows a state that
//! once existed. Nodes may be unavailable during the run, but all of them must respond at the end.
//!
//! A row that the query already returned before the run isn't a new violation, but it may hide one, so it
//! leaves the invariant undecided. Such rows are identified by their first column, because the other columns
//! may change.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use checker::{Names, proof};
use itertools::Itertools as _;
use nemesis::{NodeId, Time};
use serde_json::json;
use tokio::time::sleep;
use workload::application::{Argument, Finding, Ruling};

use super::trend::Trend;
use crate::capture::Capture;
use crate::cluster::interface::invariant::{Invariant, MAX_ROWS, QueryError, Row, Source, Subject};
use crate::error::Error;
use crate::execution::recorder::Recorder;
use crate::settings::layout::Layout;
use crate::settings::secrets::Secrets;

/// The query timeout during the run. After a timeout, the next query uses a new connection.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of offending rows that a finding quotes.
const QUOTED_ROWS: usize = 4;

/// The results of an invariant's query over time, which explain a violation.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueryRecord {
    /// True if the query ran only at the end, but the user could set `every` to check it during the run too.
    pub(crate) could_be_watched: bool,
    /// The start time of the last query that found no rows, on the node that later showed the violation.
    pub(crate) last_held: Option<Time>,
    /// Whether a violation that was found during the run persisted to the end. `None` if there was no such
    /// violation.
    pub(crate) final_state: Option<FinalState>,
    /// The violations, including their offending rows, which the history omits.
    pub(crate) violations: Vec<Finding>,
    pub(crate) trend: Option<Trend>,
    /// The number of new rows at which the result may be incomplete. `None` unless the invariant is a query.
    pub(crate) row_limit: Option<usize>,
}

impl QueryRecord {
    pub(crate) fn is_capped(&self) -> bool {
        self.row_limit.is_some_and(|limit| self.violations.iter().any(|one| one.rows.len() >= limit))
    }

    /// Returns a sentence with the number of offending rows, if the finding doesn't quote them all. The count
    /// can't go into the finding's `reason`, because that would change the history checksums of saved cases.
    pub(crate) fn describe_count(&self) -> Option<String> {
        let rows = self.violations.first()?.rows.len();
        let at_least = if rows >= self.row_limit? { "at least " } else { "" };
        (rows > QUOTED_ROWS).then(|| format!("The query found {at_least}{rows} offending rows."))
    }
}

/// The state of a violated invariant at the end of the run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FinalState {
    Violated,
    Holds,
    /// The final query failed, never ran, or left the invariant undecided.
    NotChecked,
}

/// An invariant and its state during the run.
pub(super) struct Watched {
    pub(super) invariant: Invariant,
    pub(super) secrets: Arc<Secrets>,
    pub(super) output: Capture,
    names: Names,
    record: Mutex<QueryRecord>,
    /// The names of the op arguments that have a unique value, and so identify an op.
    unique: BTreeSet<String>,
    /// The rows that the query returned before the run, combined across nodes.
    old_rows: OnceLock<Vec<Row>>,
    pub(super) evaluations: AtomicU64,
    pub(super) is_violated: AtomicBool,
    /// The first reason why a violation may have gone unnoticed, such as an error that no fault explains.
    doubt: OnceLock<String>,
}

impl Watched {
    pub(super) fn new(invariant: Invariant, layout: &Layout) -> Watched {
        let arguments = layout.ops.values().flat_map(|op| &op.arguments);
        let unique = arguments.filter(|(_, argument)| matches!(argument, Argument::Unique | Argument::Uuid));
        Watched {
            invariant,
            secrets: Arc::clone(&layout.secrets),
            output: layout.output.clone(),
            names: layout.node_names(),
            record: Mutex::default(),
            unique: unique.map(|(name, _)| name.clone()).collect(),
            old_rows: OnceLock::new(),
            evaluations: AtomicU64::new(0),
            is_violated: AtomicBool::new(false),
            doubt: OnceLock::new(),
        }
    }

    /// Records the rows that the query returns before the clients start. Returns an error if it fails on
    /// every node.
    pub(super) async fn note_old_rows(&self, limit: Duration) -> Result<(), Error> {
        let (Subject::Query { query, .. } | Subject::Durability { source: Source::Query(query), .. }) =
            &self.invariant.subject
        else {
            return Ok(());
        };
        let name = &self.invariant.name;
        let responses = query.run_everywhere(limit).await;
        if let Some((node, Err(why))) = responses.first()
            && responses.iter().all(|(_, rows)| rows.is_err())
        {
            return Err(Error::Plan(format!("the query of the invariant \"{name}\" fails at {node}: {why}")));
        }
        let rows_by_node = responses.into_iter().flat_map(|(_, rows)| rows);
        let old_rows = if matches!(self.invariant.subject, Subject::Query { .. }) {
            rows_by_node.flatten().unique().collect()
        } else {
            // For a durability rule, use the longest result instead of merging the nodes' results, which
            // would drop duplicate rows.
            rows_by_node.max_by_key(Vec::len).unwrap_or_default()
        };
        self.old_rows.get_or_init(|| old_rows);
        Ok(())
    }

    /// The rows that the query returned before the run.
    pub(super) fn old_rows(&self) -> &[Row] {
        self.old_rows.get().map_or(&[], Vec::as_slice)
    }

    /// Runs the query at one node on its `every` interval, until the invariant is violated. Does nothing if
    /// there is no interval.
    pub(super) async fn watch(
        self: Arc<Watched>,
        node: NodeId,
        recorder: Arc<Recorder>,
    ) -> Result<(), Error> {
        let Subject::Query { query, every: Some(every) } = &self.invariant.subject else {
            return Ok(());
        };
        let mut session = query.query.at(query.nodes[&node]);
        let mut last_held = None;
        while !self.is_violated.load(Ordering::Relaxed) {
            sleep(*every).await;
            let began = recorder.time();
            let rows = match session.rows(QUERY_TIMEOUT).await {
                Ok(rows) => rows,
                Err(QueryError::Unavailable(_)) => continue,
                // A rejected query makes the invariant undecided, because the offending rows may be what
                // caused the error.
                Err(QueryError::Rejected(why)) => {
                    self.doubt.get_or_init(|| format!("during the run, its query failed at {node}: {why}"));
                    continue;
                }
            };
            self.evaluations.fetch_add(1, Ordering::Relaxed);
            if let Some(violation) = self.violation(node, &rows) {
                if !self.is_violated.swap(true, Ordering::Relaxed) {
                    self.update_record(|record| {
                        record.last_held = last_held;
                        record.violations.push(violation.clone());
                        record.final_state = Some(FinalState::NotChecked);
                    });
                    recorder.nemesis(proof::INVARIANTS, json!([violation]))?;
                }
            } else if rows.is_empty() {
                last_held = Some(began);
            } else {
                self.doubt.get_or_init(|| self.describe_old(&rows));
            }
        }
        Ok(())
    }

    /// Records whether an invariant that was violated during the run is still violated after the last op.
    pub(super) async fn check_again(&self, limit: Duration) {
        let state = match self.ask_at_end(limit).await {
            Ok(finding) if finding.verdict == Ruling::Invalid => FinalState::Violated,
            Ok(_) => FinalState::Holds,
            Err(_) => FinalState::NotChecked,
        };
        self.update_record(|record| record.final_state = Some(state));
    }

    /// Records the number of offending rows after `waited` of an `eventually` wait, so that the report can
    /// show the trend.
    pub(super) fn observe(&self, findings: &[Finding], waited: Duration) {
        let rows = findings.iter().map(|finding| finding.rows.len()).sum();
        let limit = self.row_limit().unwrap_or(usize::MAX);
        self.update_record(|record| {
            record.trend.get_or_insert(Trend::new(rows, waited, limit)).observe(rows, waited);
        });
    }

    fn row_limit(&self) -> Option<usize> {
        matches!(self.invariant.subject, Subject::Query { .. })
            .then(|| MAX_ROWS.saturating_sub(self.old_rows().len()))
    }

    pub(super) fn record(&self) -> QueryRecord {
        let could_be_watched = matches!(self.invariant.subject, Subject::Query { every: None, .. })
            && self.invariant.eventually.is_none();
        QueryRecord {
            could_be_watched,
            row_limit: self.row_limit(),
            ..self.update_record(|record| record.clone())
        }
    }

    pub(super) fn update_record<T>(&self, update: impl FnOnce(&mut QueryRecord) -> T) -> T {
        update(&mut self.record.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Runs the query on every node after the last op. An error explains why the invariant is undecided.
    pub(super) async fn ask_at_end(&self, limit: Duration) -> Result<Finding, String> {
        let Subject::Query { query, every } = &self.invariant.subject else {
            unreachable!("the invariant must be a query");
        };
        let responses = query.run_everywhere(limit).await;
        let violation = responses.iter().find_map(|(node, rows)| self.violation(*node, rows.as_ref().ok()?));
        if let Some(violation) = violation {
            return Ok(violation);
        }
        for (node, rows) in responses {
            let rows = rows.map_err(|why| format!("at the end, its query failed at {node}: {why}"))?;
            if !rows.is_empty() {
                return Err(self.describe_old(&rows));
            }
        }
        if let Some(why) = self.doubt.get() {
            return Err(why.clone());
        }
        let reason = match self.evaluations.load(Ordering::Relaxed) {
            0 if every.is_some() => return Err("its query never succeeded during the run".to_owned()),
            0 => "its query found no rows at the end".to_owned(),
            1 => "its query found no rows, once during the run and at the end".to_owned(),
            count => format!("its query found no rows, {count} times during the run and at the end"),
        };
        Ok(Finding::new(&self.invariant.name, Ruling::Valid, reason))
    }

    /// Returns a violation if `rows` has any row that the query didn't already return before the run.
    fn violation(&self, node: NodeId, rows: &[Row]) -> Option<Finding> {
        let old_rows = self.old_rows();
        // If the old rows hit the row limit, some of them are unknown, so no row can be shown to be new.
        let is_new =
            |row: &&Row| old_rows.len() < MAX_ROWS && old_rows.iter().all(|old| old.first() != row.first());
        let new_rows = rows.iter().filter(is_new).cloned().collect_vec();
        if new_rows.is_empty() {
            return None;
        }
        let others = if new_rows.len() < rows.len() { ", besides rows from before the run" } else { "" };
        let reason =
            format!("its query found {} on {}{others}", self.quoted(&new_rows), self.names.node(node));

        let mut finding = Finding::new(&self.invariant.name, Ruling::Invalid, reason);
        // Match columns to unique op arguments, so that the finding can identify the ops. Ignore case,
        // because PostgreSQL lowercases column names.
        let argument = |column: &str| self.unique.iter().find(|name| name.eq_ignore_ascii_case(column));
        let cells = new_rows.iter().take(QUOTED_ROWS).flatten();
        let named = cells.filter_map(|(column, text)| Some((argument(column)?.clone(), text.clone()?)));
        finding.arguments = named.unique().collect();
        let without_nulls =
            |row: Row| row.into_iter().filter_map(|(column, text)| Some((column, text?))).collect();
        finding.rows = new_rows.into_iter().map(without_nulls).collect();
        Some(finding)
    }

    fn describe_old(&self, rows: &[Row]) -> String {
        format!(
            "it was violated before the run began, by {}; repair such rows, or exclude them from the query",
            self.quoted(rows)
        )
    }

    fn quoted(&self, rows: &[Row]) -> String {
        let cell = |(column, text): &(String, Option<String>)| {
            let text = match text {
                Some(text) if self.secrets.is_named(column) => {
                    self.secrets.register_value(&text.as_str().into())
                }
                Some(text) => self.secrets.concealed(text),
                None => "NULL".to_owned(),
            };
            format!("{column} = {text:.80}")
        };
        let shown = rows
            .iter()
            .take(QUOTED_ROWS)
            .map(|row| format!("({})", row.iter().map(cell).join(", ")))
            .join(", ");
        if rows.len() > QUOTED_ROWS { shown + " and more" } else { shown }
    }
}
