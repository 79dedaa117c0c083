//! The services that nodes can use by name: three key-value stores, and a source of timestamps.
//!
//! As in Maelstrom, `seq-kv` and `lww-kv` deliberately return the stale values that their consistency models
//! allow. Keys and values can be any JSON.

use std::collections::{BTreeMap, VecDeque};

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use serde_json::Value;

use crate::driver::json;
use crate::driver::message::Address;

/// The number of recent states from which `seq-kv` may serve a request.
const SEQUENTIAL_STATES: u64 = 32;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, strum::Display)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Service {
    LinKv,
    SeqKv,
    LwwKv,
    LinTso,
}

impl Service {
    pub(crate) const ALL: [Service; 4] = [Service::LinKv, Service::SeqKv, Service::LwwKv, Service::LinTso];

    /// Lists the supported request types, for use in an error message.
    pub(crate) fn requests(self) -> &'static str {
        if self == Service::LinTso { "`ts`" } else { "`read`, `write` or `cas`" }
    }
}

/// The state of all services. Keys and values are JSON as text.
pub(crate) struct Services {
    rng: ChaCha8Rng,
    linearizable: Store,
    sequential: Sequential,
    /// The two replicas of `lww-kv`. In Maelstrom they never exchange writes, and programs are written for
    /// that behavior.
    replicas: [Store; 2],
    next_timestamp: u64,
}

impl Services {
    pub(crate) fn new(rng: ChaCha8Rng) -> Services {
        let (linearizable, sequential, replicas) = Default::default();
        Services { rng, linearizable, sequential, replicas, next_timestamp: 0 }
    }

    /// The size of all keys and values that are kept.
    pub(crate) fn bytes(&self) -> usize {
        let of_replicas: usize = self.replicas.iter().map(|replica| replica.bytes).sum();
        self.linearizable.bytes + self.sequential.bytes + of_replicas
    }

