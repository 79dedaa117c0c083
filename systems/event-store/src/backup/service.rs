//! The gRPC service that streams a node's snapshot and event files to `event-store backup`.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use events::access::AuthStore;
use node::Handle;
use raft::StateMachine as _;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use wal::attachment::file_name;
use wire::backup::backup_server::Backup;
use wire::backup::{FileRequest, Piece, StateRequest};

use crate::reading::Reader;

/// The maximum number of concurrent transfers. Each holds a snapshot in memory or a file open.
const MAX_TRANSFERS: usize = 4;
/// A transfer is aborted if the client stops reading for this long.
const TIMEOUT: Duration = Duration::from_mins(1);
/// The size of the chunks in which an event file is streamed, in bytes.
const PIECE: u64 = 256 << 10;

type Pieces = ReceiverStream<Result<Piece, Status>>;

/// One node's `Backup` gRPC service.
pub(crate) struct Service {
    handle: Handle<AuthStore>,
    reader: Reader,
    directory: PathBuf,
    transfers: Arc<Semaphore>,
}

impl Service {
    pub(crate) fn new(handle: Handle<AuthStore>, reader: Reader, directory: PathBuf) -> Service {
        Service { handle, reader, directory, transfers: Arc::new(Semaphore::new(MAX_TRANSFERS)) }
    }

    /// Streams `pieces` to the client from a dedicated thread, so that producing them doesn't block the node.
    fn send(
        &self,
        pieces: impl Iterator<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<Response<Pieces>, Status> {
        let busy =
            |_| Status::resource_exhausted(format!("this node is already sending {MAX_TRANSFERS} backups"));
        let permit = Arc::clone(&self.transfers).try_acquire_owned().map_err(busy)?;
        let (sender, receiver) = mpsc::channel(3);
        // Reserve a slot for a final error. If a full channel dropped the error, the client could mistake a
        // truncated stream for a complete one.
        let last = sender.clone().try_reserve_owned().expect("the channel is empty");
        let runtime = tokio::runtime::Handle::current();
        // Use a detached thread instead of `spawn_blocking`, because the runtime waits for blocking tasks at
        // shutdown.
        std::thread::Builder::new().name("backup".to_owned()).spawn(move || {
            let _permit = permit;
            let sent = { pieces }.try_for_each(|bytes| {
                let piece = Piece { bytes: bytes.map_err(|why| Status::internal(why.to_string()))? };
                let sent = runtime.block_on(sender.send_timeout(Ok(piece), TIMEOUT));
                sent.map_err(|_| Status::aborted("the client has stopped reading the backup"))
            });
            if let Err(why) = sent {
                last.send(Err(why));
            }
        })?;
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

#[tonic::async_trait]
impl Backup for Service {
    type StateStream = Pieces;
    type FileStream = Pieces;

    async fn state(&self, _: Request<StateRequest>) -> Result<Response<Pieces>, Status> {
        // Do a linearizable read first, so that the snapshot includes every acknowledged event.
        self.reader.view(true).await?;
        let frozen = self.handle.inspect(AuthStore::freeze).await;
        self.send(frozen.ok_or_else(|| Status::unavailable("the node has stopped"))?.map(Ok))
    }

    async fn file(&self, request: Request<FileRequest>) -> Result<Response<Pieces>, Status> {
        let name = file_name(request.into_inner().number);
        let file = tokio::fs::File::open(self.directory.join(&name)).await;
        let file =
            file.map_err(|why| Status::not_found(format!("{name} cannot be opened on the node: {why}")))?;
        let file = file.into_std().await;
        self.send(std::iter::from_fn(move || next_piece(&file).transpose()))
    }
}

fn next_piece(file: &File) -> io::Result<Option<Bytes>> {
    let mut bytes = Vec::new();
    file.take(PIECE).read_to_end(&mut bytes)?;
    Ok((!bytes.is_empty()).then(|| bytes.into()))
}
