//! `event-store backup`: copies the data of a running node into a directory.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use events::Store;
use raft::StateMachine as _;
use tokio::time::timeout;
use tonic::{Response, Status, Streaming};
use wal::Identity;
use wal::attachment::file_name;
use wire::backup::backup_client::BackupClient;
use wire::backup::{FileRequest, Piece, StateRequest};

use super::{at, check_file, event_at, state};
use crate::args::MAX_APPEND_SIZE;
use crate::client::{Channel, Node, SubcommandError, connect, error_message};

/// The maximum wait for the next chunk from the node.
const TIMEOUT: Duration = Duration::from_mins(1);
/// The temporary name of an event file while it is being downloaded.
const FILE_DRAFT: &str = "events.part";

#[derive(Args, Clone, Debug)]
pub(crate) struct Backup {
    /// Backup directory, which is created if missing. If it contains an older backup of the same store, only
    /// new data is copied
    #[arg(id = "folder", value_name = "DIR")]
    directory: PathBuf,
    #[command(flatten)]
    node: Node,
}

impl Backup {
    pub(crate) async fn run(self) -> Result<String, SubcommandError> {
        let channel = connect(&self.node).await?;
        let mut client = BackupClient::new(channel).max_decoding_message_size(2 * MAX_APPEND_SIZE);
        let _lock = self.lock()?;
        let result = self.update(&mut client).await;
        for draft in [state::DRAFT, FILE_DRAFT] {
            // Remove the temporary files. They exist only after a failure, so ignore errors.
            let _ = fs::remove_file(self.directory.join(draft));
        }
        result
    }

    /// Creates the backup directory, and locks it against concurrent backups and scavenges.
    fn lock(&self) -> Result<File, SubcommandError> {
        let directory = &self.directory;
        if directory.join(Identity::FILE).exists() {
            return Err(SubcommandError::usage(format!(
                "{}: this is a node's data directory",
                directory.display()
            )));
        }
        fs::create_dir_all(directory).map_err(at(directory))?;
        let lock = File::open(directory).map_err(at(directory))?;
        let in_use = |_| {
            SubcommandError::usage(format!(
                "{}: another backup or a scavenge is using this directory",
                directory.display()
            ))
        };
        lock.try_lock().map_err(in_use)?;
        Ok(lock)
    }

    async fn update(&self, client: &mut BackupClient<Channel>) -> Result<String, SubcommandError> {
        let directory = &self.directory;
        let path = directory.join(state::FILE);
        let draft = directory.join(state::DRAFT);
        let older = path.exists().then(|| state::read(&path)).transpose().map_err(|mut failure| {
            failure.why += "; delete this file, or use another directory";
            failure
        })?;

        let mut file = state::Draft::create(&draft).map_err(at(&draft))?;
        receive(client.state(StateRequest {}).await, &draft, |piece| file.add(piece)).await?;
        file.finish().map_err(at(&draft))?;
        let store = state::read(&draft)?;

        // An existing backup must stay usable until the new one is complete. Check that the node's events are
        // a continuation of that backup, so that no backed-up event file is overwritten with different
        // content.
        if let Some(older) = &older {
            let have_same_files = older.attachments().iter().zip(&*store.attachments()).all(|(a, b)| a == b);
            self.require_same_store(have_same_files && older.position() <= store.position())?;
        }
        let mut copied = 0;
        for number in 1..=store.files() as u64 {
            if check_file(&store, directory, number).is_err() {
                self.copy_file(client, &store, number).await?;
                copied += 1;
            }
        }
        if let Some(older) = &older {
            let last = older.position();
            self.require_same_store(event_at(older, directory, last)? == event_at(&store, directory, last)?)?;
        }

        // Sync the directory before the rename, so that `state` never refers to event files that a crash
        // could lose.
        sync(directory)?;
        fs::rename(&draft, &path).map_err(at(&path))?;
        sync(directory)?;
        sync(&directory.join(".."))?;
        let position = store.position();
        let files = store.files();
        Ok(format!(
            "{}: complete up to position {position}; saved the state and recent events\n\
             files of older events: {copied} copied, {files} in total",
            directory.display()
        ))
    }

    fn require_same_store(&self, is_same: bool) -> Result<(), SubcommandError> {
        if is_same {
            return Ok(());
        }
        let directory = self.directory.display();
        Err(SubcommandError::usage(format!(
            "{directory}: the backup in this directory has events that this store does not have; use another \
             directory"
        )))
    }

    async fn copy_file(
        &self,
        client: &mut BackupClient<Channel>,
        store: &Store,
        number: u64,
    ) -> Result<(), SubcommandError> {
        let draft = self.directory.join(FILE_DRAFT);
        let path = self.directory.join(file_name(number));
        let mut file = File::create(&draft).map_err(at(&draft))?;
        receive(client.file(FileRequest { number }).await, &draft, |piece| file.write_all(piece)).await?;
        file.sync_all().map_err(at(&draft))?;
        fs::rename(&draft, &path).map_err(at(&path))?;
        check_file(store, &self.directory, number).map_err(|fault| {
            SubcommandError::damaged(format!(
                "the node sent a damaged file ({}); back up a different node",
                fault.why
            ))
        })
    }
}

/// Passes each chunk of a streaming response to `write`. `path` is only used in error messages.
async fn receive(
    response: Result<Response<Streaming<Piece>>, Status>,
    path: &Path,
    mut write: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<(), SubcommandError> {
    let mut pieces = response.map_err(|status| error_message(&status))?.into_inner();
    loop {
        let next = timeout(TIMEOUT, pieces.message()).await;
        let next = next.map_err(|_| format!("the node sent nothing for {} s", TIMEOUT.as_secs()))?;
        match next.map_err(|status| error_message(&status))? {
            Some(piece) => write(&piece.bytes).map_err(at(path))?,
            None => return Ok(()),
        }
    }
}

fn sync(directory: &Path) -> Result<(), SubcommandError> {
    File::open(directory).and_then(|directory| directory.sync_all()).map_err(at(directory))
}
