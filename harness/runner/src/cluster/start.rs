//! Starts a cluster: network, processes, and the wait until all nodes serve.

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use itertools::Itertools as _;
use nemesis::{Kind, NodeId};
use nemesis_net::Launch;
use nemesis_net::process::describe;
use tokio::net::TcpStream;
use tokio::runtime::Handle;

use super::{Cluster, Member, POLL, excerpt, faketime, network};
use crate::cluster::clocks::Clocks;
use crate::cluster::disks::Disks;
use crate::cluster::faketime::Faketime;
use crate::cluster::node_slots::NodeSlots;
use crate::error::Error;
use crate::folder::Folder;
use crate::plan::Plan;
use crate::probe::Probes;
use crate::system::addresses::Endpoints;
use crate::system::interface::System;

/// How far a node has started.
#[derive(Clone, Copy)]
enum Stage {
    /// It accepts connections.
    Listening,
    /// It serves clients.
    Serving,
}

impl Cluster {
    /// Starts all nodes, and returns when each of them serves clients.
    pub async fn start(system: Arc<dyn System>, plan: &Plan, folder: &Folder) -> Result<Cluster, Error> {
        let (network, map) = network::open(&*system, plan, folder).await?;
        let preloads = plan.faults().as_slice().contains(&Kind::Clock) && !system.reads_fault_dir();
        let member = |node: NodeId| {
            let endpoints = map.nodes[&node].clone();
            let output = |name: &str| endpoints.folder.join(name);
            let launch = system.launch(node, &map, plan);
            let launch = if preloads { faketime::preload(launch, &endpoints.faults())? } else { launch };
            let launch = Launch { stdout: output("stdout"), stderr: output("stderr"), ..launch };
            let (joining, url) = (system.joining(launch.clone()), system.peer_url(node, &map));
            Ok((node, Member { launch, joining, url, endpoints, process: None }))
        };
        let in_folder = |source| Error::Machine { what: "the folder of wrong clocks", source };
        let members = map.nodes.keys().copied().map(member).collect::<io::Result<_>>();
        let members: BTreeMap<NodeId, Member> = members.map_err(in_folder)?;
        let folders = map.nodes.iter().map(|(node, endpoints)| (*node, endpoints.faults())).collect();
        let faketime = preloads.then(|| Faketime::start(&folders)).transpose().map_err(in_folder)?;
        let probes = Probes::new(&*system, members.iter().map(|(node, member)| (*node, &member.endpoints)));
        let runtime = Handle::current();
        let mut cluster = Cluster {
            system,
            runtime,
            network,
            cut_from_clients: [].into(),
            network_notes: Vec::new(),
            members,
            probes,
            unexpected_exits: Vec::new(),
            slots: NodeSlots::default(),
            disks: Disks::default(),
            lost: BTreeMap::new(),
            clocks: Clocks::default(),
            _faketime: faketime,
        };
        for (node, member) in &mut cluster.members {
            // Not every program creates its data folder.
            let data = member.endpoints.data();
            DirBuilder::new().recursive(true).mode(0o700).create(&data).map_err(Error::file(&data))?;
            member.start(*node, &*cluster.network)?;
        }
        let setup = cluster.system.setup(&map);
        match cluster.come_up(setup, folder).await {
            Err(error) if cluster.system.is_user_defined() => Err(Error::OwnSystem(Box::new(error))),
            started => started.map(|()| cluster),
        }
    }

    async fn come_up(&mut self, setup: Option<Launch>, folder: &Folder) -> Result<(), Error> {
        if let Some(setup) = setup {
            self.await_start(Stage::Listening).await?;
            self.set_up(setup, folder.path().join("setup")).await?;
        }
        self.await_start(Stage::Serving).await
    }

    /// Runs the system's setup command, on the host of the first node.
    async fn set_up(&self, setup: Launch, output: PathBuf) -> Result<(), Error> {
        let setup = Launch { stdout: output.clone(), stderr: output.clone(), ..setup };
        let mut process = self.network.spawn(NodeId(1), setup)?;
        let limit = self.system.start_time();
        let deadline = Instant::now() + limit;
        let how = loop {
            match process.ended().map_err(Error::file(&output))? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => break describe(status),
                None if Instant::now() >= deadline => break format!("timed out after {} s", limit.as_secs()),
                None => tokio::time::sleep(POLL).await,
            }
        };
        Err(Error::Setup { how, output: excerpt(&output) })
    }

    /// The nodes that have not reached this stage.
    async fn behind(&self, stage: Stage) -> Vec<NodeId> {
        match stage {
            Stage::Serving => self.probes.missing().await,
            Stage::Listening => {
                let mut silent = Vec::new();
                for (node, member) in &self.members {
                    if TcpStream::connect(member.endpoints.client).await.is_err() {
                        silent.push(*node);
                    }
                }
                silent
            }
        }
    }

    /// What is known of a node that does not serve.
    async fn why_not_ready(&self, node: NodeId) -> String {
        let Endpoints { client, folder, .. } = &self.members[&node].endpoints;
        let listening = self.network.listening(node);
        let state = if TcpStream::connect(*client).await.is_ok() {
            let refusal = self.probes.of(node).refusal().await;
            let refusal = refusal.map_or_else(String::new, |said| format!(" and responds with `{said}`"));
            let local = listening.iter().filter(|address| address.ip().is_loopback()).join(" ");
            let local = if local.is_empty() {
                local
            } else {
                format!(", but other nodes cannot reach it at {local}")
            };
            format!("accepts connections at {client}{refusal}{local}")
        } else if listening.is_empty() {
            format!("does not accept connections at {client}")
        } else {
            format!("must listen on {client}, but listens on {}", listening.iter().join(" "))
        };
        format!("{node} {state}, and its output is in {}", folder.display())
    }

    async fn await_start(&mut self, stage: Stage) -> Result<(), Error> {
        let limit = self.system.start_time();
        let deadline = Instant::now() + limit;
        loop {
            let missing = self.behind(stage).await;
            if missing.is_empty() {
                return Ok(());
            }
            if let Some((node, status)) = self.ended().into_iter().next() {
                let stderr = self.members[&node].launch.stderr.clone();
                let output = excerpt(&stderr);
                return Err(Error::Start { node, status, stderr, output });
            }
            if Instant::now() >= deadline {
                let missing =
                    format!("{}; {}", missing.iter().join(" "), self.why_not_ready(missing[0]).await);
                return Err(Error::NotReady { seconds: limit.as_secs(), missing });
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
