//! A connection to PostgreSQL or a compatible database. The `postgres-protocol` crate encodes the messages.
//!
//! Requests use the simple query protocol, one at a time, without prepared statements. Each request is sent
//! at most once, and a request that wasn't sent definitely had no effect.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;

use bytes::BytesMut;
use fallible_iterator::FallibleIterator as _;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::backend::{DataRowBody, ErrorFields, Header, Message};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::channel_binding;
use super::session::{QueryResponse, Session, StatementError};
use crate::connection::{Login, Secured, Stream, Transport};

/// The maximum size of an incoming message, in bytes.
const MAX_MESSAGE_SIZE: i32 = 64 << 20;

/// A connection to the server. It can be reused only if no statement is in flight.
pub(super) struct Connection {
    stream: Stream,
    read: BytesMut,
    /// The version that the server has reported.
    pub(super) version: String,
}

impl Session for Connection {
    fn run<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<QueryResponse, StatementError>> {
        self.query(sql).boxed()
    }
}

impl Connection {
    /// Connects to the server and logs in.
    pub(super) async fn open(address: SocketAddr, login: &Login) -> Result<Connection, StatementError> {
        let Secured { stream, certificate, .. } = connect(&login.transport, address).await?;
        let mut connection = Connection { stream, read: BytesMut::new(), version: String::new() };
        let startup = [
            ("user", &*login.user),
            ("database", &*login.database),
            ("client_encoding", "UTF8"),
            ("options", &*login.startup.options),
            ("application_name", &*login.startup.application_name),
        ];
        let startup = startup.into_iter().filter(|(_, value)| !value.is_empty());
        connection.send(|out| frontend::startup_message(startup, out)).await?;
        connection.authenticate(login, certificate.as_deref()).await?;
        loop {
            match connection.receive().await? {
                Message::ParameterStatus(status) if status.name()? == "server_version" => {
                    status.value()?.clone_into(&mut connection.version);
                }
                Message::ReadyForQuery(_) => return Ok(connection),
                Message::ErrorResponse(body) => return Err(rejection(body.fields())),
                _ => {}
            }
        }
    }

    async fn authenticate(
        &mut self,
        login: &Login,
        certificate: Option<&[u8]>,
    ) -> Result<(), StatementError> {
        let Login { user, password, startup, .. } = login;
        let mut scram = None;
        // If channel binding is required, accept only SCRAM until the server has authenticated itself.
        let mut awaits_binding = startup.binds_channel;
        loop {
            match self.receive().await? {
                Message::AuthenticationOk
                | Message::AuthenticationCleartextPassword
                | Message::AuthenticationMd5Password(_)
                    if awaits_binding =>
                {
                    return Err(StatementError::Lost(
                        "channel_binding=require, but the server does not use SCRAM".into(),
                    ));
                }
                Message::AuthenticationOk => return Ok(()),
                Message::AuthenticationCleartextPassword => {
                    self.send(|out| frontend::password_message(password.expose().as_bytes(), out)).await?;
                }
                Message::AuthenticationMd5Password(body) => {
                    let hash = md5_hash(user.as_bytes(), password.expose().as_bytes(), body.salt());
                    self.send(|out| frontend::password_message(hash.as_bytes(), out)).await?;
                }
                Message::AuthenticationSasl(_) => {
                    let (mechanism, binding) = mechanism(startup.binds_channel, certificate)?;
                    let client = ScramSha256::new(password.expose().as_bytes(), binding);
                    self.send(|out| frontend::sasl_initial_response(mechanism, client.message(), out))
                        .await?;
                    scram = Some(client);
                }
                Message::AuthenticationSaslContinue(body) => {
                    let client = scram.as_mut().ok_or_else(unexpected)?;
                    client.update(body.data())?;
                    let response = client.message().to_vec();
                    self.send(|out| frontend::sasl_response(&response, out)).await?;
                }
                Message::AuthenticationSaslFinal(body) => {
                    scram.as_mut().ok_or_else(unexpected)?.finish(body.data())?;
                    awaits_binding = false;
                }
                Message::ErrorResponse(body) => return Err(rejection(body.fields())),
                _ => {
                    return Err(StatementError::Lost(
                        "the server requested an unsupported authentication method".to_owned(),
                    ));
                }
            }
        }
    }

