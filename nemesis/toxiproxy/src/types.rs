//! Proxies and toxics, as the API describes them in JSON.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::error::ApiError;

/// A proxy, which forwards connections from one address to another.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Proxy {
    /// The proxy's name, which is unique and can't change.
    pub name: String,
    /// The address to listen on, such as `127.0.0.1:6380`. Port 0 selects a free port.
    pub listen: String,
    /// The address to forward connections to, such as `127.0.0.1:6379`.
    pub(crate) upstream: String,
    /// True if the proxy accepts connections. A disabled proxy keeps its toxics.
    #[serde(default = "yes")]
    pub enabled: bool,
    /// The toxics, upstream before downstream, and oldest first within each direction.
    #[serde(default)]
    pub toxics: Vec<Toxic>,
}

fn yes() -> bool {
    true
}

impl Proxy {
    /// Returns an enabled proxy without toxics, to pass to [`Client::create`](crate::Client::create).
    pub fn new(name: &str, listen: &str, upstream: &str) -> Proxy {
        let (name, listen, upstream) = (name.to_owned(), listen.to_owned(), upstream.to_owned());
        Proxy { name, listen, upstream, enabled: true, toxics: Vec::new() }
    }
}

/// A direction of the bytes on a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Stream {
    /// From the client to the server.
    Upstream,
    /// From the server to the client.
    Downstream,
}

impl Stream {
    /// Returns the direction's name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Stream::Upstream => "upstream",
            Stream::Downstream => "downstream",
        }
    }

    fn named(name: &str) -> Result<Stream, ApiError> {
        let all = [Stream::Upstream, Stream::Downstream];
        let found = all.into_iter().find(|stream| name.eq_ignore_ascii_case(stream.name()));
        found.ok_or(ApiError::InvalidStream)
    }
}

/// A fault that affects one direction of a proxy's connections.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(try_from = "ToxicFields", into = "ToxicFields")]
pub struct Toxic {
    /// The toxic's name, which is unique within its proxy.
    pub name: String,
    /// The direction.
    pub stream: Stream,
    /// The share of the connections that are affected, from 0 to 1.
    pub toxicity: f32,
    /// The toxic's type and settings.
    pub attributes: Attributes,
}

impl Toxic {
    /// A toxic that affects all connections, with the name that Toxiproxy gives it, such as
    /// `latency_downstream`.
    pub fn new(stream: Stream, attributes: Attributes) -> Toxic {
        let name = format!("{}_{}", attributes.to_json().0, stream.name());
        Toxic { name, stream, toxicity: 1.0, attributes }
    }
}

/// A toxic's type and settings. Settings default to 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Attributes {
    /// Has no effect.
    Noop {},
    /// Delays data.
    Latency {
        /// The delay, in milliseconds.
        #[serde(default)]
        latency: i64,
        /// The maximum deviation from `latency`, in milliseconds.
        #[serde(default)]
        jitter: i64,
    },
    /// Limits throughput.
    Bandwidth {
        /// The limit, in units of 1000 bytes per second.
        #[serde(default)]
        rate: i64,
    },
    /// Delays closing the connection.
    SlowClose {
        /// The delay, in milliseconds.
        #[serde(default)]
        delay: i64,
    },
    /// Drops all data, and closes the connection after an idle timeout.
    Timeout {
        /// The timeout, in milliseconds. If 0, the connection is closed when the toxic is removed.
        #[serde(default)]
        timeout: i64,
    },
    /// The connection is reset some time after its first bytes.
    ResetPeer {
        /// The delay before the reset, in milliseconds.
        #[serde(default)]
        timeout: i64,
    },
    /// Bytes arrive in small pieces.
    Slicer {
        /// The average size of a piece, in bytes.
        #[serde(default)]
        average_size: i64,
        /// The maximum deviation from `average_size`, in bytes.
        #[serde(default)]
        size_variation: i64,
        /// The pause after each piece, in microseconds.
        #[serde(default)]
        delay: i64,
    },
    /// The connection is closed after some bytes.
    LimitData {
        /// The number of bytes to forward before closing.
        #[serde(default)]
        bytes: i64,
    },
}

/// The JSON names of the [`Attributes`] variants.
const TYPES: [&str; 8] =
    ["noop", "latency", "bandwidth", "slow_close", "timeout", "reset_peer", "slicer", "limit_data"];

impl Attributes {
    /// Returns the toxic's `type` and `attributes` fields in JSON.
    fn to_json(self) -> (String, Map<String, Value>) {
        let named = serde_json::to_value(self).ok().and_then(|value| match value {
            Value::Object(named) => named.into_iter().next(),
            _ => None,
        });
        match named {
            Some((kind, Value::Object(settings))) => (kind, settings),
            _ => unreachable!("each variant is an object with its name"),
        }
    }

