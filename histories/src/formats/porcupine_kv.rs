//! The key-value histories that come with Porcupine.
//!
//! ```text
//! {:process 9, :type :invoke, :f :append, :key "0", :value "x 9 0 y"}
//! {:process 1, :type :invoke, :f :get, :key "0", :value nil}
//! {:process 9, :type :ok, :f :append, :key "0", :value "x 9 0 y"}
//! {:process 1, :type :ok, :f :get, :key "0", :value "x 9 0 y"}
//! ```
//!
//! One EDN map per line, with `get`, `put` and `append` on strings. An absent key reads as the empty string.
//! There are no times: the order of the lines is the order of events.
//!
//! Unknown fields are skipped, as in our own format, and known fields must not repeat. Porcupine's own files
//! contain only successful ops. `:fail` and `:info` have their usual meaning, with the reason in `:error`.

use crate::formats::edn::Edn;
use crate::formats::edn::fields::Fields;
use crate::formats::line::{LineFields, NotALine, client};
use crate::json::Type;
use crate::names::Key;

/// True if `map` looks like this format: a `get`, `put` or `append` with a string key and no timestamp.
pub(crate) fn matches(map: &Edn) -> bool {
    let Edn::Map(pairs) = map else { return false };
    let value_of =
        |field: &str| pairs.iter().find(|(name, _)| name.keyword() == Some(field)).map(|(_, value)| value);
    let f = value_of("f").and_then(Edn::keyword);
    f.is_some_and(|f| ["get", "put", "append"].contains(&f))
        && matches!(value_of("key"), Some(Edn::Text(_)))
        && value_of("time").is_none()
}

pub(crate) fn read(line: &str) -> Result<LineFields, NotALine> {
    let all = Edn::read_all(line).map_err(|error| error.why)?;
    let Ok([Edn::Map(pairs)]) = <[Edn; 1]>::try_from(all) else {
        return Err(NotALine::NoMap);
    };
    let mut fields = Fields(pairs);
    let process = client(&fields.take_required("process")?)?;
    let kind = Type::from_edn(&fields.take_required("type")?)?;
    let f = fields.take_required("f")?;
    let f = f.keyword().ok_or_else(|| NotALine::wrong("f", "a keyword", &f))?.to_owned();
    let value = fields.take_data("value")?.unwrap_or(Edn::Nil);
    let Some(process) = process else {
        return Ok(LineFields::of_nemesis(kind, f, value.into_json()));
    };
    let key = match fields.take_required("key")? {
        Edn::Text(name) => Some(Key::new(name)),
        other => return Err(NotALine::wrong("key", "a text", &other)),
    };
    let error = fields.error()?;
    let result = fields.take_data("result")?.map(Edn::into_json);
    let value = value.into_json();
    let unknown = fields.unknown();
    Ok(LineFields { key, value, result, error, unknown, ..LineFields::of_client(process, kind, f) })
}
