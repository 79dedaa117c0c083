//! Evaluates the invariants of an application, and records the results in the history.
//!
//! An invariant with `eventually` waits for the application's background work. The other invariants are
//! evaluated after that wait, because the background work may violate them.

mod durability;
pub(super) mod model;
mod programs;
mod queries;
mod retries;
mod trend;
mod unredacted;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use checker::proof;
use serde_json::json;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use workload::application::{Finding, Ruling};

pub(crate) use self::durability::value::Id;
use self::programs::{check_model, read_history, run_program};
use self::queries::Watched;
pub(crate) use self::queries::{FinalState, QueryRecord};
use self::retries::{MergedLines, other_attempts};
use self::unredacted::Unredacted;
use crate::cluster::interface::invariant::{Invariant, Source, Subject};
use crate::error::Error;
use crate::execution::progress::Progress;
use crate::execution::recorder::Recorder;
use crate::settings::layout::Layout;

/// The time between two evaluations of an invariant that is not true yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The findings of one invariant, or the reason why it is undecided. Lost writes and duplicates are separate
/// findings.
type Results = Result<Vec<Finding>, String>;

/// Evaluates the invariants during and after a run.
#[derive(Default)]
pub(crate) struct Evaluation {
    invariants: Vec<Arc<Watched>>,
    watchers: JoinSet<Result<(), Error>>,
    /// The path of the history file.
    history: PathBuf,
    /// The timeout for evaluating one invariant at the start or end of the run.
    limit: Duration,
    /// When the clients stopped sending ops. The `eventually` deadlines count from this time.
    idle_since: Option<Instant>,
    /// True if a final op may write, and so trigger more background work.
    has_final_writes: bool,
    /// True if clients may repeat an operation.
    has_retries: bool,
    /// The number of invariants that were evaluated at the end.
    final_checks: u64,
}

impl Evaluation {
    pub(crate) fn new(invariants: Vec<Invariant>, layout: &Layout, history: PathBuf) -> Evaluation {
        let invariants = invariants.into_iter().map(|invariant| Arc::new(Watched::new(invariant, layout)));
        Evaluation {
            invariants: invariants.collect(),
            history,
            limit: layout.timeouts.for_setup(),
            has_final_writes: layout.ops.values().any(|op| op.is_final && !op.only_reads),
            has_retries: layout.ops.values().any(|op| op.idempotency.is_some()),
            ..Evaluation::default()
        }
    }

    /// Runs each query before the clients start. Returns an error if a query fails on every node.
    pub(crate) async fn try_queries(&self) -> Result<(), Error> {
        for watched in &self.invariants {
            watched.note_old_rows(self.limit).await?;
        }
        Ok(())
    }

    /// Starts a background task for each query and node, which repeats the query if it has an `every`
    /// interval.
    pub(crate) fn watch(&mut self, recorder: &Arc<Recorder>) {
        for watched in &self.invariants {
            let Subject::Query { query, .. } = &watched.invariant.subject else { continue };
            for node in query.nodes.keys() {
                self.watchers.spawn(Arc::clone(watched).watch(*node, Arc::clone(recorder)));
            }
        }
    }

    /// The total number of evaluations, or `None` if there are no invariants.
    pub(crate) fn checks(&self) -> Option<u64> {
        let during_run = self.invariants.iter().map(|watched| watched.evaluations.load(Ordering::Relaxed));
        (!self.invariants.is_empty()).then(|| during_run.sum::<u64>() + self.final_checks)
    }

    /// Returns the details that were recorded for the report about each invariant, keyed by its name.
    pub(crate) fn query_records(&self) -> BTreeMap<String, QueryRecord> {
        self.invariants.iter().map(|watched| (watched.invariant.name.clone(), watched.record())).collect()
    }

    /// Stops the background tasks that repeat the invariants' queries during the run.
    pub(crate) async fn stop(&mut self) -> Result<(), Error> {
        self.watchers.abort_all();
        while let Some(ended) = self.watchers.join_next().await {
            ended.unwrap_or(Ok(()))?;
        }
        Ok(())
    }

