//! The binary format of log entries that record who sent the request (the *caller*), so that replicas can
//! check permissions.
//!
//! ```text
//! 2, caller, 0, command     a command in the format of `crate::codec`
//! 2, caller, kind, fields   a change to users, roles or tokens
//! ```
//!
//! The first byte is the format version. An anonymous command is written in version 1, which all releases can
//! read.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::request::{Caller, Change, Mode, Permission};
use super::tokens::TokenDigest;
use crate::codec::{
    self, Malformed, get_bytes, get_keys, get_list, get_option, get_u8, get_u64, put_keys, put_len, put_list,
    put_option,
};
use crate::command::Command;

const VERSION: u8 = 2;

// The type tags of requests. They are persisted in the log, so a number must never be reused.
const COMMAND: u8 = 0;
const ENABLE: u8 = 1;
const DISABLE: u8 = 2;
const ADD_USER: u8 = 3;
const DELETE_USER: u8 = 4;
const SET_PASSWORD: u8 = 5;
const GRANT_ROLE: u8 = 6;
const REVOKE_ROLE: u8 = 7;
const ADD_ROLE: u8 = 8;
const DELETE_ROLE: u8 = 9;
const GRANT_PERMISSION: u8 = 10;
const REVOKE_PERMISSION: u8 = 11;
const LOGIN: u8 = 12;
const RENEW_TOKENS: u8 = 13;
const END_TICK: u8 = 14;

/// The request in a log entry.
pub(super) enum Request {
    Command(Command),
    Change(Change),
}

/// Encodes a command as a log entry of an [`AuthStore`](super::AuthStore).
pub fn encode_command(caller: &Caller, command: &Command) -> Bytes {
    if *caller == Caller::Anonymous {
        return codec::encode(command);
    }
    let mut out = Vec::with_capacity(96 + codec::size_hint(command));
    put_header(caller, &mut out);
    out.put_u8(COMMAND);
    codec::put_command(command, &mut out);
    out.into()
}

/// Encodes a change to users, roles or tokens as a log entry of an [`AuthStore`](super::AuthStore).
pub fn encode_change(caller: &Caller, change: &Change) -> Bytes {
    let mut out = Vec::new();
    put_header(caller, &mut out);
    put_change(change, &mut out);
    out.into()
}

/// True if this log entry uses the format that records its caller. Releases without authentication can't read
/// that format.
pub(super) fn has_caller(entry: &[u8]) -> bool {
    entry.first() == Some(&VERSION)
}

pub(super) fn decode(entry: &Bytes) -> Result<(Caller, Request), Malformed> {
    if !has_caller(entry) {
        return Ok((Caller::Anonymous, Request::Command(codec::decode(entry.clone())?)));
    }
    let mut from = entry.slice(1..);
    let caller = get_caller(&mut from)?;
    let kind = get_u8(&mut from)?;
    if kind == COMMAND {
        return Ok((caller, Request::Command(codec::decode(from)?)));
    }
    let change = get_change(kind, &mut from)?;
    if !from.is_empty() {
        return Err(Malformed::Trailing(from.len()));
    }
    Ok((caller, Request::Change(change)))
}

fn put_header(caller: &Caller, out: &mut Vec<u8>) {
    out.put_u8(VERSION);
    match caller {
        Caller::Anonymous => out.put_u8(0),
        Caller::Token(digest) => {
            out.put_u8(1);
            out.put_slice(digest);
        }
        Caller::User(name) => put_fields(2, &[name], out),
        Caller::System => out.put_u8(3),
    }
}

fn get_caller(from: &mut Bytes) -> Result<Caller, Malformed> {
    Ok(match get_u8(from)? {
        0 => Caller::Anonymous,
        1 => Caller::Token(get_digest(from)?),
        2 => Caller::User(get_string(from)?.into()),
        3 => Caller::System,
        kind => return Err(unknown(kind)),
    })
}

