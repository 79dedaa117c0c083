//! Names AMQP 0-9-1 messages by method, exchange and routing key, such as `basic.publish shop orders`.
//!
//! A message is reported at its method frame, which precedes its content. A publisher confirm is the response
//! to a publish. The handshake, heartbeats, declarations and subscriptions get no name, because clients
//! repeat them after every reconnect.

use std::collections::{BTreeMap, VecDeque};

use nemesis::{Access, ResponseKind};

use super::stream::{ParseError, Parser, Reader, bytes_at, enqueue, require, take};
use super::{Event, values};

const PROTOCOL_HEADER: &[u8] = b"AMQP\0\0\x09\x01";
/// The length of a frame's type, channel and size fields.
const HEADER: usize = 7;
const METHOD_FRAME: u8 = 1;
/// The maximum number of channels with publisher confirms. It is RabbitMQ's default limit on channels.
const MAX_CHANNELS: usize = 2047;

/// The IDs of a class and of one of its methods.
type MethodId = (u16, u16);

const CHANNEL_OPEN: MethodId = (20, 10);
const BASIC_PUBLISH: MethodId = (60, 40);
const BASIC_RETURN: MethodId = (60, 50);
const BASIC_DELIVER: MethodId = (60, 60);
const BASIC_GET_EMPTY: MethodId = (60, 72);
const BASIC_ACK: MethodId = (60, 80);
const BASIC_REJECT: MethodId = (60, 90);
const BASIC_NACK: MethodId = (60, 120);
const CONFIRM_SELECT: MethodId = (85, 10);

/// The synchronous methods that get a name, with the number of their arguments to include in it. The response
/// to each has the next method ID.
const REQUESTS: [(MethodId, &str, usize); 8] = [
    ((40, 20), "exchange.delete", 1),
    ((50, 20), "queue.bind", 3),
    ((50, 30), "queue.purge", 1),
    ((50, 40), "queue.delete", 1),
    ((50, 50), "queue.unbind", 3),
    ((60, 30), "basic.cancel", 0),
    ((60, 70), "basic.get", 1),
    ((90, 20), "tx.commit", 0),
];

#[derive(Debug, Default)]
pub(super) struct Amqp {
    client: Reader,
    server: Reader,
    recognized: bool,
    /// The number of publishes so far on each channel that has publisher confirms.
    published: BTreeMap<u16, u64>,
    pending: VecDeque<Pending>,
}

#[derive(Debug)]
struct Pending {
    channel: u16,
    /// The delivery tag that will confirm a publish, or `None` for other requests.
    tag: Option<u64>,
    name: String,
}

struct Method {
    channel: u16,
    id: MethodId,
    arguments: Vec<u8>,
}

