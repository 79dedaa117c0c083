//! `harness check`: checks recorded histories.

mod found;
mod guesses;
mod initial_hint;
mod nil_reads;
mod online;
mod output;
mod packed;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod ties;

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use checker::bank::{Balances, Bank};
use checker::{
    Budget, Checker, Linearizable, Model as DataType, RetOf, bank, cached, counter, kv, log, mutex, register,
    set,
};
use found::{DEFAULT_TIME_LIMIT, Findings, Loaded, check_online, check_whole, load, load_untimed};
use history::{Completion, Operation, Plain, Seen, printable, show_value, value_number};
use output::Checked;
use report::exit::{CliError, Exit};
use report::flags::{MAX_TIME_LIMIT, seconds, writable_file};
use report::formats::TestCase;
use report::memory::Mark;
use report::words::quote;
use report::{render, threads};
use serde_json::{Value, json};
use transactions::{Check, Isolation};
use workload::registry::{self, Choice, Definition, Entry, Flag, Visitor};
use workload::{Workload, application};

use crate::args::CheckArgs;
use crate::source::{Model, OriginalRun, Source};

/// Runs `harness check`: checks every history, prints the results, and returns the most severe exit code.
pub(crate) fn check(args: &CheckArgs) -> Result<Exit, CliError> {
    threads::use_threads(args.threads)?;
    let time = match args.time_limit {
        // Allow a limit of 0, because the checker still finds the violations that need no search.
        0.0 => Duration::ZERO,
        limit => seconds("--time-limit", limit, MAX_TIME_LIMIT)?,
    };
    args.output.reports.check()?;
    args.html.as_deref().map(|page| writable_file("--html", page)).transpose()?;
    let budget = Budget { time, memory: args.max_memory.saturating_mul(1 << 20), ..Budget::default() };
    // Group the files into histories: one for all files with `--together`, and otherwise one per file.
    let histories: Vec<&[PathBuf]> =
        args.files.chunks(if args.together { args.files.len() } else { 1 }).collect();
    if args.html.is_some() && histories.len() > 1 {
        let files = histories.len();
        return Err(CliError::usage(format_args!("--html draws one history, and {files} were given")));
    }
    let mut worst = Exit::Valid;
    let mut objects = Vec::new();
    let mut cases = Vec::new();
    for files in histories {
        let name = itertools::join(files.iter().map(|path| path.display()), " ");
        let began = Instant::now();
        let (mut case, exit) = match check_files(files, args, &budget) {
            Ok(checked) => {
                // The object includes the whole linearization, so build it only if it will be printed.
                if args.output.json {
                    objects.push(output::object(&name, &checked));
                }
                args.output
                    .print_summary(&output::details(&checked), &output::terminal_summary(&name, &checked))?;
                let reason = checked.reason().filter(|_| checked.verdict() != report::RunVerdict::Valid);
                let case = TestCase {
                    page: args.html.clone(),
                    ..TestCase::new(&name, checked.verdict(), &reason.unwrap_or_default())
                };
                (case, checked.verdict().into())
            }
            Err(error) => {
                objects.push(json!({ "file": name, "error": error.why() }));
                (TestCase::of_error(&name, &error), error.print())
            }
        };
        case.took = began.elapsed();
        cases.push(case);
        worst = worst.worse(exit);
    }
    if args.output.json {
        let error = objects.iter().find_map(|file| file.get("error")).cloned();
        // The overall verdict is unknown if any file could not be checked.
        let verdict = if error.is_some() {
            Some(report::RunVerdict::Unknown)
        } else {
            cases.iter().map(|case| case.verdict).max()
        };
        let mut result = json!({ "verdict": verdict, "files": null, "error": error });
        // `json!` would copy the objects.
        result["files"] = objects.into();
        render::json(&result)?;
    }
    args.output.report("harness check", cases, Ok(worst))
}

