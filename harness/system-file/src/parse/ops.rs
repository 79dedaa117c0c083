//! Reads the tables `[op.NAME]` and `[login]`: the ops of an application, and how each is sent.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use itertools::Itertools as _;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use toml::Spanned;
use workload::application::{Argument, Idempotency, OpSpec, Ops};

use super::op_commands::{COMMAND_KEYS, RUN_HINT};
use super::reader::{Keys, Names, Reader};
use super::requests::{Headers, REQUEST_KEYS, RequestContext, RequestEntry, names_in_braces};
use super::sql_text::{self, Part};
use crate::application::{Application, HTTP};
use crate::description::Speaks;
use crate::error::ParseError;
use crate::http::{HttpApi, HttpHeader, LOGIN, Origin};
use crate::placeholders::{Known, names_in_op};

const KEYS: [&str; 5] = ["arguments", "final", "idempotent", "only-reads", "weight"];
const LOGIN_KEYS: [&str; 3] = ["arguments", "expired", "page"];
/// The keys that users are likely to try instead of `run`.
const SYNONYMS_OF_RUN: [&str; 6] = ["client", "cmd", "command", "exec", "script", "start"];
/// The keys at the top of a file that only the protocol `http` has.
const HTTP_FILE_KEYS: [&str; 3] = ["cookies", "headers", "login"];

const ENDS_TRANSACTION: [&str; 4] = ["BEGIN", "COMMIT", "END", "START"];
const COMMITS_IN_MYSQL: [&str; 6] = ["ALTER", "CREATE", "DROP", "LOCK", "RENAME", "TRUNCATE"];

#[derive(Deserialize)]
struct Tables<T> {
    #[serde(default = "BTreeMap::new")]
    op: BTreeMap<Spanned<String>, T>,
    login: Option<Spanned<T>>,
}

/// The keys at the top of the file that concern all ops.
#[derive(Deserialize)]
struct SharedEntry {
    #[serde(default)]
    headers: Headers,
    cookies: Option<bool>,
    #[serde(default)]
    secrets: BTreeSet<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct OpEntry {
    weight: Option<u32>,
    #[serde(default, rename = "final")]
    is_final: bool,
    only_reads: Option<bool>,
    idempotent: Option<Spanned<Value>>,
    #[serde(default)]
    arguments: BTreeMap<Spanned<String>, ArgumentEntry>,
    expired: Option<Vec<Spanned<u16>>>,
    page: Option<Spanned<Names>>,
    sql: Option<Spanned<Names>>,
    run: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct StepKeys {
    #[serde(default)]
    steps: Vec<Keys>,
}

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields, rename_all_fields = "kebab-case")]
#[serde(expecting = "expected \"unique\", \"uuid\", { min = 1, max = 9 }, { one-of = [\"a\", \"b\"] }, \
                     { text = \"user-{n}\" }, { earlier = \"OP.FIELD\" } or { last = \"OP.FIELD\" }")]
enum ArgumentEntry {
    Word(String),
    Range { min: i64, max: i64 },
    OneOf { one_of: Vec<Value> },
    Text { text: String },
    Earlier { earlier: String },
    Last { last: String },
}

