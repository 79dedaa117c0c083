//! Starts a cluster: sets up the network, starts the processes, and waits until all nodes serve.

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use itertools::Itertools as _;
use nemesis::{Kind, NodeId, Nodes};
use nemesis_net::Launch;
use nemesis_net::process::describe;
use report::run_log::{self, RunKind};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::{Cluster, Member, POLL, places};
use crate::cluster::addresses::{ClusterMap, Endpoints};
use crate::cluster::cleanup::Cleanup;
use crate::cluster::clocks::Clocks;
use crate::cluster::clocks::foreign_clock::{ForeignClock, patch_scope};
use crate::cluster::deadline::Deadline;
use crate::cluster::disks::cooperative::Disks;
use crate::cluster::disks::mounted::MountedDisks;
use crate::cluster::disks::needs_mounts;
use crate::cluster::failures::Incarnation;
use crate::cluster::interface::system::{Commands, Readiness, Stage, tested_program};
use crate::cluster::node_slots::NodeSlots;
use crate::cluster::plan::Plan;
use crate::cluster::probe::Probes;
use crate::cluster::programs::{Programs, exit_status};
use crate::cluster::upgrade::Upgrade;
use crate::directory::RealRunDirectory;
use crate::error::Error;

/// The polling interval while waiting for the cluster to settle, and the longest pause between readiness
/// checks.
const SETTLE_POLL: Duration = Duration::from_millis(500);

impl Member {
    /// Creates a member without starting its process.
    fn new(node: NodeId, plan: &Plan, map: &ClusterMap) -> io::Result<Member> {
        let system = &plan.system;
        let endpoints = map.nodes[&node].clone();
        let mut launch = system.launch(node, map, plan);

        // If the system can't simulate clock faults itself, inject them from outside.
        let mut clock = None;
        if plan.faults.kinds().contains(&Kind::Clock) && !system.spec().reads_fault_dir() {
            if plan.capabilities.has_own_clock() {
                clock = Some(ForeignClock::start_traced(node, &endpoints.faults())?);
            } else {
                let mut roles = plan.layout.roles.as_slice().iter();
                let is_target = roles.any(|role| role.nodes().contains(&node) && role.allows(Kind::Clock));
                let scope = if is_target { patch_scope(&tested_program(&launch)) } else { None };
                let (started, with_library) = ForeignClock::start(node, launch, scope, &endpoints.faults())?;
                launch = with_library;
                clock = Some(started);
            }
        }

        launch.stdout = endpoints.directory.join("stdout");
        launch.stderr = endpoints.directory.join("stderr");
        let joining = system.spec().joining(launch.clone());
        let url = map.peer_url(node, system.spec().links);
        let is_supervised = plan.layout.supervised.contains(&node);
        let output = [&launch.stderr, &launch.stdout].map(|path| plan.layout.output.transcript(path));
        let incarnation = Incarnation::begin(&output);
        Ok(Member {
            launch,
            joining,
            url,
            endpoints,
            clock,
            is_supervised,
            process: None,
            incarnation,
            output,
        })
    }
}

impl Cluster {
    /// Starts all nodes, and returns when each of them serves clients.
    pub async fn start(plan: &Plan, directory: &RealRunDirectory) -> Result<Cluster, Error> {
        log(RunKind::Cluster, plan)?;
        let (cluster, stages) = Cluster::open(plan, directory, None).await?;
        cluster.run_startup(stages, directory).await
    }

    /// Like [`Cluster::start`], but uses a run's cleanup list.
    pub(crate) async fn start_for_run(
        plan: &Plan,
        directory: &RealRunDirectory,
        cleanup: &Cleanup,
    ) -> Result<Cluster, Error> {
        let (cluster, stages) = Cluster::open(plan, directory, Some(cleanup)).await?;
        // Don't write to the run log in virtual time. Such a run is logged before tracing begins, so that
        // logging can't affect its determinism.
        if plan.capabilities.has_own_machine() {
            return cluster.run_startup(stages, directory).await;
        }
        let kind = cluster.run_kind();
        if !matches!(kind, RunKind::Attached) {
            log(kind, plan)?;
            return cluster.run_startup(stages, directory).await;
        }
        // Log an external cluster's run only after connecting, because a failed connection doesn't count as a
        // run.
        let cluster = cluster.run_startup(stages, directory).await?;
        log(kind, plan)?;
        Ok(cluster)
    }

