//! A wrapper around a client's socket, below the HTTP library.
//!
//! This layer disconnects clients that stop reading their responses (see [`Unsent`]). HTTP/2 lets a client
//! stall a response indefinitely as long as it replies to pings, and the higher layers wouldn't notice.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;
use tonic::transport::server::Connected;

use crate::auth::Client;
use crate::calls::Calls;
use crate::outgoing::Unsent;

/// The time within which a client must read [`MIN_READ_BYTES`] bytes of its pending responses.
const CHECK_EVERY: Duration = Duration::from_secs(10);
/// The minimum number of bytes that a client must read between checks, unless fewer were pending.
const MIN_READ_BYTES: usize = 1 << 20;

/// A client's connection. Its bytes are counted, and a client that does not read its responses is
/// disconnected.
#[derive(Debug)]
pub(crate) struct Connection<S> {
    socket: S,
    calls: Arc<Calls>,
    unsent: Arc<Unsent>,
    check: Option<ReadCheck>,
}

/// Measures how much a client reads until the next check.
#[derive(Debug)]
struct ReadCheck {
    next: Pin<Box<Sleep>>,
    taken: usize,
    due: usize,
}

impl ReadCheck {
    fn begin(unsent: &Unsent) -> ReadCheck {
        let due = unsent.waiting().min(MIN_READ_BYTES);
        ReadCheck { next: Box::pin(tokio::time::sleep(CHECK_EVERY)), taken: unsent.taken(), due }
    }
}

impl<S> Connection<S> {
    pub(crate) fn new(socket: S, client: Client, calls: Arc<Calls>) -> Connection<S> {
        Connection { socket, calls, unsent: Arc::new(Unsent::new(client)), check: None }
    }

    /// Whether the client has stopped reading its responses. If not, the task is woken for the next check.
    fn is_stuck(&mut self, context: &mut Context<'_>) -> bool {
        loop {
            if self.check.is_none() && self.unsent.waiting() == 0 {
                return false;
            }
            let check = self.check.get_or_insert_with(|| ReadCheck::begin(&self.unsent));
            if check.next.as_mut().poll(context).is_pending() {
                return false;
            }
            if self.unsent.taken().wrapping_sub(check.taken) < check.due {
                return true;
            }
            self.check = None;
        }
    }

    fn count_sent(&self, length: usize) -> usize {
        self.calls.sent_bytes.fetch_add(length as u64, Relaxed);
        length
    }
}

impl<S> Connected for Connection<S> {
    type ConnectInfo = Arc<Unsent>;

