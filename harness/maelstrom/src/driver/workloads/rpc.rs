//! Translates ops into requests, and replies into outcomes.

use history::{Completion, Key, NodeId, Outcome};
use serde_json::{Map, Value, json};

use super::kafka::highest_offsets;
use super::{FINAL, Op, Positions, Workload};
use crate::driver::json::{self, quoted};

/// The error codes that mean a request definitely had no effect. Any other code leaves the outcome unknown.
const DEFINITE_ERRORS: [(i64, &str); 9] = [
    (1, "node-not-found"),
    (10, "not-supported"),
    (11, "temporarily-unavailable"),
    (12, "malformed-request"),
    (14, "abort"),
    (20, "key-does-not-exist"),
    (21, "key-already-exists"),
    (22, "precondition-failed"),
    (30, "txn-conflict"),
];

/// A request from a client to a node, with the reply format that the client expects.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) kind: &'static str,
    fields: Value,
    /// The name and type of the reply's result field, if it has one.
    answer: Option<(&'static str, Shape)>,
}

/// The expected type of a reply field.
#[derive(Clone, Copy, Debug)]
enum Shape {
    Any,
    /// Any value that is only compared for equality. It must not be rounded or confused with a different
    /// type.
    Opaque,
    Integer,
    List,
    Steps,
    Offsets,
    Messages,
}

/// A parsed reply.
pub(crate) enum Reply {
    /// Success, with the value of the result field, or null if the reply has no such field.
    Ok(Value),
    Error {
        code: Option<i64>,
        text: String,
    },
    /// An invalid reply. The string explains the problem, as the last part of an error message.
    Malformed(String),
}

/// A client's next step in executing an op.
pub(crate) enum Step {
    Send(Request),
    /// Sends a last request. If it succeeds, the op completes with this value.
    SendThen(Request, Value),
    End(Outcome<Completion>),
}

impl Request {
    fn new(kind: &'static str, fields: Value) -> Request {
        Request { kind, fields, answer: None }
    }

    fn answered_by(self, field: &'static str, shape: Shape) -> Request {
        Request { answer: Some((field, shape)), ..self }
    }

    pub(crate) fn init(node: NodeId, nodes: &[NodeId]) -> Request {
        Request::new("init", json!({ "node_id": node, "node_ids": nodes }))
    }

    pub(crate) fn topology(neighbours: &Value) -> Request {
        Request::new("topology", json!({ "topology": neighbours }))
    }

    pub(crate) fn body(&self, msg_id: u64) -> String {
        let mut body = json!({ "type": self.kind });
        for (name, value) in self.fields.as_object().into_iter().flatten() {
            body[name] = value.clone();
        }
        body["msg_id"] = msg_id.into();
        body.to_string()
    }

    /// Reads the body of the reply to this request.
    pub(crate) fn reply(&self, body: &str) -> Reply {
        let kind = json::member(body, "type").and_then(json::string);
        if kind.as_deref() == Some("error") {
            let code = json::member(body, "code").and_then(|code| code.parse().ok());
            let text = json::member(body, "text").and_then(json::string).unwrap_or_default();
            return Reply::Error { code, text: json::start_of(&text, 200) };
        }
        if kind.as_deref().and_then(|kind| kind.strip_suffix("_ok")) != Some(self.kind) {
            return Reply::Malformed(format!("its `type` must be `{}_ok` or `error`", self.kind));
        }

        let mut response = None;
        for (name, value) in json::members(body) {
            match (name, self.answer) {
                // Allow any field in `init_ok`, because Maelstrom only checks its `type`.
                _ if self.kind == "init" => {}
                ("type" | "in_reply_to", _) => {}
                ("msg_id", _) if value.parse::<i128>().is_ok() => {}
                ("msg_id", _) => {
                    return Reply::Malformed("its `msg_id` must be an integer, or absent".to_owned());
                }
                (_, Some((field, shape))) if field == name => match shape.read(value) {
                    None => return Reply::Malformed(format!("its `{field}` must be {}", shape.expected())),
                    value => response = value,
                },
                _ => {
                    return Reply::Malformed(format!(
                        "`{}_ok` must not have the field {}",
                        self.kind,
                        quoted(name)
                    ));
                }
            }
        }
        match (response, self.answer) {
            (None, Some((field, _))) => Reply::Malformed(format!("it lacks the field `{field}`")),
            (response, _) => Reply::Ok(response.unwrap_or_default()),
        }
    }
}

