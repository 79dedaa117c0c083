//! An op of any name, whose argument and answer are any JSON.

use history::{Answered, Asked, Operation, Unreadable};
use serde_json::Value;

/// An op of the user.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Call {
    pub(super) f: String,
    pub(super) value: Value,
    pub(super) is_write: bool,
}

impl Call {
    /// The argument with this name.
    pub fn argument(&self, name: &str) -> Option<&Value> {
        self.value.get(name)
    }
}

/// A text as it is, and any other value as JSON.
pub fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

impl Operation for Call {
    type Ret = Value;

    const TIMES_MAY_DECREASE: bool = true;

    fn ask(&self) -> Asked {
        Asked { f: self.f.clone(), value: self.value.clone() }
    }

    fn read_ask(Asked { f, value }: &Asked) -> Result<Call, Unreadable> {
        // A history does not say which ops only read.
        let is_write = !matches!(f.as_str(), "read" | "get");
        Ok(Call { f: f.clone(), value: value.clone(), is_write })
    }

    fn answer(&self, ret: &Value) -> Answered {
        if self.value.is_null() {
            return Answered { value: ret.clone(), result: None };
        }
        Answered { value: self.value.clone(), result: Some(ret.clone()).filter(|ret| !ret.is_null()) }
    }

    fn read_answer(&self, Answered { value, result }: &Answered) -> Result<Value, Unreadable> {
        Ok(match result {
            Some(result) => result.clone(),
            None if *value == self.value => Value::Null,
            None => value.clone(),
        })
    }

    fn is_write(&self) -> bool {
        self.is_write
    }

    /// Only the user knows what an answer means.
    fn is_refused(&self, _: &Value) -> bool {
        false
    }
}
