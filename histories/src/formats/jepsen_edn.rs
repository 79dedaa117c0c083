//! Histories as EDN maps: the format of Jepsen, Knossos and Elle.
//!
//! ```text
//! {:index 0, :time 341187643, :process 1, :type :invoke, :f :read, :value nil}
//! #jepsen.history.Op{:index 1, :time 342667129, :process 1, :type :ok, :f :read, :value 3}
//! [{:process :nemesis, :type :info, :f :start, :value "Cut off [:n1]"}
//!  {:type :invoke, :f :txn, :process 7, :value [[:append 9 1] [:r 9 nil]]}]
//! ```
//!
//! The maps may be bare or in one vector, on separate lines or not, tagged or not; their keys are keywords or
//! strings. Unknown fields are skipped. Known ones must not occur twice.
//!
//! Ambiguities are resolved as follows:
//! - **File order is authoritative.** Jepsen's threads write concurrently, so `:time` may decrease slightly.
//!   It is then raised to the previous timestamp. `:index` must increase, but may have gaps because histories
//!   get filtered. Lines without an index are numbered automatically.
//! - **Keys.** Jepsen stores independent keys in the value: `[k v]`, or for a `cas`, `[k old new]` or `[k
//!   [old new]]`. A value is treated as such a tuple only if no other interpretation is plausible. A `:key`
//!   field, even a nil one, disables this, which allows registers to hold pairs.
//! - **Versions.** Jepsen's etcd test writes `[version value]`, with a nil version in the invocation. The
//!   version is dropped.
//! - **The value of a read is its result**, unless it holds transaction steps. Knossos copies the result into
//!   the invocation. We remove that copy and check that the completion matches it. If a read has an argument,
//!   it goes in `:asked`.
//! - **Failed compare-and-sets and nil reads** depend on the [`Reading`], which defaults to
//!   [`Reading::Knossos`].
//! - **Missing fields.** Lines without `:process` belong to a single process. Without `:f`, a vector of
//!   vectors is a `txn`, and a completion inherits the `f` of its invocation. Any other line with a nil `:f`
//!   is kept as a nemesis line, provided that it is an `:info` or has no value.
//!
//! The exporter writes one map per line. An op that returned *false* becomes a `:fail`, as in Jepsen's
//! clients, so that other tools check it correctly. Three markers let our own reader recover the exact
//! meaning: `:result false` for such an op, `:absent true` for a read that really returned `nil`, and
//! `:refused false` for a compare-and-set that failed for a reason other than a value mismatch.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::details::{DETAILS, Extras};
use crate::flat_edn::TxnMap;
use crate::formats::edn::Edn;
use crate::formats::edn::fields::Fields;
use crate::formats::line::{LineFields, NotALine, client};
use crate::formats::reading::{self, Reading};
use crate::json::{Actor, RawLine, Type};
use crate::modifiers::AMBIGUOUS;
use crate::names::{Key, NodeId, Process};
use crate::ops::txn;
use crate::times::Written;

/// Decodes maps into lines, tracking open ops and the last index.
#[derive(Debug, Default)]
pub(crate) struct Decoder {
    /// The most recent `:index` in the file.
    index: Option<i128>,
    /// The open op of each process.
    open: BTreeMap<Process, Begun>,
    /// Whether the last map had no `:process`.
    pub(crate) lacks_process: bool,
}

/// The parts of an invocation that are needed to decode its completion.
#[derive(Debug)]
struct Begun {
    f: String,
    /// True if the invocation's value is a `[key value]` tuple.
    tuple: bool,
    /// True if the invocation's value is a `[version value]` pair.
    versioned: bool,
    /// The result that was already filled in on a read's invocation, as Knossos does.
    announced: Option<Value>,
}

impl Decoder {
    /// Decodes a map into a line whose index is at least `next`.
    pub(crate) fn read(&mut self, datum: Edn, next: u64, reading: Reading) -> Result<RawLine, NotALine> {
        let Edn::Map(pairs) = datum.untagged() else { return Err(NotALine::NoMap) };
        let mut fields = Fields(pairs);
        let index = self.index(fields.take("index")?, next)?;
        let written = match fields.take("time")? {
            None | Some(Edn::Nil) => None,
            Some(Edn::Integer(time)) => Some(Written::Whole(u64::try_from(time.max(0)).unwrap_or(u64::MAX))),
            Some(Edn::Float(time)) => Some(Written::Float(time)),
            Some(other) => return Err(NotALine::wrong("time", "a number", &other)),
        };
        let node = fields.take("node")?.and_then(|node| NodeId::named(node.name()?));
        let found = self.read_op(&mut fields, reading)?;
        let mut details = Vec::new();
        for name in DETAILS {
            details.extend(fields.take(name).ok().flatten().map(|value| (*name, value.into_json())));
        }
        let extras = Extras { details, modifiers: fields.take_modifiers(), time: None };
        Ok(RawLine { written, node, unknown: fields.unknown(), extras, ..found.at(index) })
    }

