//! Authentication and access control, through the client API and the subcommands.
//!
//! The tests have a worker thread, so that connections keep answering pings while a test waits for a
//! subcommand.

mod accounts;
mod methods;
mod other_hosts;
mod setup;
mod streams;

use std::path::PathBuf;
use std::process::Output;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message;
use tonic::Streaming;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use wire::event_store::client::users::{DefineReq, NamedReq, define_req, named_req};

use super::*;

const APPEND: &str = "/event_store.client.streams.Streams/Append";
const READ: &str = "/event_store.client.streams.Streams/Read";
const USERS: &str = "/event_store.client.users.Users";

/// The prefix of every password that `password` generates. Tests search for it to find leaks.
const PASSWORD_PREFIX: &str = "hunter2-";

fn password(user: &str) -> String {
    format!("{PASSWORD_PREFIX}{user}")
}

/// Returns the path of a file that contains `password(user)`.
fn password_file(user: &str) -> String {
    static DIRECTORY: LazyLock<PathBuf> =
        LazyLock::new(|| PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("event-store-passwords"));
    std::fs::create_dir_all(&*DIRECTORY).unwrap();
    // Write a temporary file and rename it, so that a concurrent test never reads a partial file.
    let mut file = tempfile::NamedTempFile::new_in(&*DIRECTORY).unwrap();
    writeln!(file, "{}", password(user)).unwrap();
    let path = DIRECTORY.join(user);
    file.persist(&path).unwrap();
    path.display().to_string()
}

/// The flags with which a subcommand logs in.
fn login_flags(user: &str) -> String {
    format!("--user {user} --password-file {}", password_file(user))
}

/// A codec for messages that are already encoded, so that one function can call every method.
struct Encoded;

impl Codec for Encoded {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Encoded;
    type Decoder = Encoded;

    fn encoder(&mut self) -> Encoded {
        Encoded
    }

    fn decoder(&mut self) -> Encoded {
        Encoded
    }
}

impl Encoder for Encoded {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

/// A client of one node, with or without credentials.
#[derive(Clone)]
struct Client {
    channel: Channel,
    authorization: Option<String>,
}

impl Running {
    /// Starts a node that has the user `admin`, and waits until it enforces logins.
    async fn start_with_admin(flags: &[&str]) -> Running {
        let server =
            Running::start_with(&[&["--admin-password-file", &password_file("admin")], flags].concat());
        server.user("admin").wait_until_served().await;
        server
    }

    fn anonymous(&self) -> Client {
        Client { channel: self.endpoint().connect_lazy(), authorization: None }
    }

    fn user(&self, user: &str) -> Client {
        self.login(user, &password(user))
    }

    fn login(&self, user: &str, password: &str) -> Client {
        let authorization = Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))));
        Client { authorization, ..self.anonymous() }
    }

    /// Runs a subcommand as a user.
    fn run_as(&self, user: &str, arguments: &str) -> Output {
        self.run(&format!("{arguments} {}", login_flags(user)), "")
    }
}

impl Client {
    /// Opens a call whose requests come from a stream.
    async fn open(
        &self,
        path: &str,
        requests: impl futures_util::Stream<Item = Vec<u8>> + Send + 'static,
    ) -> Result<Streaming<Bytes>, Status> {
        let mut request = tonic::Request::new(requests);
        if let Some(value) = &self.authorization {
            request.metadata_mut().insert("authorization", value.parse().unwrap());
        }
        let mut grpc = tonic::client::Grpc::new(self.channel.clone());
        grpc.ready().await.map_err(|why| Status::unavailable(why.to_string()))?;
        Ok(grpc.streaming(request, path.parse().unwrap(), Encoded).await?.into_inner())
    }

    /// Sends some requests, and returns all responses.
    async fn exchange(&self, path: &str, requests: Vec<Vec<u8>>) -> Result<Vec<Bytes>, Status> {
        let mut responses = self.open(path, futures_util::stream::iter(requests)).await?;
        let mut all = Vec::new();
        while let Some(response) = next(&mut responses).await? {
            all.push(response);
        }
        Ok(all)
    }

    async fn call(&self, path: &str, request: impl Message) -> Result<Vec<Bytes>, Status> {
        self.exchange(path, vec![request.encode_to_vec()]).await
    }

    async fn wait_until_served(&self) {
        retry(async || self.read("probe").await).await;
    }

    async fn append(&self, stream: &str, data: &str) -> Result<(), Status> {
        self.exchange(APPEND, append_requests(stream, event(rand::random(), data))).await.map(drop)
    }

    async fn set_acl(&self, stream: &str, acl: &str) {
        self.append(&format!("$${stream}"), &format!(r#"{{"$acl":{acl}}}"#)).await.unwrap();
    }

    async fn read(&self, stream: &str) -> Result<Vec<String>, Status> {
        self.read_with(resolving(of_stream(stream, 0))).await
    }

    /// Executes a read, and returns each event's data. An unresolved link yields the string `link`.
    async fn read_with(&self, request: ReadReq) -> Result<Vec<String>, Status> {
        Ok(self.call(READ, request).await?.into_iter().filter_map(event_data).collect())
    }

    async fn create_user(&self, user: &str, groups: &[&str]) -> Result<(), Status> {
        self.call(&format!("{USERS}/Create"), define_user(user, &password(user), groups)).await.map(drop)
    }

    /// Calls a method of `Users` that only takes a login name.
    async fn manage_user(&self, method: &str, user: &str) -> Result<Vec<Bytes>, Status> {
        self.call(&format!("{USERS}/{method}"), named_user(user)).await
    }
}

async fn next(responses: &mut Streaming<Bytes>) -> Result<Option<Bytes>, Status> {
    timeout(TIMEOUT, responses.message()).await.unwrap()
}

fn event_data(response: Bytes) -> Option<String> {
    let Content::Event(read) = ReadResp::decode(response).unwrap().content? else { return None };
    Some(read.event.map_or("link".to_owned(), |event| String::from_utf8(event.data.into()).unwrap()))
}

fn resolving(mut request: ReadReq) -> ReadReq {
    request.options.as_mut().unwrap().resolve_links = true;
    request
}

fn append_requests(stream: &str, event: ProposedMessage) -> Vec<Vec<u8>> {
    let options = append_req::Options {
        stream_identifier: Some(name(stream)),
        expected_stream_revision: Some(append_req::options::ExpectedStreamRevision::Any(Empty {})),
    };
    let contents = [append_req::Content::Options(options), append_req::Content::ProposedMessage(event)];
    contents.map(|content| AppendReq { content: Some(content) }.encode_to_vec()).into()
}

fn define_user(user: &str, password: &str, groups: &[&str]) -> DefineReq {
    let options = define_req::Options {
        login_name: user.to_owned(),
        password: password.to_owned(),
        full_name: String::new(),
        groups: groups.iter().map(|group| (*group).to_owned()).collect(),
    };
    DefineReq { options: Some(options) }
}

fn named_user(user: &str) -> NamedReq {
    NamedReq { options: Some(named_req::Options { login_name: user.to_owned() }) }
}

fn code<T>(result: Result<T, Status>) -> Code {
    result.map_or_else(|status| status.code(), |_| Code::Ok)
}

/// Asserts that a request failed with the error that `KurrentDB`'s clients recognize as "access denied".
#[track_caller]
fn assert_denied<T: Debug>(result: Result<T, Status>) {
    let status = result.unwrap_err();
    assert_eq!(status.code(), Code::PermissionDenied, "{status}");
    assert_eq!(status.metadata().get("exception").unwrap(), "access-denied");
}
