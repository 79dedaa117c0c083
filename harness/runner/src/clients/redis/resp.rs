//! Sends commands and receives [responses](workload::redis::RedisResponse) in RESP2, the Redis wire protocol.

use std::io;

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use workload::redis::{MAX_RESPONSE_SIZE, RedisResponse, RespError};

/// The longest header line, status or error, in bytes.
const MAX_LINE_LEN: usize = 64 << 10;

/// Encodes a command, writes it to `stream` and flushes.
pub(super) async fn send(stream: &mut (impl AsyncWrite + Unpin), words: &[Bytes]) -> io::Result<()> {
    let mut out = BytesMut::new();
    encode(words, &mut out);
    stream.write_all(&out).await?;
    stream.flush().await
}

/// Appends a command to `out` as a RESP array of bulk strings.
pub fn encode(words: &[Bytes], out: &mut BytesMut) {
    out.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    for word in words {
        out.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

/// Receives one response. Any bytes that follow it stay in `read`.
pub async fn receive(
    stream: &mut (impl AsyncRead + Unpin),
    read: &mut BytesMut,
) -> io::Result<RedisResponse> {
    let bad = |why| io::Error::new(io::ErrorKind::InvalidData, why);
    loop {
        // Every response ends with CRLF. Checking for it avoids reparsing a long response after every chunk.
        if read.ends_with(b"\r\n")
            && let Some((response, length)) = RedisResponse::parse(read).map_err(bad)?
        {
            read.advance(length);
            return Ok(response);
        }
        if read.len() > MAX_RESPONSE_SIZE
            || (read.len() > MAX_LINE_LEN && !read[..MAX_LINE_LEN].contains(&b'\n'))
        {
            return Err(bad(RespError::from_bytes(read)));
        }
        if stream.read_buf(read).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn command_is_a_list_of_strings() {
        let mut sent = Vec::new();
        send(&mut sent, &["SET".into(), "k".into(), "".into()]).await.unwrap();
        assert_eq!(sent, b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n");
    }

    #[tokio::test]
    async fn unterminated_line_is_rejected() {
        let mut endless = &vec![b'+'; 1 << 20][..];
        assert!(
            receive(&mut endless, &mut BytesMut::new())
                .await
                .is_err_and(|error| error.to_string().contains("`+++"))
        );
    }
}
