//! Tests how responses, errors and timeouts map to op outcomes.

use std::sync::Mutex;

use checker::bank;
use checker::register::{Op, Ret};
use history::Outcome;
use nemesis_net::Port;
use tokio::net::TcpListener;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request as Incoming, Response};
use wire::etcdserverpb::kv_server::{Kv, KvServer};
use wire::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeResponse, TxnRequest, TxnResponse,
};
use workload::redis::Commands;
use workload::store::StoreOps;
use workload::{Banks, Registers};

use super::*;
use crate::execution::open_op;
use crate::testing::{let_ops_time_out, stop_clock};

const OPS: [Op; 3] = [Op::Read, Op::Write(1), Op::Cas { from: 1, to: 2 }];

fn changes(op: Op) -> bool {
    op != Op::Read
}

async fn ask(address: SocketAddr, op: Op) -> Outcome<Ret> {
    invoke(&Registers::cas_register(), address, &op).await.unwrap()
}

async fn invoke<W: StoreOps + Commands>(
    workload: &W,
    address: SocketAddr,
    op: &W::Op,
) -> Result<Outcome<W::Ret>, ClientError> {
    let mut client = Etcd.client(NodeId(1), &Endpoints::at(address), Reads::default());
    open_op::perform(&mut *client, workload, None, op).await
}

/// A client whose calls all fail with this status. The flag is true if the calls are writes.
struct FailingClient(bool, Status);

impl protocol::Client for FailingClient {
    fn perform<'a>(&'a mut self, pending: &'a mut PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
        classify(pending, self.0, &self.1);
        std::future::ready(Ok(())).boxed()
    }
}

async fn classified(changes: bool, code: Code, text: &str) -> Outcome<Ret> {
    let mut client = FailingClient(changes, Status::new(code, text));
    open_op::perform(&mut client, &Registers::register(), None, &Op::Read).await.unwrap()
}

#[tokio::test]
async fn only_definite_errors_mean_fail() {
    for changes in [false, true] {
        for (code, text) in DEFINITE {
            let outcome = classified(changes, code, text).await;
            assert_eq!(outcome, Outcome::Fail(text.to_owned()));
        }
        let doubtful = [
            (Code::Unavailable, "etcdserver: leader changed"),
            (Code::Unavailable, "etcdserver: request timed out"),
            (Code::Unavailable, "etcdserver: server stopped"),
            (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
            (Code::FailedPrecondition, "etcdserver: rpc not supported for learner"),
            (Code::Unavailable, "transport error"),
            (Code::Unknown, "h2 protocol error: error reading a body from connection"),
            // These near misses of a `DEFINITE` error don't count, because both its code and its message must
            // match exactly.
            (Code::Unknown, "etcdserver: no leader"),
            (Code::Unavailable, "etcdserver: no leader yet"),
        ];
        for (code, text) in doubtful {
            let outcome = classified(changes, code, text).await;
            assert_eq!(matches!(outcome, Outcome::Info(_)), changes, "{text}");
            assert!(!matches!(outcome, Outcome::Ok(_)));
        }
    }
}

#[tokio::test]
async fn connection_refused_means_fail() {
    let _clock = stop_clock();
    let port = Port::reserve().unwrap();
    for op in OPS {
        let outcome = ask(port.address(), op).await;
        let Outcome::Fail(why) = outcome else { panic!("{outcome:?}") };
        assert!(why.starts_with("not sent: ") && why.contains("refused"), "{why}");
    }
}

#[tokio::test]
async fn lost_connection_means_info_for_writes() {
    let _clock = stop_clock();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut greeting = [0; 24]; // the HTTP/2 preface, sent once the client has connected
            let _ = stream.readable().await;
            let _ = stream.try_read(&mut greeting);
            drop(stream);
        }
    });
    for op in OPS {
        let outcome = ask(address, op).await;
        assert_eq!(matches!(outcome, Outcome::Info(_)), changes(op), "{op:?}: {outcome:?}");
    }
}

#[tokio::test]
async fn timeout_means_info_for_writes_and_fail_for_reads() {
    let _clock = stop_clock();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = silent.local_addr().unwrap();
    for op in OPS {
        let stay_silent = async {
            let (stream, _) = silent.accept().await.unwrap();
            stream.readable().await.unwrap();
            let_ops_time_out().await;
            stream
        };
        let (outcome, _stream) = tokio::join!(ask(address, op), stay_silent);
        let expected = "no response within 1s".to_owned();
        let expected = if changes(op) { Outcome::Info(expected) } else { Outcome::Fail(expected) };
        assert_eq!(outcome, expected);
    }
}

