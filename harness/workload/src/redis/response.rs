//! Parses Redis responses in RESP2 or RESP3, and recognizes the errors that mean a command had no effect.
//!
//! All input is checked and bounded, so that a broken server cannot exhaust the memory or the stack of the
//! harness.

use bytes::Bytes;

use super::Reply;

/// The maximum size of a response, in bytes.
pub const MAX_RESPONSE_SIZE: usize = 64 << 20;
/// The maximum nesting depth of lists.
const MAX_DEPTH: usize = 8;

/// Error codes that mean the server rejected the whole command, so it definitely had no effect.
///
/// `ERR` is excluded, because a script that fails halfway returns it too.
pub const DEFINITE: [&str; 13] = [
    "ASK",
    "BUSY",
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "MISCONF",
    "MOVED",
    "NOAUTH",
    "NOPERM",
    "NOREPLICAS",
    "OOM",
    "READONLY",
    "TRYAGAIN",
];

/// Fragments of the errors with which `cache-server` rejects list and set commands during a rolling upgrade.
/// The first comes from an old node, and the second from an upgraded node.
const NOT_UPGRADED: [&str; 2] =
    ["cache-server has strings and hashes, and no", "lists, sets, sorted sets and pub/sub are not enabled"];

/// The maximum number of nodes to try for one op when following redirects.
pub const REDIRECTIONS: usize = 5;

/// A server's response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RedisResponse {
    /// The reply to a command that was executed.
    Reply(Reply),
    /// The server's error message. The command was not executed, or only in part.
    Error(String),
}

/// The error for bytes that are not a valid RESP response.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("not a valid Redis response: `{0}`")]
pub struct RespError(String);

/// True if this error means that the command definitely had no effect.
pub fn is_definite(error: &str) -> bool {
    error.split(' ').next().is_some_and(|code| DEFINITE.contains(&code))
        || NOT_UPGRADED.iter().any(|text| error.contains(text))
}

/// True if this error means that the node, or another member of its cluster, is too old for the command.
pub(super) fn is_unsupported(error: &str) -> bool {
    error.starts_with("ERR unknown command") || NOT_UPGRADED.iter().any(|text| error.contains(text))
}

/// Extracts the address of the key's owner from an error such as `MOVED 3999 127.0.0.1:6381`.
pub fn moved(error: &str) -> Option<&str> {
    error.strip_prefix("MOVED ")?.split(' ').nth(1)
}

impl RedisResponse {
    /// Parses the first response in `bytes`. Returns the response and its length, or `None` if it is
    /// incomplete.
    ///
    /// # Errors
    /// Fails if the bytes don't start with a valid response.
    pub fn parse(bytes: &[u8]) -> Result<Option<(RedisResponse, usize)>, RespError> {
        parse(bytes, MAX_DEPTH)
    }
}

impl RespError {
    /// An error that shows the beginning of these bytes.
    pub fn from_bytes(bytes: &[u8]) -> RespError {
        RespError(bytes[..bytes.len().min(40)].escape_ascii().to_string())
    }
}

fn parse(bytes: &[u8], depth: usize) -> Result<Option<(RedisResponse, usize)>, RespError> {
    let bad = RespError::from_bytes;
    let Some(end) = bytes.windows(2).position(|pair| pair == b"\r\n") else { return Ok(None) };
    let (kind, text) = bytes[..end].split_first().ok_or_else(|| bad(bytes))?;
    let text = str::from_utf8(text).map_err(|_| bad(bytes))?;
    let rest = &bytes[end + 2..];
    let reply = match kind {
        b'+' => Reply::Text(text.to_owned().into()),
        b'-' => return Ok(Some((RedisResponse::Error(text.to_owned()), end + 2))),
        b':' => Reply::Integer(text.parse().map_err(|_| bad(bytes))?),
        b'$' | b'*' if text == "-1" => Reply::Nil,
        b'_' if text.is_empty() => Reply::Nil,
        b'$' => {
            let length =
                text.parse().ok().filter(|length| *length <= MAX_RESPONSE_SIZE).ok_or_else(|| bad(bytes))?;
            let Some(ends) = rest.get(length..length + 2) else { return Ok(None) };
            if ends != b"\r\n" {
                return Err(bad(bytes));
            }
            let reply = Reply::Text(Bytes::copy_from_slice(&rest[..length]));
            return Ok(Some((RedisResponse::Reply(reply), end + 2 + length + 2)));
        }
        // RESP3 maps are flattened into lists of keys and values. Sets and push messages also become lists.
        b'%' if depth > 0 => {
            let pairs = text.parse::<usize>().ok().and_then(|pairs| pairs.checked_mul(2));
            return list(rest, pairs.ok_or_else(|| bad(bytes))?, end + 2, depth - 1);
        }
        b'*' | b'~' | b'>' if depth > 0 => {
            return list(rest, text.parse().map_err(|_| bad(bytes))?, end + 2, depth - 1);
        }
        _ => return Err(bad(bytes)),
    };
    Ok(Some((RedisResponse::Reply(reply), end + 2)))
}