    /// Creates the cluster without starting its nodes. Also returns the stages that start them.
    async fn open(
        plan: &Plan,
        directory: &RealRunDirectory,
        cleanup: Option<&Cleanup>,
    ) -> Result<(Cluster, Vec<Stage>), Error> {
        let Plan { system, layout, .. } = plan;

        // Open the environment first, because the commands depend on the addresses that it assigns.
        let (place, map) = places::open(places::Opening { plan, directory, cleanup }).await?;
        let Commands {
            stages,
            agree,
            version,
            invariants,
            custom_faults,
            maintenance,
            foreign_data,
            identity_check,
        } = system.commands(&map, plan)?;
        let mut members = BTreeMap::new();
        for &node in map.nodes.keys() {
            let member = Member::new(node, plan, &map);
            members.insert(
                node,
                member.map_err(|source| Error::Machine { what: "the directory for clock faults", source })?,
            );
        }

        // Prepare the probes and the state that faults need.
        let probes = Probes::new(&**system, members.iter().map(|(node, member)| (*node, &member.endpoints)));
        let probes = probes.map(|node, probe| place.probe(node, probe));
        let disk_settings = needs_mounts(plan).map(|_| plan.disks.faulty);
        let upgrade = plan.nodes.upgrade_to.as_ref().map(|to| Upgrade::new(plan, &map, to));
        let cluster = Cluster {
            system: Arc::clone(system),
            layout: layout.clone(),
            agree: agree.map(|launch| with_output(launch, directory.file("agree"))),
            version: version.map(|launch| with_output(launch, directory.file("version"))),
            programs: Programs::new(layout.output.clone()),
            invariants,
            custom_faults,
            maintenance,
            cleanup: None,
            foreign_data,
            identity_check,
            runtime: Handle::current(),
            place,
            cut_from_clients: [].into(),
            closing_notes: Vec::new(),
            mounted: MountedDisks::new(disk_settings, plan.capabilities.has_own_machine(), plan.seed),
            members,
            probes,
            unexpected_exits: Vec::new(),
            slots: NodeSlots::default(),
            disks: Disks::default(),
            lost: BTreeMap::new(),
            clocks: Clocks::default(),
            upgrade: upgrade.unwrap_or_default(),
        };
        Ok((cluster, stages))
    }

    /// Runs the startup stages. If a user-defined system fails to start, that is a usage error.
    async fn run_startup(
        mut self,
        stages: Vec<Stage>,
        directory: &RealRunDirectory,
    ) -> Result<Cluster, Error> {
        match self.start_stages(stages, directory).await {
            Ok(()) => Ok(self),
            Err(error) if self.system.spec().is_user_defined() => Err(Error::UserSystem(Box::new(error))),
            Err(error) => Err(error),
        }
    }

    async fn start_stages(
        &mut self,
        mut stages: Vec<Stage>,
        directory: &RealRunDirectory,
    ) -> Result<(), Error> {
        if self.place.orders_startup() {
            for (node, member) in &mut self.members {
                member.start(*node, &*self.place, &mut self.mounted, &self.layout.output)?;
            }
            // Handle the stages with a `setup` command first, because other roles may not serve until that
            // command has run.
            stages.sort_by_key(|stage| stage.setup.is_none());
        }
        for stage in stages {
            if self.controls_all(&stage.nodes) {
                self.start_stage(stage, directory).await?;
            } else {
                self.await_uncontrolled(&stage.nodes).await?;
                self.set_up(&stage, directory).await?;
            }
        }
        self.await_settled().await
    }

    /// Starts the nodes of one role, and waits until they serve.
    async fn start_stage(&mut self, stage: Stage, directory: &RealRunDirectory) -> Result<(), Error> {
        let Stage { nodes, prepare, setup, before_setup } = &stage;
        for node in nodes {
            // Create the data directory, because some servers expect it to exist.
            let data = self.members[node].endpoints.data();
            DirBuilder::new().recursive(true).mode(0o700).create(&data).map_err(Error::file(&data))?;
        }
        try_join_all(prepare.iter().map(|(node, launch)| self.prepare(*node, launch.clone()))).await?;

        let unstarted =
            self.members.iter_mut().filter(|(node, member)| nodes.contains(node) && member.process.is_none());
        for (node, member) in unstarted {
            let opened = self.mounted.open(*node, &member.endpoints);
            opened.map_err(|source| Error::Machine { what: "the faulty disk of a node", source })?;
            member.start(*node, &*self.place, &mut self.mounted, &self.layout.output)?;
        }
        if setup.is_some() {
            self.await_start(nodes, &Readiness::Listening).await?;
            match self.await_start(nodes, before_setup).await {
                Ok(()) => {}
                // Only warn about this timeout, because with some settings the nodes can't serve until
                // `setup` has run. A timeout after `setup` is fatal.
                Err(Error::NotReady { seconds, .. }) => tracing::warn!(
                    "a node did not serve within {seconds} s, so `setup` runs anyway; \
                     to skip this wait, give the role of {} a `ready` check",
                    nodes.iter().join(" ")
                ),
                Err(error) => return Err(error),
            }
            self.set_up(&stage, directory).await?;
        }
        self.await_start(nodes, &Readiness::Serving).await
    }