impl Parser for Amqp {
    fn client_sent(&mut self, mut input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError> {
        if !self.recognized {
            let Some(header) = self.client.message(&mut input, PROTOCOL_HEADER.len()) else { return Ok(()) };
            require(header == PROTOCOL_HEADER)?;
            self.recognized = true;
        }
        while let Some(method) = read_method(&mut self.client, &mut input)? {
            events.extend(self.on_client_method(&method)?);
        }
        Ok(())
    }

    fn server_sent(&mut self, mut input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError> {
        require(self.recognized)?;
        while let Some(method) = read_method(&mut self.server, &mut input)? {
            self.on_server_method(&method, events)?;
        }
        Ok(())
    }

    fn is_recognized(&self) -> bool {
        self.recognized
    }
}

impl Amqp {
    fn on_client_method(&mut self, method: &Method) -> Result<Option<Event>, ParseError> {
        let channel = method.channel;
        // The methods with names in their arguments begin with two reserved bytes.
        let names = method.arguments.get(2..).unwrap_or_default();
        let name = match method.id {
            CHANNEL_OPEN => {
                self.published.remove(&channel);
                self.pending.retain(|pending| pending.channel != channel);
                return Ok(None);
            }
            CONFIRM_SELECT => {
                self.published.entry(channel).or_default();
                return require(self.published.len() <= MAX_CHANNELS).map(|()| None);
            }
            BASIC_PUBLISH => {
                let name = name_with("basic.publish", names, 2)?;
                if let Some(count) = self.published.get_mut(&channel) {
                    *count += 1;
                    enqueue(&mut self.pending, Pending { channel, tag: Some(*count), name: name.clone() })?;
                }
                return Ok(Some(Event::message(name)));
            }
            BASIC_ACK => return Ok(Some(Event::message("basic.ack".to_owned()))),
            BASIC_NACK => return Ok(Some(Event::message("basic.nack".to_owned()))),
            BASIC_REJECT => return Ok(Some(Event::message("basic.reject".to_owned()))),
            _ => match REQUESTS.iter().find(|(id, ..)| *id == method.id) {
                Some(&(_, name, count)) => name_with(name, names, count)?,
                None => return Ok(None),
            },
        };
        // A channel runs one synchronous method at a time, so an earlier one had asked for no response.
        self.pending.retain(|pending| pending.channel != channel || pending.tag.is_some());
        enqueue(&mut self.pending, Pending { channel, tag: None, name: name.clone() })?;
        Ok(Some(Event::request(name, Access::Write)))
    }

    fn on_server_method(&mut self, method: &Method, events: &mut Vec<Event>) -> Result<(), ParseError> {
        let mut arguments = method.arguments.as_slice();
        let tags = match method.id {
            BASIC_DELIVER => {
                let _consumer = take_string(&mut arguments)?;
                let _tag_and_redelivered = take(&mut arguments, 9)?;
                events.push(Event::message(name_with("basic.deliver", arguments, 2)?));
                return Ok(());
            }
            BASIC_RETURN => {
                events.push(Event::message("basic.return".to_owned()));
                return Ok(());
            }
            // A flag extends a confirm to all earlier publishes.
            BASIC_ACK | BASIC_NACK => {
                let last = u64::from_be_bytes(bytes_at(arguments, 0)?);
                let [flags] = bytes_at(arguments, 8)?;
                let first = if flags & 1 == 1 { 0 } else { last };
                Some(first)..=Some(last)
            }
            BASIC_GET_EMPTY => None..=None,
            _ if REQUESTS.iter().any(|&((class, id), ..)| (class, id + 1) == method.id) => None..=None,
            _ => return Ok(()),
        };
        self.pending.retain(|pending| {
            let is_finished = pending.channel == method.channel && tags.contains(&pending.tag);
            if is_finished {
                events.push(Event::response(
                    pending.name.clone(),
                    ResponseKind::success(method.id == BASIC_GET_EMPTY),
                ));
            }
            !is_finished
        });
        Ok(())
    }
}

/// Reads frames up to the next method frame.
fn read_method(reader: &mut Reader, input: &mut &[u8]) -> Result<Option<Method>, ParseError> {
    while let Some([kind, high, low, size @ ..]) = reader.header::<HEADER>(input) {
        // The other frame types are content header, content body and heartbeat.
        require(matches!(kind, METHOD_FRAME | 2 | 3 | 8))?;
        // One more byte ends the frame.
        let length = (u32::from_be_bytes(size) as usize).saturating_add(HEADER + 1);
        let Some(mut frame) = reader.message(input, length) else { break };
        if kind == METHOD_FRAME {
            let class = u16::from_be_bytes(bytes_at(&frame, HEADER)?);
            let method = u16::from_be_bytes(bytes_at(&frame, HEADER + 2)?);
            let channel = u16::from_be_bytes([high, low]);
            return Ok(Some(Method { channel, id: (class, method), arguments: frame.split_off(HEADER + 4) }));
        }
    }
    Ok(None)
}

/// Returns a method's name, followed by the first `count` strings of `arguments` without their values.
fn name_with(method: &str, mut arguments: &[u8], count: usize) -> Result<String, ParseError> {
    let mut name = method.to_owned();
    for _ in 0..count {
        let argument = String::from_utf8_lossy(take_string(&mut arguments)?);
        if !argument.is_empty() {
            name.push(' ');
            name.push_str(&values::remove_from_key(&argument));
        }
    }
    Ok(values::limit_length(name))
}

fn take_string<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], ParseError> {
    let length = take(bytes, 1)?[0];
    take(bytes, length.into())
}
