//! Builds a request from its template in the system file.

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, HOST};
use http::{HeaderValue, Uri};
use http_body_util::Full;
use itertools::Itertools as _;
use serde_json::Value;
use system_file::{HttpBody, HttpRequest, fill_arguments};
use workload::application::text_of;

use super::AnyError;
use crate::settings::secrets::percent_encoded;

pub(super) type Request = http::Request<Full<Bytes>>;

/// Builds a request by filling its placeholders from `values`. Omits a header if one of its placeholders has
/// no value.
pub(super) fn build(kind: &HttpRequest, values: &Value, host: &str) -> Result<Request, AnyError> {
    let mut request =
        http::Request::builder().method(&kind.method).uri(path_of(kind, values)?).header(HOST, host);
    let body = match &kind.body {
        Some(HttpBody::Json(template)) => {
            request = request.header(CONTENT_TYPE, "application/json");
            fill_json(template, values).to_string()
        }
        Some(HttpBody::Form(fields)) => {
            request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            fill_form(fields, values)
        }
        Some(HttpBody::Text(text)) => fill_arguments(text, values, text_of),
        _ => String::new(),
    };
    // Set `Content-Length: 0` explicitly. `hyper` omits it for an empty body, and some servers then respond
    // with 411 Length Required.
    if kind.body.is_some() && body.is_empty() {
        request = request.header(CONTENT_LENGTH, 0);
    }
    let mut request = request.body(Full::new(body.into()))?;
    for header in &kind.headers {
        if header.placeholders().all(|name| values.get(name).is_some()) {
            let value = HeaderValue::try_from(fill_arguments(&header.text, values, text_of))?;
            request.headers_mut().insert(&header.name, value);
        }
    }
    Ok(request)
}

fn path_of(kind: &HttpRequest, values: &Value) -> Result<String, AnyError> {
    // A path template without a leading `/`, such as `{next}`, may expand to a full URL. Keep only that URL's
    // path and query, so that the request always goes to the client's node.
    if !kind.path.starts_with('/') {
        let link = fill_arguments(&kind.path, values, text_of);
        let uri = link.parse::<Uri>().ok();
        let path = uri.as_ref().and_then(Uri::path_and_query).filter(|path| path.as_str().starts_with('/'));
        return Ok(path.ok_or_else(|| format!("`{link}` is neither a path nor a URL"))?.to_string());
    }

    let path = fill_arguments(&kind.path, values, |value| percent_encoded(&text_of(value)));
    // Reject `.` and `..` segments, which a server may resolve even if they are percent-encoded.
    if path.split('?').take(1).flat_map(|path| path.split('/')).any(|segment| matches!(segment, "." | "..")) {
        return Err(format!("{path} would lead to another path").into());
    }
    Ok(path)
}

/// Fills the placeholders in a JSON template. A string that is just one placeholder keeps the argument's
/// type, so `"{row}"` can become the number 7.
fn fill_json(template: &Value, arguments: &Value) -> Value {
    match template {
        Value::String(text) => {
            let name = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
            let whole = name.and_then(|name| arguments.get(name));
            whole.cloned().unwrap_or_else(|| fill_arguments(text, arguments, text_of).into())
        }
        Value::Array(elements) => elements.iter().map(|element| fill_json(element, arguments)).collect(),
        Value::Object(fields) => {
            fields.iter().map(|(name, field)| (name.clone(), fill_json(field, arguments))).collect()
        }
        other => other.clone(),
    }
}

fn fill_form(fields: &[(String, Value)], values: &Value) -> String {
    let mut pairs = Vec::new();
    for (name, template) in fields {
        let filled = fill_json(template, values);
        let repeated = filled.as_array().map_or(std::slice::from_ref(&filled), Vec::as_slice);
        pairs.extend(repeated.iter().map(|value| [name.clone(), text_of(value)]));
    }
    pairs.iter().map(|pair| pair.iter().map(|text| percent_encoded(text)).join("=")).join("&")
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;
    use serde_json::json;
    use system_file::Files;

    use super::*;

    /// Builds the request of an op that has these TOML keys and the arguments `name` and `row`.
    fn built(keys: &str, name: &str) -> Result<Request, AnyError> {
        let text = format!(
            "protocol = 'http'\nstart = ['x']\n[op.a]\narguments = {{ name = 'uuid', row = 'unique' }}\n{keys}"
        );
        let context = system_file::ParseContext::new(Vec::new(), Vec::new(), || unreachable!());
        let file = system_file::parse(&text, &Files::Directory("/app".into()), &context).unwrap();
        build(&file.application.http.ops["a"][0], &json!({ "name": name, "row": -7 }), "host")
    }

    async fn body(request: Request) -> Bytes {
        request.into_body().collect().await.unwrap().to_bytes()
    }

    #[tokio::test]
    async fn arguments_are_encoded_for_their_place() {
        let name = "a/b?\"{row}& é";
        let keys = "request = 'PUT /seats/{name}?row={row}'
            headers.key = 'k{row}'
            body = { row = '{row}', names = ['to {name}'], fixed = 1 }";
        let sent = built(keys, name).unwrap();
        assert_eq!(sent.uri(), "/seats/a%2Fb%3F%22%7Brow%7D%26%20%C3%A9?row=-7");
        assert_eq!(sent.headers()["key"], "k-7");
        let sent: Value = serde_json::from_slice(&body(sent).await).unwrap();
        assert_eq!(sent, json!({ "row": -7, "names": [format!("to {name}")], "fixed": 1 }));

        let form = built("request = 'POST /'\nform = { 'a[b]' = ['{name}', 2] }", "x&y=z").unwrap();
        assert_eq!(body(form).await, "a%5Bb%5D=x%26y%3Dz&a%5Bb%5D=2");
        let text = built("request = 'POST /'\nheaders.Content-Type = 'text/csv'\nbody = '{name},{row}'", "x");
        assert_eq!(body(text.unwrap()).await, "x,-7");
    }

    #[test]
    fn empty_form_has_a_length() {
        assert_eq!(built("request = 'POST /'\nform = {}", "").unwrap().headers()[CONTENT_LENGTH], "0");
        assert!(!built("request = 'GET /'", "").unwrap().headers().contains_key(CONTENT_LENGTH));
    }

    #[test]
    fn argument_cannot_add_a_header_or_leave_its_path_or_node() {
        assert!(built("request = 'GET /seats/{name}'", "..").is_err());
        assert!(built("request = 'GET /'\nheaders.key = '{name}'", "a\r\nAdmin: 1").is_err());
        assert_eq!(built("request = 'GET {name}'", "http://elsewhere/a?b").unwrap().uri(), "/a?b");
    }
}
