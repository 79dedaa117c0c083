//! Reads a response: its body, the parts that an op takes, and a description for errors.

use http::header::{CONTENT_LENGTH, CONTENT_TYPE, LINK, LOCATION, SET_COOKIE, TRANSFER_ENCODING};
use http::{HeaderValue, Method, StatusCode};
use serde::de::IgnoredAny;
use serde_json::Value;
use system_file::{HttpRequest, Take};
use workload::application::{part_of, text_of};

use crate::cluster::interface::pagination::Pagination;
use crate::settings::secrets::{Secrets, for_each_scalar, is_credential_name};

pub(super) type Response = http::Response<String>;

/// The fields in which services explain an error.
const MESSAGE_FIELDS: [&str; 6] = ["detail", "error", "error_description", "errors", "message", "reason"];

/// Returns the body as JSON if it is JSON, and otherwise as a string.
pub(super) fn body_of(response: &Response) -> Value {
    let text = body_text(response);
    serde_json::from_str(text).unwrap_or_else(|_| if text.is_empty() { Value::Null } else { text.into() })
}

fn body_text(response: &Response) -> &str {
    response.body().trim_start_matches('\u{feff}')
}

/// A header may have any bytes, which `to_str` rejects.
pub(super) fn header_text(value: &HeaderValue) -> String {
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}

/// Returns the target of a redirect.
pub(super) fn location(response: &Response) -> Option<String> {
    response.headers().get(LOCATION).filter(|_| response.status().is_redirection()).map(header_text)
}

/// Returns this part of a response, if it has one.
pub(super) fn take(part: &Take, response: &Response) -> Option<Value> {
    match part {
        Take::Field(path) => part_of(&body_of(response), path).cloned(),
        Take::Header(name) => Some(header_text(response.headers().get(name)?).into()),
        Take::Pattern(regex) => Some(regex.captures(response.body())?.get(1)?.as_str().into()),
        _ => unreachable!("the parser has no other part"),
    }
}

/// Returns the reason why the body of a successful response can't be trusted, if there is one.
///
/// A body without a length ends when the connection closes. So if the server is killed, only the syntax of the body shows
/// that it is incomplete.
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
    // An op that takes only headers and patterns doesn't depend on the syntax.
    let needs_json =
        request.take.is_empty() || request.take.iter().any(|(_, part)| matches!(part, Take::Field(_)));
    let is_malformed = needs_json && is_json(response) && !text.is_empty();
    is_malformed.then_some("its body is not the valid JSON that its Content-Type promises")
}

/// True for a single JSON document. Types such as `application/x-ndjson` have several.
fn is_json(response: &Response) -> bool {
    let content_type = response.headers().get(CONTENT_TYPE).map(header_text).unwrap_or_default();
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

/// Learns the tokens in a response that may carry credentials, whether or not the request has succeeded.
pub(super) fn learn_credentials(response: &Response, secrets: &Secrets) {
    for (name, value) in response.headers() {
        if name == LOCATION || name == SET_COOKIE || is_credential_name(name.as_str()) {
            secrets.suspect_words(&format!("{name}: {}", header_text(value)));
        }
    }

    // Serializing the body again removes the escapes that would split a token.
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

/// Describes a response for the error of an op.
///
/// If a login succeeds at the service but not for the harness, as after a typo in `take`, its response has a live token.
/// That token may look like anything, so only the structure of such a response is shown.
pub(super) fn describe(response: &Response, has_credentials: bool, secrets: &Secrets) -> String {
    let hides_values = has_credentials && !is_error(response);
    let text = match location(response) {
        Some(target) if hides_values => format!("to {}", target.split(['?', '#']).next().unwrap_or_default()),
        Some(target) => format!("to {target}"),
        None if hides_values => outline(response),
        None => response.body().trim().to_owned(),
    };
    // A secret that is cut off would not be recognized. An outline has no values that `secrets` could name.
    let text = if hides_values { secrets.concealed(&text) } else { secrets.concealed_body(&text) };
    format!("{} {text:.200}", response.status()).trim_end().to_owned()
}

fn outline(response: &Response) -> String {
    match body_of(response) {
        Value::Null => String::new(),
        Value::String(_) => "(the body is not shown, since it may contain credentials)".to_owned(),
        mut body => {
            hide_values(&mut body, false);
            body.to_string()
        }
    }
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