    /// Waits for the invariants with `eventually`, so that the final ops see the results of background work.
    pub(crate) async fn await_background_work(&mut self, progress: &dyn Progress) {
        let idle_since = *self.idle_since.insert(Instant::now());
        for watched in &self.invariants {
            let Invariant { subject, eventually: Some(allowed), .. } = &watched.invariant else { continue };
            announce_wait(&watched.invariant, progress);
            loop {
                let results = match subject {
                    Subject::Query { .. } => Some(watched.ask_at_end(self.limit).await.map(|one| vec![one])),
                    Subject::Durability { source: Source::Query(_), .. } => {
                        Some(durability::check(watched, &self.history, self.limit).await)
                    }
                    // A final op runs only once and can't be polled, so wait for the whole `eventually`
                    // period.
                    Subject::Durability { source: Source::FinalOp { .. }, .. } => None,
                    Subject::Program(_) | Subject::Model { .. } => break,
                };
                if results.as_ref().is_some_and(holds) {
                    // The invariant holds, so discard the row counts. They wouldn't explain a later
                    // violation.
                    watched.update_record(|record| record.trend = None);
                    break;
                }
                let waited = idle_since.elapsed();
                // Track the number of offending rows for the report. Skip this if final ops write, because a
                // second wait with different rows then follows.
                if let Some(Ok(findings)) = &results
                    && !self.has_final_writes
                {
                    watched.observe(findings, waited);
                }
                if waited >= *allowed {
                    break;
                }
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Evaluates all invariants after the last op.
    pub(crate) async fn conclude(
        &mut self,
        recorder: &Recorder,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        let mut open: Vec<_> = self.invariants.iter().cloned().enumerate().collect();
        open.sort_by_key(|(_, watched)| watched.invariant.eventually.unwrap_or(Duration::MAX));
        if self.has_final_writes {
            self.idle_since = Some(Instant::now());
        }

        let mut findings = Vec::new();
        for (position, watched) in open {
            if watched.invariant.eventually.is_none() {
                self.stop().await?;
            }
            // If the invariant was violated during the run, that is already in the history. Only check
            // whether the violation persists.
            if watched.is_violated.load(Ordering::Relaxed) {
                watched.check_again(self.limit).await;
                continue;
            }
            announce_wait(&watched.invariant, progress);
            let results = self.evaluate_in_time(&watched, recorder).await;
            self.final_checks += u64::from(results.is_ok());
            let undecided = |why| vec![Finding::new(&watched.invariant.name, Ruling::Unknown, why)];
            for mut finding in results.unwrap_or_else(undecided) {
                finding.reason = watched.secrets.concealed(&finding.reason);
                if finding.verdict == Ruling::Invalid {
                    self.add_retries(&mut finding);
                    watched.update_record(|record| record.violations.push(finding.clone()));
                }
                findings.push((position, finding));
            }
        }

        // Report the findings in the order of the system file.
        findings.sort_by_key(|(position, _)| *position);
        let findings: Vec<Finding> = findings.into_iter().map(|(_, finding)| finding).collect();
        if !findings.is_empty() {
            recorder.nemesis(proof::INVARIANTS, json!(findings))?;
        }
        Ok(())
    }

    /// Adds the retries of a finding's ops to its evidence. Leaves the finding unchanged if the history can't
    /// be read.
    fn add_retries(&self, finding: &mut Finding) {
        if self.has_retries
            && let Ok(history) = block_in_place(|| read_history(&self.history))
        {
            let others = other_attempts(&history.attempts, &finding.ops);
            finding.ops.extend(others);
        }
    }

    /// Evaluates an invariant. With `eventually`, retries until it holds or its deadline passes.
    async fn evaluate_in_time(&self, watched: &Watched, recorder: &Recorder) -> Results {
        let Some(allowed) = watched.invariant.eventually else {
            return self.evaluate(watched, recorder).await;
        };
        if let Subject::Durability { source: Source::FinalOp { .. }, .. } = watched.invariant.subject {
            // Evaluate only once. The final op ran after the `eventually` wait, and its result can't change.
            return self.evaluate(watched, recorder).await;
        }
        let idle_since = self.idle_since.unwrap_or_else(Instant::now);
        loop {
            // Give up only after an evaluation that began past the deadline. A slow, earlier one may have
            // seen old data.
            let is_last = idle_since.elapsed() >= allowed;
            let mut results = self.evaluate(watched, recorder).await;
            if holds(&results) || is_last {
                let waited = idle_since.elapsed().as_secs_f64();
                for finding in results.iter_mut().flatten() {
                    finding.reason = format!("{}, {waited:.1} s after the last op", finding.reason);
                }
                return results;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn evaluate(&self, watched: &Watched, recorder: &Recorder) -> Results {
        let name = &watched.invariant.name;
        let unredacted = |launch, merged: Option<MergedLines>| {
            block_in_place(|| {
                Unredacted::new(launch, &self.history, &watched.secrets, &watched.output, merged.as_ref())
            })
            .map_err(|error| format!("the history could not be prepared for its program: {error}"))
        };
        let finding = match &watched.invariant.subject {
            Subject::Durability { .. } => return durability::check(watched, &self.history, self.limit).await,
            Subject::Query { .. } => watched.ask_at_end(self.limit).await,
            Subject::Program(launch) => {
                let merged = if self.has_retries {
                    let history = block_in_place(|| read_history(&self.history))?;
                    Some(MergedLines::new(history.attempts))
                } else {
                    None
                };
                let program = unredacted(launch, merged)?;
                run_program(name, &program, self.limit, recorder.next_index()).await
            }
            Subject::Model { launch, scope } => {
                // Dropping this future doesn't stop the blocking thread, so cancel it explicitly.
                let cancel = CancellationToken::new();
                let _cancels = cancel.clone().drop_guard();
                let program = unredacted(launch, None)?;
                let name = name.clone();
                let scope = scope.clone();
                let check = move || check_model(&name, &program, &scope, cancel);
                tokio::task::spawn_blocking(check).await.expect("checkers do not panic")
            }
        };
        finding.map(|finding| vec![finding])
    }
}

fn announce_wait(Invariant { name, eventually, .. }: &Invariant, progress: &dyn Progress) {
    progress.activity(&match eventually {
        Some(allowed) => format!("waiting for \"{name}\" (eventually = {allowed:?})"),
        None => format!("checking \"{name}\""),
    });
}

fn holds(results: &Results) -> bool {
    results.as_ref().is_ok_and(|findings| findings.iter().all(|finding| finding.verdict == Ruling::Valid))
}
