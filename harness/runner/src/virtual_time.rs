//! Executes a run in virtual time.
//!
//! The [`Machine`] is the tracer process. It traces a second copy of the current executable, which performs
//! the run and starts the nodes. The machine advances the virtual clock, and handles the run's requests to
//! change the network, disks and clocks.

use std::io::{self, Write as _};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::thread::ScopedJoinHandle;
use std::time::{Duration, SystemTime};
use std::{env, panic, process, thread};

use faulty_disk::Mirror;
use faulty_disk::model::{NameModel, Sector};
use itertools::Itertools as _;
use nemesis::NodeId;
use private_net::address;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
pub use virtual_time::FILES;
use virtual_time::{Cluster, Cut, Disks, End, OneCore, Process, Program, Stopped, Stream};

use crate::cluster::disks::damage::{Damage, choose_pattern};
use crate::cluster::disks::traced::DiskRequest;
use crate::cluster::places::traced::{Inspection, REQUEST, RUN_DIRECTORY, Request};
use crate::cluster::plan::Plan;
use crate::directory::{copy_without_data, protect_files};
use crate::settings::options::MAX_NODES;

/// `start_afresh` advances the virtual clock to a multiple of this interval, so that the run's start time
/// doesn't depend on earlier work.
const FRESH_START: Duration = Duration::from_mins(1);

/// Reseeds the tracer, aligns the virtual clock, and calls `work` on a new thread. This makes `work`
/// independent of what the traced program did before, such as parsing different flags.
///
/// `work` must create its own async runtime, so that its timers start from the aligned clock.
pub fn start_afresh<T: Send>(work: impl FnOnce() -> T + Send) -> io::Result<T> {
    Request::Begin.send::<()>()?;
    // Use a new thread, so that `HashMap` gets new random keys from the reseeded generator.
    let ended = thread::scope(|scope| {
        thread::Builder::new().stack_size(8 << 20).spawn_scoped(scope, work).map(ScopedJoinHandle::join)
    });
    Ok(ended?.unwrap_or_else(|panic| panic::resume_unwind(panic)))
}

/// Returns the executables that have run under the tracer so far. Only the traced program can call this.
pub fn programs() -> io::Result<Vec<PathBuf>> {
    Request::Programs.send()
}

/// The tracer's settings for a run in virtual time: the seed, and the simulated network and disks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Machine {
    seed: u64,
    link_delay: Duration,
    sync_time: Duration,
    has_small_sectors: bool,
    has_posix_names: bool,
    disk_capacity: u64,
    rescue: PathBuf,
}

impl Machine {
    /// Takes the tracer's settings from a run's plan.
    pub fn new(plan: &Plan) -> Machine {
        Machine {
            seed: plan.seed,
            link_delay: plan.network.link_delay,
            sync_time: plan.disks.faulty.sync_delay,
            has_small_sectors: plan.disks.faulty.rules.sector == Sector::Small,
            has_posix_names: plan.disks.faulty.rules.names == NameModel::Posix,
            disk_capacity: plan.disks.faulty.capacity,
            rescue: plan.output.directory.join(format!("unfinished-{}", plan.seed)),
        }
    }

    /// Returns the directory to which the history and logs are copied if the run is aborted.
    pub fn rescue_directory(&self) -> &Path {
        &self.rescue
    }

    /// Returns a copy that saves the files of an aborted run to a different
    /// [directory](Machine::rescue_directory).
    #[must_use]
    pub fn rescuing_to(&self, rescue: PathBuf) -> Machine {
        Machine { rescue, ..*self }
    }

