//! The `cluster` command of all three servers: runs a cluster on this machine, and lets the user break it.
//!
//! The command starts the current program once for each node, and polls the nodes through their client ports,
//! as any other client would. In a terminal it draws a live table. Otherwise it logs each change, for
//! scripts. In both cases it reads actions such as `kill n2` from standard input.
//!
//! A server only supplies its flags and client commands, through [`Server`]. The nodes listen on loopback,
//! and they don't outlive the command, even if it is killed with SIGKILL.
//!
//! Network faults and checking are out of scope. That is what `harness run` is for.

mod action;
mod error;
mod event_loop;
mod input;
mod layout;
mod ports;
mod process;
mod screen;
mod server;
mod slot;
mod supervisor;
mod view;

use std::ffi::OsString;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use self::error::ClusterError;
use self::layout::Layout;
pub use self::process::exit_with_parent;
pub use self::server::{Change, Clients, Node, Observation, Server};
use self::supervisor::Supervisor;
use crate::settings::name_in;

/// The maximum size of a local cluster. More nodes would only compete for this machine's CPUs.
const MAX_NODES: u8 = 9;

/// Flags that the user may not pass to the nodes, because they would change a node's identity or addresses,
/// or stop this command from connecting. An entry that ends in a dash is a prefix.
const RESERVED_FLAGS: &str = "name data-dir port bind config-file etcd-env requirepass aclfile user include listen- advertise- \
    initial- cluster-announce- peer- tls- cert-file certificate-file sentinel sentinel-";

const AFTER_HELP: &str = "\
Actions, one per line on standard input:
  kill [NODE]     kill a node with SIGKILL
  restart [NODE]  start a node again, and kill it first if it is running
  pause [NODE]    freeze a node with SIGSTOP
  resume [NODE]   let a paused node continue
  add             add a new node to the cluster
  remove NODE     remove a node from the cluster permanently
  wait            wait until the running nodes are ready to serve clients
  quit            stop all nodes, as Ctrl-C does
NODE is a name such as n2, `leader` or `primary`. By default, kill and pause choose the
leader (in the cache, the primary of the example key), and restart and resume choose the first
node that is down or paused.

Exit codes:
  0    stopped
  1    an action in a script failed, or a system error occurred
  254  wrong arguments, or the data directory or its ports are in use
If a node fails to start, the command exits with that node's code.";

/// Run a cluster on this machine, and kill, pause, add or remove its nodes
#[derive(clap::Args, Clone, Debug)]
#[command(after_help = AFTER_HELP)]
pub struct ClusterCommand {
    /// Number of nodes, from 1 to 9 [default: 3]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=i64::from(MAX_NODES)))]
    nodes: Option<u8>,

    /// Keep the data and logs in this directory, and reuse them next time; the cache keeps only its members,
    /// not its keys [default: a temporary directory that is deleted on exit]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// First port to try for new nodes; ports in use are skipped, and 0 selects any free ports [default: the
    /// server's default port]
    #[arg(long)]
    port: Option<u16>,

    /// Extra flags to pass to every node
    #[arg(last = true, value_name = "FLAGS")]
    flags: Vec<OsString>,
}

impl ClusterCommand {
    /// Runs the cluster until the user stops it, and returns the exit code.
    pub fn run(self, server: &dyn Server) -> ExitCode {
        match self.try_run(server) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                let message = format!("{} cluster: {error}", server.name());
                let _ = writeln!(std::io::stderr(), "{}", history::printable_lines(message.trim_end()));
                ExitCode::from(error.exit_code())
            }
        }
    }

    fn try_run(self, server: &dyn Server) -> Result<(), ClusterError> {
        if let Some(flag) = self.flags.iter().filter_map(name_in).find(|flag| is_reserved(flag)) {
            return Err(ClusterError::ReservedFlag(flag.to_owned()));
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            // Install signal handlers before creating directories or processes, so that Ctrl-C can't skip
            // their cleanup.
            let signals = event_loop::Signals::install()?;
            let first_port = self.port.unwrap_or_else(|| server.default_port());
            let layout = Layout::open(
                server.name(),
                self.data_dir.as_deref(),
                self.nodes,
                first_port,
                server.needs_extra_port(),
            )?;
            let supervisor = Supervisor::start(server, layout, self.flags)?;
            event_loop::run(supervisor, signals).await
        })
    }
}

fn is_reserved(flag: &str) -> bool {
    let matches = |entry: &str| flag == entry || (entry.ends_with('-') && flag.starts_with(entry));
    RESERVED_FLAGS.split(' ').any(matches)
}