    /// Runs the command `setup` of a stage, if it has one.
    async fn set_up(&self, stage: &Stage, directory: &RealRunDirectory) -> Result<(), Error> {
        let Some(setup) = stage.setup.clone() else { return Ok(()) };
        let first = *stage.nodes.first().expect("a stage has a node");
        let output = directory.file("setup");
        match self.run_on(first, setup, &output).await? {
            Some(how) => {
                Err(Error::Setup { how, output: self.excerpt(&output) + &self.place.startup_hint(first) })
            }
            None => Ok(()),
        }
    }

    async fn prepare(&self, node: NodeId, launch: Launch) -> Result<(), Error> {
        let output = self.members[&node].endpoints.directory.join("prepare");
        match self.run_on(node, launch, &output).await? {
            Some(how) => Err(Error::Plan(format!(
                "`prepare` failed on {node} ({how}); its output:\n{}",
                self.excerpt(&output)
            ))),
            None => Ok(()),
        }
    }

    /// Runs a command on a node's host. Returns a description of the failure, or `None` on success.
    async fn run_on(&self, node: NodeId, launch: Launch, output: &Path) -> Result<Option<String>, Error> {
        let launch = with_output(launch, output.to_owned());
        let process = self.layout.output.start(launch, |launch| self.place.spawn(node, launch))?;
        let limit = self.layout.timeouts.for_setup();
        let Ok(status) = timeout(limit, exit_status(process)).await else {
            return Ok(Some(format!("it did not finish within {limit:?}; raise --setup-timeout")));
        };
        let status = status.map_err(Error::file(output))?;
        Ok((!status.success()).then(|| describe(status)))
    }

    /// Waits until the environment has started, a leader exists if one is required, and the `agree` command
    /// succeeds.
    async fn await_settled(&mut self) -> Result<(), Error> {
        let limit = self.layout.timeouts.for_start();
        let mut deadline = Deadline::new(limit, Instant::now());
        while let Err(missing) = self.settled().await {
            self.check_running()?;
            if deadline.has_expired(&self.place.health_waits(), Instant::now()) {
                let stacks = self.layout.containers.iter();
                let notes = stacks.flat_map(|stack| stack.project.unclassified_mounts());
                let missing = std::iter::once(missing).chain(notes).join("\n  note: ");
                return Err(Error::NotReady { seconds: limit.as_secs(), missing });
            }
            self.check_ready_dependencies().await;
            tokio::time::sleep(SETTLE_POLL).await;
        }
        Ok(())
    }

    /// Speeds up startup: if a container already passes its `ready` check, runs its pending health check now
    /// instead of at the next interval.
    async fn check_ready_dependencies(&self) {
        let Some(stack) = &self.layout.containers else { return };
        for (node, _) in self.place.health_waits() {
            let Some((service, _)) = stack.nodes.get(&node) else { continue };
            if stack.with_ready_check.contains(service) && self.probes.of(node).serves().await {
                self.place.check_health_early(node);
            }
        }
    }

    async fn settled(&self) -> Result<(), String> {
        let pending = self.place.pending_startup().map_err(|error| error.to_string())?;
        if !pending.is_empty() {
            return Err(pending.join("; "));
        }
        let nodes = self.layout.roles.default_role().nodes();
        if self.layout.needs_leader && self.probes.only(nodes).current_leader().await.is_none() {
            let response = self.last_answer(*nodes.first().expect("a role has a node"), "leader");
            return Err(format!(
                "none of {} reports that it is the leader{response}; check the key `leader`",
                nodes.iter().join(" ")
            ));
        }
        self.agrees().await.map_err(|why| format!("the command `agree` fails ({why})"))
    }

    /// Returns the last output line of a node's `ready` or `leader` check, in parentheses for an error
    /// message. Empty if there was no output.
    pub(super) fn last_answer(&self, node: NodeId, check: &str) -> String {
        let output = self.excerpt(&self.members[&node].endpoints.directory.join(check));
        output.lines().last().map_or_else(String::new, |line| format!(" (`{check}` of {node}: {line})"))
    }