    /// Decodes a map from the fast-path parser. Returns `None` if the map needs a full [read](Decoder::read).
    pub(crate) fn read_txn(&mut self, map: TxnMap, next: u64) -> Option<RawLine> {
        let TxnMap { index, time, process, kind, steps, error } = map;
        let is_plain = |begun: &Begun| begun.f == "txn" && !begun.tuple;
        if !self.open.get(&process).is_none_or(is_plain) {
            return None;
        }
        let index = self.index(index.map(|index| Edn::Integer(index.into())), next).ok()?;
        self.lacks_process = false;
        if kind == Type::Invoke {
            let begun = Begun { f: "txn".to_owned(), tuple: false, versioned: false, announced: None };
            self.open.insert(process, begun);
        } else {
            self.open.remove(&process);
        }
        let raw = LineFields::of_client(process, kind, "txn".to_owned()).at(index);
        Some(RawLine { written: time.map(Written::Whole), steps: Some(steps), error, ..raw })
    }

    /// Chooses the line's index. Keeps the file's index where possible, so that users can find the line.
    fn index(&mut self, given: Option<Edn>, next: u64) -> Result<u64, NotALine> {
        match given {
            None | Some(Edn::Nil) => Ok(next),
            Some(Edn::Integer(index))
                if self.index.is_none_or(|last| last < index) && index < INDEX_LIMIT.into() =>
            {
                self.index = Some(index);
                Ok(next.max(u64::try_from(index).unwrap_or(0)))
            }
            Some(other) => {
                let expected = "a number greater than the one before, and below 2^32";
                Err(NotALine::wrong("index", expected, &other))
            }
        }
    }

    pub(crate) fn read_op(&mut self, fields: &mut Fields, reading: Reading) -> Result<LineFields, NotALine> {
        let process = fields.take("process")?;
        self.lacks_process = matches!(process, None | Some(Edn::Nil));
        let process = match process {
            None if fields.misspells("process") => return Err(NotALine::Missing { field: "process" }),
            None | Some(Edn::Nil) => Some(Process(0)),
            Some(process) => client(&as_keyword(process))?,
        };
        let kind = Type::from_edn(&as_keyword(fields.take_required("type")?))?;
        let value = if process.is_some() { fields.take_data("value") } else { fields.take("value") };
        let value = value?.unwrap_or(Edn::Nil);
        let f = fields.take("f")?;
        let error = fields.error()?;
        let Some(process) = process else {
            // This is a nemesis line, so accept any `:f`, such as `:start`, `[:partition :heal]` or nil.
            return Ok(LineFields {
                error,
                ..LineFields::of_nemesis(kind, fault_name(f.as_ref()), value.into_json())
            });
        };
        let begun = if kind == Type::Invoke { None } else { self.open.remove(&process) };
        let f = match f {
            None | Some(Edn::Nil) if begun.is_some() => {
                begun.as_ref().map_or_else(String::new, |it| it.f.clone())
            }
            None | Some(Edn::Nil) if is_txn(&value) || has_key_tuple("txn", &value) => "txn".to_owned(),
            Some(Edn::Nil) if kind == Type::Info || value == Edn::Nil => {
                return Ok(LineFields {
                    error,
                    ..LineFields::of_nemesis(kind, fault_name(None), value.into_json())
                });
            }
            None | Some(Edn::Nil) => return Err(NotALine::Missing { field: "f" }),
            Some(f) => f.name().ok_or_else(|| NotALine::wrong("f", "a keyword", &f))?.to_owned(),
        };
        let key = fields.take("key")?;
        // With an explicit `:key`, the value contains neither a key nor a version.
        let is_plain = key.is_some();
        let (key, value) = match key {
            Some(key) => (Some(key).filter(|key| *key != Edn::Nil).map(|key| key_named(&key)), value),
            None if begun.as_ref().map_or_else(|| has_key_tuple(&f, &value), |begun| begun.tuple) => {
                split_tuple(value)
            }
            None => (None, value),
        };
        let versioned =
            !is_plain && begun.as_ref().map_or_else(|| has_version(&f, &value), |begun| begun.versioned);
        let value = if versioned { without_version(value) } else { value };
        if let Some(set) = set_in_steps(&value) {
            return Err(NotALine::wrong("value", "steps that read lists, in their order, and no sets", set));
        }
        let tuple = !is_plain && key.is_some();
        let result = fields.take_data("result")?.map(Edn::into_json);
        let value = value.into_json();
        let mut found = LineFields { key, value, result, error, ..LineFields::of_client(process, kind, f) };
        if kind == Type::Invoke {
            let announced = take_announced(&mut found, fields)?;
            self.open.insert(process, Begun { f: found.f.clone(), tuple, versioned, announced });
        } else if let Some(announced) = begun.and_then(|begun| begun.announced) {
            check_announced(&found, &announced)?;
        }
        interpret(found, fields, reading)
    }
}

