//! The models that a history can be checked against: the workloads of the registry, and a few data types that
//! have no workload of their own.

use std::fmt;

use itertools::Itertools as _;
use workload::registry::{self, DataType, Entry};

/// A value of `--model`, other than `auto`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Model {
    Workload(&'static Entry),
    Kv,
    Mutex,
    Log,
    Transactions,
}

impl Model {
    /// Returns all models, in the order of `--help`.
    pub(crate) fn all() -> impl Iterator<Item = Model> {
        let mut models = Vec::new();
        for workload in registry::entries().iter().filter(|workload| workload.model() == workload.name()) {
            // Place the models that have no workload among the other data types, and `lock` next to `mutex`.
            match workload.name() {
                "set" => models.extend([Model::Kv, Model::workload("lock"), Model::Mutex, Model::Log]),
                "watch" => models.push(Model::Transactions),
                _ => {}
            }
            models.push(Model::Workload(workload));
        }
        models.into_iter().unique_by(|model| model.name())
    }

    /// Returns the model with this name.
    pub(crate) fn find(name: &str) -> Option<Model> {
        Model::all().find(|model| model.name() == name)
    }

    /// Returns the model that has the name of this registered workload.
    pub(crate) fn workload(name: &str) -> Model {
        Model::Workload(registry::get(name))
    }

    /// The name on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Model::Workload(workload) => workload.name(),
            Model::Kv => "kv",
            Model::Mutex => "mutex",
            Model::Log => "log",
            Model::Transactions => "transactions",
        }
    }

    /// A description for `--help`.
    pub(crate) fn help(self) -> String {
        match self.data_type() {
            Some(data_type) => data_type.help.to_owned(),
            None => format!("Histories of `--workload {self}`"),
        }
    }

    /// A description for `harness list`.
    pub(crate) fn description(self) -> &'static str {
        match self.data_type() {
            Some(data_type) => data_type.description,
            None => registry::get(self.name()).description(),
        }
    }

    /// Describes the data type. Returns `None` for a model that is only described by its workload.
    pub(crate) fn data_type(self) -> Option<DataType> {
        match self {
            Model::Workload(workload) => workload.data_type(),
            Model::Kv => Some(DataType {
                help: "Gets, puts and appends of strings; a missing key is the empty string",
                description: "one string per key, with get, put and append; initially empty",
            }),
            Model::Mutex => Some(DataType {
                help: "Like lock, but any client may release it",
                description: "a lock that any client may release; initially free",
            }),
            Model::Log => Some(DataType {
                help: "Appends that return their offset, and reads from an offset to the end",
                description: "an append returns its offset, and a read returns all entries from a given \
                    offset; initially empty",
            }),
            Model::Transactions => Some(DataType {
                help: "Transactions, checked against the level given by --isolation",
                description: "transactions that read and append to lists, or read and write registers; \
                    initially empty",
            }),
        }
    }
}

impl fmt::Display for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_workload_names_a_model() {
        for workload in registry::entries() {
            assert!(Model::find(workload.model()).is_some(), "{workload}");
        }
    }
}
