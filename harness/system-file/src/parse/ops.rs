//! Reads the tables `[op.NAME]`: the ops of an application, and how each is sent.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use http::{HeaderName, Method, Uri};
use itertools::Itertools as _;
use serde::Deserialize;
use serde_json::Value;
use toml::Spanned;
use workload::application::{Argument, OpSpec, Ops};

use super::reader::{Keys, Names, Reader};
use super::sql_text::{self, Part};
use crate::application::{Application, HTTP, HttpRequest};
use crate::description::Speaks;
use crate::error::ParseError;
use crate::placeholders::{Known, names_in_op};

const KEYS: [&str; 4] = ["arguments", "final", "only-reads", "weight"];
const HTTP_KEYS: [&str; 5] = ["body", "fail", "headers", "ok", "request"];

const ENDS_TRANSACTION: [&str; 4] = ["BEGIN", "COMMIT", "END", "START"];
const COMMITS_IN_MYSQL: [&str; 6] = ["ALTER", "CREATE", "DROP", "LOCK", "RENAME", "TRUNCATE"];

#[derive(Deserialize)]
struct Tables<T> {
    #[serde(default = "BTreeMap::new")]
    op: BTreeMap<Spanned<String>, T>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct OpEntry {
    weight: Option<u32>,
    #[serde(default, rename = "final")]
    is_final: bool,
    only_reads: Option<bool>,
    #[serde(default)]
    arguments: BTreeMap<Spanned<String>, ArgumentEntry>,
    request: Option<Spanned<String>>,
    #[serde(default)]
    headers: BTreeMap<Spanned<String>, String>,
    body: Option<Spanned<Value>>,
    ok: Option<Vec<Spanned<u16>>>,
    #[serde(default)]
    fail: Vec<Spanned<u16>>,
    sql: Option<Spanned<Names>>,
}

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields, rename_all_fields = "kebab-case")]
#[serde(
    expecting = "expected \"unique\", { min = 1, max = 9 }, { one-of = [\"a\", \"b\"] } or { earlier = \"OP.FIELD\" }"
)]
enum ArgumentEntry {
    Word(String),
    Range { min: i64, max: i64 },
    OneOf { one_of: Vec<Value> },
    Earlier { earlier: String },
}