/// How the mock node responds to a transaction.
enum MockResponse {
    Success(TxnResponse),
    Failure(Status),
    Nothing,
}

/// A mock node with no keys, which responds to its first transaction with `txn_response`. If `serves_reads`
/// is false, reads time out.
struct Node {
    serves_reads: bool,
    txn_response: Mutex<Option<MockResponse>>,
}

impl Node {
    /// Starts the node and returns its address. If `serves_reads` is false, reads time out.
    async fn start(serves_reads: bool, txn_response: MockResponse) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let node = KvServer::new(Node { serves_reads, txn_response: Mutex::new(Some(txn_response)) });
        tokio::spawn(Server::builder().add_service(node).serve_with_incoming(TcpIncoming::from(listener)));
        address
    }
}

async fn never_answer<T>() -> T {
    let_ops_time_out().await;
    std::future::pending().await
}

#[tonic::async_trait]
impl Kv for Node {
    async fn range(&self, _: Incoming<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        if !self.serves_reads {
            never_answer::<()>().await;
        }
        Ok(Response::new(RangeResponse::default()))
    }

    async fn put(&self, _: Incoming<PutRequest>) -> Result<Response<PutResponse>, Status> {
        Ok(Response::new(PutResponse::default()))
    }

    async fn txn(&self, _: Incoming<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let txn_response = self.txn_response.lock().unwrap().take();
        match txn_response.expect("there is only one transaction") {
            MockResponse::Success(response) => Ok(Response::new(response)),
            MockResponse::Failure(status) => Err(status),
            MockResponse::Nothing => never_answer().await,
        }
    }

    async fn delete_range(
        &self,
        _: Incoming<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        Err(Status::unimplemented("no workload deletes"))
    }

    async fn compact(&self, _: Incoming<CompactionRequest>) -> Result<Response<CompactionResponse>, Status> {
        Err(Status::unimplemented("no workload compacts"))
    }
}

/// Runs a transfer, which makes one call to read the accounts and one to update them.
async fn transfer(serves_reads: bool, txn_response: MockResponse) -> Result<Outcome<bank::Ret>, ClientError> {
    let address = Node::start(serves_reads, txn_response).await;
    invoke(&Banks::default(), address, &bank::Op::Transfer { from: 0, to: 1, amount: 4 }).await
}

#[tokio::test]
async fn timeout_of_the_second_call_means_info() {
    let _clock = stop_clock();
    let silence = || "no response within 1s".to_owned();
    let read = transfer(false, MockResponse::Nothing).await;
    let change = transfer(true, MockResponse::Nothing).await;
    assert_eq!(read.unwrap(), Outcome::Fail(silence()), "the first call only reads");
    assert_eq!(change.unwrap(), Outcome::Info(silence()), "the second call may have taken effect");
}

#[tokio::test]
async fn response_to_the_second_call_decides_the_outcome() {
    let _clock = stop_clock();
    let succeeded = |succeeded| MockResponse::Success(TxnResponse { succeeded, ..TxnResponse::default() });
    let outcome = transfer(true, succeeded(true)).await.unwrap();
    assert_eq!(outcome, Outcome::Ok(bank::Ret::Moved(true)));
    let outcome = transfer(true, succeeded(false)).await.unwrap();
    assert_eq!(outcome, Outcome::Fail(workload::store::OVERTAKEN.to_owned()));
    let rejected = Status::unavailable("etcdserver: no leader");
    let outcome = transfer(true, MockResponse::Failure(rejected)).await.unwrap();
    assert_eq!(outcome, Outcome::Fail("etcdserver: no leader".to_owned()));
    let doubtful = Status::unavailable("etcdserver: leader changed");
    let outcome = transfer(true, MockResponse::Failure(doubtful)).await.unwrap();
    assert_eq!(outcome, Outcome::Info("Unavailable: etcdserver: leader changed".to_owned()));
}

#[tokio::test]
async fn response_without_a_revision_is_invalid() {
    let _clock = stop_clock();
    let address = Node::start(true, MockResponse::Nothing).await;
    let error = invoke(&workload::UniqueIds, address, &checker::unique_ids::Generate).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "a change at revision 0; the first revision is 1",
        "an answer without a header has no revision"
    );
}