impl Shape {
    fn read(self, text: &str) -> Option<Value> {
        let mut value: Value = serde_json::from_str(text).ok()?;
        // Go writes an empty list as null, and Maelstrom's schemas accept that.
        let lists = match (self, &mut value) {
            (Shape::List | Shape::Steps, list) => vec![list],
            (Shape::Messages, Value::Object(logs)) => logs.values_mut().collect(),
            _ => Vec::new(),
        };
        for list in lists.into_iter().filter(|list| list.is_null()) {
            *list = json!([]);
        }

        let each =
            |list: &Value, fits: fn(&Value) -> bool| list.as_array().is_some_and(|all| all.iter().all(fits));
        let is_step =
            |step: &Value| step[0].is_string() && step.as_array().is_some_and(|parts| parts.len() == 3);
        let is_record =
            |record: &Value| record[0].is_i64() && record.as_array().is_some_and(|parts| parts.len() == 2);
        let fits = match self {
            Shape::Opaque if !value.is_u64() && !value.is_null() => return Some(opaque(text, value)),
            Shape::Any | Shape::Opaque => true,
            Shape::Integer => value.is_i64(),
            Shape::List => value.is_array(),
            Shape::Steps => each(&value, is_step),
            Shape::Offsets => value.as_object()?.values().all(Value::is_i64),
            Shape::Messages => value.as_object()?.values().all(|records| each(records, is_record)),
        };
        fits.then_some(value)
    }

    fn expected(self) -> &'static str {
        match self {
            Shape::Any | Shape::Opaque => "JSON of less than 128 levels",
            Shape::Integer => "an integer",
            Shape::List => "a list",
            Shape::Steps => r#"a list of steps such as ["r", 1, null]"#,
            Shape::Offsets => r#"an object such as {"k1": 2}, which is {} if it is empty"#,
            Shape::Messages => {
                r#"an object of lists such as {"k1": [[0, 7], [1, 8]]}, with {} or [] for nothing"#
            }
        }
    }
}

/// Encodes a value as a string, because the checkers accept only numbers and strings. They treat `"3"` and
/// `3` as equal, so a string that is itself valid JSON keeps its quotes.
fn opaque(text: &str, value: Value) -> Value {
    match &value {
        Value::String(content) if serde_json::from_str::<Value>(content).is_err() => value,
        _ => json::canonical(text).into(),
    }
}

