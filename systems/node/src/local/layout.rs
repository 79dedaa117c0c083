//! The members of a local cluster, their ports, and the directory that holds their data.
//!
//! The directory has a subdirectory and a log file for each node. `cluster.json` lists the members, so that
//! the next run can start them at the addresses that their Raft logs contain.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::error::ClusterError;
use super::ports::Port;
use super::server::Node;

const MANIFEST: &str = "cluster.json";
const DRAFT: &str = "cluster.json.new";
const DEFAULT_NODES: u8 = 3;

/// The contents of `cluster.json`.
#[derive(Debug, Serialize, Deserialize)]
struct Manifest {
    server: String,
    /// The cluster token. It is random, so that nodes of different clusters reject each other even if they
    /// use the same ports.
    token: String,
    /// The highest node number assigned so far, such as 3 for `n3`. Numbers are never reused, because a
    /// removed node can't rejoin.
    last_number: u32,
    members: Vec<Member>,
}

/// A member of the local cluster, with the `--initial-cluster` settings that it was first started with.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Member {
    #[serde(flatten)]
    pub(super) node: Node,
    initial_cluster: String,
    is_founder: bool,
    /// True if the node's removal was accepted, but it hasn't exited yet. Until then, it may still be voting
    /// or handing over data.
    pub(super) is_leaving: bool,
}

/// A locked cluster directory and the reserved ports of its members.
#[derive(Debug)]
pub(super) struct Layout {
    manifest: Manifest,
    directory: PathBuf,
    first_port: u16,
    ports: BTreeMap<u32, Vec<Port>>,
    /// The next node to add. After a failed `add`, the retry reuses this node and its ports, because the
    /// failed request may have taken effect.
    candidate: Option<Node>,
    lock: File,
    temporary: Option<TempDir>,
}

impl Layout {
    /// Locks the cluster's directory (a temporary one if `None`), and loads its members. For an empty
    /// directory, assigns names and ports to new members.
    pub(super) fn open(
        server: &str,
        directory: Option<&Path>,
        nodes: Option<u8>,
        first_port: u16,
        has_extra_port: bool,
    ) -> Result<Layout, ClusterError> {
        let mut temporary = None;
        let directory = if let Some(directory) = directory {
            directory.to_owned()
        } else {
            let created = TempDir::with_prefix(format!("{server}-"));
            let created = created.map_err(|error| ClusterError::File(std::env::temp_dir(), error))?;
            temporary.insert(created).path().to_owned()
        };
        let lock = lock(&directory)?;

        let stored = read_manifest(&directory)?;
        let is_new = stored.is_none();
        let manifest = stored.unwrap_or_else(|| Manifest {
            server: server.to_owned(),
            token: format!("local-{:016x}", rand::random::<u64>()),
            last_number: 0,
            members: Vec::new(),
        });
        if manifest.server != server {
            return Err(ClusterError::OtherServer(directory, manifest.server));
        }
        if !is_new && nodes.is_some_and(|count| usize::from(count) != manifest.members.len()) {
            return Err(ClusterError::NodeCount(directory, manifest.members.len()));
        }

        let ports = BTreeMap::new();
        let mut layout = Layout { manifest, directory, first_port, ports, candidate: None, lock, temporary };
        if is_new {
            layout.found(nodes.unwrap_or(DEFAULT_NODES), has_extra_port)?;
        } else {
            layout.reserve_stored_ports()?;
        }
        Ok(layout)
    }

    fn found(&mut self, count: u8, has_extra_port: bool) -> Result<(), ClusterError> {
        let nodes: Vec<Node> = (0..count).map(|_| self.allocate(has_extra_port)).collect::<Result<_, _>>()?;
        let list = initial_cluster(nodes.iter());
        let founder =
            |node| Member { node, initial_cluster: list.clone(), is_founder: true, is_leaving: false };
        self.manifest.members = nodes.into_iter().map(founder).collect();
        self.save()
    }

    fn reserve_stored_ports(&mut self) -> Result<(), ClusterError> {
        for Member { node, .. } in &self.manifest.members {
            let reserve = |port| {
                Port::reserve(port).map_err(|source| ClusterError::PortInUse {
                    node: node.name(),
                    port,
                    source,
                })
            };
            let ports = [node.client_port, node.peer_port].into_iter().chain(node.extra_port);
            self.ports.insert(node.number, ports.map(reserve).collect::<Result<_, _>>()?);
        }
        Ok(())
    }

    fn allocate(&mut self, has_extra_port: bool) -> Result<Node, ClusterError> {
        let client = Port::reserve_from(self.first_port)?;
        let peer = Port::reserve_from(self.first_port)?;
        let extra = has_extra_port.then(|| Port::reserve_from(self.first_port)).transpose()?;
        self.manifest.last_number += 1;
        let node = Node {
            number: self.manifest.last_number,
            client_port: client.number,
            peer_port: peer.number,
            extra_port: extra.as_ref().map(|port| port.number),
        };
        self.ports.insert(node.number, [client, peer].into_iter().chain(extra).collect());
        Ok(node)
    }

