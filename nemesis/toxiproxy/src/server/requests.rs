//! Reads the bodies of requests as leniently as Toxiproxy, which is written in Go.
//!
//! Field names are case-insensitive, and `null` counts as a missing field. Unknown fields and anything after
//! the first JSON value are ignored.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Deserializer, Value};

use crate::error::ApiError;

/// The proxy fields of a request. The endpoint determines which are required.
#[derive(Clone, Default, Debug, Deserialize)]
pub(super) struct ProxyFields {
    pub(super) name: Option<String>,
    pub(super) listen: Option<String>,
    pub(super) upstream: Option<String>,
    pub(super) enabled: Option<bool>,
    /// The toxics as raw JSON. They are parsed later, because an update must ignore them even if they are
    /// invalid.
    pub(super) toxics: Option<Value>,
}

/// Parses a JSON request body leniently, like upstream Toxiproxy.
pub(super) fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    let bad = |error: serde_json::Error| ApiError::BadBody(error.to_string());
    let first = Deserializer::from_slice(body).into_iter().next();
    let value = first.ok_or_else(|| ApiError::BadBody("EOF".to_owned()))?.map_err(bad)?;
    serde_json::from_value(lenient(value)).map_err(bad)
}

/// Recursively lowercases all field names, and removes the fields that are `null`.
fn lenient(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let present = fields.into_iter().filter(|(_, value)| !value.is_null());
            Value::Object(present.map(|(name, value)| (name.to_lowercase(), lenient(value))).collect())
        }
        Value::Array(values) => values.into_iter().map(lenient).collect(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn body_is_read_leniently() {
        let fields: ProxyFields =
            read(br#"{"Name":"a","LISTEN":null,"toxics":[1],"other":[1]} and more"#).unwrap();
        assert_eq!((fields.name.as_deref(), fields.listen), (Some("a"), None));
    }

    #[test]
    fn invalid_body_is_rejected_with_the_reason() {
        let rejected = |body: &[u8]| read::<ProxyFields>(body).unwrap_err().to_string();
        assert_eq!(rejected(b""), "bad request body: EOF");
        assert!(rejected(b"{").starts_with("bad request body: "));
        assert!(rejected(br#"{"enabled":"yes"}"#).contains("expected a boolean"));
    }
}
