//! Reads the requests of an op, and finds the origin of each placeholder in them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use http::header::CONTENT_TYPE;
use http::{HeaderName, Method, Uri};
use itertools::Itertools as _;
use regex_lite::Regex;
use serde::Deserialize;
use serde_json::Value;
use toml::Spanned;

use super::reader::Reader;
use crate::error::ParseError;
use crate::http::{HttpBody, HttpHeader, HttpRequest, Origin, Take};
use crate::placeholders::Known;

/// The TOML keys that describe one HTTP request.
pub(super) const REQUEST_KEYS: [&str; 7] = ["body", "fail", "form", "headers", "ok", "request", "take"];

pub(super) type Headers = BTreeMap<Spanned<String>, String>;

#[derive(Deserialize)]
pub(super) struct RequestEntry {
    request: Option<Spanned<String>>,
    #[serde(default)]
    headers: Headers,
    body: Option<Spanned<Value>>,
    form: Option<Spanned<serde_json::Map<String, Value>>>,
    #[serde(default)]
    take: BTreeMap<Spanned<String>, TakeEntry>,
    ok: Option<Vec<Spanned<u16>>>,
    #[serde(default)]
    fail: Vec<Spanned<u16>>,
    pub(super) steps: Option<Vec<Spanned<RequestEntry>>>,
}

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
#[serde(
    expecting = "expected a field such as \"data.id\", { header = \"ETag\" } or { pattern = 'value=\"(.*?)\"' }"
)]
enum TakeEntry {
    Field(String),
    Header { header: String },
    Pattern { pattern: String },
}

/// The headers, arguments and session state that an op's requests can refer to.
pub(super) struct RequestContext<'a> {
    pub(super) shared_headers: &'a Headers,
    pub(super) arguments: Vec<&'a str>,
    pub(super) keeps_cookies: bool,
    pub(super) has_login: bool,
    pub(super) is_login: bool,
}