    /// Runs the current executable with `arguments` in virtual time, with this process as its tracer, and
    /// forwards its output. Returns `None` if the program exited, or else the reason why it was stopped.
    ///
    /// This process must have a single thread. When its stdin is closed, it exits together with all processes
    /// that it started.
    ///
    /// The program's standard input begins with `input`. Unlike arguments, the input can be of any length,
    /// and other users can't read it.
    pub fn run(&self, arguments: &[String], input: &[u8]) -> io::Result<Option<String>> {
        let nodes = (1..=MAX_NODES).map(NodeId).map(|node| (address(node), node.to_string()));
        let mut cluster = Cluster::new(nodes.chain([(address(NodeId::CLIENTS), "clients".to_owned())]));
        cluster.delay = self.link_delay;
        cluster.sync_time = self.sync_time;
        let program = Program::new(env::current_exe()?, arguments)
            .in_directory(env::current_dir()?)
            .with_open_files(nemesis_net::open_files::users_limit());
        let started = SystemTime::now();

        let _core = OneCore::claim();
        cluster.enter().map_err(|error| {
            let hint = private_net::namespace_hint("user namespaces");
            io::Error::new(error.kind(), format!("{error}; {hint}"))
        })?;
        let machine = self.clone();
        thread::spawn(move || {
            drop(io::copy(&mut io::stdin(), &mut io::sink()));
            machine.rescue_files();
            process::exit(1);
        });
        let mut run = Process::start_cluster(&program, self.seed, &cluster)?;
        run.write(input);

        let mut unfinished = Vec::new();
        while let Some(time) = run.next_wakeup() {
            run.run(time)?;
            for output in run.take_output() {
                match output.stream {
                    Stream::Stdout => unfinished.extend(output.bytes),
                    // Ignore write errors, because failing to show progress must not end the run.
                    Stream::Stderr => drop(io::stderr().write_all(&output.bytes)),
                }
            }
            while let Some(end) = unfinished.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = unfinished.drain(..=end).collect();
                if let Some(request) = line.strip_prefix(REQUEST.as_bytes()) {
                    let response = self.answer(&serde_json::from_slice(request)?, &mut run, started);
                    run.write(format!("{response}\n").as_bytes());
                } else {
                    io::stdout().write_all(&line)?;
                }
            }
        }
        let why = match run.end() {
            Some(End::Exited(_)) => return Ok(None),
            Some(end) => run.obstacle().map_or_else(|| format!("a program {end}"), str::to_owned),
            None => "all programs are waiting for something that never happens".to_owned(),
        };
        self.rescue_files();
        Ok(Some(why))
    }

    /// Copies the history and the nodes' output of an aborted run to the `rescue` directory. Does nothing if
    /// the run hasn't started.
    fn rescue_files(&self) {
        let run = PathBuf::from_iter(RUN_DIRECTORY);
        if run.exists() {
            drop(copy_without_data(&run, &self.rescue));
            // Make the files private that the run had no chance to redact.
            protect_files(&self.rescue, &|log| log.ends_with("stdout") || log.ends_with("stderr"));
        }
    }

    fn answer(&self, request: &Request, run: &mut Process, started: SystemTime) -> Value {
        let now = run.now();
        let network = run.network().expect("it is a cluster");
        match *request {
            Request::Begin => run.reseed(self.seed, FRESH_START),
            Request::Cut { from, to, resets } => {
                network.cut(from, to, if resets { Cut::Reset } else { Cut::Hold });
            }
            Request::Restore { from, to } => {
                let Stopped { rejected, held, bytes, .. } = network.restore(from, to);
                return json!([rejected, held, bytes]);
            }
            Request::Traffic => {
                let describe = |(from, to, time)| {
                    json!([from, to, network.has_called(from, to), now.saturating_sub(time)])
                };
                return network.last_used().map(describe).collect();
            }
            Request::Listening(host) => return json!(network.listening(host)),
            Request::Disk(host, ref request) => {
                let disks = run.disks().expect("it is a cluster");
                let response = self.answer_for_disk(host, request, disks);
                return json!(response.map_err(|error| error.to_string()));
            }
            Request::ShiftClock(host, offset) => return json!(run.shift_clock(host, offset)),
            Request::Programs => {
                return json!(run.programs().iter().filter_map(|path| path.to_str()).collect_vec());
            }
            Request::Inspect => {
                return json!(Inspection {
                    obstacle: run.obstacle().map(str::to_owned),
                    suspected_hang: run.suspected_hang(),
                    gaps: run
                        .gaps()
                        .iter()
                        .map(|(what, nodes)| ((*what).to_owned(), nodes.clone()))
                        .collect(),
                    leaks: run.leaks().iter().map(|(name, times)| ((*name).to_owned(), *times)).collect(),
                    started,
                });
            }
        }
        Value::Null
    }

    fn answer_for_disk(&self, host: Ipv4Addr, request: &DiskRequest, disks: &mut Disks) -> io::Result<Value> {
        if let Some(why) = disks.failure() {
            return Err(io::Error::other(why));
        }
        match request {
            DiskRequest::Open(directory) => disks.open(host, directory, self.disk_settings())?,
            DiskRequest::HoldSyncs(is_held) => disks.hold_syncs(host, *is_held),
            DiskRequest::Syncs => return Ok(json!(mirror(disks, host)?.syncs())),
            DiskRequest::EndStartup => mirror(disks, host)?.end_startup(),
            DiskRequest::Settle => mirror(disks, host)?.settle()?,
            DiskRequest::SetCheckpoint => mirror(disks, host)?.set_checkpoint()?,
            DiskRequest::SparedFiles => return Ok(json!(mirror(disks, host)?.spared_startup_files())),
            DiskRequest::CutPower { number, seed, record } => {
                let rng = &mut ChaCha8Rng::seed_from_u64(*seed);
                let outcome = mirror(disks, host)?.cut_power(choose_pattern(*number, rng), rng)?;
                return Ok(json!(Damage::record(&outcome, *number, record)?));
            }
        }
        Ok(Value::Null)
    }

    fn disk_settings(&self) -> faulty_disk::DiskSettings {
        let mut settings = faulty_disk::DiskSettings::default();
        settings.rules.sector = if self.has_small_sectors { Sector::Small } else { Sector::Page };
        settings.rules.names = if self.has_posix_names { NameModel::Posix } else { NameModel::Journal };
        settings.capacity = self.disk_capacity;
        settings
    }
}

fn mirror(disks: &mut Disks, host: Ipv4Addr) -> io::Result<&mut Mirror> {
    disks.mirror(host).ok_or_else(|| io::Error::other("the disk has not been opened"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn places_agree_with_the_tracer() {
        assert_eq!(nemesis_net::process::VIRTUAL_HOST, virtual_time::HOST_VARIABLE);
        assert_eq!(super::RUN_DIRECTORY[0], virtual_time::FILES);
    }
}