impl Reader<'_> {
    /// The ops of the file, without its invariants. `span` is the place of its protocol.
    pub(super) fn ops(&self, protocol: &Speaks, span: Range<usize>) -> Result<Application, ParseError> {
        // The protocol decides which keys an op can have.
        let Tables { op: keys } = self.toml::<Tables<Keys>>()?;
        let own_keys: &[&str] = match protocol {
            Speaks::Known(HTTP) if keys.is_empty() => {
                return Err(self.error(span, "the protocol `http` needs at least one table [op.NAME]"));
            }
            _ if keys.is_empty() => return Ok(Application::default()),
            Speaks::Known(HTTP) => &HTTP_KEYS,
            Speaks::Known("postgres" | "mysql") => &["sql"],
            Speaks::Command(_) => &[],
            Speaks::Known(_) => {
                return Err(self.error(span, "[op.NAME] needs the protocol http, postgres, mysql or command"));
            }
        };
        for key in keys.values().flat_map(Keys::keys) {
            self.check_name("key", key.get_ref(), key.span(), &[&KEYS, own_keys].concat())?;
        }

        // Read each op, and how it is sent.
        let Tables { op: entries } = self.toml::<Tables<OpEntry>>()?;
        let known = entries.keys().map(|name| name.get_ref().as_str()).collect_vec();
        let mut ops = Ops::new();
        let mut requests = BTreeMap::new();
        let mut statements = BTreeMap::new();
        for (name, entry) in &entries {
            Known::check_spelling_in_op(name.get_ref()).map_err(|why| self.error(name.span(), why))?;
            let mut spec = self.op(entry, &known)?;
            if own_keys == HTTP_KEYS {
                let request = self.request(entry, name.span())?;
                spec.only_reads = entry.only_reads.unwrap_or(request.method.is_safe());
                requests.insert(name.get_ref().clone(), request);
            } else if !own_keys.is_empty() {
                let is_postgres = *protocol == Speaks::Known("postgres");
                statements.insert(name.get_ref().clone(), self.statements(entry, name.span(), is_postgres)?);
            }
            ops.insert(name.get_ref().clone(), spec);
        }

        // An op that never runs would look tested.
        if let Some(name) = entries.keys().find(|name| !can_run(&ops, name.get_ref(), ops.len())) {
            let why = "this op would never run: it needs a weight or `final`, and earlier ops that can run before it";
            return Err(self.error(name.span(), why));
        }
        if ops.values().all(|op| op.weight == 0) {
            return Err(self.error(span, "at least one op needs a `weight` above 0"));
        }
        Ok(Application {
            ops: Arc::new(ops),
            requests: Arc::new(requests),
            statements: Arc::new(statements),
            invariants: Vec::new(),
        })
    }

    fn op(&self, entry: &OpEntry, ops: &[&str]) -> Result<OpSpec, ParseError> {
        let mut spec = OpSpec::default();
        spec.weight = entry.weight.unwrap_or((!entry.is_final).into());
        spec.is_final = entry.is_final;
        spec.only_reads = entry.only_reads.unwrap_or(entry.is_final);
        for (name, argument) in &entry.arguments {
            Known::check_spelling_in_op(name.get_ref()).map_err(|why| self.error(name.span(), why))?;
            spec.arguments.insert(name.get_ref().clone(), self.argument(argument, name.span(), ops)?);
        }
        Ok(spec)
    }

    fn argument(
        &self,
        entry: &ArgumentEntry,
        span: Range<usize>,
        ops: &[&str],
    ) -> Result<Argument, ParseError> {
        let why = match entry {
            ArgumentEntry::Word(word) if word == "unique" => return Ok(Argument::Unique),
            ArgumentEntry::Word(word) => {
                format!("expected \"unique\"; for a constant, write {{ one-of = [{word:?}] }}")
            }
            ArgumentEntry::Range { min, max } if min <= max => return Ok(Argument::Range(*min..=*max)),
            ArgumentEntry::Range { .. } => "`min` is greater than `max`".to_owned(),
            ArgumentEntry::OneOf { one_of } if one_of.is_empty() => "`one-of` needs a value".to_owned(),
            ArgumentEntry::OneOf { one_of } => return Ok(Argument::OneOf(one_of.clone())),
            ArgumentEntry::Earlier { earlier } => {
                let mut path = earlier.split('.').map(str::to_owned);
                let op = path.next().unwrap_or_default();
                self.check_name("op", &op, span, ops)?;
                return Ok(Argument::Earlier { op, path: path.collect() });
            }
        };
        Err(self.error(span, why))
    }

    fn request(&self, entry: &OpEntry, span: Range<usize>) -> Result<HttpRequest, ParseError> {
        const EXAMPLE: &str = "a method and a path, such as \"POST /bookings\"";
        let Some(line) = &entry.request else {
            return Err(self.error(span, format!("missing field `request`: {EXAMPLE}")));
        };
        let (method, path) = line.get_ref().split_once(' ').unwrap_or_default();
        let is_path = path.starts_with('/') && path.replace(['{', '}'], "").parse::<Uri>().is_ok();
        let Some(method) = method.to_uppercase().parse::<Method>().ok().filter(|_| is_path) else {
            return Err(self.error(line.span(), format!("`request` must be {EXAMPLE}")));
        };
        self.check_arguments(entry, path, line.span())?;

        let mut headers = Vec::new();
        for (name, text) in &entry.headers {
            self.check_arguments(entry, text, name.span())?;
            let parsed =
                name.get_ref().parse::<HeaderName>().map_err(|error| self.error(name.span(), error))?;
            headers.push((parsed, text.clone()));
        }

        let body = match &entry.body {
            Some(body) => {
                self.check_arguments(entry, &body.get_ref().to_string(), body.span())?;
                Some(body.get_ref().clone())
            }
            None if [Method::POST, Method::PUT, Method::PATCH].contains(&method) => {
                let arguments = entry.arguments.keys().map(Spanned::get_ref);
                Some(arguments.map(|name| (name.clone(), format!("{{{name}}}"))).collect())
            }
            None => None,
        };

        let mut statuses = entry.ok.iter().flatten().chain(&entry.fail);
        if let Some(status) = statuses.clone().find(|status| !(200..600).contains(status.get_ref())) {
            return Err(self.error(status.span(), "a status must be between 200 and 599"));
        }
        if let Some(status) = statuses.by_ref().duplicates().next() {
            return Err(self.error(status.span(), format!("the status {} is listed twice", status.get_ref())));
        }
        let numbers =
            |statuses: &Vec<Spanned<u16>>| statuses.iter().map(|status| *status.get_ref()).collect();
        // 202 only says that the request was queued.
        let ok = entry.ok.as_ref().map_or_else(|| vec![200, 201, 204], numbers);
        Ok(HttpRequest { method, path: path.to_owned(), headers, body, ok, fail: numbers(&entry.fail) })
    }

    fn statements(
        &self,
        entry: &OpEntry,
        span: Range<usize>,
        is_postgres: bool,
    ) -> Result<Vec<String>, ParseError> {
        let Some(sql) = entry.sql.as_ref().filter(|sql| !sql.get_ref().as_slice().is_empty()) else {
            return Err(self.error(span, "missing field `sql`: a statement, or a list of them"));
        };
        let refuse = |why: String| Err(self.error(sql.span(), why));
        for statement in sql.get_ref().as_slice() {
            let mut code = String::new();
            for part in sql_text::parts(statement, is_postgres) {
                match part {
                    Part::Code(text) => code.extend([text, " "]),
                    Part::Quoted(text) => {
                        if let Some(name) = names_in_op(text).find(|name| entry.arguments.contains_key(*name))
                        {
                            return refuse(format!(
                                "`{{{name}}}` must not be within quotes or a comment: the harness quotes its value"
                            ));
                        }
                    }
                }
            }
            self.check_arguments(entry, &code, sql.span())?;
            if code.trim_end_matches([';', ' ', '\n']).contains(';') {
                return refuse("write several statements as a list".to_owned());
            }
            // After a commit, an error would be taken for an op that has not happened.
            let verb = code.split(|letter: char| !letter.is_alphabetic()).find(|word| !word.is_empty());
            let verb = verb.unwrap_or_default().to_uppercase();
            if ENDS_TRANSACTION.contains(&&*verb) || (!is_postgres && COMMITS_IN_MYSQL.contains(&&*verb)) {
                return refuse(format!(
                    "`{verb}` is not allowed: the harness makes one transaction of an op"
                ));
            }
        }
        Ok(sql.get_ref().as_slice().to_vec())
    }

    /// Refuses a placeholder that is no argument of the op, also one with capitals.
    fn check_arguments(&self, entry: &OpEntry, text: &str, span: Range<usize>) -> Result<(), ParseError> {
        let known = entry.arguments.keys().map(|name| name.get_ref().as_str()).collect_vec();
        let is_name = |name: &&str| {
            !name.is_empty() && name.chars().all(|letter| letter.is_alphanumeric() || "-_.".contains(letter))
        };
        let in_braces = text.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
        in_braces.filter(is_name).try_for_each(|name| self.check_name("argument", name, span.clone(), &known))
    }
}

/// Whether clients can ever invoke this op. A chain of earlier ops that is longer than `depth` is a cycle.
fn can_run(ops: &Ops, name: &str, depth: usize) -> bool {
    let op = &ops[name];
    let mut sources = op.earlier().map(|(_, source, _)| source).unique();
    let has_answers = |source: &str| ops[source].weight > 0 && can_run(ops, source, depth - 1);
    depth > 0 && (op.weight > 0 || op.is_final) && sources.all(has_answers)
}