    /// Sends one request and reads the whole response.
    async fn query(&mut self, sql: &str) -> Result<QueryResponse, StatementError> {
        self.send(|out| frontend::query(sql, out)).await?;
        let mut response = QueryResponse::default();
        let mut rejected = None;
        loop {
            let message = match self.receive().await {
                Ok(message) => message,
                Err(error) => return Err(rejected.map_or_else(|| error.into(), closed_after)),
            };
            match message {
                Message::RowDescription(body) => {
                    response.columns = body.fields().map(|field| Ok(field.name().to_owned())).collect()?;
                }
                Message::DataRow(row) => response.rows.push(strings(&row)?),
                Message::CommandComplete(body) => {
                    let tag = body.tag()?;
                    // The tag ends with the row count, as in `UPDATE 1`. `BEGIN` and `COMMIT` have no count.
                    if let Some(count) = tag.rsplit(' ').next().and_then(|count| count.parse().ok()) {
                        response.changed = count;
                    }
                    // The server responds to `COMMIT` with `ROLLBACK` if the transaction had already failed.
                    response.is_rollback = tag == "ROLLBACK";
                }
                Message::NoticeResponse(body) => {
                    let mut notice = strings_of(body.fields());
                    if notice.get(&b'V').is_some_and(|severity| severity == "WARNING") {
                        response.warning = notice.remove(&b'M');
                    }
                }
                Message::ErrorResponse(body) => rejected = Some(rejection(body.fields())),
                Message::ReadyForQuery(_) => return rejected.map_or(Ok(response), Err),
                _ => {}
            }
        }
    }

    async fn send(&mut self, write: impl FnOnce(&mut BytesMut) -> io::Result<()>) -> io::Result<()> {
        let mut out = BytesMut::new();
        write(&mut out)?;
        self.stream.write_all(&out).await?;
        self.stream.flush().await
    }

    async fn receive(&mut self) -> io::Result<Message> {
        loop {
            if Header::parse(&self.read)?.is_some_and(|header| header.len() > MAX_MESSAGE_SIZE) {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "a message of more than 64 MiB"));
            }
            if let Some(message) = Message::parse(&mut self.read)? {
                return Ok(message);
            }
            if self.stream.read_buf(&mut self.read).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

fn mechanism(
    binds_channel: bool,
    certificate: Option<&[u8]>,
) -> Result<(&'static str, ChannelBinding), StatementError> {
    if !binds_channel {
        return Ok((SCRAM_SHA_256, ChannelBinding::unsupported()));
    }
    let no_hash = || {
        StatementError::Lost(
            "channel_binding=require is not supported for the server's certificate".to_owned(),
        )
    };
    let hash = certificate.and_then(channel_binding::of_certificate).ok_or_else(no_hash)?;
    Ok((SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash)))
}

/// Connects, and negotiates TLS if needed. PostgreSQL expects an `SSLRequest` before the handshake.
async fn connect(transport: &Transport, address: SocketAddr) -> io::Result<Secured> {
    let mut stream = transport.plain(address).await?;
    if transport.is_encrypted() {
        let mut request = BytesMut::new();
        frontend::ssl_request(&mut request);
        stream.write_all(&request).await?;
        // Read exactly one byte, so that any plaintext after it can't be mistaken for encrypted data.
        if stream.read_u8().await? != b'S' {
            return Err(io::Error::other("the server does not offer TLS"));
        }
    }
    transport.secure(stream, address, None).await
}

/// Treats an error that was followed by a disconnect as a lost connection. Such an error doesn't say whether
/// the request took effect.
fn closed_after(rejection: StatementError) -> StatementError {
    StatementError::Lost(format!("the server closed the connection: {}", rejection.why()))
}

fn unexpected() -> StatementError {
    StatementError::Lost("an unexpected message during the login".to_owned())
}

fn strings(row: &DataRowBody) -> io::Result<Vec<Option<String>>> {
    let text = |range: Range<usize>| {
        let bytes = row.buffer().get(range).unwrap_or_default();
        String::from_utf8(bytes.to_vec()).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    };
    row.ranges().map(|range| range.map(text).transpose()).collect()
}

fn rejection(fields: ErrorFields<'_>) -> StatementError {
    let mut strings = strings_of(fields);
    let mut text = |letter| strings.remove(&letter).unwrap_or_default();
    StatementError::Rejected { code: text(b'C'), message: text(b'M') }
}

/// The fields of an error or a notice, by their one-letter type code.
fn strings_of(mut fields: ErrorFields<'_>) -> BTreeMap<u8, String> {
    let mut strings = BTreeMap::new();
    while let Ok(Some(field)) = fields.next() {
        strings.insert(field.type_(), String::from_utf8_lossy(field.value_bytes()).into_owned());
    }
    strings
}
