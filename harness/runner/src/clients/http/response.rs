//! Parses HTTP responses: decodes the body, extracts the values that an op needs, and describes a response
//! for error messages.

use http::header::{CONTENT_LENGTH, CONTENT_TYPE, LINK, LOCATION, SET_COOKIE, TRANSFER_ENCODING};
use http::{HeaderValue, Method, StatusCode};
use itertools::Itertools as _;
use serde::de::IgnoredAny;
use serde_json::Value;
use system_file::{HttpRequest, Take};
use workload::application::{part_of, text_of};

use crate::classifier::is_credential_name;
use crate::cluster::interface::pagination::Pagination;
use crate::settings::secrets::{Secrets, for_each_scalar};

pub(super) type Response = http::Response<String>;

/// The maximum length of an ordinary word in a page title. A longer word may be a secret token.
const MAX_WORD: usize = 14;

/// The JSON fields that commonly hold error messages. They stay visible when other values are hidden.
const MESSAGE_FIELDS: [&str; 6] = ["detail", "error", "error_description", "errors", "message", "reason"];

/// Returns the body as JSON if it is JSON, as `null` if it is empty, and otherwise as a string.
pub(super) fn body_of(response: &Response) -> Value {
    let text = body_text(response);
    serde_json::from_str(text).unwrap_or_else(|_| if text.is_empty() { Value::Null } else { text.into() })
}

fn body_text(response: &Response) -> &str {
    response.body().trim_start_matches('\u{feff}')
}

/// Converts a header value to a string. Unlike `HeaderValue::to_str`, this accepts non-ASCII bytes.
pub(super) fn header_text(value: &HeaderValue) -> String {
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}

/// Returns the target of a redirect.
pub(super) fn location(response: &Response) -> Option<String> {
    response.headers().get(LOCATION).filter(|_| response.status().is_redirection()).map(header_text)
}

/// Extracts a JSON field, a header or a regex capture from a response. Returns `None` if it is missing.
pub(super) fn take(part: &Take, response: &Response) -> Option<Value> {
    match part {
        Take::Field(path) => part_of(&body_of(response), path).cloned(),
        Take::Header(name) => Some(header_text(response.headers().get(name)?).into()),
        Take::Pattern(regex) => Some(regex.captures(response.body())?.get(1)?.as_str().into()),
    }
}

/// Returns the reason why the body of a successful response can't be trusted, if there is one.
///
/// A body without a length ends when the connection closes. So if the server is killed, only the syntax of
/// the body shows that it is incomplete.
pub(super) fn body_error(request: &HttpRequest, response: &Response) -> Option<&'static str> {
    let status = response.status();
    let has_no_body = request.method == Method::HEAD
        || [StatusCode::NO_CONTENT, StatusCode::RESET_CONTENT].contains(&status);
    if has_no_body || !status.is_success() {
        return None;
    }
    let text = body_text(response).trim();
    let error = serde_json::from_str::<IgnoredAny>(text).err()?;

    let has_length =
        [CONTENT_LENGTH, TRANSFER_ENCODING].iter().any(|name| response.headers().contains_key(name));
    let may_be_json = is_json(response) || text.starts_with(['[', '{']);
    if !has_length && may_be_json && error.is_eof() {
        return Some("the connection closed before its JSON body was complete");
    }
    // Tolerate malformed JSON if the op extracts only headers and regex captures.
    let needs_json =
        request.take.is_empty() || request.take.iter().any(|(_, part)| matches!(part, Take::Field(_)));
    let is_malformed = needs_json && is_json(response) && !text.is_empty();
    is_malformed.then_some("its body is not the valid JSON that its Content-Type promises")
}

/// True if the `Content-Type` announces a single JSON document. False for streams such as
/// `application/x-ndjson`.
fn is_json(response: &Response) -> bool {
    let content_type = response.headers().get(CONTENT_TYPE).map_or_default(header_text);
    let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    media_type.ends_with("/json") || media_type.ends_with("+json")
}

/// Collects the signs that a response is only one page of a list.
pub(super) fn pagination(response: &Response) -> Pagination {
    let mut pagination = Pagination::from_body(&body_of(response));
    for (name, value) in response.headers() {
        let value = header_text(value);
        if name == LINK {
            let parameters = value.to_ascii_lowercase().replace(['"', ' '], "");
            pagination.has_next_page |= parameters.contains(";rel=next");
        } else {
            pagination.add_header(name.as_str(), &value);
        }
    }
    pagination.has_next_page |= response.status() == StatusCode::PARTIAL_CONTENT;
    pagination
}