/// Takes the result that Knossos copies into a read's invocation, and puts the read's `:asked` argument in
/// its place. Returns `None` for other ops, or if the value holds only nils.
fn take_announced(found: &mut LineFields, fields: &mut Fields) -> Result<Option<Value>, NotALine> {
    if found.f != "read" || txn::is_txn(&found.f, &found.value) {
        return Ok(None);
    }
    let argument = fields.take_data("asked")?.map_or(Value::Null, Edn::into_json);
    let value = std::mem::replace(&mut found.value, argument);
    Ok(Some(value).filter(|value| !is_placeholder(value)))
}

/// Whether a value holds nothing but nils.
fn is_placeholder(value: &Value) -> bool {
    match value {
        Value::Array(all) => all.iter().all(is_placeholder),
        Value::Object(pairs) => pairs.values().all(is_placeholder),
        other => other.is_null(),
    }
}

/// Checks that a successful read returned the value that was filled in on its invocation.
fn check_announced(end: &LineFields, announced: &Value) -> Result<(), NotALine> {
    let has_result = end.result.as_ref().is_some_and(|result| !result.is_null() && result != announced);
    if end.kind == Type::Ok && (end.value != *announced || has_result) {
        let expected = "nil or the result in the invocation of a read (an argument belongs in :asked)";
        return Err(NotALine::wrong("value", expected, &Edn::from_json(announced)));
    }
    Ok(())
}

/// Finds a read step whose result is a set with more than one element.
fn set_in_steps(value: &Edn) -> Option<&Edn> {
    items(value)?.iter().find_map(|step| match items(step)? {
        [Edn::Keyword(name), _, set @ Edn::Set(all)] if matches!(&**name, "r" | "read") && all.len() > 1 => {
            Some(set)
        }
        _ => None,
    })
}

/// The exclusive upper bound on `:index`. The checker stores indexes in 32 bits.
const INDEX_LIMIT: u32 = u32::MAX;

fn fault_name(f: Option<&Edn>) -> String {
    f.map_or_else(|| "nil".to_owned(), |f| f.name().map_or_else(|| f.to_string(), str::to_owned))
}

/// Splits Jepsen's `[key value]` or `[key old new]` tuple into its key and the rest. Any other value is
/// returned unchanged, with no key.
fn split_tuple(value: Edn) -> (Option<Key>, Edn) {
    match value {
        Edn::Vector(mut all) if all.len() == 2 || all.len() == 3 => {
            let key = key_named(&all.remove(0));
            let value = if all.len() == 1 { all.remove(0) } else { Edn::Vector(all) };
            (Some(key), value)
        }
        other => (None, other),
    }
}

/// Decides what a compare-and-set's completion or a nil read means. The fields that our exporter adds
/// (`:result`, `:absent` and `:refused`) take precedence over `reading`.
fn interpret(found: LineFields, fields: &mut Fields, reading: Reading) -> Result<LineFields, NotALine> {
    let absent = fields.take("absent")? == Some(Edn::Bool(true));
    let may_be_mismatch = fields.take("refused")? != Some(Edn::Bool(false));
    Ok(match found.kind {
        Type::Fail if returned_false(&found.f, found.result.as_ref()) => {
            LineFields { kind: Type::Ok, ..found }
        }
        Type::Fail if found.f == "cas" && may_be_mismatch => failed_cas(found, reading),
        Type::Ok if found.f == "cas" && found.result.is_none() => {
            LineFields { result: Some(Value::Bool(true)), ..found }
        }
        Type::Ok if found.f == "read" && found.value.is_null() && !absent => {
            reading::read_nil(found, reading)
        }
        _ => found,
    })
}