fn list(
    bytes: &[u8],
    count: usize,
    before: usize,
    depth: usize,
) -> Result<Option<(RedisResponse, usize)>, RespError> {
    let mut replies = Vec::new();
    let mut at = 0;
    let mut failed = None;
    for _ in 0..count {
        let Some((response, length)) = parse(&bytes[at..], depth)? else { return Ok(None) };
        at += length;
        match response {
            RedisResponse::Reply(reply) => replies.push(reply),
            // If a command in a transaction failed, report the first error as the whole response.
            RedisResponse::Error(error) => failed = failed.or(Some(error)),
        }
    }
    let response = failed.map_or(RedisResponse::Reply(Reply::List(replies)), RedisResponse::Error);
    Ok(Some((response, before + at)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_parsed_once_complete() {
        let text = |text: &'static str| Reply::Text(text.into());
        for (bytes, expected) in [
            ("+OK\r\n", RedisResponse::Reply(text("OK"))),
            ("$4\r\na\r\nb\r\n", RedisResponse::Reply(text("a\r\nb"))),
            ("$-1\r\n", RedisResponse::Reply(Reply::Nil)),
            (":-7\r\n", RedisResponse::Reply(Reply::Integer(-7))),
            ("*0\r\n", RedisResponse::Reply(Reply::List(Vec::new()))),
            ("*2\r\n$1\r\na\r\n*1\r\n:3\r\n", {
                RedisResponse::Reply(Reply::List(vec![text("a"), Reply::List(vec![Reply::Integer(3)])]))
            }),
            ("*2\r\n$1\r\na\r\n-NOPERM no\r\n", RedisResponse::Error("NOPERM no".to_owned())),
            ("%1\r\n+a\r\n_\r\n", RedisResponse::Reply(Reply::List(vec![text("a"), Reply::Nil]))),
            ("-LOADING not yet\r\n", RedisResponse::Error("LOADING not yet".to_owned())),
        ] {
            for cut in 0..bytes.len() {
                assert_eq!(RedisResponse::parse(&bytes.as_bytes()[..cut]), Ok(None), "{bytes:?} up to {cut}");
            }
            let more = [bytes.as_bytes(), b"+next"].concat();
            assert_eq!(RedisResponse::parse(&more), Ok(Some((expected, bytes.len()))));
        }
    }

    #[test]
    fn invalid_responses_are_rejected() {
        let deep = "*1\r\n".repeat(100);
        for bytes in
            ["HTTP/1.1 400 Bad Request\r\n", "\r\n", ":x\r\n", "$999999999999\r\n", "$1\r\nabc\r\n", &deep]
        {
            let error = RedisResponse::parse(bytes.as_bytes()).unwrap_err().to_string();
            assert!(error.starts_with("not a valid Redis response: `"), "{error}");
        }
    }

    #[test]
    fn errors_name_their_code_first() {
        assert!(is_definite("LOADING Redis is loading the dataset in memory") && !is_definite("LOADINGS"));
        assert_eq!(moved("MOVED 3999 127.0.0.1:6381"), Some("127.0.0.1:6381"));
        assert_eq!(moved("ASK 3999 127.0.0.1:6381"), None);
    }
}