    /// Returns the given nodes that haven't reached `readiness` yet.
    async fn behind(&self, nodes: &Nodes, readiness: &Readiness) -> Vec<NodeId> {
        match readiness {
            Readiness::Serving => self.probes.only(nodes).missing().await,
            Readiness::ServingClient(client) => {
                let probes = self.probes.only(nodes);
                probes.map(|node, _| client.probe(node, &self.members[&node].endpoints)).missing().await
            }
            Readiness::Listening => {
                let mut silent = Vec::new();
                for node in nodes.difference(&self.layout.without_port) {
                    if TcpStream::connect(self.members[node].endpoints.client).await.is_err() {
                        silent.push(*node);
                    }
                }
                silent
            }
        }
    }

    /// Describes the state of a node that isn't serving, for the startup error.
    async fn why_not_ready(&self, node: NodeId) -> String {
        let Endpoints { client, directory, .. } = &self.members[&node].endpoints;
        let listening = self.place.listening(node);
        let state = if TcpStream::connect(*client).await.is_ok() {
            let rejection = self.probes.of(node).rejection().await;
            let rejection = rejection.map(|said| self.layout.secrets.concealed(&said));
            let rejection = rejection.map_or_else(String::new, |said| format!(" (last probe: {said})"));
            let local = listening.iter().filter(|address| address.ip().is_loopback()).join(" ");
            let local = if local.is_empty() {
                local
            } else {
                format!(", but other nodes cannot reach it at {local}")
            };
            format!("accepts connections at {client}{rejection}{local}")
        } else if self.layout.without_port.contains(&node) {
            "does not pass its `ready` check".to_owned()
        } else if listening.is_empty()
            && self.system.spec().is_user_defined()
            && !self.layout.clients.contains(&node)
        {
            format!("does not accept connections at {client} (a worker needs `port = false`)")
        } else if listening.is_empty() {
            format!("does not accept connections at {client}")
        } else {
            format!("must listen on {client}, but listens on {}", listening.iter().join(" "))
        };
        let restarts = self.supervised_restarts().iter().map(|sentence| format!("; {sentence}")).join("");
        format!("{node} {state}, and its output is in {}{restarts}", directory.display())
    }

    /// Fails if a node has exited, or if the environment reports a startup failure.
    fn check_running(&mut self) -> Result<(), Error> {
        let ended = self.ended();
        self.place.pending_startup()?;
        let Some((node, status)) = ended.into_iter().next() else { return Ok(()) };
        let log = self.members[&node].log().path();
        let output = Some(self.excerpt(log)).filter(|output| !output.is_empty());
        let output =
            output.map_or_else(|| "(no output)".to_owned(), |output| self.place.explain(node, &output));
        let output = output + &self.place.startup_hint(node);
        let crash = Box::new(self.identify_crash(node, status));
        Err(Error::Start { node, status, stderr: log.to_owned(), output, crash })
    }

    async fn await_start(&mut self, nodes: &Nodes, readiness: &Readiness) -> Result<(), Error> {
        let limit = self.layout.timeouts.for_start();
        let began = Instant::now();
        let mut deadline = Deadline::new(limit, began);
        loop {
            let asked = Instant::now();
            let missing = self.behind(nodes, readiness).await;
            if missing.is_empty() {
                return Ok(());
            }
            self.check_running()?;
            if deadline.has_expired(&self.place.health_waits(), Instant::now()) {
                let why = self.why_not_ready(missing[0]).await + &self.last_answer(missing[0], "ready");
                let why = self.place.pending_startup()?.into_iter().chain([why]).join("; ");
                let hint = self.place.startup_hint(missing[0]);
                let missing = format!(
                    "{}; {why}; raise --start-timeout to wait longer{hint}",
                    missing.iter().join(" ")
                );
                return Err(Error::NotReady { seconds: limit.as_secs(), missing });
            }
            self.check_ready_dependencies().await;
            // Back off after an expensive check, to leave CPU time for the nodes. Also poll less often as
            // startup drags on.
            let pause = asked.elapsed().max(began.elapsed() / 25);
            tokio::time::sleep(pause.clamp(POLL, SETTLE_POLL)).await;
        }
    }
}

fn with_output(launch: Launch, output: PathBuf) -> Launch {
    Launch { stdout: output.clone(), stderr: output, ..launch }
}

pub(crate) fn log(kind: RunKind, plan: &Plan) -> Result<(), Error> {
    let recorded = run_log::record(kind, plan.load.time_limit, &plan.output.argv);
    recorded.map_err(|source| Error::Machine { what: "the log of runs", source })
}
