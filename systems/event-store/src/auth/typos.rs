//! Finds likely typos in access rules, for warnings in the server's log and on the command line.
//!
//! The store can't reject all of them, because metadata can have any key and a group can have any name. For
//! example, `{"acl": {"$r": "hr"}}` is valid metadata, but it doesn't protect its stream.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde_json::Value;

const PERMISSIONS: [&str; 5] = ["$r", "$w", "$d", "$mr", "$mw"];
/// Larger events aren't checked, because parsing takes many times their size in memory.
const MAX_SIZE: usize = 256 << 10;
/// The minimum time between warnings, so that a client can't flood the log.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Logs a warning if an event has a likely typo in its access rules.
pub(crate) fn log(stream: &[u8], data: &[u8]) {
    static LAST_WARNING: Mutex<Option<Instant>> = Mutex::new(None);
    let Some(typo) = in_event(stream, data) else { return };
    let mut last = LAST_WARNING.lock().unwrap_or_else(PoisonError::into_inner);
    if last.is_none_or(|time| time.elapsed() >= LOG_INTERVAL) {
        *last = Some(Instant::now());
        let stream = format!("{:.256}", String::from_utf8_lossy(stream));
        tracing::warn!(?stream, ?typo, "a client sent an access rule that looks mistyped");
    }
}

/// Describes the first likely typo in an event for `$settings` or a metadata stream.
pub(crate) fn in_event(stream: &[u8], data: &[u8]) -> Option<String> {
    let is_settings = stream == b"$settings";
    let has_rules = is_settings || stream.starts_with(b"$$");
    if !has_rules || data.len() > MAX_SIZE {
        return None;
    }
    let Ok(Value::Object(object)) = serde_json::from_slice::<Value>(data) else {
        return is_settings.then(|| "`$settings` must be a JSON object".to_owned());
    };
    let check = if is_settings { in_setting } else { in_metadata };
    object.iter().find_map(|(key, value)| check(key, value))
}

fn in_metadata(key: &str, value: &Value) -> Option<String> {
    if key == "$acl" {
        return in_acl(value);
    }
    let name = key.trim().trim_start_matches('$').to_ascii_lowercase();
    let names = ["acl", "acls", "userstreamacl", "systemstreamacl", "streamprefixacls"];
    let looks_like_rule = names.contains(&name.as_str()) || PERMISSIONS.contains(&key);
    looks_like_rule.then(|| format!("`{key:.64}` has no effect on access; put the permissions in `$acl`"))
}

fn in_setting(key: &str, value: &Value) -> Option<String> {
    match (key, value) {
        ("$userStreamAcl" | "$systemStreamAcl", _) => in_acl(value),
        ("$streamPrefixAcls", Value::Object(prefixes)) => prefixes.iter().find_map(|(prefix, acl)| {
            if prefix.ends_with('*') {
                return Some(format!("`{prefix:.64}` is a prefix, not a pattern; remove the `*`"));
            }
            in_acl(acl)
        }),
        ("$streamPrefixAcls", _) => Some("`$streamPrefixAcls` must be a JSON object".to_owned()),
        _ => Some(format!(
            "`{key:.64}` is not a setting; use `$userStreamAcl`, `$systemStreamAcl` or `$streamPrefixAcls`"
        )),
    }
}

fn in_acl(acl: &Value) -> Option<String> {
    match acl {
        Value::Null => None,
        Value::Object(fields) => fields.iter().find_map(|(key, roles)| in_permission(key, roles)),
        _ => Some("an ACL must be a JSON object".to_owned()),
    }
}

fn in_permission(key: &str, roles: &Value) -> Option<String> {
    if !PERMISSIONS.contains(&key) {
        return Some(format!("`{key:.64}` is not a permission; use `$r`, `$w`, `$d`, `$mr` or `$mw`"));
    }
    match roles {
        Value::Null => None,
        Value::String(role) => in_role(role),
        Value::Array(list) if list.iter().all(Value::is_string) => {
            list.iter().filter_map(Value::as_str).find_map(in_role)
        }
        _ => Some(format!("`{key}` must be a role or a list of roles")),
    }
}

/// Describes a likely typo in the name of a role or group.
pub(crate) fn in_role(role: &str) -> Option<String> {
    let problem = if role.contains(',') {
        "is treated as a single role; list each role separately"
    } else if role.starts_with('$') && !["$all", "$admins", "$ops"].contains(&role) {
        "is not a built-in role; those are `$all`, `$admins` and `$ops`"
    } else {
        return None;
    };
    Some(format!("`{role:.64}` {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mistyped_rules_are_reported() {
        for (stream, data, expected) in [
            ("$$a", r#"{"acl": {"$r": "hr"}}"#, Some("acl")),
            ("$$a", r#"{"$ACL": {}}"#, Some("$ACL")),
            ("$$a", r#"{"$r": "hr"}"#, Some("$r")),
            ("$$a", r#"{"$acl": {"$read": "hr"}}"#, Some("$read")),
            ("$$a", r#"{"$acl": {"$r": ["hr", "$admin"]}}"#, Some("$admin")),
            ("$settings", r#"{"userStreamAcl": {}}"#, Some("userStreamAcl")),
            ("$settings", r#"{"$streamPrefixAcls": {"a-*": {}}}"#, Some("a-*")),
            ("$settings", r#"{"$streamPrefixAcls": {"a-": {"$w": "$admin"}}}"#, Some("$admin")),
            ("$settings", r#"{"$userStreamAcl": {"$r": "$all"}, "$systemStreamAcl": null}"#, None),
            ("$$a", r#"{"$acl": {"$r": ["hr", "$admins"], "$w": null}, "owner": "$admin"}"#, None),
            ("a", r#"{"acl": {}}"#, None),
        ] {
            let typo = in_event(stream.as_bytes(), data.as_bytes());
            let quoted = typo.as_deref().map(|text| text.split('`').nth(1).unwrap_or(text));
            assert_eq!(quoted, expected, "{data}");
        }
    }
}