/// Starts an op. Returns its first request, or its outcome if it needs no request.
pub(crate) fn begin(workload: Workload, op: &Op, positions: &mut Positions, is_final: bool) -> Step {
    let value = &op.asked.value;
    let key = op
        .key
        .as_ref()
        .map(Key::as_str)
        .map(|key| key.parse::<u64>().map_or_else(|_| json!(key), Value::from));
    let bare = |kind| Request::new(kind, Map::new().into());
    Step::Send(match (op.asked.f.as_str(), workload) {
        ("echo", _) => Request::new("echo", json!({ "echo": value })).answered_by("echo", Shape::Any),
        ("generate", _) => bare("generate").answered_by("id", Shape::Opaque),
        ("broadcast", _) => Request::new("broadcast", json!({ "message": value })),
        ("add", Workload::GSet) => Request::new("add", json!({ "element": value })),
        ("add", _) => Request::new("add", json!({ "delta": value })),
        ("read", Workload::Broadcast) => bare("read").answered_by("messages", Shape::List),
        ("read", Workload::GSet) => bare("read").answered_by("value", Shape::List),
        ("read", Workload::LinKv) => {
            Request::new("read", json!({ "key": key })).answered_by("value", Shape::Opaque)
        }
        ("read", _) => bare("read").answered_by("value", Shape::Integer),
        ("write", _) => Request::new("write", json!({ "key": key, "value": value })),
        ("cas", _) => Request::new("cas", json!({ "key": key, "from": value[0], "to": value[1] })),
        ("txn", _) => Request::new("txn", json!({ "txn": value })).answered_by("txn", Shape::Steps),
        ("send", _) => Request::new("send", json!({ "key": value[0][1], "msg": value[0][2] }))
            .answered_by("offset", Shape::Integer),
        ("poll", _) => Request::new("poll", json!({ "offsets": positions.to_json() }))
            .answered_by("msgs", Shape::Messages),
        ("assign", _) if is_final => {
            positions.assign(value);
            return ok(value.clone());
        }
        ("assign", _) => Request::new("list_committed_offsets", json!({ "keys": value }))
            .answered_by("offsets", Shape::Offsets),
        ("crash", _) => return Step::End(Outcome::Info("the client is replaced".to_owned())),
        (other, _) => return Step::End(Outcome::Fail(format!("no workload has the op {}", quoted(other)))),
    })
}

/// Handles a successful reply, and returns the op's next request or its outcome. `pending` is the value from
/// [`Step::SendThen`].
pub(crate) fn succeeded(op: &Op, response: Value, pending: Option<Value>, positions: &mut Positions) -> Step {
    let value = &op.asked.value;
    match op.asked.f.as_str() {
        "poll" => {
            // Advance the positions only after the offset commit succeeds. Otherwise, a failed commit would
            // look like skipped messages.
            if let Some(polled) = pending {
                positions.advance(&polled[0][1]);
                return ok(polled);
            }
            let offsets: Map<_, _> =
                highest_offsets(&response).map(|(key, offset)| (key.into(), offset.into())).collect();
            let polled = json!([["poll", response]]);
            if offsets.is_empty() {
                return ok(polled);
            }
            Step::SendThen(Request::new("commit_offsets", json!({ "offsets": offsets })), polled)
        }
        "assign" => {
            positions.assign(value);
            ok(value.clone())
        }
        "send" => ok(json!([["send", value[0][1], [response, value[0][2]]]])),
        "generate" if response.is_null() => ok("null".into()),
        "echo" | "generate" | "read" | "txn" => ok(response),
        _ => ok(value.clone()),
    }
}

fn ok(value: Value) -> Step {
    Step::End(Outcome::Ok(Completion { value, result: None }))
}

/// The outcome of an op whose request got an error with this code, or no reply.
pub(crate) fn failed(workload: Workload, op: &Op, code: Option<i64>, why: String) -> Outcome<Completion> {
    let is_definite = match (workload, op.asked.f.as_str()) {
        (Workload::LinKv | Workload::Broadcast, "read") | (Workload::Kafka, "assign") => true,
        (Workload::GSet | Workload::GCounter | Workload::PnCounter, _) => false,
        _ => DEFINITE_ERRORS.iter().any(|(definite, _)| Some(*definite) == code),
    };
    if is_definite { Outcome::Fail(why) } else { Outcome::Info(why) }
}

/// An error as the history records it: `error 20 (key-does-not-exist): not found`.
pub(crate) fn describe_error(code: Option<i64>, text: &str) -> String {
    let name = DEFINITE_ERRORS.iter().find(|(definite, _)| Some(*definite) == code);
    let name = name.map_or("indefinite", |(_, name)| name);
    let code = code.map_or_else(|| "without a code".to_owned(), |code| code.to_string());
    let separator = if text.is_empty() { "" } else { ": " };
    format!("error {code} ({name}){separator}{text}")
}

/// The final read of a set or a counter.
pub(crate) fn final_read() -> Op {
    Op::new("read", FINAL)
}
