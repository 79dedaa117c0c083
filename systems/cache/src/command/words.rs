//! Executes a parsed [`Command`] by converting it back to a request.

use bytes::Bytes;

use super::table::{self, Spec};
use super::{Command, Condition, Expires, Set, Unit, When};
use crate::reply::{self, Sink};
use crate::store::{Context, Millis};

impl Command {
    /// If this is a store command or `Command::Other`, converts it back to request arguments and passes them
    /// to `call`. Otherwise, writes a reply to `out` and returns `None`.
    pub(crate) fn as_call<T>(
        &self,
        now: Millis,
        out: &mut impl Sink,
        call: impl FnOnce(&Spec, &[&[u8]], &mut Context<'_>) -> T,
    ) -> Option<T> {
        let words = self.words();
        let words: Vec<&[u8]> = words.iter().map(|word| &**word).collect();
        match (!words.is_empty()).then(|| table::find(&words)) {
            Some(Ok(spec)) => return Some(Context::plain(now, out, |context| call(spec, &words, context))),
            Some(Err(rejected)) => reply::error(out.bytes(), &rejected.to_string()),
            None if *self == Command::Quit => reply::status(out.bytes(), "OK"),
            None => reply::list(out.bytes(), 0),
        }
        None
    }

    /// Returns the words of the equivalent request, or an empty list for a server command that has its own
    /// variant.
    pub(super) fn words(&self) -> Vec<Bytes> {
        let time = |at: &Millis| Bytes::from(at.0.clamp(1, i64::MAX.unsigned_abs()).to_string());
        let flags = |all: &[(&'static str, bool)]| {
            all.iter().filter(|flag| flag.1).map(|flag| flag.0.into()).collect::<Vec<Bytes>>()
        };
        let (name, rest) = match self {
            Command::Other { words, .. } => return words.clone(),
            Command::MSet { keys, values } => {
                return ["mset".into()]
                    .into_iter()
                    .chain(keys.iter().zip(values).flat_map(<[_; 2]>::from).cloned())
                    .collect();
            }
            Command::Set(Set { value, expires, condition, get, .. }) => {
                let mut rest = vec![value.clone()];
                rest.extend(flags(&[
                    ("nx", *condition == Condition::Absent),
                    ("xx", *condition == Condition::Present),
                ]));
                rest.extend(flags(&[("get", *get), ("keepttl", *expires == Expires::Keep)]));
                if let Condition::Equals(old) = condition {
                    rest.extend(["ifeq".into(), old.clone()]);
                }
                if let Expires::At(at) = expires {
                    rest.extend(["pxat".into(), time(at)]);
                }
                ("set", rest)
            }
            Command::ExpireIf(_, at, When { has_none, has_one, later, earlier }) => (
                "pexpireat",
                [
                    vec![time(at)],
                    flags(&[("nx", *has_none), ("xx", *has_one), ("gt", *later), ("lt", *earlier)]),
                ]
                .concat(),
            ),
            Command::Expire(_, at) => ("pexpireat", vec![time(at)]),
            Command::GetEx(_, Some(Expires::At(at))) => ("getex", vec!["pxat".into(), time(at)]),
            Command::GetEx(_, Some(_)) => ("getex", vec!["persist".into()]),
            Command::Ping(Some(text)) | Command::Echo(text) => ("echo", vec![text.clone()]),
            Command::Append(_, more) => ("append", vec![more.clone()]),
            Command::SetNx(_, value) => ("setnx", vec![value.clone()]),
            Command::IncrBy(_, by) => ("incrby", vec![by.to_string().into()]),
            Command::Get(_) | Command::GetEx(_, None) => ("get", vec![]),
            Command::ExpireTime(_, Unit::Seconds) => ("expiretime", vec![]),
            Command::ExpireTime(_, Unit::Millis) => ("pexpiretime", vec![]),
            Command::Ttl(_, Unit::Seconds) => ("ttl", vec![]),
            Command::Ttl(_, Unit::Millis) => ("pttl", vec![]),
            Command::Ping(None) => ("ping", vec![]),
            Command::Strlen(_) => ("strlen", vec![]),
            Command::Del(_) => ("del", vec![]),
            Command::Exists(_) => ("exists", vec![]),
            Command::GetDel(_) => ("getdel", vec![]),
            Command::MGet(_) => ("mget", vec![]),
            Command::Type(_) => ("type", vec![]),
            Command::Persist(_) => ("persist", vec![]),
            Command::DbSize => ("dbsize", vec![]),
            Command::FlushAll => ("flushall", vec![]),
            _ => return Vec::new(),
        };
        [&[name.into()], self.keys(), &rest].concat()
    }
}