    /// Handles a request, and returns the reply's body. Returns `None` for an unsupported request type.
    pub(crate) fn answer(&mut self, service: Service, sender: Address, body: &str) -> Option<String> {
        let fields = match service {
            Service::LinKv => self.linearizable.apply(&Request::read(body, true)?),
            Service::SeqKv => self.sequential.apply(&Request::read(body, true)?, sender, &mut self.rng),
            Service::LwwKv => {
                let request = Request::read(body, false)?;
                self.replicas[self.rng.random_range(0..2)].apply(&request)
            }
            Service::LinTso => {
                json::member(body, "type").filter(|kind| *kind == r#""ts""#)?;
                self.next_timestamp += 1;
                format!(r#""type":"ts_ok","ts":{}"#, self.next_timestamp - 1)
            }
        };
        Some(format!(r#"{{{fields},"in_reply_to":{}}}"#, json::member(body, "msg_id").unwrap_or("null")))
    }
}

/// A request to a key-value store.
struct Request<'a> {
    key: String,
    action: Action<'a>,
}

enum Action<'a> {
    Read,
    Write(&'a str),
    Cas { from: &'a str, to: &'a str, creates: bool },
}

impl<'a> Request<'a> {
    fn read(body: &'a str, may_create: bool) -> Option<Request<'a>> {
        // As in Maelstrom, a missing field is null: Go's library leaves out empty values.
        let field = |name| json::member(body, name).unwrap_or("null");
        let action = match field("type") {
            r#""read""# => Action::Read,
            r#""write""# => Action::Write(field("value")),
            r#""cas""# => {
                let creates = may_create && !matches!(field("create_if_not_exists"), "null" | "false");
                Action::Cas { from: field("from"), to: field("to"), creates }
            }
            _ => return None,
        };
        Some(Request { key: json::canonical(field("key")).into_owned(), action })
    }

    /// Evaluates the request against the key's current value. Returns the reply's fields, and the new value
    /// if it changed.
    fn outcome(&self, current: Option<&str>) -> (String, Option<&'a str>) {
        let error =
            |code: u32, text: &str| format!(r#""type":"error","code":{code},"text":{}"#, Value::from(text));
        let is_current = |value: &str| {
            current
                .is_some_and(|current| current == value || json::canonical(current) == json::canonical(value))
        };
        let set = |kind: &str, value: &'a str| {
            (format!(r#""type":"{kind}""#), (!is_current(value)).then_some(value))
        };
        match (&self.action, current) {
            (Action::Read, Some(value)) => (format!(r#""type":"read_ok","value":{value}"#), None),
            (Action::Write(value), _) => set("write_ok", value),
            (Action::Cas { from, to, .. }, Some(_)) if is_current(from) => set("cas_ok", to),
            (Action::Cas { from, .. }, Some(value)) => {
                (error(22, &format!("current value {value} is not {from}")), None)
            }
            (Action::Cas { to, creates: true, .. }, None) => set("cas_ok", to),
            (Action::Read | Action::Cas { .. }, None) => (error(20, "key does not exist"), None),
        }
    }
}

/// A store that keeps only the latest value of each key.
#[derive(Default)]
struct Store {
    values: BTreeMap<String, String>,
    bytes: usize,
}

impl Store {
    fn apply(&mut self, request: &Request<'_>) -> String {
        let key = &request.key;
        let (reply, written) = request.outcome(self.values.get(key).map(String::as_str));
        if let Some(value) = written {
            self.bytes += key.len() + value.len();
            if let Some(replaced) = self.values.insert(key.clone(), value.to_owned()) {
                self.bytes -= key.len() + replaced.len();
            }
        }
        reply
    }
}

/// The sequentially consistent `seq-kv` store. A node may read an old version of the store, but never one
/// older than the last version that it saw.
#[derive(Default)]
struct Sequential {
    /// The recent values of each key, each with the number of the first state that has it.
    versions: BTreeMap<String, VecDeque<(u64, String)>>,
    bytes: usize,
    newest: u64,
    /// The last state that each sender has seen.
    positions: BTreeMap<Address, u64>,
}

impl Sequential {
    fn apply(&mut self, request: &Request<'_>, sender: Address, rng: &mut ChaCha8Rng) -> String {
        // Try the request on a random recent state, no older than the last one that this sender saw. If it
        // changes nothing there, return that possibly stale result.
        let oldest = self.newest.saturating_sub(SEQUENTIAL_STATES - 1);
        let position = self.positions.get(&sender).map_or(oldest, |position| oldest.max(*position));
        let state = rng.random_range(position..=self.newest);
        if let (reply, None) = request.outcome(self.value(&request.key, state)) {
            self.positions.insert(sender, state);
            return reply;
        }

        let (reply, written) = request.outcome(self.value(&request.key, self.newest));
        self.newest += 1;
        self.positions.insert(sender, self.newest);
        if let Some(value) = written {
            let versions = self.versions.entry(request.key.clone()).or_default();
            versions.push_back((self.newest, value.to_owned()));
            self.bytes += request.key.len() + value.len();
            while versions.get(1).is_some_and(|(since, _)| *since <= oldest) {
                let (_, forgotten) = versions.pop_front().expect("there are two versions");
                self.bytes -= request.key.len() + forgotten.len();
            }
        }
        reply
    }

    fn value(&self, key: &str, state: u64) -> Option<&str> {
        let version = self.versions.get(key)?.iter().rfind(|(since, _)| *since <= state);
        version.map(|(_, value)| value.as_str())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::json;

    use super::*;
    use crate::driver::random::Stream;

    fn ask(services: &mut Services, service: Service, node: usize, body: &Value) -> Value {
        serde_json::from_str(&services.answer(service, Address::Node(node), &body.to_string()).unwrap())
            .unwrap()
    }

    #[test]
    fn lin_kv_compares_values_as_json() {
        let services = &mut Services::new(Stream::Services.of(0));
        let mut ask = |body| ask(services, Service::LinKv, 0, &body);
        assert_eq!(ask(json!({"type": "cas", "key": [1], "from": 1, "to": 2}))["code"], 20);
        let create = json!({"type": "cas", "key": [1], "to": {"a": 1, "b": 2}, "create_if_not_exists": true});
        assert_eq!(ask(create.clone())["type"], "cas_ok");
        assert_eq!(ask(create)["code"], 22);
        assert_eq!(
            ask(json!({"type": "cas", "key": [1], "from": {"b": 2, "a": 1}, "to": 3}))["type"],
            "cas_ok"
        );
        let read = ask(json!({"type": "read", "key": [1], "msg_id": 7}));
        assert_eq!(read, json!({"type": "read_ok", "value": 3, "in_reply_to": 7}));
    }

    #[test]
    fn seq_kv_is_stale_but_never_goes_back() {
        let services = &mut Services::new(Stream::Services.of(0));
        let read = json!({"type": "read", "key": "x"});
        let mut last = 0;
        let mut stale = 0;
        for value in 1..200 {
            ask(services, Service::SeqKv, 0, &json!({"type": "write", "key": "x", "value": value}));
            assert_eq!(ask(services, Service::SeqKv, 0, &read)["value"], value, "its own write");
            let seen = ask(services, Service::SeqKv, 1, &read)["value"].as_u64().unwrap_or(0);
            assert!(seen >= last);
            stale += u32::from(seen < value);
            last = seen;
        }
        assert!(stale > 0);
        // After a node writes any key, its reads must see all earlier writes.
        ask(services, Service::SeqKv, 2, &json!({"type": "write", "key": "y", "value": 1}));
        assert_eq!(ask(services, Service::SeqKv, 2, &read)["value"], 199);
    }

    #[test]
    fn size_grows_with_keys_and_not_with_overwrites() {
        for service in [Service::LinKv, Service::SeqKv, Service::LwwKv] {
            let services = &mut Services::new(Stream::Services.of(0));
            let mut write_all = |key_of: fn(u32) -> u32| {
                for value in 1000..1200 {
                    ask(
                        services,
                        service,
                        0,
                        &json!({"type": "write", "key": key_of(value), "value": value}),
                    );
                }
                services.bytes()
            };
            let of_one_key = write_all(|_| 0);
            assert!(of_one_key < 200, "{service}");
            assert_eq!(write_all(|value| value), of_one_key + 200 * 8, "{service}");
        }
    }

    #[test]
    fn lww_kv_may_miss_a_write_and_timestamps_rise() {
        let services = &mut Services::new(Stream::Services.of(0));
        ask(services, Service::LwwKv, 0, &json!({"type": "write", "key": 1, "value": 1}));
        let read = json!({"type": "read", "key": 1});
        let kinds: BTreeSet<_> =
            (0..20).map(|_| ask(services, Service::LwwKv, 0, &read)["type"].to_string()).collect();
        assert_eq!(kinds.len(), 2);
        let times =
            [0, 1].map(|node| ask(services, Service::LinTso, node, &json!({"type": "ts"}))["ts"].clone());
        assert_eq!(times, [0, 1]);
    }
}
