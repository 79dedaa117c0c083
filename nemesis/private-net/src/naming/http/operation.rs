//! Finds the operation of an HTTP request, in protocols that send many operations to one URL.
//!
//! These are JSON-RPC, GraphQL, SOAP, XML-RPC and the two styles of AWS. Each check needs more evidence than
//! one field, so that a REST request with the body `{"method": "card"}` keeps its name.

use std::collections::BTreeSet;

use nemesis::Access;
use percent_encoding::percent_decode_str;

use super::{graphql, json};
use crate::naming::values;

/// The maximum number of distinct operations to include in the name of a batch.
const MAX_BATCH_NAMES: usize = 3;

#[derive(Debug)]
pub(super) struct Operation {
    pub(super) name: String,
    pub(super) access: Access,
}

impl Operation {
    pub(super) fn new(name: &str, access: Access) -> Option<Operation> {
        let name = values::limit_length(values::remove_from_identifier(name));
        (!name.is_empty()).then_some(Operation { name, access })
    }
}

/// Returns the path of a URL. The rest of an absolute URL may contain a password.
pub(super) fn path_of(url: &str) -> Option<&str> {
    if url.starts_with('/') {
        return Some(url);
    }
    let (_, address) = url.split_once("://")?;
    address.find('/').map(|slash| &address[slash..])
}

pub(super) fn from_header(name: &str, value: &str) -> Option<Operation> {
    match name {
        "x-amz-target" => Operation::new(value, Access::Write),
        "soapaction" => from_soap_action(value),
        "content-type" if value.starts_with("application/soap+xml") => {
            from_soap_action(value.split(';').find_map(|parameter| parameter.trim().strip_prefix("action="))?)
        }
        _ => None,
    }
}

fn from_soap_action(value: &str) -> Option<Operation> {
    let uri = value.trim_matches('"').split('?').next()?.replace('#', "/");
    let action = if uri.contains("://") { path_of(&uri)? } else { &uri };
    Operation::new(action.trim_start_matches('/'), Access::Write)
}

/// Looks for an operation in a query string or a form.
pub(super) fn from_form(form: &str, is_truncated: bool) -> Option<Operation> {
    let field = |name: &str| {
        let value = form.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
        Some(percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned())
    };
    // The query protocol of AWS can write even with `GET`.
    if let Some(action) = field("Action")
        && (is_truncated || field("Version").is_some())
    {
        return Operation::new(&action, Access::Write);
    }
    graphql::operation(&field("query")?, field("operationName").as_deref())
}

pub(super) fn from_body(body: &[u8], is_truncated: bool) -> Option<Operation> {
    let text = String::from_utf8_lossy(body);
    let text = text.trim_start_matches('\u{feff}').trim_start();
    match text.chars().next()? {
        '{' | '[' => from_json(text, is_truncated),
        '<' => from_xml(text),
        _ => from_form(text, is_truncated),
    }
    // With the type `application/graphql`, the body is the document itself.
    .or_else(|| graphql::operation(text, None))
}

fn from_json(text: &str, is_truncated: bool) -> Option<Operation> {
    let mut names = BTreeSet::new();
    // A write may follow the part of the body that we have.
    let mut access = if is_truncated { Access::Unknown } else { Access::Read };
    for object in json::objects(text) {
        match from_json_object(&object) {
            Some(operation) => {
                access = access.max(operation.access);
                names.insert(operation.name);
            }
            None => access = access.max(Access::Unknown),
        }
    }
    let names: Vec<String> = names.into_iter().take(MAX_BATCH_NAMES).collect();
    (!names.is_empty()).then(|| Operation { name: names.join(", "), access })
}

fn from_json_object(object: &json::Object) -> Option<Operation> {
    let has = |key: &str| object.contains_key(key);
    let has_only = |keys: &[&str]| object.keys().all(|key| keys.contains(&key.as_str()));
    let string = |key: &str| object.get(key)?.as_str();

    // JSON-RPC 1.0 has no `jsonrpc` key.
    if has("jsonrpc") || (has("params") && has_only(&["id", "method", "params"])) {
        return Operation::new(string("method")?, Access::Write);
    }
    if !has_only(&["query", "operationName", "variables", "extensions", "id", "documentId"]) {
        return None;
    }
    match string("query") {
        Some(document) => graphql::operation(document, string("operationName")),
        // A persisted query omits the document, and truncation can remove it.
        None if has("variables") || has("extensions") || has("query") => {
            Operation::new(string("operationName")?, Access::Unknown)
        }
        None => None,
    }
}

fn from_xml(text: &str) -> Option<Operation> {
    // Get the name of each opening tag without its namespace prefix, and the text that follows the tag.
    let mut elements = text.split('<').skip(1).filter_map(|part| {
        let (tag, content) = part.split_once('>')?;
        let name = tag.split([' ', '\t', '\r', '\n', '/']).next()?.rsplit(':').next()?;
        tag.starts_with(|c: char| c.is_alphabetic() || c == '_').then_some((name, content))
    });
    let name = match elements.next()?.0 {
        "Envelope" => elements.skip_while(|(name, _)| *name != "Body").nth(1)?.0,
        "methodCall" => elements.find(|(name, _)| *name == "methodName")?.1.trim(),
        _ => return None,
    };
    Operation::new(name, Access::Write)
}