/// True if the op returned `false`, like a compare-and-set that found a different value. Transactions are
/// excluded.
fn returned_false(f: &str, result: Option<&Value>) -> bool {
    f != "txn" && result == Some(&Value::Bool(false))
}

/// Interprets a compare-and-set that failed.
fn failed_cas(mut found: LineFields, reading: Reading) -> LineFields {
    // Some clients put the error in place of the value.
    if let Value::String(why) = &mut found.value {
        found.error.get_or_insert(std::mem::take(why));
        found.value = Value::Null;
    }
    if reading::may_be_mismatch(found.error.as_deref()) {
        reading::mismatched_cas(found, reading)
    } else {
        found
    }
}

/// True if a register op's invocation has a version placeholder, as in `[nil 3]`, `[nil [3 4]]` or `[nil
/// nil]`.
fn has_version(f: &str, value: &Edn) -> bool {
    let Edn::Vector(all) = value else { return false };
    match (f, all.as_slice()) {
        ("read" | "write", [Edn::Nil, _]) => true,
        ("cas", [Edn::Nil, Edn::Vector(both)]) => both.len() == 2,
        _ => false,
    }
}

fn without_version(value: Edn) -> Edn {
    match value {
        Edn::Vector(mut all) if all.len() == 2 => all.remove(1),
        other => other,
    }
}

/// Converts a string to a keyword, because some tools write `"ok"` instead of `:ok`.
fn as_keyword(datum: Edn) -> Edn {
    match datum {
        Edn::Text(name) => Edn::Keyword(name),
        other => other,
    }
}

fn key_named(key: &Edn) -> Key {
    Key::new(key.name().map_or_else(|| key.to_string(), str::to_owned))
}

/// The items of a vector or a list.
fn items(datum: &Edn) -> Option<&[Edn]> {
    match datum {
        Edn::Vector(all) | Edn::List(all) => Some(all),
        _ => None,
    }
}

fn is_txn(value: &Edn) -> bool {
    items(value).is_some_and(|all| !all.is_empty() && all.iter().all(|one| items(one).is_some()))
}

/// Whether the value of this op is a tuple of a key and the actual value.
fn has_key_tuple(f: &str, value: &Edn) -> bool {
    let Edn::Vector(all) = value else { return false };
    let name = |key: &Edn| matches!(key, Edn::Integer(_) | Edn::Text(_) | Edn::Keyword(_) | Edn::Symbol(_));
    match (f, all.as_slice()) {
        ("cas", [key, Edn::Vector(both) | Edn::List(both)]) => name(key) && both.len() == 2,
        ("txn", [key, asked]) => name(key) && is_txn(asked),
        ("read" | "write" | "add" | "acquire" | "release", [key, _])
        | ("transfer", [key, Edn::Map(_)])
        | ("cas", [key, _, _]) => name(key),
        _ => false,
    }
}

/// Writes lines as maps.
#[derive(Debug, Default)]
pub(crate) struct Encoder {
    /// The keys that `send` ops gave as strings. A `poll` result is a JSON object, where all keys are
    /// strings, so the encoder uses this set to choose between `"1"` and `1`.
    text_keys: BTreeSet<String>,
}

impl Encoder {
    /// Encodes a line as a map followed by a newline.
    pub(crate) fn write(&mut self, raw: &RawLine) -> Vec<u8> {
        let value = self.log_steps(raw).unwrap_or_else(|| with_number_keys(&raw.value));
        write(raw, value)
    }

    /// The value of a send or a poll in Jepsen's form: `[[:send 1 7]]`, or `[[:poll {1 [[0 7]]}]]`.
    fn log_steps(&mut self, raw: &RawLine) -> Option<Edn> {
        let steps = raw.value.as_array().filter(|_| raw.f == "send" || raw.f == "poll")?;
        let mut written = Vec::new();
        for step in steps {
            let (name, rest) = step.as_array()?.split_first()?;
            let mut parts = vec![Edn::Keyword(name.as_str().filter(|name| *name == raw.f)?.to_owned())];
            if let [Value::String(key), _] = rest {
                self.text_keys.insert(key.clone());
            }
            parts.extend(rest.iter().map(|part| self.step_part(part)));
            written.push(Edn::Vector(parts));
        }
        Some(Edn::Vector(written))
    }