fn put_change(change: &Change, out: &mut Vec<u8>) {
    match change {
        Change::Enable => out.put_u8(ENABLE),
        Change::Disable => out.put_u8(DISABLE),
        Change::AddUser(name, hash) => {
            put_fields(ADD_USER, &[name], out);
            put_option(hash.as_ref(), out, |hash, out| put_string(hash, out));
        }
        Change::DeleteUser(name) => put_fields(DELETE_USER, &[name], out),
        Change::SetPassword(name, hash) => put_fields(SET_PASSWORD, &[name, hash], out),
        Change::GrantRole(user, role) => put_fields(GRANT_ROLE, &[user, role], out),
        Change::RevokeRole(user, role) => put_fields(REVOKE_ROLE, &[user, role], out),
        Change::AddRole(name) => put_fields(ADD_ROLE, &[name], out),
        Change::DeleteRole(name) => put_fields(DELETE_ROLE, &[name], out),
        Change::GrantPermission(role, permission) => {
            put_fields(GRANT_PERMISSION, &[role], out);
            put_permission(permission, out);
        }
        Change::RevokePermission(role, keys) => {
            put_fields(REVOKE_PERMISSION, &[role], out);
            put_keys(keys, out);
        }
        Change::Login(name, hash, digest) => {
            put_fields(LOGIN, &[name, hash], out);
            out.put_slice(digest);
        }
        Change::RenewTokens(digests) => {
            out.put_u8(RENEW_TOKENS);
            put_list(digests, out, |digest, out| out.put_slice(digest));
        }
        Change::EndTick(tick) => {
            out.put_u8(END_TICK);
            out.put_u64_le(*tick);
        }
    }
}

fn get_change(kind: u8, from: &mut Bytes) -> Result<Change, Malformed> {
    Ok(match kind {
        ENABLE => Change::Enable,
        DISABLE => Change::Disable,
        ADD_USER => Change::AddUser(get_string(from)?, get_option(from, get_string)?),
        DELETE_USER => Change::DeleteUser(get_string(from)?),
        SET_PASSWORD => Change::SetPassword(get_string(from)?, get_string(from)?),
        GRANT_ROLE => Change::GrantRole(get_string(from)?, get_string(from)?),
        REVOKE_ROLE => Change::RevokeRole(get_string(from)?, get_string(from)?),
        ADD_ROLE => Change::AddRole(get_string(from)?),
        DELETE_ROLE => Change::DeleteRole(get_string(from)?),
        GRANT_PERMISSION => Change::GrantPermission(get_string(from)?, get_permission(from)?),
        REVOKE_PERMISSION => Change::RevokePermission(get_string(from)?, get_keys(from)?),
        LOGIN => Change::Login(get_string(from)?, get_string(from)?, get_digest(from)?),
        RENEW_TOKENS => Change::RenewTokens(get_list(from, get_digest)?),
        END_TICK => Change::EndTick(get_u64(from)?),
        kind => return Err(unknown(kind)),
    })
}

pub(super) fn put_permission(permission: &Permission, out: &mut Vec<u8>) {
    put_keys(&permission.keys, out);
    out.put_u8(match permission.mode {
        Mode::Read => 0,
        Mode::Write => 1,
        Mode::ReadWrite => 2,
    });
}

pub(super) fn get_permission(from: &mut Bytes) -> Result<Permission, Malformed> {
    let keys = get_keys(from)?;
    let mode = match get_u8(from)? {
        0 => Mode::Read,
        1 => Mode::Write,
        2 => Mode::ReadWrite,
        kind => return Err(unknown(kind)),
    };
    Ok(Permission::new(keys, mode))
}

/// Writes the type tag `kind`, followed by length-prefixed strings.
pub(super) fn put_fields(kind: u8, strings: &[&str], out: &mut Vec<u8>) {
    out.put_u8(kind);
    for string in strings {
        put_string(string, out);
    }
}

pub(super) fn put_string(string: &str, out: &mut Vec<u8>) {
    put_len(string.len(), out);
    out.put_slice(string.as_bytes());
}

pub(super) fn get_string(from: &mut Bytes) -> Result<String, Malformed> {
    Ok(String::from_utf8_lossy(&get_bytes(from)?).into_owned())
}

pub(super) fn get_digest(from: &mut Bytes) -> Result<TokenDigest, Malformed> {
    let digest: TokenDigest = *from.first_chunk().ok_or(Malformed::Short)?;
    from.advance(digest.len());
    Ok(digest)
}

fn unknown(kind: u8) -> Malformed {
    Malformed::Kind { what: "command", kind }
}
