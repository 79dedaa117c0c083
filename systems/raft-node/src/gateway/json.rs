//! Converts between JSON and binary protobuf, using the [schema](wire::schema).
//!
//! As in etcd, bytes are base64, 64-bit integers are written as strings, fields with default values are
//! omitted, and unknown fields are ignored.

use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use serde_json::{Map, Value};
use wire::schema::{Field, Kind, MESSAGES};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Encodes a JSON object as a protobuf message of type `kind`. The JSON parser bounds the recursion depth.
pub(super) fn encode(kind: usize, object: &Value) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    for (name, value) in object.as_object().ok_or("a message must be a JSON object")? {
        let Some(field) = MESSAGES[kind].iter().find(|field| letters(field.name).eq(letters(name))) else {
            continue;
        };
        let values = match value {
            Value::Null => &[],
            Value::Array(values) if field.is_list => &values[..],
            _ if field.is_list => return Err(format!("{name}: must be a list")),
            one => std::slice::from_ref(one),
        };
        for value in values {
            encode_field(field, value, &mut out).map_err(|why| format!("{name}: {why}"))?;
        }
    }
    Ok(out)
}

/// Normalizes a field name, because clients may write either `range_end` or `rangeEnd`.
fn letters(name: &str) -> impl Iterator<Item = u8> {
    name.bytes().filter(|letter| *letter != b'_').map(|letter| letter.to_ascii_lowercase())
}

fn encode_field(field: &Field, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    let digits = || value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let (number, bytes) = match field.kind {
        Kind::Bool => (value.as_bool().ok_or("must be true or false")?.into(), None),
        Kind::Int64 => (digits().parse::<i64>().or(Err("must be an integer"))?.cast_unsigned(), None),
        Kind::Uint64 | Kind::Uint32 => (digits().parse().or(Err("must be a non-negative integer"))?, None),
        Kind::Enum(names) => {
            let named = (0..).zip(names).find(|(_, name)| value == **name).map(|(number, _)| number);
            (named.or(value.as_u64()).ok_or_else(|| format!("must be one of {}", names.join(", ")))?, None)
        }
        Kind::String => (0, Some(value.as_str().ok_or("must be a string")?.as_bytes().to_vec())),
        Kind::Bytes => {
            let decoded =
                value.as_str().and_then(|text| BASE64.decode(text.replace('-', "+").replace('_', "/")).ok());
            (0, Some(decoded.ok_or("must be a base64 string")?))
        }
        Kind::Message(kind) => (0, Some(encode(kind, value)?)),
    };
    encode_key(field.number, if bytes.is_some() { WireType::LengthDelimited } else { WireType::Varint }, out);
    encode_varint(bytes.as_ref().map_or(number, |bytes| bytes.len() as u64), out);
    out.extend(bytes.into_iter().flatten());
    Ok(())
}

/// Decodes a response of type `kind` to JSON. Repeated numeric fields aren't supported, since no response has
/// any.
pub(super) fn decode(kind: usize, mut bytes: &[u8]) -> Option<Value> {
    let mut object = Map::new();
    while !bytes.is_empty() {
        let (tag, _) = decode_key(&mut bytes).ok()?;
        let field = MESSAGES[kind].iter().find(|field| field.number == tag)?;
        let number = decode_varint(&mut bytes).ok()?;
        let mut content = || bytes.split_off(..usize::try_from(number).ok()?);
        let value = match field.kind {
            Kind::Bool => (number != 0).into(),
            Kind::Int64 => number.cast_signed().to_string().into(),
            Kind::Uint64 => number.to_string().into(),
            Kind::Uint32 => number.into(),
            Kind::Enum(names) => (*names.get(usize::try_from(number).ok()?)?).into(),
            Kind::String => str::from_utf8(content()?).ok()?.into(),
            Kind::Bytes => BASE64.encode(content()?).into(),
            Kind::Message(kind) => decode(kind, content()?)?,
        };
        if field.is_list {
            object.entry(field.name).or_insert_with(|| Value::Array(Vec::new())).as_array_mut()?.push(value);
        } else {
            object.insert(field.name.to_owned(), value);
        }
    }
    Some(object.into())
}