    fn step_part(&self, part: &Value) -> Edn {
        let Value::Object(logs) = part else { return Edn::from_json(part) };
        let key = |name: &String| {
            let number = number_named(name).filter(|_| !self.text_keys.contains(name));
            number.unwrap_or_else(|| Edn::Text(name.clone()))
        };
        Edn::Map(logs.iter().map(|(name, records)| (key(name), Edn::from_json(records))).collect())
    }
}

/// Converts a value to EDN, turning numeric object keys into integers, as in Jepsen's bank accounts.
fn with_number_keys(value: &Value) -> Edn {
    let Value::Object(pairs) = value else { return Edn::from_json(value) };
    let key = |name: &str| number_named(name).unwrap_or_else(|| Edn::keyword_or_text(name));
    Edn::Map(pairs.iter().map(|(name, value)| (key(name), Edn::from_json(value))).collect())
}

/// Parses `name` if it is an integer in canonical form.
fn number_named(name: &str) -> Option<Edn> {
    let number = name.parse::<i64>().ok().filter(|number| number.to_string() == name)?;
    Some(Edn::Integer(number.into()))
}

/// Encodes a line as an EDN map followed by a newline.
///
/// `value` is `raw.value` converted to EDN. It is not used for transactions, which need their own conversion,
/// or for client reads without a result, whose value is nil.
fn write(raw: &RawLine, value: Edn) -> Vec<u8> {
    let rejected = raw.kind == Type::Ok && returned_false(&raw.f, raw.result.as_ref());
    let kind = if rejected { Type::Fail } else { raw.kind };
    let (value, asked) = if txn::is_txn(&raw.f, &raw.value) {
        (micro_ops(&raw.value), None)
    } else if raw.f == "read" && raw.kind != Type::Ok && raw.process != Actor::Nemesis {
        let has_argument = raw.kind == Type::Invoke && !raw.value.is_null();
        (Edn::Nil, has_argument.then(|| Edn::from_json(&raw.value)))
    } else {
        (value, None)
    };
    let failed_otherwise = raw.kind == Type::Fail && raw.f == "cas";
    let is_ambiguous = raw.extras.modifiers.iter().any(|name| name == AMBIGUOUS);
    let absent = raw.kind == Type::Ok && raw.f == "read" && raw.value.is_null() && !is_ambiguous;
    let process = match raw.process {
        Actor::Client(process) => Edn::Integer(process.0.into()),
        Actor::Nemesis => Edn::Keyword("nemesis".to_owned()),
    };
    // Omit `:result true` from a compare-and-set, because `:ok` implies it.
    let result = raw.result.as_ref().filter(|result| raw.f != "cas" || **result != Value::Bool(true));
    let key = match &raw.key {
        Some(key) => Some(Edn::Text(key.as_str().to_owned())),
        None => (has_key_tuple(&raw.f, &value) || has_version(&raw.f, &value)).then_some(Edn::Nil),
    };
    let fields = [
        ("index", Some(Edn::Integer(raw.index.into()))),
        ("time", Some(Edn::Integer(raw.time.into()))),
        ("process", Some(process)),
        ("type", Some(Edn::Keyword(kind.name().to_owned()))),
        ("f", Some(Edn::keyword_or_text(&raw.f))),
        ("key", key),
        ("value", Some(value)),
        ("asked", asked),
        ("refused", failed_otherwise.then_some(Edn::Bool(false))),
        ("absent", absent.then_some(Edn::Bool(true))),
        ("result", result.map(Edn::from_json)),
        ("error", raw.error.clone().map(Edn::Text)),
        ("node", raw.node.map(|node| Edn::Text(node.name().as_ref().to_owned()))),
    ];
    // A read of `nil` without `:absent` is ambiguous already, so it needs no marker.
    let extras = raw.extras.fields().filter(|(name, _)| !(*name == AMBIGUOUS && raw.f == "read"));
    let extras = extras.map(|(name, value)| (name, Some(Edn::from_json(&value))));
    let all = fields.into_iter().chain(extras);
    let pairs = all.filter_map(|(name, datum)| Some((Edn::keyword_or_text(name), datum?)));
    let mut line = Edn::Map(pairs.collect()).to_string().into_bytes();
    line.push(b'\n');
    line
}

/// Converts steps like `["append", 1, 2]` to `[:append 1 2]`, which Elle requires.
fn micro_ops(value: &Value) -> Edn {
    let mut value = Edn::from_json(value);
    if let Edn::Vector(all) = &mut value {
        for micro_op in all {
            if let Edn::Vector(parts) = micro_op
                && let Some(Edn::Text(name)) = parts.first()
            {
                parts[0] = Edn::keyword_or_text(name);
            }
        }
    }
    value
}