/// Checks one history, which may be merged from several files. Selects the model first, because it determines
/// how the ops are parsed.
fn check_files(files: &[PathBuf], args: &CheckArgs, budget: &Budget) -> Result<Checked, CliError> {
    let unit = args.time_unit.map(Into::into);
    let mut source = if args.together {
        Source::together(files, args.format, args.semantics, unit)?
    } else {
        Source::open(&files[0], args.format, args.semantics)?.in_unit(unit)
    };
    let initial = Initial(args.initial.as_deref());
    let context = Context { args, budget };
    if let Some(command) = &args.model_program {
        return context.check_with_program(command, source);
    }
    if args.expect.iter().any(|expected| expected.level().is_some()) {
        return Err(CliError::usage("--expect: to check an isolation level, use --isolation"));
    }
    // Look ahead for final reads, which affect model detection. Skip this for a pipe with `--online`, whose
    // last lines may not exist yet.
    let is_complete = !args.online || source.path.is_file();
    if args.model().is_none() && is_complete && args.initial.is_none() {
        source.look_for_final_reads()?;
    }
    let model = source.model(args.model())?;
    if args.isolation.is_some() && model != Model::Transactions {
        return Err(CliError::usage("--isolation: only transactions have an isolation level"));
    }
    // Look up a CAS register as `register`, because detection reports a CAS register even if the history has
    // no compare-and-set.
    let name = if model.name() == "cas-register" { "register" } else { model.name() };
    let has_flags = |workload: &&'static Entry| {
        !args.flags().is_empty() || !source.as_recorded(workload).flags().is_empty()
    };
    if let Some(workload) = registry::find(name).filter(has_flags) {
        return context.check_as(workload, source);
    }
    if let Some(flag) = args.flags().first() {
        let hint = context.hint_about_model(|_| false);
        return Err(CliError::usage(format_args!("{flag} does not apply to the model {name}{hint}")));
    }
    match model {
        Model::Workload(workload) => context.check_without_flags(workload, source),
        Model::Kv => context.check(&*initial.none(Box::new(kv::kv()))?, source, |_| true),
        Model::Mutex => context.check(&*initial.none(mutex::mutex().into())?, source, |_| true),
        Model::Log => context.check(&*initial.none(log::log().into())?, source, |_| true),
        Model::Transactions => {
            let of_run = source.run.as_ref().and_then(|run| run.isolation);
            let level = args.isolation.unwrap_or_else(|| of_run.unwrap_or(Isolation::Serializable).into());
            let check = Check::new(level).starting_from(initial.of_transactions()?);
            let is_untimed = source.is_untimed();
            let mut checked = context.check_transactions(&check, source)?;
            if is_untimed && checked.found.effective_verdict() == report::RunVerdict::Valid {
                checked.found.unproven = guesses::missing_real_time(level);
            }
            Ok(Checked { level: Some(level), ..checked })
        }
    }
}

/// Checks a history with the checker of a workload.
struct AsWorkload<'a> {
    choice: Choice,
    context: &'a Context<'a>,
    source: Source,
}

impl Visitor for AsWorkload<'_> {
    type Out = Result<Checked, CliError>;

    fn visit<W: Workload>(self, definition: Definition<W>) -> Result<Checked, CliError> {
        let mut workload = definition.build(&self.choice);
        if let Some(level) = self.source.run.as_ref().and_then(|run| run.isolation) {
            workload = workload.with_isolation(level, 0);
        }
        let checker = definition.other_checker()(&self.choice).or_else(|| workload.checkers().pop());
        let checker = checker.expect("a workload has a checker");
        let checker = Initial(self.context.args.initial.as_deref()).none(checker)?;
        self.context.check(&*checker, self.source, |_| true)
    }
}

/// A boxed checker for histories of the data type `M`, such as a register or a set.
type Boxed<M> = Box<dyn Checker<<M as DataType>::Op, RetOf<M>>>;

/// The value of `--initial`: what a read returns before the first op.
struct Initial<'a>(Option<&'a str>);

impl Initial<'_> {
    fn of<M: DataType>(
        &self,
        checker: Linearizable<M>,
        read: &M::Op,
        state: impl Fn(RetOf<M>) -> Option<M::State>,
    ) -> Result<Boxed<M>, CliError>
    where
        Boxed<M>: From<Linearizable<M>>,
    {
        let Some(text) = self.0 else { return Ok(checker.into()) };
        let value = serde_json::from_str(text).unwrap_or_else(|_| Value::from(text));
        let response = read.read_completion(&Completion { value, result: None });
        let response = response
            .map_err(|error| CliError::usage(format_args!("--initial {}: {error}", printable(text))))?;
        Ok(match state(response) {
            Some(state) => checker.starting_from(state).into(),
            None => checker.into(),
        })
    }

    /// Returns the value of each key before the first transaction.
    fn of_transactions(&self) -> Result<Seen, CliError> {
        let Some(text) = self.0 else { return Ok(Seen::Nothing) };
        let seen = match serde_json::from_str(text).unwrap_or_else(|_| Value::from(text)) {
            Value::Null => Some(Seen::Nothing),
            Value::Array(elements) => {
                elements.iter().map(value_number).collect::<Option<_>>().map(Seen::List)
            }
            value => value_number(&value).map(Seen::Value),
        };
        let expected = "expected the value of a register, such as 0, or the elements of a list, such as [0]";
        seen.ok_or_else(|| CliError::usage(format_args!("--initial {}: {expected}", printable(text))))
    }

    fn none<O: Operation>(
        &self,
        checker: Box<dyn Checker<O, O::Ret>>,
    ) -> Result<Box<dyn Checker<O, O::Ret>>, CliError> {
        let name = checker.name();
        let make_error = || {
            CliError::usage(format_args!(
                "--initial: histories of the model {name} always start empty or free"
            ))
        };
        if self.0.is_some() { Err(make_error()) } else { Ok(checker) }
    }
}