    fn connect_info(&self) -> Arc<Unsent> {
        Arc::clone(&self.unsent)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Connection<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.is_stuck(context) {
            tracing::info!(
                waiting = this.unsent.waiting(),
                "a client is not reading its responses; closing its connection"
            );
            let text = "the client does not read its responses";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, text)));
        }
        let before = into.filled().len();
        ready!(Pin::new(&mut this.socket).poll_read(context, into))?;
        this.calls.received_bytes.fetch_add((into.filled().len() - before) as u64, Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Connection<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes).map_ok(|length| self.count_sent(length))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket)
            .poll_write_vectored(context, bytes)
            .map_ok(|length| self.count_sent(length))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;
    use hyper_util::rt::TokioIo;
    use prost::Message as _;
    use tokio::io::DuplexStream;
    use tokio::time::Instant;
    use tonic::body::Body;
    use tonic::codegen::Service as _;
    use tonic::transport::{Channel, Endpoint, Server, Uri};
    use tonic::{Request, Response, Status};
    use wire::v3lockpb as pb;
    use wire::v3lockpb::lock_server::{Lock, LockServer};

    use super::*;
    use crate::outgoing::{self, Budget};

    /// A service that returns a large response to every request.
    struct LongResponses(Budget);

    #[tonic::async_trait]
    impl Lock for LongResponses {
        async fn lock(
            &self,
            request: Request<pb::LockRequest>,
        ) -> Result<Response<pb::LockResponse>, Status> {
            let key = vec![b'x'; RESPONSE_SIZE].into();
            let answer = pb::LockResponse { key, ..pb::LockResponse::default() };
            self.0.answer(&Unsent::from_request(request.extensions()), answer)
        }

        async fn unlock(
            &self,
            _: Request<pb::UnlockRequest>,
        ) -> Result<Response<pb::UnlockResponse>, Status> {
            Err(Status::unimplemented("the tests only call `Lock`"))
        }
    }

    /// The response size in bytes.
    const RESPONSE_SIZE: usize = 4 << 20;
    /// The client's flow control window in bytes.
    const WINDOW: u32 = 64 << 10;

    fn serve(budget: Budget, socket: DuplexStream) {
        let served = Server::builder()
            .layer(tower::util::MapResponseLayer::new(outgoing::hold))
            .add_service(LockServer::new(LongResponses(budget)))
            .serve_with_incoming(futures_util::stream::iter([Ok::<_, io::Error>(Connection::new(
                socket,
                Client::default(),
                Arc::default(),
            ))]));
        tokio::spawn(served);
    }

    /// Connects a client to a new in-memory server. The client responds to pings, but only opens its flow
    /// control window when it reads a response.
    async fn client(budget: &Budget) -> Channel {
        let (near, far) = tokio::io::duplex(1 << 16);
        serve(budget.clone(), far);
        let mut near = Some(near);
        let connect = tower::service_fn(move |_: Uri| {
            let near = near.take().ok_or_else(|| io::Error::other("only one connection is expected"));
            async move { near.map(TokioIo::new) }
        });
        let endpoint = Endpoint::from_static("http://talker:1")
            .initial_stream_window_size(WINDOW)
            .http2_keep_alive_interval(Duration::from_secs(1))
            .keep_alive_while_idle(true);
        endpoint.connect_with_connector(connect).await.expect("the client connects")
    }

    /// Sends a request, and returns the response without reading its body.
    async fn ask(client: &mut Channel) -> http::Response<Body> {
        let mut body = vec![0; 5];
        pb::LockRequest::default().encode(&mut body).expect("the buffer grows");
        let body = Body::new(http_body_util::Full::new(body.into()).map_err(|never| match never {}));
        let request = http::Request::post("http://talker:1/v3lockpb.Lock/Lock")
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(body)
            .expect("the request is valid");
        std::future::poll_fn(|context| client.poll_ready(context)).await.expect("the connection is open");
        client.call(request).await.expect("the response begins")
    }

    fn is_rejected(answer: &http::Response<Body>) -> bool {
        answer.headers().contains_key(Status::GRPC_STATUS)
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_client_is_disconnected_and_frees_its_budget() {
        let budget = Budget::with_limit(RESPONSE_SIZE + RESPONSE_SIZE / 2);
        let (mut stalling, mut other) = (client(&budget).await, client(&budget).await);
        let first = ask(&mut stalling).await;
        assert!(!is_rejected(&first));
        assert!(is_rejected(&ask(&mut other).await), "the first answer uses up the budget");
        tokio::time::sleep(2 * CHECK_EVERY).await;
        let answer = ask(&mut other).await;
        assert!(!is_rejected(&answer), "the budget is free again");
        assert!(first.into_body().collect().await.is_err(), "the first client was disconnected");
        let whole = answer.into_body().collect().await.expect("a client that reads gets everything");
        assert!(whole.to_bytes().len() > RESPONSE_SIZE);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_client_gets_everything() {
        let budget = Budget::with_limit(2 * RESPONSE_SIZE);
        let mut slow = client(&budget).await;
        let mut body = ask(&mut slow).await.into_body();
        let (begin, mut got) = (Instant::now(), 0);
        while let Some(frame) = body.frame().await {
            if let Ok(bytes) = frame.expect("the client is not disconnected").into_data() {
                got += bytes.len();
                tokio::time::sleep(CHECK_EVERY * u32::try_from(bytes.len()).unwrap() / (2 * 1024 * 1024))
                    .await;
            }
        }
        assert!(got > RESPONSE_SIZE);
        assert!(begin.elapsed() > CHECK_EVERY, "it took long: {:?}", begin.elapsed());
    }
}
