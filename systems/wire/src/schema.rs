//! Descriptors of etcd's messages, for converting them to and from JSON.

/// A method of a service.
#[derive(Clone, Copy, Debug)]
pub struct Method {
    /// The gRPC path, such as `/etcdserverpb.KV/Range`.
    pub path: &'static str,
    /// The request type, as an index into [`MESSAGES`].
    pub request: usize,
    /// The response type, as an index into [`MESSAGES`].
    pub response: usize,
    /// True if the method streams its responses.
    pub streams: bool,
}

/// A field of a message.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// The field's name in JSON.
    pub name: &'static str,
    /// The protobuf field number.
    pub number: u32,
    /// The field's type.
    pub kind: Kind,
    /// True for a `repeated` field.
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
