//! Reads the external nodes and the custom faults of a system file.

use std::collections::BTreeMap;
use std::ops::Range;

use nemesis::Kind;
use serde::Deserialize;
use toml::Spanned;

use super::reader::{Keys, Names, Reader};
use super::role::{FileFacts, NODE_KEYS, ROLE_KEYS};
use crate::description::{FaultCommands, FaultSpec};
use crate::error::ParseError;
use crate::placeholders::Known;
use crate::url::{GivenLogin, Resolved, WrittenUrl, is_url};

/// The keys allowed in a role whose nodes are external, meaning that the harness doesn't start them.
const EXTERNAL_KEYS: [&str; 10] = [
    "addresses",
    "after",
    "environment",
    "leader",
    "maintenance",
    "member",
    "needs",
    "protocol",
    "ready",
    "setup",
];

/// Names that a custom fault can't have, because `--nemesis` or the history already uses them. Built-in fault
/// kinds are checked separately.
const RESERVED_NAMES: [&str; 8] =
    ["all", "command-ops", "invariants", "none", "observed-calls", "restart-all", "roles", "upgrade"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with the commands `begin` and `heal`")]
pub(super) struct FaultEntry {
    begin: Spanned<Vec<String>>,
    heal: Spanned<Vec<String>>,
    effect: Option<Spanned<Vec<String>>>,
    nodes: Option<String>,
    #[serde(default)]
    failover: bool,
}

impl Reader<'_> {
    /// Returns true if this table describes external nodes. In that case, rejects the keys about starting
    /// nodes, except those in `allowed`.
    pub(super) fn check_keys_of_running(&self, keys: &Keys, allowed: &[&str]) -> Result<bool, ParseError> {
        let has_url = keys.get("system").and_then(toml::Value::as_str).is_some_and(is_url);
        if !keys.contains_key("addresses") && !has_url {
            return Ok(false);
        }
        let is_about_start = |name: &str| {
            let is_allowed =
                EXTERNAL_KEYS.contains(&name) || allowed.contains(&name) || (has_url && name == "system");
            !is_allowed && (NODE_KEYS.contains(&name) || ROLE_KEYS.contains(&name))
        };
        match keys.keys().find(|key| is_about_start(key.get_ref())) {
            Some(key) => {
                let (name, known) = (key.get_ref(), EXTERNAL_KEYS.join(", "));
                Err(self.error(key.span(), format!("external nodes cannot have `{name}` (allowed: {known})")))
            }
            None => Ok(true),
        }
    }

    /// Resolves `addresses`, which is a URL or a list. `protocol` is the role's protocol, if it has one.
    pub(super) fn running(
        &self,
        addresses: &Names,
        span: Range<usize>,
        protocol: Option<&str>,
        file: &FileFacts<'_>,
    ) -> Result<Resolved, ParseError> {
        let is_list = !matches!(addresses, Names::One(text) if is_url(text));
        let url = if is_list {
            WrittenUrl::of_addresses(protocol.unwrap_or("command"), addresses.as_slice())
        } else {
            WrittenUrl::parse(&addresses.as_slice()[0])
        };
        let url =
            url.map_err(|why| self.error(span.clone(), why))?.relative_to(&self.files.directory("".as_ref()));
        // A client program may speak any protocol, so it accepts any URL.
        if let Some(protocol) = protocol.filter(|protocol| ![url.protocol(), "command"].contains(protocol)) {
            return Err(self.error(span, format!("this URL does not match the protocol `{protocol}`")));
        }

        // Apply the file's user and password only to the nodes that its built-in client talks to. With HTTP
        // or a client program, apply them to the SQL database that invariants query.
        let has_own_client = ["http", "command"].contains(&file.protocol);
        let has_login = if has_own_client { url.is_sql() } else { url.protocol() == file.protocol };
        let given = if has_login { file.login.clone() } else { GivenLogin::default() };
        if given.has_database() && !url.is_sql() {
            return Err(self
                .error(span, "`database` is only for SQL; for Redis, end the URL with the database number"));
        }

        // An address list uses the same default account as nodes that the harness starts.
        let environment = (self.context.environment)();
        let resolved = if is_list {
            let default = self.context.default_account(url.protocol()).unwrap_or_default();
            url.resolve_list(&given, &environment, default)
        } else {
            url.resolve(&given, &environment)
        };
        resolved.map_err(|why| self.error(span, why))
    }

    pub(super) fn custom_faults(
        &self,
        entries: BTreeMap<Spanned<String>, FaultEntry>,
    ) -> Result<BTreeMap<String, FaultSpec>, ParseError> {
        let mut faults = BTreeMap::new();
        for (name, entry) in entries {
            let text = name.get_ref();
            Known::check_spelling(text).map_err(|why| self.error(name.span(), why))?;
            // Don't reserve the names of newer built-in faults, such as `maintenance`, because existing files
            // may use them for custom faults.
            let is_taken = text.parse::<Kind>().is_ok() || RESERVED_NAMES.contains(&text.as_str());
            if is_taken || text.starts_with("heal-") || text.starts_with("await") {
                let why = format!("the name `{text}` is reserved; choose another, such as `my-{text}`");
                return Err(self.error(name.span(), why));
            }
            let commands = FaultCommands {
                begin: self.command(entry.begin)?,
                heal: self.command(entry.heal)?,
                effect: self.optional_command(entry.effect)?,
            };
            let line = self.line(&name.span());
            faults.insert(
                name.into_inner(),
                FaultSpec { commands, nodes: entry.nodes, causes_failover: entry.failover, line },
            );
        }
        Ok(faults)
    }
}