    /// Returns the node that [`Layout::add_candidate`] will add.
    pub(super) fn candidate(&mut self) -> Result<Node, ClusterError> {
        let node = match self.candidate.take() {
            Some(node) => node,
            None => self.allocate(self.members().iter().any(|member| member.node.extra_port.is_some()))?,
        };
        Ok(self.candidate.insert(node).clone())
    }

    /// Adds the node that `candidate` returned to the member list, and saves `cluster.json`.
    pub(super) fn add_candidate(&mut self) -> Result<Member, ClusterError> {
        let node = self.candidate.take().expect("the candidate was chosen before the change");
        let others = self.manifest.members.iter().map(|member| &member.node);
        let initial_cluster = initial_cluster(others.chain([&node]));
        let member = Member { node, initial_cluster, is_founder: false, is_leaving: false };
        self.manifest.members.push(member.clone());
        self.save()?;
        Ok(member)
    }

    /// Records that a node is leaving.
    pub(super) fn mark_leaving(&mut self, node: &Node) -> Result<(), ClusterError> {
        for member in self.manifest.members.iter_mut().filter(|member| member.node == *node) {
            member.is_leaving = true;
        }
        self.save()
    }

    /// Records that a node has left. Its ports stay reserved, so that no new node gets its old peer traffic.
    pub(super) fn remove(&mut self, node: &Node) -> Result<(), ClusterError> {
        self.manifest.members.retain(|member| member.node != *node);
        self.save()
    }

    pub(super) fn members(&self) -> &[Member] {
        &self.manifest.members
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(super) fn is_temporary(&self) -> bool {
        self.temporary.is_some()
    }

    pub(super) fn log_file(&self, node: &Node) -> PathBuf {
        self.directory.join(format!("{}.log", node.name()))
    }

    /// Returns the node's name, data directory and cluster flags, which have the same form for every server.
    pub(super) fn flags(&self, member: &Member) -> Vec<std::ffi::OsString> {
        let mut data_dir = std::ffi::OsString::from("--data-dir=");
        data_dir.push(self.directory.join(member.node.name()));
        let state = if member.is_founder { "new" } else { "existing" };
        vec![
            format!("--name={}", member.node.name()).into(),
            data_dir,
            format!("--initial-cluster={}", member.initial_cluster).into(),
            format!("--initial-cluster-token={}", self.manifest.token).into(),
            format!("--initial-cluster-state={state}").into(),
        ]
    }

    /// Replaces the manifest atomically.
    fn save(&self) -> Result<(), ClusterError> {
        let path = self.directory.join(MANIFEST);
        let draft = self.directory.join(DRAFT);
        let write = || -> io::Result<()> {
            let mut file = File::create(&draft)?;
            writeln!(file, "{}", serde_json::to_string_pretty(&self.manifest)?)?;
            file.sync_all()?;
            fs::rename(&draft, &path)?;
            self.lock.sync_all()
        };
        write().map_err(|error| ClusterError::File(path.clone(), error))
    }
}

fn initial_cluster<'a>(nodes: impl Iterator<Item = &'a Node>) -> String {
    let items: Vec<String> = nodes.map(|node| format!("{}={}", node.name(), node.peer_url())).collect();
    items.join(",")
}

/// Creates the directory if necessary, and locks it.
fn lock(directory: &Path) -> Result<File, ClusterError> {
    let failure = |error| ClusterError::Directory(directory.to_owned(), error);
    fs::create_dir_all(directory).map_err(failure)?;
    let lock = File::open(directory).map_err(failure)?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(ClusterError::DirectoryInUse(directory.to_owned())),
        Err(TryLockError::Error(error)) => Err(failure(error)),
    }
}

/// Reads `cluster.json`. Returns `None` if the directory is empty.
fn read_manifest(directory: &Path) -> Result<Option<Manifest>, ClusterError> {
    let path = directory.join(MANIFEST);
    match fs::read(&path) {
        Ok(bytes) => {
            let manifest: Manifest = serde_json::from_slice(&bytes)
                .map_err(|error| ClusterError::Manifest(path.clone(), error))?;
            if manifest.members.is_empty() {
                return Err(ClusterError::Manifest(path, serde::de::Error::custom("it lists no members")));
            }
            Ok(Some(manifest))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // Without a manifest, require an empty directory, so that node data can't overwrite unrelated
            // files.
            let entries = fs::read_dir(directory)
                .map_err(|error| ClusterError::Directory(directory.to_owned(), error))?;
            if entries.flatten().any(|entry| entry.file_name() != DRAFT && entry.file_name() != "lost+found")
            {
                return Err(ClusterError::ForeignDirectory(directory.to_owned()));
            }
            Ok(None)
        }
        Err(error) => Err(ClusterError::Directory(path, error)),
    }
}