impl Reader<'_> {
    /// Parses an op's request, or one request per entry in `steps`. `span` locates the op's name, for errors.
    pub(super) fn requests(
        &self,
        entry: &RequestEntry,
        span: Range<usize>,
        around: &RequestContext<'_>,
    ) -> Result<Vec<HttpRequest>, ParseError> {
        let steps = match &entry.steps {
            None => vec![(entry, span)],
            Some(steps) if steps.is_empty() => return Err(self.error(span, "`steps` needs a request")),
            Some(steps) => steps.iter().map(|step| (step.get_ref(), step.span())).collect(),
        };
        let mut names = around.arguments.clone();
        let mut requests = Vec::new();
        for (step, span) in steps {
            requests.push(self.request(step, span, around, &names)?);
            for name in step.take.keys() {
                if names.contains(&name.get_ref().as_str()) {
                    return Err(self.error(name.span(), format!("this op already has a `{name}`")));
                }
                names.push(name.get_ref());
            }
        }
        Ok(requests)
    }

    /// Reads one request. `names` lists the op's arguments and the values that its earlier requests extract.
    fn request(
        &self,
        entry: &RequestEntry,
        span: Range<usize>,
        around: &RequestContext<'_>,
        names: &[&str],
    ) -> Result<HttpRequest, ParseError> {
        let (method, path) = self.request_line(entry.request.as_ref(), span.clone())?;

        // Collect the placeholders in the path, the headers and the body, and resolve their origins.
        let mut placeholders = BTreeMap::new();
        let mut required = BTreeSet::new();
        let mut add = |text: &str, span: Range<usize>, is_shared: bool| {
            for name in names_in_braces(text) {
                let origin = self.origin(name, span.clone(), around, if is_shared { &[] } else { names })?;
                if around.is_login && !is_shared && matches!(origin, Origin::Login(_)) {
                    return Err(self.error(
                        span,
                        "the login cannot use its own result; use `take` to pass a value to later steps",
                    ));
                }
                placeholders.insert(name.to_owned(), origin);
                if !is_shared {
                    required.insert(name.to_owned());
                }
            }
            Ok(())
        };
        add(&path, entry.request.as_ref().map_or(span, Spanned::span), false)?;
        let mut headers = Vec::new();
        for (table, is_shared) in [(around.shared_headers, true), (&entry.headers, false)] {
            for (name, text) in table {
                add(text, name.span(), is_shared)?;
                headers.push(HttpHeader { name: self.header_name(name)?, text: text.clone() });
            }
        }
        let body = self.body(entry, &method, &headers, &around.arguments)?;
        let body_span = entry.body.as_ref().map(Spanned::span).or(entry.form.as_ref().map(Spanned::span));
        let body_text = match &body {
            Some(HttpBody::Json(value)) => value.to_string(),
            Some(HttpBody::Form(fields)) => fields.iter().map(|(_, value)| value).join(" "),
            Some(HttpBody::Text(text)) => text.clone(),
            None => String::new(),
        };
        add(&body_text, body_span.unwrap_or_default(), false)?;

        let take = entry.take.iter().map(|(name, part)| self.take(name, part)).try_collect()?;
        let fail = self.statuses(&entry.fail)?;
        // The default omits 202 Accepted, which only means that the request was queued.
        let ok = entry.ok.as_ref().map_or(Ok(vec![200, 201, 204]), |listed| self.statuses(listed))?;
        if let Some(status) = entry.ok.iter().flatten().chain(&entry.fail).duplicates().next() {
            return Err(self.error(status.span(), format!("the status {} is listed twice", status.get_ref())));
        }
        Ok(HttpRequest { method, path, headers, body, placeholders, required, take, ok, fail })
    }

    fn request_line(
        &self,
        line: Option<&Spanned<String>>,
        span: Range<usize>,
    ) -> Result<(Method, String), ParseError> {
        const EXAMPLE: &str = "a method and a path, such as \"POST /bookings\"";
        let Some(line) = line else {
            return Err(self.error(span, format!("missing field `request`: {EXAMPLE}")));
        };
        let (method, path) = line.get_ref().split_once(' ').unwrap_or_default();
        // A single placeholder can be the whole path, such as the `Location` of an earlier response.
        let is_path = path.starts_with('/') && path.replace(['{', '}'], "").parse::<Uri>().is_ok();
        let is_placeholder = names_in_braces(path).any(|name| path == format!("{{{name}}}"));
        match method.to_uppercase().parse::<Method>() {
            Ok(method) if is_path || is_placeholder => Ok((method, path.to_owned())),
            _ => Err(self.error(line.span(), format!("`request` must be {EXAMPLE}"))),
        }
    }

    fn header_name(&self, name: &Spanned<String>) -> Result<HeaderName, ParseError> {
        name.get_ref().parse().map_err(|error| self.error(name.span(), error))
    }

    fn body(
        &self,
        entry: &RequestEntry,
        method: &Method,
        headers: &[HttpHeader],
        arguments: &[&str],
    ) -> Result<Option<HttpBody>, ParseError> {
        let content_type = headers.iter().rfind(|header| header.name == CONTENT_TYPE);
        let is_json = content_type.is_none_or(|header| header.text.contains("json"));
        let body = match (&entry.body, &entry.form) {
            (Some(_), Some(form)) => return Err(self.error(form.span(), "give `body` or `form`, not both")),
            (None, Some(form)) => HttpBody::Form(form.get_ref().clone().into_iter().collect()),
            (Some(body), None) => match body.get_ref() {
                Value::String(text) if !is_json => HttpBody::Text(text.clone()),
                Value::String(text) if is_json_document(text) => {
                    let why = "this `body` would be sent as one string in quotes; write JSON as a table: { seat = \"{seat}\" }";
                    self.warnings.borrow_mut().push(self.error(body.span(), why).to_string());
                    HttpBody::Json(text.as_str().into())
                }
                value => HttpBody::Json(value.clone()),
            },
            (None, None) if [Method::POST, Method::PUT, Method::PATCH].contains(method) => {
                HttpBody::Json(arguments.iter().map(|name| (*name, format!("{{{name}}}"))).collect())
            }
            (None, None) => return Ok(None),
        };
        Ok(Some(body))
    }

    fn take(&self, name: &Spanned<String>, part: &TakeEntry) -> Result<(String, Take), ParseError> {
        Known::check_spelling_in_op(name.get_ref()).map_err(|why| self.error(name.span(), why))?;
        let take = match part {
            TakeEntry::Field(path) => {
                Take::Field(path.split('.').filter(|step| !step.is_empty()).map(str::to_owned).collect())
            }
            TakeEntry::Header { header } => {
                Take::Header(self.header_name(&Spanned::new(name.span(), header.clone()))?)
            }
            TakeEntry::Pattern { pattern } => match Regex::new(pattern) {
                Ok(regex) if regex.captures_len() > 1 => Take::Pattern(regex),
                Ok(_) => {
                    return Err(self.error(name.span(), "the pattern needs a group in ( ) around the value"));
                }
                Err(why) => {
                    return Err(
                        self.error(name.span(), format!("`{pattern}` is not a regular expression: {why}"))
                    );
                }
            },
        };
        Ok((name.get_ref().clone(), take))
    }

    pub(super) fn statuses(&self, listed: &[Spanned<u16>]) -> Result<Vec<u16>, ParseError> {
        match listed.iter().find(|status| !(200..600).contains(status.get_ref())) {
            Some(status) => Err(self.error(status.span(), "a status must be between 200 and 599")),
            None => Ok(listed.iter().map(|status| *status.get_ref()).collect()),
        }
    }

    fn origin(
        &self,
        name: &str,
        span: Range<usize>,
        around: &RequestContext<'_>,
        names: &[&str],
    ) -> Result<Origin, ParseError> {
        let why = match name.split_once('.') {
            _ if names.contains(&name) => return Ok(Origin::Op),
            _ if self.known.options().contains(&name) => return Ok(Origin::Option),
            Some(("env", variable)) => return Ok(Origin::Environment(variable.to_owned())),
            Some(("cookie", cookie)) if around.keeps_cookies => return Ok(Origin::Cookie(cookie.to_owned())),
            Some(("decoded-cookie", cookie)) if around.keeps_cookies => {
                return Ok(Origin::DecodedCookie(cookie.to_owned()));
            }
            Some(("cookie" | "decoded-cookie", _)) => {
                "clients keep cookies only with a [login] table, or with `cookies = true`"
            }
            Some(("login", path)) if around.has_login => {
                return Ok(Origin::Login(path.split('.').map(str::to_owned).collect()));
            }
            Some(("login", _)) => "the file has no [login] table",
            _ => {
                let known = names.iter().copied().chain(self.known.options()).collect_vec();
                let error = self.check_name("argument", name, span, &known).expect_err("it is not known");
                return Err(error.with_hint(&format!(
                    "for an environment variable, write {{env.NAME}}; for literal braces as in GraphQL, \
                     write {{ {name} }}"
                )));
            }
        };
        Err(self.error(span, format!("`{{{name}}}`: {why}")))
    }
}

/// Returns everything that looks like a placeholder, including names with characters that aren't allowed.
pub(super) fn names_in_braces(text: &str) -> impl Iterator<Item = &str> {
    let is_name = |name: &&str| {
        !name.is_empty() && name.chars().all(|letter| letter.is_alphanumeric() || "-_.".contains(letter))
    };
    text.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0)).filter(is_name)
}

fn is_json_document(text: &str) -> bool {
    let inside = text.trim_start().strip_prefix(['{', '[']);
    inside.is_some_and(|inside| inside.trim_start().starts_with(['"', '{']))
}
