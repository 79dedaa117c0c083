//! Runs variations of a failed real run, to measure its failure rate or to test a fix.
//!
//! Variation 0 is the saved case. Every other variation has another seed, and its faults come up to a second
//! later. It never uses a reduced list of operations, because such a list fails only as long as the system's
//! timing stays the same.

mod requests;
mod rollback;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use nemesis::Schedule;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use report::exit::CliError;
use report::recheck::{Control, GapRun, SavedFinding, Variations};
use report::{Board, Finding, Kind, RequestTable, RunOutcome, Severity};
use runner::{Observed, Password, Plan, RealRun};

use self::requests::Survey;
use super::admission::Admission;
use super::candidate::{Candidate, SCHEDULE, repeats_at_request};
use super::passes::aimed_at_leader;
use super::process::{Ended, Launcher};
use super::recorded::record_of;
use super::reduce::first_candidate;
use crate::args::{KeepArg, RecheckArgs, RunFlags, parse_schedule};
use crate::case::Case;
use crate::conditions;
use crate::conditions::requests::injects;
use crate::long_faults::{LongFaults, postpone};
use crate::plan::{Job, resolve};
use crate::saved_findings::Located;

const MAX_DELAY_MILLIS: u64 = 1000;
/// The distance between the ranges of numbers that variations use for their extra runs. It keeps the seeds of
/// all runs independent.
const EXTRA_NUMBERS: u64 = 1 << 32;
/// The signature of the inconclusive finding that a run reports if no fault had an effect.
pub(super) const FAULT_NOT_TESTED: &str = "a requested fault was not tested";
/// The signature of the inconclusive finding that a run reports if some of its request faults were never
/// triggered.
const STEP_NEVER_FIRED: &str = "a step never fired";
/// The signature of the inconclusive finding that a run reports if a step waited in vain for a call or an
/// output line.
pub(super) const TRIGGER_MISSING: &str = "the trigger of a step never occurred";

/// Runs a case and its variations.
pub(crate) struct RunVariations {
    /// The case with its original seed and timing, which runs as variation 0.
    saved_case: Case,
    /// The case that the other variations are derived from.
    case: Case,
    finding: SavedFinding,
    schedule: Option<Schedule>,
    time_limit: Duration,
    /// The kinds of fault in the finding that took effect on a faulty disk.
    disk_faults: Vec<String>,
    plan: Plan,
    launcher: Launcher,
    admission: Arc<Admission>,
    /// The requests at which the finding's faults have been tried. Only updated during a recheck.
    survey: Arc<Mutex<Survey>>,
    /// True if each passing run is followed by extra runs that try the faults at untested requests.
    extends_survey: bool,
    /// The same variations with much longer faults, and the duration of the longest fault. They expose a
    /// "fix" that only raises a timeout.
    long: Option<(Box<RunVariations>, Duration)>,
    threads: usize,
}

impl RunVariations {
    /// Creates the variations of `case`. `first` is the number of the first variation to run, where 0 is the
    /// unchanged case.
    pub(super) fn new(
        mut case: Case,
        finding: SavedFinding,
        launcher: Launcher,
        first: u64,
    ) -> Result<Self, CliError> {
        case.generated.fail_on_crash = true;
        let plan = resolve(&case)?;
        let schedule = case.schedule.as_deref().map(|text| parse_schedule(text, None, plan.layout.roles()));
        let schedule = schedule.transpose()?;
        let steps = schedule.as_ref().map_or_default(|schedule| schedule.steps.as_slice());
        let survey = Survey::new(steps, plan.layout.roles().clone());
        Ok(RunVariations {
            disk_faults: rollback::disk_faults(&finding, &plan),
            schedule,
            survey: Arc::new(Mutex::new(survey)),
            extends_survey: false,
            saved_case: case.clone(),
            case,
            time_limit: plan.load.time_limit,
            // Run one at a time on an external cluster, where concurrent runs would interfere.
            threads: if plan.layout.has_running_nodes() { 1 } else { finding.threads },
            finding,
            long: None,
            admission: Admission::new(first, !plan.layout.has_containers()).into(),
            plan,
            launcher,
        })
    }

