//! Extracts and normalizes the values that identify writes in a durability check, such as order IDs.

use serde_json::Value;

use crate::settings::secrets::Secrets;

/// A normalized value, which compares equal whether it comes from a request, a response or a database row.
///
/// For example, SQL returns the number 7 as the string `7` or `7.00`, and may store a UUID without its
/// hyphens.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Id(String);

impl Id {
    /// Normalizes a JSON string or number. Returns `None` for other types.
    pub(crate) fn from_json(value: &Value) -> Option<Id> {
        match value {
            Value::String(text) => Some(Id::from_text(text)),
            Value::Number(number) if number.is_f64() => Some(Id::from_text(&number.as_f64()?.to_string())),
            Value::Number(number) => Some(Id(number.to_string())),
            _ => None,
        }
    }

    pub(crate) fn from_text(text: &str) -> Id {
        // Strip the padding that SQL `CHAR` columns add.
        let text = text.trim_end_matches(' ');
        if let Some((whole, fraction)) = text.split_once('.')
            && whole.parse::<i128>().is_ok()
            && fraction.bytes().all(|digit| digit == b'0')
        {
            return Id(whole.to_owned());
        }
        let digits = text.replace('-', "").to_ascii_lowercase();
        let is_uuid = digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        Id(if is_uuid { digits } else { text.to_owned() })
    }
}

/// Formats a value for a finding's message, with secrets redacted. `name` is the name of its field or column.
pub(super) fn quote(name: &str, text: &str, secrets: &Secrets) -> String {
    let text = if secrets.is_named(name) {
        secrets.register_value(&text.into())
    } else {
        secrets.concealed_output(text)
    };
    format!("{text:.80}")
}

/// Returns the parts of a value that a path leads to, or `None` if the value has no such path.
///
/// The path applies to each element of a list, unless its next step is an index. `*` stands for all elements
/// or fields. So `items.id` and `items.*.id` both select 1 and 2 from `{"items": [{"id": 1}, {"id": 2}]}`.
pub(super) fn select<'a>(value: &'a Value, path: &[String]) -> Option<Vec<&'a Value>> {
    let step = path.split_first().map(|(step, rest)| (step.as_str(), rest));
    match (value, step) {
        (Value::Array(elements), Some(("*", rest))) => select_in_each(elements.iter(), rest),
        (Value::Object(fields), Some(("*", rest))) => select_in_each(fields.values(), rest),
        (Value::Array(elements), Some((step, rest))) if step.parse::<usize>().is_ok() => {
            select(elements.get(step.parse::<usize>().ok()?)?, rest)
        }
        (Value::Array(elements), _) => select_in_each(elements.iter(), path),
        // Treat `null` as an empty list, which is how Go, for example, serializes one.
        (Value::Null, _) => Some(Vec::new()),
        (_, Some((step, rest))) => select(value.get(step)?, rest),
        (_, None) => Some(vec![value]),
    }
}

/// True if a path leads to a list or through one, so that it can select several values.
pub(super) fn passes_list(value: &Value, path: &[String]) -> bool {
    let Some((step, rest)) = path.split_first() else { return value.is_array() };
    match (value, step.parse::<usize>()) {
        (Value::Array(elements), Ok(index)) => {
            elements.get(index).is_some_and(|element| passes_list(element, rest))
        }
        (Value::Array(_), Err(_)) => true,
        _ => step == "*" || value.get(step).is_some_and(|field| passes_list(field, rest)),
    }
}

/// Applies `select` to each element, and concatenates the results. Returns `None` if there are elements but
/// none has the path.
fn select_in_each<'a>(
    elements: impl ExactSizeIterator<Item = &'a Value>,
    path: &[String],
) -> Option<Vec<&'a Value>> {
    let is_empty = elements.len() == 0;
    let found: Vec<_> = elements.filter_map(|element| select(element, path)).collect();
    (is_empty || !found.is_empty()).then(|| found.concat())
}
