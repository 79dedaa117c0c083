//! The fields of etcd's messages as data, for translating them to JSON and back.

/// A method of a service.
#[derive(Clone, Copy, Debug)]
pub struct Method {
    /// Its path in gRPC, such as `/etcdserverpb.KV/Range`.
    pub path: &'static str,
    /// Its request, as an index of [`MESSAGES`].
    pub request: usize,
    /// Its response.
    pub response: usize,
    /// Whether it has a stream of responses.
    pub streams: bool,
}

/// A field of a message.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// Its name in JSON.
    pub name: &'static str,
    /// Its number.
    pub number: u32,
    /// Its type.
    pub kind: Kind,
    /// Whether it is repeated.
    pub is_list: bool,
}

/// The type of a field.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// `bool`
    Bool,
    /// `int64`
    Int64,
    /// `uint64`
    Uint64,
    /// `uint32`
    Uint32,
    /// `bytes`
    Bytes,
    /// `string`
    String,
    /// An enum with these names, numbered from 0.
    Enum(&'static [&'static str]),
    /// A message, as an index of [`MESSAGES`].
    Message(usize),
}

include!("generated/schema.rs");