    /// Returns the variations of a saved finding, with the `harness recheck` flags such as `--set` and
    /// `--bin` applied.
    pub(crate) fn of_finding(
        located: &Located,
        args: &RecheckArgs,
        password: Option<&Password>,
    ) -> Result<Self, CliError> {
        let changes = &args.changes;
        let saved = Case::read(&located.directory)?;
        let mut case = saved.clone();
        let mut flags = RunFlags {
            virtual_time: case.flags().virtual_time,
            settings: changes.settings.clone(),
            bin: changes.bin.clone(),
            ..RunFlags::default()
        };
        flags.common.system.clone_from(&changes.system);
        if let Some(bugs) = changes.bugs() {
            case.chosen.common.bug = bugs;
        }
        case.apply(&flags)?;
        case.note_on_system.iter().for_each(|note| Board::new().line(&format!("note: {note}")));
        case.retarget(&saved)?;
        case.generated.fail_on_crash = true;
        // If the saved case has `--nemesis requests`, don't make it cover all requests alone. The survey
        // judges the coverage of all runs together.
        case.shares_requests = true;
        let launcher = Launcher::new(case.take_password(password.cloned()));

        // Base the variations on the recorded schedule, because `--nemesis` would choose different targets
        // for each seed. Keep a schedule of repeating request faults as it is, because its targets are fixed
        // and its failure rate was measured in that form.
        let plan = resolve(&case)?;
        let faults = &plan.faults;
        let repeats = faults.schedule().is_some_and(|schedule| schedule.steps.iter().any(repeats_at_request));
        let base = match Observed::read(&located.directory) {
            Ok(run) if !repeats && !run.faults.is_empty() && located.directory.join(SCHEDULE).exists() => {
                first_candidate(&case, &run)?.0.to_case()
            }
            _ => case.clone(),
        };
        let mut finding = located.saved.clone();
        if args.measure {
            finding.rate = None;
        }
        // A measurement starts with variation 1, and only runs the finding's own faults.
        let mut variations = RunVariations::new(base, finding, launcher, args.measure.into())?;
        variations.saved_case = case;
        variations.extends_survey = faults.needs_requests() && !args.measure;
        variations.long = variations.lengthened()?;
        if args.threads.is_none() {
            variations.threads = variations.threads.min(super::default_threads(&variations.plan));
        }
        Ok(variations)
    }

    fn lengthened(&self) -> Result<Option<(Box<RunVariations>, Duration)>, CliError> {
        let Some(long) = self.schedule.clone().and_then(LongFaults::new) else { return Ok(None) };
        let mut case = self.case.clone();
        case.schedule = Some(long.schedule.to_toml_by_role(self.plan.layout.roles()));
        case.chosen.common.time_limit = Some((self.time_limit + long.extra_time).as_secs_f64());
        // Extend the invariants' deadlines, because even a correct system needs more time to clear the
        // backlog of a longer outage.
        case.catch_up_s = Some(long.extra_time.as_secs().try_into().unwrap_or(u16::MAX));
        let mut variations = RunVariations::new(case, self.finding.clone(), self.launcher.clone(), 0)?;
        variations.admission = Arc::clone(&self.admission);
        variations.survey = Arc::clone(&self.survey);
        Ok(Some((Box::new(variations), long.longest)))
    }

    fn variation(&self, number: u64) -> Case {
        if number == 0 {
            return self.saved_case.clone();
        }
        let mut rng = ChaCha8Rng::seed_from_u64(self.case.flags().seed.unwrap_or_default());
        rng.set_stream(number);
        let seed = rng.random::<u32>().into();
        let mut case = Case { ops: None, checksum: None, file: None, ..self.case.with_seed(seed) };
        let Some(mut schedule) = self.schedule.clone() else { return case };

        for step in &mut schedule.steps {
            *step = self.survey().updated(step);
        }
        let delay = Duration::from_millis(rng.random_range(0..=MAX_DELAY_MILLIS));
        postpone(&mut schedule, delay);
        // A reduced case in virtual time targets the node that was the leader with its seed. Another seed may
        // elect another node, so target the current leader in every second variation.
        let names_leader = self.plan.capabilities.repeats_exactly() && self.plan.layout.can_show_failover();
        if names_leader && number % 2 == 1 {
            for step in &mut schedule.steps {
                if let Some(aim) = aimed_at_leader(step, &self.plan.layout) {
                    step.aim = aim;
                }
            }
        }
        case.schedule = Some(schedule.to_toml_by_role(self.plan.layout.roles()));
        case.chosen.common.schedule = None;
        if case.flags().common.is_limited() {
            case.chosen.common.time_limit = Some((self.time_limit + delay).as_secs_f64());
        }
        case
    }