/// The arguments and budget shared by all checks.
struct Context<'a> {
    args: &'a CheckArgs,
    budget: &'a Budget,
}

impl Context<'_> {
    fn check<O: Operation>(
        &self,
        checker: &dyn Checker<O, O::Ret>,
        source: Source,
        knows: fn(&O) -> bool,
    ) -> Result<Checked, CliError> {
        let Context { args, budget } = *self;
        self.report(checker.name(), source, |source, run| {
            if args.online && !checker.needs_whole_history() {
                return check_online(checker, args, source, run, budget, knows);
            }
            let found = check_whole(checker, args, load(checker.name(), args, source, knows)?, run, budget)?;
            Ok(found.with_unused_online_note(args))
        })
    }

    /// Checks the history against the model of `workload`. Some data types don't use the workload's checker,
    /// because a history from another tool may begin in any state.
    fn check_without_flags(&self, workload: &'static Entry, source: Source) -> Result<Checked, CliError> {
        let initial = Initial(self.args.initial.as_deref());
        let held = |ret| if let register::Ret::Value(value) = ret { Some(value) } else { None };
        match workload.name() {
            "register" => {
                let checker = initial.of(register::register(), &register::Op::Read, held)?;
                self.check(&*checker, source, |op| !matches!(op, register::Op::Cas { .. }))
            }
            "cas-register" => {
                let checker = initial.of(register::cas_register(), &register::Op::Read, held)?;
                self.check(&*checker, source, |_| true)
            }
            "set" => {
                let all = |ret| if let set::Ret::Elements(all) = ret { Some(all) } else { None };
                self.check(&*initial.of(set::set(), &set::Op::Read, all)?, source, |_| true)
            }
            "counter" => {
                let sum = |ret| if let counter::Ret::Value(sum) = ret { Some(sum) } else { None };
                self.check(&*initial.of(counter::counter(), &counter::Op::Read, sum)?, source, |_| true)
            }
            "bank" => {
                let ours = source.run.as_ref().is_some_and(OriginalRun::ran_bank);
                let model = if ours { workload::Banks::default().bank } else { Bank::UNKNOWN };
                let known =
                    |ret| if let bank::Ret::Balances(all) = ret { Some(Balances::Known(all)) } else { None };
                self.check(&*initial.of(bank::bank(model), &bank::Op::Read, known)?, source, |_| true)
            }
            "cached-reads" => {
                let checker = initial.none(Box::new(cached::CachedReads::default()))?;
                self.check(&*checker, source, |op| !matches!(op, register::Op::Cas { .. }))
            }
            _ => self.check_as(workload, source),
        }
    }

    /// Checks the history with `workload`'s checker, using both the workload flags that the run recorded and
    /// those on the command line.
    fn check_as(&self, workload: &'static Entry, source: Source) -> Result<Checked, CliError> {
        let flags = [source.as_recorded(workload).flags(), &self.args.flags()].concat();
        let choice = Choice::new(workload).with_flags(flags);
        let hint = self.hint_about_model(|flag| workload.takes(flag));
        choice.check().map_err(|why| CliError::usage(format_args!("{why}{hint}")))?;
        workload.visit(AsWorkload { choice, context: self, source })
    }

    /// Returns a hint that suggests `--model`, if a given flag belongs to a different model than the inferred
    /// one. `takes` says whether the inferred model supports a flag.
    fn hint_about_model(&self, takes: impl Fn(Flag) -> bool) -> String {
        let flag = self.args.flags().into_iter().find(|flag| !takes(*flag));
        let flag = flag.filter(|_| self.args.model().is_none());
        let owner = flag.and_then(|flag| registry::entries().iter().find(|entry| entry.takes(flag)));
        owner.map_or_default(|owner| format!("; if the inferred model is wrong, add --model {owner}"))
    }

    /// Checks the history against a user-supplied model. `command` is the shell command from
    /// `--model-program`.
    fn check_with_program(&self, command: &str, source: Source) -> Result<Checked, CliError> {
        if let Some(flag) = self.args.flags().first() {
            return Err(CliError::usage(format_args!("{flag} does not apply to --model-program")));
        }
        source.require_real_time("checked with --model-program")?;
        let errors = tempfile::NamedTempFile::new().map_err(CliError::internal)?;
        let model = runner::model_of(command, errors.path(), self.budget.time);
        let model = model.map_err(|error| CliError::usage(format_args!("--model-program: {error}")))?;
        self.report(model.name(), source.keeping_nil_reads(), |source, run| {
            // Load the whole file even with `--online`, because `calls_of` needs it to infer which field
            // holds each op's result.
            let Loaded { path, history, lines, mut remarks } =
                load::<Plain>(model.name(), self.args, source, |_| true)?;
            // Only the user's model knows what `nil` means.
            remarks.ambiguous_reads.clear();
            let loaded = Loaded { path, history: application::calls_of(history), lines, remarks };
            Ok(check_whole(&model, self.args, loaded, run, self.budget)?.with_unused_online_note(self.args))
        })
    }

    /// Like `check`, but for transactions. Also accepts files without real-time order, and first tries to
    /// prove the history valid in its compact, packed form.
    fn check_transactions(&self, check: &Check, source: Source) -> Result<Checked, CliError> {
        let Context { args, budget } = *self;
        self.report(check.name(), source, |source, run| {
            if args.initial.is_some() && source.begins_with_zero() {
                return Err(CliError::usage("--initial: in this format, registers always begin with 0"));
            }
            let loaded = if source.is_untimed() {
                load_untimed(args, source)?
            } else if args.online {
                return check_online(check, args, source, run, budget, |_| true);
            } else {
                match packed::prove_or_load(check, args, source, budget)? {
                    ControlFlow::Break(found) => return Ok(found),
                    ControlFlow::Continue(loaded) => loaded,
                }
            };
            if let Some(why) = check.uncheckable_reason(&loaded.history) {
                let hint =
                    if args.initial.is_some() { "; --initial counts as a use of every key" } else { "" };
                return Err(crate::source::file_error(&loaded.path, format_args!("{why}{hint}")));
            }
            // Don't suggest `--initial` for a run of the harness, which always starts with an empty database.
            let may_have_initial = args.initial.is_none() && run.is_none();
            let likely = if may_have_initial { Check::likely_initial(&loaded.history) } else { None };
            let mut found = check_whole(check, args, loaded, run, budget)?;
            if let Some(value) = likely.map(show_value) {
                let word = quote(&value);
                found.notes.push(format!(
                    "if every key had the value {value} before the first op, add --initial {word}"
                ));
            }
            Ok(found)
        })
    }

    /// Returns a note if the check clearly exceeded a limit that the user set.
    fn exceeded_limits(&self, took: Duration, bytes: Option<u64>) -> Option<String> {
        let Budget { time, memory, .. } = *self.budget;
        let bytes = bytes.unwrap_or_default();
        let is_slow = time != DEFAULT_TIME_LIMIT && !self.args.online && took > time + Duration::from_secs(1);
        let is_large = memory != Budget::default().memory && bytes > memory as u64 + (32 << 20);
        (is_slow || is_large).then(|| {
            format!(
                "--time-limit and --max-memory bound only a search; with reading the file, this took {:.1} s and {} MiB",
                took.as_secs_f64(),
                bytes >> 20
            )
        })
    }

    /// Runs `check` and adds the file's metadata to its findings.
    fn report(
        &self,
        model: &'static str,
        mut source: Source,
        check: impl FnOnce(Source, Option<&OriginalRun>) -> Result<Findings, CliError>,
    ) -> Result<Checked, CliError> {
        let format = source.format;
        let format_name = source.format_name();
        let reading = source.reading;
        let run = source.run.take();
        let began = Instant::now();
        let memory = Mark::set();
        let mut found = check(source, run.as_ref())?;
        found.notes.extend(self.exceeded_limits(began.elapsed(), memory.and_then(|mark| mark.growth())));
        let page = self.args.html.clone();
        Ok(Checked { found, format, format_name, reading, model, level: None, page, run })
    }
}