    fn from_json(kind: String, settings: Map<String, Value>) -> Result<Attributes, ApiError> {
        if !TYPES.contains(&kind.as_str()) {
            return Err(ApiError::InvalidToxicType);
        }
        let named = Map::from_iter([(kind, Value::Object(settings))]);
        serde_json::from_value(Value::Object(named)).map_err(|error| ApiError::BadBody(error.to_string()))
    }
}

/// The JSON form of a toxic. All fields are optional in a request, except that a new toxic needs a `type`.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(crate) struct ToxicFields {
    attributes: Option<Map<String, Value>>,
    name: Option<String>,
    r#type: Option<String>,
    stream: Option<String>,
    toxicity: Option<f32>,
}

impl From<Toxic> for ToxicFields {
    fn from(toxic: Toxic) -> ToxicFields {
        let (kind, settings) = toxic.attributes.to_json();
        ToxicFields {
            attributes: Some(settings),
            name: Some(toxic.name),
            r#type: Some(kind),
            stream: Some(toxic.stream.name().to_owned()),
            toxicity: Some(toxic.toxicity),
        }
    }
}

impl TryFrom<ToxicFields> for Toxic {
    type Error = ApiError;

    fn try_from(fields: ToxicFields) -> Result<Toxic, ApiError> {
        let stream = fields.stream.as_deref().map_or(Ok(Stream::Downstream), Stream::named)?;
        let kind = fields.r#type.unwrap_or_default();
        let mut toxic =
            Toxic::new(stream, Attributes::from_json(kind, fields.attributes.unwrap_or_default())?);
        if let Some(name) = fields.name.filter(|name| !name.is_empty()) {
            toxic.name = name;
        }
        toxic.toxicity = fields.toxicity.unwrap_or(toxic.toxicity);
        Ok(toxic)
    }
}

impl Toxic {
    /// Returns a copy with the request's attributes and toxicity. The other fields are immutable.
    pub(crate) fn updated(&self, fields: ToxicFields) -> Result<Toxic, ApiError> {
        let (kind, mut settings) = self.attributes.to_json();
        settings.extend(fields.attributes.unwrap_or_default());
        Ok(Toxic {
            attributes: Attributes::from_json(kind, settings)?,
            toxicity: fields.toxicity.unwrap_or(self.toxicity),
            ..self.clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(toxic: Value) -> Result<Toxic, String> {
        serde_json::from_value(toxic).map_err(|error| error.to_string())
    }

    #[test]
    fn toxic_of_every_type_has_defaults() {
        for kind in TYPES {
            let toxic = read(json!({ "type": kind })).unwrap();
            assert_eq!((toxic.name.as_str(), toxic.toxicity), (format!("{kind}_downstream").as_str(), 1.0));
            let written = serde_json::to_value(&toxic).unwrap();
            assert_eq!(written["type"], kind);
            let settings = written["attributes"].as_object().unwrap();
            assert!(settings.values().all(|setting| *setting == 0), "{written}");
            assert_eq!(read(written), Ok(toxic));
        }
    }

    #[test]
    fn toxic_is_written_as_toxiproxy_writes_it() {
        let toxic = Toxic {
            toxicity: 0.2,
            ..Toxic::new(Stream::Upstream, Attributes::Latency { latency: 100, jitter: 5 })
        };
        let written = r#"{"attributes":{"latency":100,"jitter":5},"name":"latency_upstream","type":"latency","stream":"upstream","toxicity":0.2}"#;
        assert_eq!(serde_json::to_string(&toxic).unwrap(), written);
    }

    #[test]
    fn invalid_toxics_are_rejected() {
        assert_eq!(read(json!({ "type": "rust" })).unwrap_err(), "invalid toxic type");
        assert_eq!(read(json!({})).unwrap_err(), "invalid toxic type");
        let stream = json!({ "type": "latency", "stream": "sideways" });
        assert_eq!(read(stream).unwrap_err(), ApiError::InvalidStream.to_string());
        let text = json!({ "type": "latency", "attributes": { "latency": "long" } });
        assert!(read(text).unwrap_err().starts_with("bad request body: "));
    }

    #[test]
    fn update_keeps_the_settings_that_it_does_not_name() {
        let old = Toxic::new(Stream::Upstream, Attributes::Latency { latency: 100, jitter: 5 });
        let change = json!({ "name": "new", "stream": "downstream", "attributes": { "jitter": 7 } });
        let new = old.updated(serde_json::from_value(change).unwrap()).unwrap();
        assert_eq!(new, Toxic { attributes: Attributes::Latency { latency: 100, jitter: 7 }, ..old });
    }
}