    fn survey(&self) -> MutexGuard<'_, Survey> {
        self.survey.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn awaits_rare_request(&self) -> bool {
        self.survey().awaits_rare_request(&self.finding.requests)
    }

    /// Returns a copy of `case` without its faults. Each `round` gets a different seed.
    fn without_faults(&self, case: &Case, round: u64) -> Candidate {
        let seed = case.flags().seed.unwrap_or_default().wrapping_add(round);
        let mut base = Case { ops: None, checksum: None, file: None, ..case.with_seed(seed) };
        base.clear_faults();
        let roles = self.plan.layout.roles().clone();
        Candidate { base, steps: Vec::new(), roles, time_limit: self.time_limit }
    }

    /// Returns a message if a request fault of the case was never injected, because its request didn't occur.
    fn missed_request(&self, case: &Case, outcome: &RunOutcome) -> Result<Option<String>, CliError> {
        let (Some(text), Some(run)) = (&case.schedule, record_of(outcome)?) else { return Ok(None) };
        let roles = self.plan.layout.roles();
        let mut steps = parse_schedule(text, None, roles)?.steps;
        // The case may target a replacement for a request that seemed to be gone, but was only rare.
        steps.extend(self.survey().required_steps());
        let missed = steps.into_iter().find(|step| {
            step.request_fault().is_some() && !run.faults.iter().any(|fault| injects(step, fault, roles))
        });
        let moment = missed.and_then(|step| step.moment);
        Ok(moment.map(|moment| format!("the step at `{}` never fired", history::printable(&moment.pattern))))
    }

    fn missing_retries(&self) -> Option<String> {
        let op = self.finding.retried_ops.iter().find(|op| !self.plan.layout.is_idempotent(op))?;
        Some(format!(
            "clients retried `{}` in the failed run, but it is no longer marked `idempotent`",
            history::printable(op)
        ))
    }

    /// Runs a case for the variation with this number. Returns `None` if the run was stopped.
    fn launch(
        &self,
        case: &Case,
        number: u64,
        out: &Path,
        must_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        let job = Job::new(case.clone(), out.to_owned(), KeepArg::Never);
        match self.launcher.run(Job { repeats_failures: false, ..job }, must_stop)? {
            Ended::Outcome(mut outcome) => {
                // Don't treat the run as inconclusive just because a scheduled request fault never fired.
                // `missed_request` and `Survey` check the faults that matter.
                allow_missed_steps(&mut outcome);
                // Use `--replay` in the repeat command, because flags can't express a variation's schedule.
                if let Some(directory) = &outcome.directory {
                    outcome.repeat = case.run_command(&case.replay_words(directory));
                }
                Ok(Some(*outcome))
            }
            // Abort, because the failed run may have left a fault active on the external cluster.
            Ended::Failure(failure) if self.plan.layout.has_running_nodes() => Err(failure.to_cli_error()),
            // Abort on a usage error in the first run, such as a missing program. A system that fails to
            // start is handled below, because the user's change may have caused that.
            Ended::Failure(failure) if number == 0 && failure.is_users && !failure.is_of_system => {
                Err(failure.to_cli_error())
            }
            Ended::Failure(failure) => {
                let is_explained = failure.is_users || failure.is_rejected_setting;
                let kind = if is_explained { Kind::Inconclusive } else { Kind::Undecided };
                let mut outcome = RunOutcome::default();
                outcome.set_findings([Finding::new(kind, "no result", failure.why)]);
                Ok(Some(outcome))
            }
            Ended::Interrupted | Ended::NotStarted => Ok(None),
        }
    }
}

/// Removes the `STEP_NEVER_FIRED` finding from an outcome. A generated schedule can target requests that
/// occur in only a few runs.
pub(super) fn allow_missed_steps(outcome: &mut RunOutcome) {
    let mut findings = outcome.take_findings();
    findings.retain(|doubt| doubt.signature != STEP_NEVER_FIRED);
    outcome.set_findings(findings);
}

