//! The binary format of users, roles, tokens and auth replies in snapshots.
//!
//! The auth data comes before the store's data, in pieces that contain whole records. Releases without
//! authentication don't recognize this kind of piece, so they reject the snapshot instead of serving its keys
//! to everyone.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::access::{Access, User};
use super::codec::{get_digest, get_permission, get_string, put_fields, put_permission, put_string};
use super::machine::AuthReply;
use super::request::AuthError;
use super::tokens::Token;
use crate::codec::{
    Malformed, get_bool, get_list, get_option, get_u8, get_u64, put_bool, put_list, put_option,
};
use crate::snapshot::{self, ACCESS, PIECE};

// The type tags of snapshot records.
const USER: u8 = 0;
const ROLE: u8 = 1;
const TOKEN: u8 = 2;
const COUNTERS: u8 = 3;

pub(crate) fn encode(access: &Access) -> Vec<Bytes> {
    let mut pieces = Pieces::default();
    for (_, user) in access.users.iter() {
        let out = pieces.next_record();
        put_fields(USER, &[&user.name], out);
        put_option(user.password_hash.as_ref(), out, |hash, out| put_string(hash, out));
        put_list(&Vec::from_iter(&user.roles), out, |role, out| put_string(role, out));
    }
    for (name, role) in access.roles.iter() {
        let out = pieces.next_record();
        put_fields(ROLE, &[&String::from_utf8_lossy(name)], out);
        put_list(&role.permissions, out, put_permission);
    }
    for (digest, token) in access.tokens.by_digest.iter() {
        let out = pieces.next_record();
        put_fields(TOKEN, &[&token.user], out);
        out.put_slice(digest);
        out.put_u64_le(token.renewed);
    }

    // Write the counters last. Loading a user or a role increments the revision, so the saved value must be
    // restored afterwards.
    let out = pieces.next_record();
    out.put_u8(COUNTERS);
    put_bool(access.is_enabled, out);
    for counter in [access.revision, access.version, access.tokens.tick] {
        out.put_u64_le(counter);
    }
    pieces.0.into_iter().map(Bytes::from).collect()
}

#[derive(Default)]
struct Pieces(Vec<Vec<u8>>);

impl Pieces {
    /// Returns the piece to append the next record to.
    fn next_record(&mut self) -> &mut Vec<u8> {
        if self.0.last().is_none_or(|piece| piece.len() >= PIECE) {
            self.0.push(vec![ACCESS]);
        }
        self.0.last_mut().expect("there is at least one piece")
    }
}

/// True if this piece of a snapshot belongs to the access rules.
pub(super) fn is_access(piece: &Bytes) -> bool {
    piece.first() == Some(&ACCESS)
}

/// Adds the records of one piece to `access`.
pub(super) fn load(access: &mut Access, piece: &[u8]) -> Result<(), Malformed> {
    // Copy the piece, because permissions keep slices of this buffer. Slices of the original could keep a
    // whole backup in memory.
    let from = &mut Bytes::copy_from_slice(&piece[1..]);
    while !from.is_empty() {
        match get_u8(from)? {
            USER => {
                let name = get_string(from)?.into();
                let password_hash = get_option(from, get_string)?;
                let roles = get_list(from, get_string)?.into_iter().collect();
                access.save_user(User { name, password_hash, roles });
            }
            ROLE => access.save_role(&get_string(from)?, get_list(from, get_permission)?),
            TOKEN => {
                let user = get_string(from)?.into();
                let digest = Bytes::copy_from_slice(&get_digest(from)?);
                access.tokens.by_digest.insert(digest, Token { user, renewed: get_u64(from)? });
            }
            COUNTERS => {
                access.is_enabled = get_bool(from)?;
                access.revision = get_u64(from)?;
                access.version = get_u64(from)?;
                access.tokens.tick = get_u64(from)?;
            }
            kind => return Err(Malformed::Kind { what: "record", kind }),
        }
    }
    Ok(())
}

// An encoded reply starts with a revision and a tag byte. The store's replies use the tags 0 (error) and 1
// (success), so the tags for auth replies start at 2.
const REVISION_BYTES: usize = size_of::<i64>();
const CHANGED: u8 = 2;
const REJECTED: u8 = 3;

/// All auth errors. Each is encoded as its index in this table, so new errors must go at the end.
const ERRORS: [AuthError; 18] = [
    AuthError::UserEmpty,
    AuthError::InvalidToken,
    AuthError::PermissionDenied,
    AuthError::LoginFailed,
    AuthError::NotEnabled,
    AuthError::NoRootUser,
    AuthError::NoRootRole,
    AuthError::UserExists,
    AuthError::UserNotFound,
    AuthError::RoleEmpty,
    AuthError::RoleExists,
    AuthError::RoleNotFound,
    AuthError::RoleNotGranted,
    AuthError::PermissionNotGranted,
    AuthError::InvalidChange,
    AuthError::NoPasswordUser,
    AuthError::TooLong,
    AuthError::TooMany,
];

pub(super) fn put_reply(reply: &AuthReply, out: &mut Vec<u8>) {
    match reply {
        AuthReply::Store(reply) => snapshot::put_reply(reply, out),
        AuthReply::Changed => {
            out.put_bytes(0, REVISION_BYTES);
            out.put_u8(CHANGED);
        }
        AuthReply::Rejected(error) => {
            let index = ERRORS.iter().position(|known| known == error).expect("the table has all errors");
            out.put_bytes(0, REVISION_BYTES);
            out.put_slice(&[REJECTED, u8::try_from(index).expect("the table is short")]);
        }
    }
}

pub(super) fn get_reply(from: &mut Bytes) -> Result<AuthReply, Malformed> {
    let Some(kind @ (CHANGED | REJECTED)) = from.get(REVISION_BYTES).copied() else {
        return snapshot::get_reply(from).map(AuthReply::Store);
    };
    from.advance(REVISION_BYTES + 1);
    if kind == CHANGED {
        return Ok(AuthReply::Changed);
    }
    let index = get_u8(from)?;
    let error = ERRORS.get(usize::from(index)).ok_or(Malformed::Kind { what: "error", kind: index })?;
    Ok(AuthReply::Rejected(*error))
}
