//! Distinguishes results that only acknowledge an op from results that could change a verdict.
//!
//! Recorders often copy the reply of a server into `result`, such as `"OK"` or `{"revision":7}`. A model can
//! ignore these. It must not ignore `false` or `{"error":"conflict"}`, since the op would count as done.

use serde_json::Value;

/// Substrings of field names that indicate a failure, unless the field's value is empty.
const FAILURES: &[&str] =
    &["abort", "conflict", "denied", "err", "exception", "fail", "refus", "reject", "timeout"];

/// Suffixes of field names that report an op's outcome.
const OUTCOMES: &[&str] =
    &["code", "message", "msg", "outcome", "reason", "result", "state", "status", "type"];

/// Names of fields that hold data returned by an op.
const ANSWERS: &[&str] = &["data", "old", "prev", "previous", "read", "rows", "val", "value", "values"];

/// True if `result` only says that the op succeeded.
pub fn only_confirms(result: &Value) -> bool {
    match result {
        Value::Null | Value::Bool(true) => true,
        Value::String(word) => word.eq_ignore_ascii_case("ok"),
        Value::Object(fields) => {
            fields.iter().all(|(name, value)| is_descriptive(&name.to_lowercase(), value))
        }
        _ => false,
    }
}

/// Whether a field of a result says that the op has failed.
pub(crate) fn denies(name: &str, value: &Value) -> bool {
    let name = name.to_lowercase();
    let is_http_error = value.as_u64().is_some_and(|status| (400..600).contains(&status));
    let is_message = value.is_object() || value.as_str().is_some_and(|text| !text.is_empty());
    *value == false
        || (is_http_error && OUTCOMES.iter().any(|ending| name.ends_with(ending)))
        || (is_message && FAILURES.iter().any(|part| name.starts_with(part)) && name != "timeout")
}

/// True if a result field is only metadata: it neither reports a failure nor returns data.
fn is_descriptive(name: &str, value: &Value) -> bool {
    if FAILURES.iter().any(|part| name.contains(part)) {
        return value.is_null() || *value == false || *value == 0 || *value == "";
    }
    if OUTCOMES.iter().any(|ending| name.ends_with(ending)) {
        let is_http_success = value.as_u64().is_some_and(|status| (200..300).contains(&status));
        return is_http_success || only_confirms(value);
    }
    if ANSWERS.contains(&name) {
        return false;
    }
    match value {
        // Fields like `"applied": false` or `"modified": 0` may mean that the op had no effect, and an array
        // may hold returned data.
        Value::Bool(false) | Value::Array(_) => false,
        Value::Number(number) => number.as_f64().is_some_and(|number| number > 0.0),
        Value::String(word) => !["false", "no"].iter().any(|denial| word.eq_ignore_ascii_case(denial)),
        Value::Object(_) => only_confirms(value),
        Value::Null | Value::Bool(true) => true,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn descriptive_replies_confirm() {
        for result in [
            json!("OK"),
            json!({ "revision": 7 }),
            json!({ "header": { "member": "n1", "term": 2 }, "error": null }),
            json!({ "acknowledged": true, "modified": 1, "writeErrors": 0 }),
            json!({ "Status": 204, "etag": "5f0c" }),
        ] {
            assert!(only_confirms(&result), "{result}");
        }
    }

    #[test]
    fn lease_metadata_is_distinguished_from_errors() {
        for (name, value) in [("status", json!("held")), ("timeout", json!("30s")), ("error", json!(null))] {
            assert!(!denies(name, &value), "{name}");
        }
        for (name, value) in [("status", json!(409)), ("errorMessage", json!("busy")), ("held", json!(false))]
        {
            assert!(denies(name, &value), "{name}");
        }
    }

    #[test]
    fn failures_and_data_do_not_confirm() {
        for result in [
            json!(false),
            json!(5),
            json!({ "applied": false }),
            json!({ "reply": { "modified": 0 } }),
            json!({ "revision": 7, "errorMessage": "not the leader" }),
            json!({ "Status": 409 }),
            json!({ "status": "rolled back" }),
            json!({ "statusCode": 503 }),
            json!({ "reason": "stale term" }),
            json!({ "applied": "false" }),
            json!({ "offset": -1 }),
            json!({ "value": 3 }),
            json!({ "x": [1, 2] }),
        ] {
            assert!(!only_confirms(&result), "{result}");
        }
    }
}
