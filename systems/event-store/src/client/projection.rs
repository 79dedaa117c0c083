//! `event-store projection`: creates, changes and lists projections.

use std::fmt::Write as _;
use std::io::{IsTerminal as _, Read as _, Write as _};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use history::printable;
use tonic::{Code, Status};
use wire::read_models::projections_client::ProjectionsClient;
use wire::read_models::{
    self, ChangeRequest, CreateRequest, ListRequest, ListResponse, Progress, ReplaceRequest, ReplaceResponse,
};

use super::snapshots::Snapshots;
use super::{Node, connect, error_message, print_exactly, rebuild};

/// The maximum size of a projection definition file, in bytes.
const MAX_DEFINITION_SIZE: u64 = 1 << 20;

/// What to do with projections.
#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Action {
    /// Create a projection from its definition, a TOML file
    Create(Document),
    /// Build a new version from a changed definition alongside the old one, then switch to it. If the command
    /// is interrupted, run it again
    Replace(Document),
    /// Replay all events from the start to compute a projection's state again, on every node. Queries keep
    /// working, and no event is emitted twice
    Rebuild(One),
    /// Save a snapshot of a projection's current state on this node
    Snapshot(Snapshots),
    /// List the snapshots of a projection on this node
    Snapshots(Snapshots),
    /// Pause a projection
    Pause(One),
    /// Resume a paused projection
    Resume(One),
    /// Delete a projection and its state; events are kept
    Delete(One),
    /// Print the definition of a projection
    Show(One),
    /// List all projections and their progress on this node
    List {
        /// Also print the SHA-256 digest of each state; nodes at the same position have the same digest
        #[arg(long)]
        digest: bool,
        #[command(flatten)]
        node: Node,
    },
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Document {
    /// TOML file with the definition; `-` reads standard input
    file: PathBuf,
    #[command(flatten)]
    node: Node,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct One {
    /// The projection's name
    projection: String,
    #[command(flatten)]
    node: Node,
}

impl Action {
    pub(super) async fn run(self) -> Result<String, String> {
        match self {
            Action::Create(document) => document.create().await,
            Action::Replace(document) => document.replace().await,
            Action::Rebuild(one) => rebuild::run(&one.projection, &one.node).await,
            Action::Snapshot(snapshots) => snapshots.take().await,
            Action::Snapshots(snapshots) => snapshots.list().await,
            Action::Pause(one) => one.change(read_models::Action::Pause, "paused").await,
            Action::Resume(one) => one.change(read_models::Action::Resume, "continues").await,
            Action::Delete(one) => one.change(read_models::Action::Delete, "deleted").await,
            Action::Show(one) => one.show().await,
            Action::List { digest, node } => {
                let mut client = ProjectionsClient::new(connect(&node).await?);
                let listed = client.list(ListRequest { digests: digest, definitions: false }).await;
                Ok(table(listed.map_err(|status| error_message(&status))?.into_inner()))
            }
        }
    }
}

impl One {
    async fn change(self, action: read_models::Action, done: &str) -> Result<String, String> {
        let mut client = ProjectionsClient::new(connect(&self.node).await?);
        let request = ChangeRequest { name: self.projection.clone(), action: action.into() };
        client.change(request).await.map_err(|status| error_message(&status))?;
        Ok(format!("{}: {done}", self.projection))
    }
}

impl One {
    async fn show(self) -> Result<String, String> {
        let mut client = ProjectionsClient::new(connect(&self.node).await?);
        let listed = client.list(ListRequest { digests: false, definitions: true }).await;
        let all = listed.map_err(|status| error_message(&status))?.into_inner().projections;
        let is_it = |one: &&Progress| one.name == self.projection && !one.next && !one.retired;
        let found = all.iter().find(is_it).and_then(|one| one.definition.as_ref());
        let unknown = || format!("unknown projection `{}`", self.projection);
        let text = found.ok_or_else(unknown)?.trim_end();
        if std::io::stdout().is_terminal() {
            // Terminal output has its control characters escaped, so convert tabs and CRLF line endings first
            // to keep the definition readable.
            return Ok(text.lines().collect::<Vec<_>>().join("\n").replace('\t', "    "));
        }
        print_exactly(text).map_err(|why| why.to_string())?;
        Ok(String::new())
    }
}

impl Document {
    fn shown(&self) -> String {
        if self.file.as_os_str() == "-" { "standard input".into() } else { self.file.display().to_string() }
    }

    fn read(&self) -> Result<String, String> {
        read(&self.file).map_err(|why| format!("{}: {why}", self.shown()))
    }

    /// Formats the node's error, prefixed with the file name if the definition is invalid.
    fn rejection_message(&self, status: &Status) -> String {
        let why = error_message(status);
        if status.code() == Code::InvalidArgument { format!("{}: {why}", self.shown()) } else { why }
    }

    async fn create(self) -> Result<String, String> {
        let definition = self.read()?;
        let mut client = ProjectionsClient::new(connect(&self.node).await?);
        let created = client.create(CreateRequest { definition }).await;
        let created = created.map_err(|status| self.rejection_message(&status))?.into_inner();
        let what = if created.existed { "already exists, with the same definition" } else { "created" };
        Ok(format!("{}: {what}{}", created.name, emits(created.output)))
    }

    /// Replaces the projection, and prints progress until the new version has caught up. There is no overall
    /// timeout.
    async fn replace(self) -> Result<String, String> {
        let definition = self.read()?;
        let mut client = ProjectionsClient::new(connect(&self.node).await?);
        let mut version = None;
        loop {
            let replaced = client.replace(ReplaceRequest { definition: definition.clone(), version }).await;
            let ReplaceResponse {
                name,
                done,
                position,
                last_position,
                existed,
                output,
                gave_up,
                version: building,
            } = replaced.map_err(|status| self.rejection_message(&status))?.into_inner();
            if existed {
                return Ok(format!("{name}: this is already the current version"));
            }
            if gave_up {
                return Ok(format!("{name}: the new version was discarded, and the current one stays"));
            }
            if done {
                return Ok(format!("{name}: replaced{}", emits(output)));
            }
            // Pin later requests to the version being built, so that they don't restart the build if another
            // command supersedes it.
            version = building.or(version);
            let progress = format!("{name}: the new version includes {position} of {last_position} events");
            // Keep going even if the progress can't be printed.
            let _ = writeln!(std::io::stderr(), "{progress}");
        }
    }
}

/// Returns a message suffix that names the projection's output stream, or an empty string if it has none.
fn emits(output: Option<String>) -> String {
    output.map_or_else(String::new, |output| format!("; it emits events into the stream {output}"))
}

fn table(all: ListResponse) -> String {
    if all.projections.is_empty() {
        return "there are no projections".to_owned();
    }
    let width = all.projections.iter().map(|one| one.name.len()).max().unwrap_or(0).max(10);
    let row = |cells: [String; 5], state: &str| {
        let [name, version, position, behind, records] = cells;
        format!("{name:width$}  {version:>7}  {position:>10}  {behind:>10}  {records:>10}  {state}")
    };
    let head = ["PROJECTION", "VERSION", "POSITION", "BEHIND", "RECORDS"].map(str::to_owned);
    let mut lines = vec![row(head, "STATE")];
    for one in all.projections {
        // A node that hasn't been upgraded only reports positions, whose difference includes any gaps.
        let behind = one.behind.unwrap_or(all.last_position.saturating_sub(one.position));
        let failure = one
            .failure
            .as_ref()
            .map(|why| if one.next { format!("new version, {why}") } else { why.clone() });
        let state = match &failure {
            Some(failure) => &printable(failure),
            None if one.paused => "paused",
            None if one.next => "new version",
            None if one.retired => "replaced",
            None => "running",
        };
        let output = match one.waiting {
            _ if one.emitted == 0 => String::new(),
            0 => format!(", {} events emitted", one.emitted),
            waiting => format!(", {} events emitted, {waiting} not stored yet", one.emitted),
        };
        let digest = one.digest.map_or_else(String::new, |digest| format!("  {}", hexadecimal(&digest)));
        let numbers = [one.position, behind, one.records].map(|number| number.to_string());
        let [position, behind, records] = numbers;
        lines.push(
            row([one.name, one.version.to_string(), position, behind, records], state) + &output + &digest,
        );
    }
    lines.join("\n")
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Reads a text file, in UTF-8 or UTF-16 as some editors save it.
fn read(file: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let mut source: Box<dyn std::io::Read> = if file.as_os_str() == "-" {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(file).map_err(|why| why.to_string())?)
    };
    source.by_ref().take(MAX_DEFINITION_SIZE + 1).read_to_end(&mut bytes).map_err(|why| why.to_string())?;
    if bytes.len() as u64 > MAX_DEFINITION_SIZE {
        return Err(format!("larger than {MAX_DEFINITION_SIZE} bytes, which is too large for a definition"));
    }
    decode(&bytes).ok_or_else(|| "is neither UTF-8 nor UTF-16".to_owned())
}

/// Decodes a definition. Unlike [`history::text::decode`], this keeps the line endings, because the server
/// compares the text with the stored definition byte by byte.
fn decode(bytes: &[u8]) -> Option<String> {
    match bytes {
        [0xff, 0xfe, text @ ..] => String::from_utf16le(text).ok(),
        [0xfe, 0xff, text @ ..] => String::from_utf16be(text).ok(),
        [0xef, 0xbb, 0xbf, text @ ..] | text => String::from_utf8(text.to_vec()).ok(),
    }
}

#[cfg(test)]
#[test]
fn definition_keeps_its_line_endings() {
    for file in [&b"a\r\n"[..], b"\xef\xbb\xbfa\r\n", b"\xff\xfea\0\r\0\n\0", b"\xfe\xff\0a\0\r\0\n"] {
        assert_eq!(decode(file).as_deref(), Some("a\r\n"), "{file:?}");
    }
}
