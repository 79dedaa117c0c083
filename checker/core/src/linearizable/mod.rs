//! The linearizability checker for data types that have a [`Model`].
//!
//! Each key is checked separately ([`key`]), and [`keys`] combines the outcomes. If a key is invalid,
//! [`bisect`] finds its shortest invalid prefix, and [`witness`] reduces that prefix to a few contradicting
//! ops.

mod bisect;
mod by_time;
mod compiled;
mod key;
mod keys;
mod online;
mod window;
mod witness;

use history::{History, Line};
use serde_json::Value;

use self::key::KeyCheck;
use self::keys::{Checked, check_keys};
use crate::assessment::{Assessment, Property};
use crate::engine::meter::Meter;
use crate::engine::rules::{OwnSearch, Precheck, Rule};
use crate::engine::setup::{Choice, Setup};
use crate::interface::{Budget, Checker, Model, RetOf};
use crate::span::KeyOps;
use crate::verdict::Verdict;

/// Checks whether histories are linearizable.
///
/// In a test, pass it to `checker::testkit::Model::from_checker`, so that an empty history fails.
#[derive(Debug)]
pub struct Linearizable<M: Model + 'static> {
    name: &'static str,
    model: M,
    rules: &'static [Rule<M>],
    precheck: Option<&'static Precheck<M>>,
    own_search: Option<OwnSearch<M>>,
    setup: Setup,
    /// Overrides the model's initial state for every key.
    initial: Option<M::State>,
    /// Converts a state to the result of a read. Set only for the [standard
    /// models](Assessment::has_standard_model).
    read_result: Option<fn(&M::State) -> Value>,
}

impl<M: Model> Linearizable<M> {
    /// A checker for this model. `name` is the data type's name in reports.
    pub fn new(name: &'static str, model: M) -> Linearizable<M> {
        Linearizable {
            name,
            model,
            rules: &[],
            precheck: None,
            own_search: None,
            setup: Setup::default(),
            initial: None,
            read_result: None,
        }
    }

    /// Returns the engine settings.
    pub(crate) fn setup(&self) -> Setup {
        self.setup
    }

    /// Sets the initial state of every key.
    #[must_use]
    pub fn starting_from(self, initial: M::State) -> Linearizable<M> {
        Linearizable { initial: Some(initial), ..self }
    }

    /// Returns the initial state of every key.
    pub(crate) fn initial(&self) -> M::State {
        self.initial.clone().unwrap_or_else(|| self.model.init())
    }

    /// Returns the rules, which decide special cases without a search. Empty if a specific engine was chosen.
    /// Also empty if the initial state was overridden, because rules assume the model's default.
    fn rules(&self) -> &'static [Rule<M>] {
        if self.initial.is_none() && self.setup.engine == Choice::Auto { self.rules } else { &[] }
    }

    /// The precheck to run, unless a particular engine was chosen.
    fn precheck(&self) -> Option<&'static Precheck<M>> {
        if self.setup.engine == Choice::Auto { self.precheck } else { None }
    }

    /// Returns the model that histories are checked against.
    pub fn model(&self) -> &M {
        &self.model
    }

    /// Selects the search algorithm and its optimizations.
    #[must_use]
    pub fn with(self, setup: Setup) -> Linearizable<M> {
        Linearizable { setup, ..self }
    }

    /// Sets the rules (fast algorithms for special cases) to try, in order, before searching.
    #[must_use]
    pub(crate) fn ruled_by(self, rules: &'static [Rule<M>]) -> Linearizable<M> {
        Linearizable { rules, ..self }
    }

    /// Marks this as a [standard model](Assessment::has_standard_model). `result` converts a state to the
    /// value that a read of it returns.
    #[must_use]
    pub(crate) fn read_as(self, result: fn(&M::State) -> Value) -> Linearizable<M> {
        Linearizable { read_result: Some(result), ..self }
    }

    /// Sets the precheck, a fast scan for simple violations. It runs before the search, unless a rule has
    /// already decided the key.
    #[must_use]
    pub(crate) fn prechecked_by(self, precheck: &'static Precheck<M>) -> Linearizable<M> {
        Linearizable { precheck: Some(precheck), ..self }
    }

    /// Sets a specialized search to try before the general search.
    #[must_use]
    pub(crate) fn searching_by(self, search: OwnSearch<M>) -> Linearizable<M> {
        Linearizable { own_search: Some(search), ..self }
    }
}

impl<M: Model> Checker<M::Op, RetOf<M>> for Linearizable<M> {
    fn name(&self) -> &'static str {
        self.name
    }

    fn watch(
        &self,
        lines: &mut dyn Iterator<Item = Line<M::Op, RetOf<M>>>,
        budget: &Budget,
        checked: &mut dyn FnMut(u64),
    ) -> Assessment {
        Assessment::new(online::watch(self, lines, budget, checked), Vec::new())
    }

    fn check_by_time(&self, history: &History<M::Op, RetOf<M>>, budget: &Budget) -> Option<Verdict> {
        let meter = Meter::new(budget);
        let verdicts = KeyOps::group(history).into_iter().map(|ops| {
            let spans = ops.spans(u64::MAX, self.setup.mutant);
            by_time::check(&self.model, self.initial(), spans, &meter)
        });
        verdicts.reduce(Verdict::and)
    }

    fn check(&self, history: &History<M::Op, RetOf<M>>, budget: &Budget) -> Verdict {
        self.assess(history, budget).verdict
    }

    fn assess(&self, history: &History<M::Op, RetOf<M>>, budget: &Budget) -> Assessment {
        let keys = KeyOps::group(history);
        let lengths: Vec<usize> = keys.iter().map(KeyOps::len).collect();
        let linear = |number: usize, turn, meter: &Meter| {
            KeyCheck { checker: self, ops: &keys[number], turn, meter }.run_linear()
        };
        let search = |number: usize, turn, meter: &Meter| {
            KeyCheck { checker: self, ops: &keys[number], turn, meter }.run_search()
        };
        let checked = check_keys(&lengths, budget, &linear, &search);
        let precheck = self.precheck().map(|precheck| (precheck.name, precheck.property));
        let mut assessment = assessment(checked, keys.len(), precheck);
        if let Some(read_result) = self.read_result {
            assessment.has_standard_model = true;
            assessment.initial = read_result(&self.initial());
        }
        assessment
    }
}

/// Builds the assessment. If the verdict is *unknown*, the assessment lists the weaker properties that were
/// still verified. `precheck` has the name and the description of the property that the precheck verifies.
fn assessment(checked: Checked, keys: usize, precheck: Option<(&'static str, &str)>) -> Assessment {
    let Checked { verdict, valid_keys, passed_precheck } = checked;
    let mut verified = Vec::new();
    if let Verdict::Unknown { .. } = verdict {
        if passed_precheck && let Some((name, description)) = precheck {
            verified.push(Property { name, description: description.to_owned() });
        }
        if valid_keys > 0 {
            let description = format!("the history is linearizable for {valid_keys} of its {keys} keys");
            verified.push(Property { name: "some-keys", description });
        }
    }
    let remarks = verified.iter().map(|property| format!("verified: {}", property.description)).collect();
    Assessment { verified, ..Assessment::new(verdict, remarks) }
}
