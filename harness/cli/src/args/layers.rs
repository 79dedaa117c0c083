//! Merges layers of [`RunFlags`], such as the user's flags over a saved run's, and converts them to
//! command-line arguments. This code works on their JSON form, so it needs no change for a new flag.

use report::flag_words;
use serde::Deserialize as _;
use serde_json::{Map, Value};

use super::RunFlags;

/// Conflicting flags. If the overriding layer sets an entry's first flag, the listed flags are removed from
/// the lower layer. For example, `--nemesis` discards a saved `--schedule`.
const CANCELS: [(&str, &[&str]); 5] = [
    ("nemesis", &["schedule"]),
    ("schedule", &["nemesis", "chain", "long-fault", "steer-elections"]),
    ("chain", &["interval"]),
    ("interval", &["chain", "long-fault", "steer-elections", "failover-timeout"]),
    ("failover-timeout", &["interval"]),
];

impl RunFlags {
    /// Returns a JSON object that maps the name of each flag that is set to its value.
    pub(crate) fn to_object(&self) -> Value {
        Value::Object(self.to_map())
    }

    fn to_map(&self) -> Map<String, Value> {
        flag_words::given_flags(self)
    }

    /// Merges two layers of flags. `self` takes precedence, and `lower` supplies the flags that `self`
    /// doesn't set.
    ///
    /// A repeatable flag is replaced by name: `--set a=1` over `--set a=2 --set b=3` gives
    /// `--set b=3 --set a=1`.
    pub(crate) fn over(&self, lower: &RunFlags) -> RunFlags {
        let upper = self.to_map();
        let mut merged = lower.to_map();
        for (_, cancelled) in CANCELS.iter().filter(|(flag, _)| upper.contains_key(*flag)) {
            merged.retain(|flag, _| !cancelled.contains(&flag.as_str()));
        }
        for (flag, value) in upper {
            match (merged.get_mut(&flag), value) {
                (Some(Value::Array(items)), Value::Array(new_items)) => {
                    items.retain(|item| new_items.iter().all(|new| name_of(new) != name_of(item)));
                    items.extend(new_items);
                }
                (_, value) => drop(merged.insert(flag, value)),
            }
        }
        RunFlags::deserialize(Value::Object(merged)).expect("each value comes from valid flags")
    }

    /// Returns a copy without the flags that `other` sets. All `--set` values are kept.
    pub(crate) fn without(&self, other: &RunFlags) -> RunFlags {
        let given = other.to_map();
        let mut flags = self.to_map();
        flags.retain(|flag, _| flag == "set" || !given.contains_key(flag));
        RunFlags::deserialize(Value::Object(flags)).expect("each value comes from valid flags")
    }

    /// True if the flag with this name is given.
    pub(crate) fn has(&self, flag: &str) -> bool {
        self.to_map().contains_key(flag)
    }

    /// Returns these flags as arguments of a command.
    pub(crate) fn words(&self) -> Vec<String> {
        flag_words::words(&self.to_object())
    }
}

/// Returns the part of a value before its `=`, such as the role in `etcd=3`.
fn name_of(item: &Value) -> Option<&str> {
    Some(item.as_str()?.split_once('=')?.0)
}
