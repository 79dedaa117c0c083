//! Reads the result files that `--table` saved in earlier releases, which had different names and keys.

use serde_json::Value;

use super::Method;
use super::results::Results;

/// The renamed keys of a search, as (stored key, key in [`Results`]).
const SEARCH_KEYS: [(&str, &str); 3] = [("lives", "runs"), ("small", "shrunk"), ("bad", "found")];

/// Returns the name of the method's result file.
pub(super) fn file_name(method: Method) -> &'static str {
    match method {
        Method::ModelChecker => "model.json",
        Method::Simulator => "sim.json",
        Method::BlackBox => "outside.json",
        Method::Processes => "real.json",
    }
}

/// Parses a result file.
pub(super) fn parse(text: &str) -> serde_json::Result<Results> {
    let mut file: Value = serde_json::from_str(text)?;
    rename(&mut file, &[("not_in_this_world", "undetectable")]);
    if let Some(Value::Array(rows)) = file.get_mut("bugs") {
        for row in rows {
            rename(row, &SEARCH_KEYS);
        }
    }
    if let Some(control) = file.get_mut("control") {
        rename(control, &SEARCH_KEYS);
    }
    serde_json::from_value(file)
}

/// Renames keys. `serde(alias)` can't do this, because some files have a key under both names.
fn rename(object: &mut Value, keys: &[(&str, &str)]) {
    let Some(object) = object.as_object_mut() else { return };
    for (from, to) in keys {
        if let Some(value) = object.remove(*from) {
            object.insert((*to).to_owned(), value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renamed_keys_are_read() {
        let text = r#"{
            "world": "sim",
            "bugs": [{
                "number": "R1", "bug": "vote-twice", "found": { "as": "invariant", "sentence": "", "seed": 1 },
                "lives": 2, "seconds": 0.5, "small": { "ops": 1, "faults": 0, "repeats": true }
            }],
            "not_in_this_world": [{ "number": null, "bug": "skip-quorum-check", "why": "" }],
            "control": { "lives": 7, "runs": 7, "seconds": 3, "bad": null }
        }"#;

        let results = parse(text).unwrap();

        let search = &results.bugs[0].search;
        assert_eq!(search.to_string(), "found (invariant) after 2 runs");
        assert_eq!(search.shrunk.as_ref().unwrap().to_string(), "1 op, 0 faults");
        assert_eq!(results.undetectable[0].bug, "skip-quorum-check");
        assert_eq!(results.control.runs, Some(7));
    }
}