impl Reader<'_> {
    /// Reads the file's ops, but not its invariants. `span` is the location of the `protocol` value.
    pub(super) fn ops(&self, protocol: &Speaks, span: Range<usize>) -> Result<Application, ParseError> {
        if !self.check_keys_of_ops(protocol, span.clone())? {
            return Ok(Application::default());
        }
        let has_login = self.toml::<Tables<Keys>>()?.login.is_some();

        // Read the weights and arguments that the generator needs.
        let entries = self.op_tables::<OpEntry>()?;
        let known = entries.keys().map(|name| name.get_ref().as_str()).collect_vec();
        let mut ops = Ops::new();
        for (name, entry) in &entries {
            Known::check_spelling_in_op(name.get_ref()).map_err(|why| self.error(name.span(), why))?;
            let is_login = has_login && name.get_ref() == LOGIN;
            ops.insert(name.get_ref().clone(), self.op(entry, is_login, &known)?);
        }

        // Reject an op that can never run, because the user would wrongly assume that it was tested.
        if let Some(name) = entries.keys().find(|name| !can_run(&ops, name.get_ref(), ops.len())) {
            let why = "this op would never run: it needs a weight or `final`, and earlier ops that can run before it";
            return Err(self.error(name.span(), why));
        }
        if ops.values().all(|op| op.weight == 0) {
            return Err(self.error(span, "at least one op needs a `weight` above 0"));
        }

        // Read each op's HTTP requests, SQL statements or command.
        let shared: SharedEntry = self.toml()?;
        self.reject_generated_secrets(&entries, &shared.secrets)?;
        let mut http = HttpApi::default();
        let mut statements = BTreeMap::new();
        match protocol {
            Speaks::Known(HTTP) => http = self.http_api(&entries, &shared, &mut ops)?,
            Speaks::Known(dialect) => {
                for (name, entry) in entries.iter().filter(|(_, entry)| entry.run.is_none()) {
                    let of_op = self.statements(entry, name.span(), *dialect == "postgres")?;
                    statements.insert(name.get_ref().clone(), of_op);
                }
            }
            Speaks::Command(_) | Speaks::OnlyCommands => {}
        }
        Ok(Application {
            secrets: &shared.secrets | &credentials(&http, &ops),
            ops: Arc::new(ops),
            http: Arc::new(http),
            statements: Arc::new(statements),
            commands: self.op_commands()?,
            invariants: Vec::new(),
        })
    }

    /// Rejects secrets whose values are generated, because anyone with the seed can reproduce them.
    fn reject_generated_secrets(
        &self,
        entries: &BTreeMap<Spanned<String>, OpEntry>,
        secrets: &BTreeSet<String>,
    ) -> Result<(), ParseError> {
        for (name, argument) in entries.values().flat_map(|entry| &entry.arguments) {
            let is_drawn = match argument {
                ArgumentEntry::Word(_) | ArgumentEntry::Range { .. } => true,
                ArgumentEntry::Text { text } => text.contains('{'),
                _ => false,
            };
            if is_drawn && secrets.contains(name.get_ref()) {
                let why =
                    "the harness generates this value from the seed, so it cannot be one of the `secrets`";
                return Err(self.error(name.span(), why));
            }
        }
        Ok(())
    }

    /// Returns the table of each op, including `[login]`.
    fn op_tables<T: DeserializeOwned>(&self) -> Result<BTreeMap<Spanned<String>, T>, ParseError> {
        let Tables { op: mut tables, login } = self.toml::<Tables<T>>()?;
        if let Some(login) = login {
            let span = login.span();
            if tables.insert(Spanned::new(span.clone(), LOGIN.to_owned()), login.into_inner()).is_some() {
                return Err(self.error(span, "[login] is recorded as the op `login`; rename [op.login]"));
            }
        }
        Ok(tables)
    }

    /// True if the file has ops, and each of them runs a command.
    pub(super) fn has_only_commands(&self) -> Result<bool, ParseError> {
        let ops = self.toml::<Tables<Keys>>()?.op;
        for keys in ops.values() {
            if let Some(key) = keys.keys().find(|key| SYNONYMS_OF_RUN.contains(&key.get_ref().as_str())) {
                return Err(self.error(key.span(), format!("unknown key `{key}`; did you mean `run`?")));
            }
        }
        Ok(!ops.is_empty() && ops.values().all(|keys| keys.contains_key("run")))
    }

    /// Rejects keys that this protocol doesn't support. Returns true if the file defines any ops.
    fn check_keys_of_ops(&self, protocol: &Speaks, span: Range<usize>) -> Result<bool, ParseError> {
        let Tables { op: ops, login } = self.toml::<Tables<Keys>>()?;
        let is_http = *protocol == Speaks::Known(HTTP);
        for key in self.toml::<Keys>()?.keys() {
            if !is_http && HTTP_FILE_KEYS.contains(&key.get_ref().as_str()) {
                return Err(self.error(key.span(), format!("`{key}` is only for the protocol `http`")));
            }
            if ops.is_empty() && !is_http && key.get_ref() == "secrets" {
                return Err(self.error(key.span(), "`secrets` needs custom ops: add an [op.NAME] table"));
            }
        }
        let own_keys: &[&str] = match protocol {
            _ if ops.is_empty() && is_http => {
                let why = format!("the protocol `http` needs at least one [op.NAME] table{RUN_HINT}");
                return Err(self.error(span, why));
            }
            _ if ops.is_empty() => return Ok(false),
            Speaks::Known(HTTP) => &[&REQUEST_KEYS[..], &["steps"]].concat(),
            Speaks::Known("postgres" | "mysql") => &["sql"],
            Speaks::Command(_) | Speaks::OnlyCommands => &[],
            Speaks::Known(_) => {
                let why = "[op.NAME] needs the protocol http, postgres, mysql or command; if every op has \
                           `run`, remove `protocol`";
                return Err(self.error(span, why));
            }
        };

        let of_login = login.iter().map(|keys| (keys.get_ref(), &LOGIN_KEYS[..]));
        let of_ops = [&KEYS[..], &COMMAND_KEYS].concat();
        for (keys, general) in ops.values().map(|keys| (keys, &of_ops[..])).chain(of_login) {
            for key in keys.keys() {
                self.check_name("key", key.get_ref(), key.span(), &[general, own_keys].concat())?;
                if keys.contains_key("run") && own_keys.contains(&key.get_ref().as_str()) {
                    return Err(self.error(key.span(), format!("an op with `run` cannot have `{key}`")));
                }
                if !keys.contains_key("run") && key.get_ref() == "environment" {
                    return Err(self.error(key.span(), "`environment` is only for an op with `run`"));
                }
                if keys.contains_key("steps") && REQUEST_KEYS.contains(&key.get_ref().as_str()) {
                    return Err(self.error(key.span(), format!("with `steps`, `{key}` belongs in each step")));
                }
            }
        }
        for key in self.op_tables::<StepKeys>()?.values().flat_map(|op| &op.steps).flat_map(Keys::keys) {
            self.check_name("key", key.get_ref(), key.span(), &REQUEST_KEYS)?;
        }
        Ok(true)
    }

    fn op(&self, entry: &OpEntry, is_login: bool, ops: &[&str]) -> Result<OpSpec, ParseError> {
        let mut spec = OpSpec {
            weight: entry.weight.unwrap_or((!entry.is_final && !is_login).into()),
            is_final: entry.is_final,
            is_login,
            // Treat a login as read-only by default, so that a successful login doesn't count as evidence
            // that the application accepts writes.
            only_reads: entry.only_reads.unwrap_or(entry.is_final || is_login),
            ..OpSpec::default()
        };
        if let Some(idempotent) = &entry.idempotent {
            spec.idempotency = match idempotent.get_ref() {
                Value::Bool(false) => None,
                Value::Bool(true) => Some(Idempotency::User),
                Value::String(scope) if scope == "session" => Some(Idempotency::Session),
                _ => {
                    return Err(
                        self.error(idempotent.span(), "`idempotent` must be true, false or \"session\"")
                    );
                }
            };
        }

        let is_text = |argument: &ArgumentEntry| matches!(argument, ArgumentEntry::Text { .. });
        let drawn = entry.arguments.iter().filter(|(_, argument)| !is_text(argument));
        let drawn = drawn.map(|(name, _)| name.get_ref().as_str()).collect_vec();
        for (name, argument) in &entry.arguments {
            Known::check_spelling_in_op(name.get_ref()).map_err(|why| self.error(name.span(), why))?;
            let argument = self.argument(argument, name.span(), ops, &drawn)?;
            if is_login && argument.source().is_some() {
                return Err(self.error(name.span(), "the login runs first, so it cannot use earlier results"));
            }
            if spec.is_final && matches!(argument, Argument::Last { .. }) {
                return Err(self.error(name.span(), "any client may invoke a final op: use `earlier`"));
            }
            spec.arguments.insert(name.get_ref().clone(), argument);
        }
        Ok(spec)
    }

    /// Reads one argument. `drawn` lists the op's arguments that a `text` template can refer to.
    fn argument(
        &self,
        entry: &ArgumentEntry,
        span: Range<usize>,
        ops: &[&str],
        drawn: &[&str],
    ) -> Result<Argument, ParseError> {
        let source = |text: &str| {
            let mut path = text.split('.').map(str::to_owned);
            let op = path.next().unwrap_or_default();
            self.check_name("op", &op, span.clone(), ops).map(|()| (op, path.collect()))
        };
        let why = match entry {
            ArgumentEntry::Word(word) if word == "unique" => return Ok(Argument::Unique),
            ArgumentEntry::Word(word) if word == "uuid" => return Ok(Argument::Uuid),
            ArgumentEntry::Word(word) => {
                format!("expected \"unique\" or \"uuid\"; for a string, write {{ text = {word:?} }}")
            }
            ArgumentEntry::Range { min, max } if min <= max => return Ok(Argument::Range(*min..=*max)),
            ArgumentEntry::Range { .. } => "`min` is greater than `max`".to_owned(),
            ArgumentEntry::OneOf { one_of } if one_of.is_empty() => "`one-of` needs a value".to_owned(),
            ArgumentEntry::OneOf { one_of } => return Ok(Argument::OneOf(one_of.clone())),
            ArgumentEntry::Text { text } => {
                self.check_arguments(drawn, text, &span)?;
                return Ok(Argument::Text(text.clone()));
            }
            ArgumentEntry::Earlier { earlier } => {
                return source(earlier).map(|(op, path)| Argument::Earlier { op, path });
            }
            ArgumentEntry::Last { last } => {
                return source(last).map(|(op, path)| Argument::Last { op, path });
            }
        };
        Err(self.error(span, why))
    }

    /// Reads the HTTP requests of all ops. Also updates `only_reads` and `idempotency` in `ops`.
    fn http_api(
        &self,
        entries: &BTreeMap<Spanned<String>, OpEntry>,
        shared: &SharedEntry,
        ops: &mut Ops,
    ) -> Result<HttpApi, ParseError> {
        let has_login = ops.values().any(|op| op.is_login);
        let mut api = HttpApi { keeps_cookies: shared.cookies.unwrap_or(has_login), ..HttpApi::default() };
        for (name, sent) in self.op_tables::<RequestEntry>()? {
            let entry = &entries[&name];
            if entry.run.is_some() {
                continue;
            }
            let spec = ops.get_mut(name.get_ref()).expect("each table is an op");
            let around = RequestContext {
                shared_headers: &shared.headers,
                arguments: entry.argument_names(),
                keeps_cookies: api.keeps_cookies,
                has_login,
                is_login: spec.is_login,
            };
            let requests = self.requests(&sent, name.span(), &around)?;
            if spec.is_login {
                api.login_ends =
                    Some(entry.expired.as_ref().map_or(Ok(vec![401]), |list| self.statuses(list))?);
                api.login_pages = entry.page.as_ref().map(|pages| self.login_pages(pages)).transpose()?;
            } else {
                let is_safe = requests.iter().all(|request| request.method.is_safe());
                spec.only_reads = entry.only_reads.unwrap_or(is_safe);
            }
            // With cookies but no login, each client is a different anonymous user, so a retry is only
            // idempotent within the same session.
            if spec.idempotency.is_some() && api.keeps_cookies && !has_login {
                spec.idempotency = Some(Idempotency::Session);
            }
            api.ops.insert(name.into_inner(), requests);
        }
        Ok(api)
    }

    fn login_pages(&self, pages: &Spanned<Names>) -> Result<Vec<String>, ParseError> {
        let paths = pages.get_ref().as_slice();
        if paths.iter().any(|path| !path.starts_with('/') || path.contains('{')) {
            let why = "`page` must be a path without placeholders, such as \"/session/new\", or a list of such paths";
            return Err(self.error(pages.span(), why));
        }
        Ok(paths.to_vec())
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
        let reject = |why: String| Err(self.error(sql.span(), why));
        for statement in sql.get_ref().as_slice() {
            let mut code = String::new();
            for part in sql_text::parts(statement, is_postgres) {
                match part {
                    Part::Code(text) => code.extend([text, " "]),
                    Part::Quoted(text) => {
                        if let Some(name) = names_in_op(text).find(|name| entry.arguments.contains_key(*name))
                        {
                            return reject(format!(
                                "`{{{name}}}` must not be within quotes or a comment: the harness quotes its value"
                            ));
                        }
                    }
                }
            }
            self.check_arguments(&entry.argument_names(), &code, &sql.span())?;
            if code.trim_end_matches([';', ' ', '\n']).contains(';') {
                return reject("write several statements as a list".to_owned());
            }
            // Reject statements that would commit the op's transaction early. A later error would then be
            // recorded as `fail`, even though the op took effect.
            let verb = code.split(|letter: char| !letter.is_alphabetic()).find(|word| !word.is_empty());
            let verb = verb.unwrap_or_default().to_uppercase();
            if ENDS_TRANSACTION.contains(&&*verb) || (!is_postgres && COMMITS_IN_MYSQL.contains(&&*verb)) {
                return reject(format!(
                    "`{verb}` is not allowed: the harness runs each op in one transaction"
                ));
            }
        }
        Ok(sql.get_ref().as_slice().to_vec())
    }

    /// Rejects any placeholder that is not one of the `known` arguments.
    fn check_arguments(&self, known: &[&str], text: &str, span: &Range<usize>) -> Result<(), ParseError> {
        names_in_braces(text).try_for_each(|name| self.check_name("argument", name, span.clone(), known))
    }
}