/// Registers anything in the response that could be a token for redaction, even if the request failed.
pub(super) fn learn_credentials(response: &Response, secrets: &Secrets) {
    for (name, value) in response.headers() {
        if name == LOCATION || name == SET_COOKIE || is_credential_name(name.as_str()) {
            secrets.suspect_words(&format!("{name}: {}", header_text(value)));
        }
    }

    // Scan the re-serialized body, because JSON escapes such as `\/` in the original could split a token.
    let body = body_of(response);
    secrets.suspect_words(&text_of(&body));
    if !is_error(response) {
        for_each_scalar(&body, &mut |part| {
            if let Some(word) = part.as_str().filter(|text| !text.contains(char::is_whitespace)) {
                secrets.suspect(word);
            }
        });
    }
}

fn is_error(response: &Response) -> bool {
    response.status().is_client_error() || response.status().is_server_error()
}

/// Describes a response for the error of an op, for example `409 Conflict; the body is {"error":"taken"}`.
pub(super) fn describe(response: &Response, has_credentials: bool, secrets: &Secrets) -> String {
    format!("{}{}", response.status(), describe_content(response, has_credentials, secrets))
}

/// Describes a response whose status is not one of the `expected` ones.
pub(super) fn describe_unexpected(
    response: &Response,
    expected: &[u16],
    has_credentials: bool,
    secrets: &Secrets,
) -> String {
    let content = describe_content(response, has_credentials, secrets);
    format!("got {}, expected {}{content}", response.status().as_u16(), expected.iter().join(" or "))
}

/// Describes a response's redirect target or body. Returns an empty string if it has neither.
///
/// If the response may hold credentials and has no error status, only its structure is shown. For example, a
/// login that fails only because of a typo in `take` still returns a live token, which could look like
/// anything.
fn describe_content(response: &Response, has_credentials: bool, secrets: &Secrets) -> String {
    let hides_values = has_credentials && !is_error(response);
    // Redact before truncating, because a truncated secret wouldn't be recognized.
    if let Some(target) = location(response) {
        let target = if hides_values { target.split(['?', '#']).next().unwrap_or_default() } else { &target };
        return format!("; it redirects to {:.200}", secrets.concealed(target));
    }
    if is_html(response) {
        return match page_title(&secrets.concealed(response.body())) {
            Some(title) if !hides_values || has_only_words(&title) => {
                format!("; the page title is \"{title:.200}\"")
            }
            _ => "; the body is an HTML page".to_owned(),
        };
    }
    match body_of(response) {
        Value::Null => String::new(),
        Value::String(_) if hides_values => {
            "; the body is not shown, since it may contain credentials".to_owned()
        }
        mut body if hides_values => {
            hide_values(&mut body, false);
            format!("; the body is {:.200}", secrets.concealed(&body.to_string()))
        }
        _ => format!("; the body is {:.200}", secrets.concealed_body(response.body().trim())),
    }
}

/// True if the body looks like an HTML page. Ignores `Content-Type`, because many services label plain text
/// as HTML.
fn is_html(response: &Response) -> bool {
    let text = body_text(response).trim_start();
    let start = text[..text.floor_char_boundary(512)].to_ascii_lowercase();
    start.starts_with('<') && ["<!doctype html", "<html"].iter().any(|tag| start.contains(tag))
}

fn page_title(page: &str) -> Option<String> {
    // ASCII lowercasing preserves byte offsets, so positions in `lowercase` are valid in `page`.
    let lowercase = page.to_ascii_lowercase();
    let tag = lowercase.find("<title")?;
    let start = tag + lowercase[tag..].find('>')? + 1;
    let end = start + lowercase[start..].find("</title")?;
    Some(page[start..end].split_whitespace().join(" ")).filter(|title| !title.is_empty())
}

/// True for a title such as `Sign In - Gitea`, and false for one that may have a token, such as
/// `Success code=4/P7q`.
fn has_only_words(title: &str) -> bool {
    let is_word = |word: &str| {
        let mut letters = word.trim_matches(|letter: char| !letter.is_alphanumeric()).chars();
        let starts_with_letter = letters.next().is_none_or(char::is_alphabetic);
        starts_with_letter && word.chars().count() <= MAX_WORD && letters.all(char::is_lowercase)
    };
    title.split(' ').all(is_word)
}

/// Replaces each string and number with `…`, except for error messages.
fn hide_values(value: &mut Value, is_message: bool) {
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(|element| hide_values(element, is_message)),
        Value::Object(fields) => {
            for (name, field) in fields {
                hide_values(field, MESSAGE_FIELDS.contains(&name.as_str()));
            }
        }
        Value::String(_) | Value::Number(_) if !is_message => *value = "…".into(),
        _ => {}
    }
}