/// Returns the record of a run in which the system worked, whether or not its faults were injected.
fn passing_record(outcome: &RunOutcome) -> Result<Option<RealRun>, CliError> {
    if outcome.findings().all(|doubt| doubt.signature == FAULT_NOT_TESTED) {
        record_of(outcome)
    } else {
        Ok(None)
    }
}

/// True if a run that didn't pass gives no reason to suspect a bug either.
fn tested_nothing(outcome: &RunOutcome) -> bool {
    outcome.findings().all(|doubt| doubt.severity() == Severity::Inconclusive && !doubt.is_timeout)
}

/// Makes a passing run inconclusive unless it had the finding's [conditions]: the same kinds of fault on the
/// same roles.
fn check_conditions(finding: &SavedFinding, outcome: &mut RunOutcome) -> Result<(), CliError> {
    let Some(run) = record_of(outcome)? else { return Ok(()) };
    count_harmless_faults(outcome, &run);
    if outcome.finding.is_some() {
        return Ok(());
    }
    let why = if conditions::bypasses_faulty_disk(finding, &run) {
        let mut roles = match conditions::role_without_disk_use(finding, &run) {
            Some(role) => vec![role],
            None => finding.damaged_roles.iter().cloned().collect(),
        };
        for role in &mut roles {
            *role = format!("`{}`", history::printable(role));
        }
        let by = if roles.is_empty() { String::new() } else { format!(" by {}", roles.join(" or ")) };
        Some(format!(
            "nothing in {{data}} was synced{by} before the power failure, which can't affect data elsewhere"
        ))
    } else {
        conditions::missing_fault(finding, &run)
    };
    outcome.set_findings(why.map(|why| Finding::new(Kind::Inconclusive, FAULT_NOT_TESTED, why)));
    Ok(())
}

/// Counts a fault without an effect as tested if a fix explains it. For example, a power failure loses
/// nothing once all writes are synced.
fn count_harmless_faults(outcome: &mut RunOutcome, run: &RealRun) {
    for fault in run.faults.iter().filter(|fault| conditions::needs_no_effect(fault, run)) {
        if outcome.coverage.effective(fault.name()) == 0 {
            outcome.coverage.add_faults(fault.name(), 1);
        }
    }
    if outcome.coverage == run.coverage {
        return;
    }
    // Drop the run's "not tested" finding. The recheck separately verifies that the other required faults had
    // an effect.
    let mut findings = outcome.take_findings();
    findings.retain(|doubt| doubt.signature != FAULT_NOT_TESTED);
    outcome.set_findings(findings);
}

impl Variations for RunVariations {
    fn run(
        &self,
        number: u64,
        out: &Path,
        must_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        let Some(_ticket) = self.admission.admit(number, must_stop) else { return Ok(None) };
        let case = self.variation(number);
        let Some(mut outcome) = self.launch(&case, number, out, must_stop)? else { return Ok(None) };
        if self.extends_survey
            && let Some(run) = passing_record(&outcome)?
        {
            self.survey().record_exits(&outcome.coverage.setbacks.restarts);
            self.survey().record_variation(&run.details.requests);
            for round in 1..u64::MAX {
                // Try the untested requests first, because concurrent runs need a replacement for a request
                // that is gone. Then give a rare request more chances to occur.
                let next_run = self.survey().next_run();
                let (other_case, pairs) = match next_run {
                    Some((steps, pairs)) => {
                        let candidate = self.without_faults(&case, round).repeating(steps, self.time_limit);
                        (candidate.to_case(), Some(pairs))
                    }
                    None if self.awaits_rare_request() => {
                        (self.variation((number + 1) * EXTRA_NUMBERS + round), None)
                    }
                    None => break,
                };
                let Some(other) = self.launch(&other_case, number, out, must_stop)? else { return Ok(None) };
                self.survey().record_exits(&other.coverage.setbacks.restarts);
                match (passing_record(&other)?, pairs) {
                    (Some(run), Some(pairs)) => self.survey().record(pairs, &run.details.requests),
                    (Some(run), None) => self.survey().record_variation(&run.details.requests),
                    // Count a miss if the faults left the system no time to work, so that sweeps take over.
                    (None, Some(pairs)) if tested_nothing(&other) => {
                        self.survey().record(pairs, &RequestTable::default());
                    }
                    (None, _) => return Ok(Some(other)),
                }
            }
        }
        check_conditions(&self.finding, &mut outcome)?;
        if outcome.finding.is_none() {
            let why = self.missed_request(&case, &outcome)?.or_else(|| self.missing_retries());
            outcome.set_findings(why.map(|why| Finding::new(Kind::Inconclusive, FAULT_NOT_TESTED, why)));
        }
        Ok(Some(outcome))
    }