impl OpEntry {
    fn argument_names(&self) -> Vec<&str> {
        self.arguments.keys().map(|name| name.get_ref().as_str()).collect()
    }
}

/// True if clients can ever invoke this op, which requires that the ops supplying its arguments can run too.
/// `depth` limits the recursion, so that a dependency cycle returns false.
fn can_run(ops: &Ops, name: &str, depth: usize) -> bool {
    let op = &ops[name];
    let mut sources = op.sources().map(|(source, _)| source).unique();
    let is_chosen = |op: &OpSpec| op.weight > 0 || op.is_login;
    let has_answers = |source: &str| is_chosen(&ops[source]) && can_run(ops, source, depth - 1);
    depth > 0 && (is_chosen(op) || op.is_final) && sources.all(has_answers)
}

/// Returns the names of the values that are sent in credential headers such as `Authorization`, and of the
/// response fields that they come from. Including the response fields keeps a token secret in the response
/// that issues it, too.
fn credentials(api: &HttpApi, ops: &Ops) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (f, requests) in &api.ops {
        for request in requests {
            let headers = request.headers.iter().filter(|header| header.has_credentials());
            for name in headers.flat_map(HttpHeader::placeholders) {
                let source = ops[f].arguments.get(name).and_then(Argument::source);
                match request.placeholders.get(name) {
                    // Treat a plain argument as secret only if the file lists its values in `one-of`.
                    // Generated values, such as user names, aren't secrets.
                    Some(Origin::Op) if source.is_none() && ops[f].arguments.contains_key(name) => {
                        let is_given = matches!(ops[f].arguments[name], Argument::OneOf(_));
                        names.extend(is_given.then(|| name.to_owned()));
                    }
                    Some(Origin::Op | Origin::Option) => {
                        names.insert(name.to_owned());
                        names.extend(source.and_then(|(_, path)| path.last()).cloned());
                    }
                    _ => {}
                }
            }
        }
    }
    names
}
