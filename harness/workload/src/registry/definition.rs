//! The metadata and constructor that each workload registers.

use std::fmt;

use checker::Checker;
use history::{Invocation, Operation, Unreadable};

use super::choice::Choice;
use super::flag::Flag;
use super::translations::Translations;
use crate::generator::Workload;
use crate::sql::Table;
use crate::{redis, store};

/// An interface through which a workload's ops can be sent to a system. Some clients use none of these
/// interfaces, and handle the ops directly in their history format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Via {
    /// JSON lines sent to a user's client program.
    Program,
    /// Calls to an etcd-like key-value [store].
    Store,
    /// Commands for [Redis](redis).
    Redis,
    /// A [table](Table) of a SQL database.
    Sql,
}

/// The description of a common data type, such as a set, whose histories may also come from other tools.
/// `harness check` detects these types by its own rules, because several of them share the same op names.
#[derive(Clone, Copy, Debug)]
pub struct DataType {
    /// A short description of the ops, for the help of `--model`.
    pub help: &'static str,
    /// The type's rules and initial state, for `harness list models`.
    pub description: &'static str,
}

/// A registered workload, with its op and result types erased.
#[derive(Debug)]
pub struct Entry {
    name: &'static str,
    description: &'static str,
    flags: &'static [Flag],
    has_levels: bool,
    model: &'static str,
    data_type: Option<DataType>,
    forms: Vec<Via>,
    has_op: fn(&str) -> bool,
    ops: &'static str,
}

impl Entry {
    /// The workload's name on the command line.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// A one-line description of the workload's ops and the guarantee that it checks.
    pub fn description(&self) -> &'static str {
        self.description
    }

    /// The flags that are specific to this workload.
    pub fn flags(&self) -> &'static [Flag] {
        self.flags
    }

    /// True if the workload accepts this flag.
    pub fn takes(&self, flag: Flag) -> bool {
        self.flags.iter().any(|own| own.name() == flag.name())
    }

    /// True if the workload is checked against an isolation level.
    pub fn has_levels(&self) -> bool {
        self.has_levels
    }

    /// The value of `harness check --model` for the workload's histories. It is the workload's own name,
    /// unless the workload shares a model. For example, `subscription` is checked as `events`.
    pub fn model(&self) -> &'static str {
        self.model
    }

    /// Describes the workload's model, if that model is a common data type.
    pub fn data_type(&self) -> Option<DataType> {
        self.data_type
    }

    /// True if the workload supports this interface.
    pub fn offers(&self, form: Via) -> bool {
        self.forms.contains(&form)
    }

    /// True if the workload has an op with this name. Always false for a workload that can't be recognized by
    /// its op names, such as `lease` and `application`.
    pub fn has_op(&self, f: &str) -> bool {
        (self.has_op)(f)
    }

    /// The op names as an English list, such as "add and read".
    pub fn ops(&self) -> &'static str {
        self.ops
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Entry) -> bool {
        self.name == other.name
    }
}

impl Eq for Entry {}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// A function that returns an alternative checker if the workload's flags select one.
pub type OtherChecker<W> = fn(&Choice) -> Option<Box<dyn Checker<<W as Workload>::Op, <W as Workload>::Ret>>>;

/// A registered workload, with its concrete op and result types.
pub struct Definition<W: Workload> {
    pub(super) entry: Entry,
    build: fn(&Choice) -> W,
    translations: Translations<W>,
    other_checker: OtherChecker<W>,
}

impl<W: Workload> Definition<W> {
    /// Creates a definition. `build` constructs the workload from the flags that the user chose.
    pub(crate) fn new(name: &'static str, description: &'static str, build: fn(&Choice) -> W) -> Self {
        let has_op = has_op::<W::Op>;
        let ops = names_of_ops::<W::Op>();
        let entry = Entry {
            name,
            description,
            flags: &[],
            has_levels: false,
            model: name,
            data_type: None,
            forms: Vec::new(),
            has_op,
            ops,
        };
        Definition { entry, build, translations: Translations::NONE, other_checker: |_| None }
    }

    pub(crate) fn with_other_checker(mut self, other_checker: OtherChecker<W>) -> Self {
        self.other_checker = other_checker;
        self
    }

    pub(crate) fn with_flags(mut self, flags: &'static [Flag]) -> Self {
        self.entry.flags = flags;
        self
    }

    pub(crate) fn with_levels(mut self) -> Self {
        self.entry.has_levels = true;
        self
    }

    pub(crate) fn with_data_type(mut self, data_type: DataType) -> Self {
        self.entry.data_type = Some(data_type);
        self
    }

    /// Names the [model](Entry::model) of a workload that has no model of its own.
    pub(crate) fn checked_as(mut self, model: &'static str) -> Self {
        self.entry.model = model;
        self
    }

    /// Prevents the workload from being detected by the op names in a history. Use this if its op names are
    /// arbitrary or shared with another workload.
    pub(crate) fn with_any_ops(mut self) -> Self {
        self.entry.has_op = |_| false;
        self
    }

    pub(crate) fn for_programs(mut self) -> Self {
        self.entry.forms.push(Via::Program);
        self
    }

    pub(crate) fn for_stores(mut self) -> Self
    where
        W: store::StoreOps,
    {
        self.entry.forms.push(Via::Store);
        self.translations = self.translations.with_store();
        self
    }

    pub(crate) fn for_redis(mut self) -> Self
    where
        W: redis::Commands,
    {
        self.entry.forms.push(Via::Redis);
        self.translations = self.translations.with_redis();
        self
    }

    pub(crate) fn for_sql(mut self, table: fn(&W) -> Table) -> Self {
        self.entry.forms.push(Via::Sql);
        self.translations = self.translations.with_table(table);
        self
    }

    /// Creates the workload with the chosen flags.
    pub fn build(&self, choice: &Choice) -> W {
        (self.build)(choice)
    }

    /// Returns the function that selects an alternative checker from the flags.
    pub fn other_checker(&self) -> OtherChecker<W> {
        self.other_checker
    }

    /// Returns the mappings from the workload's ops to each supported protocol.
    pub fn translations(&self) -> Translations<W> {
        self.translations
    }
}

/// Gets the op names from the error for an unknown op, which lists them.
fn names_of_ops<O: Operation>() -> &'static str {
    match O::read_invocation(&Invocation { f: String::new(), value: ().into() }) {
        Err(Unreadable::UnknownF { known, .. }) => known,
        _ => "",
    }
}

fn has_op<O: Operation>(f: &str) -> bool {
    let invocation = Invocation { f: f.to_owned(), value: ().into() };
    !matches!(O::read_invocation(&invocation), Err(Unreadable::UnknownF { .. }))
}