    fn gaps(&self) -> Option<String> {
        self.survey().describe_gaps()
    }

    fn close_gaps(&self, out: &Path, must_stop: &(dyn Fn() -> bool + Sync)) -> Result<GapRun, CliError> {
        let Some(gaps) = self.gaps() else { return Ok(GapRun::Unnecessary) };
        let Some(sweep) = self.survey().next_sweep() else { return Ok(GapRun::Futile) };
        Board::new().line(&format!("adding a run of {} s, because {gaps}", sweep.time_limit.as_secs()));

        let faults = sweep.faults.iter().map(|(fault, from)| (*fault, from.as_str()));
        let mut case = self.without_faults(&self.case, sweep.number).sweep(faults, sweep.time_limit);
        case.earlier_requests = sweep.earlier;
        let Some(outcome) = self.launch(&case, sweep.number, out, must_stop)? else {
            return Ok(GapRun::Stopped);
        };
        self.survey().record_sweep(&passing_record(&outcome)?.map_or_default(|run| run.details.requests));
        Ok(GapRun::Finished(Box::new(outcome)))
    }

    fn notes(&self) -> Vec<String> {
        self.survey().notes()
    }

    fn is_external(&self) -> bool {
        self.plan.layout.has_running_nodes()
    }

    fn controls(&self) -> Vec<Box<dyn Control + '_>> {
        rollback::controls(self)
    }

    fn data_roles(&self, scratch: &Path) -> Result<BTreeSet<String>, CliError> {
        rollback::data_roles(self, scratch)
    }

    fn with_long_faults(&self) -> Option<(&dyn Variations, Duration)> {
        let (variations, length) = self.long.as_ref()?;
        Some((&**variations, *length))
    }

    fn threads(&self) -> usize {
        self.threads
    }
}

#[cfg(test)]
mod recorded_tests;

#[cfg(test)]
mod tests {
    use itertools::Itertools as _;

    use super::*;

    #[test]
    fn variations_differ_in_seed_and_timing_and_use_the_workload() {
        let schedule = "[[step]]\nat = '1s'\nuntil = '2s'\nfault = 'kill'\nnodes = ['n1']\n".to_owned();
        let mut case =
            Case { schedule: Some(schedule), ops: Some(Vec::new()), ..Case::default() }.with_seed(7);
        case.generated.common.time_limit = Some(3.0);
        case.generated.virtual_time = true;
        let finding = conditions::finding_of("", &conditions::tests::run(&[], &[]));
        let variations = RunVariations::new(case, finding, Launcher::new(None), 0).unwrap();
        assert!(variations.variation(0).ops.is_some());

        // With long faults, the deadlines grow by as much as the time limit. The case file stores this
        // extension for replays.
        let (long, _) = variations.lengthened().unwrap().unwrap();
        let catch_up = long.plan.checks.catch_up_time;
        assert_eq!(catch_up.as_secs() + 3, long.time_limit.as_secs());
        assert!(long.variation(2).to_json().contains("catch_up_s"));

        let cases = (1..6).map(|number| variations.variation(number)).collect_vec();
        assert_eq!(cases[2], variations.variation(3), "a number decides its variation");
        assert!(cases.iter().map(|case| case.flags().seed).chain([Some(7)]).all_unique());
        assert!(cases.iter().map(|case| &case.schedule).all_unique());
        for case in cases {
            let plan = resolve(&case).unwrap();
            let last_heal = plan.faults.schedule().unwrap().last().unwrap().since(nemesis::Time::default());
            assert_eq!(
                (plan.load.time_limit.as_secs_f64() - last_heal.as_secs_f64()).round().to_string(),
                "1"
            );
            assert!(case.ops.is_none());
        }
    }
}
