//! The `cache-server` program, which serves [`cache`] over the Redis protocol.
//!
//! [`server`] is a single-threaded event loop. It polls the sockets, reads requests, executes them with
//! [`cache`] and writes the replies. A standalone server needs no configuration and writes no files, so its
//! data is lost when it exits.
//!
//! In a cluster, a second thread runs a Raft node that replicates the cluster map (`control`). Raft and data
//! replication share one peer port. The first bytes of a connection tell them apart: Raft uses HTTP/2, and a
//! replication stream starts with its own greeting. If TLS is enabled, client handshakes run on another
//! thread (`tls`).
#![forbid(unsafe_code)]

mod acl;
mod admin;
mod args;
mod backlog;
mod blocking;
mod cluster;
mod commands;
mod configuration;
mod connection;
mod control;
mod engine;
mod expiry;
mod features;
mod housekeeping;
mod idle;
mod incoming;
mod invalidation;
mod keyspace;
mod listener;
mod logins;
mod lua;
mod map_log;
mod members;
mod metrics;
mod monitor;
mod outgoing;
mod preview;
mod protected_mode;
mod pubsub;
mod readiness;
mod relay;
mod replicas;
mod sentinel;
mod server;
mod shutdown;
mod status;
mod strategy;
mod tls;
mod topology;
mod tracking;
mod turn;

use std::error::Error;
use std::ffi::OsString;
use std::io::Write as _;
use std::net::SocketAddr;
use std::process::ExitCode;

use clap::{CommandFactory as _, Parser as _};
use nix::sys::signal::{SigSet, Signal};
use node::Clock;
use node::tls::{Tls, warn_of_open_port};

use crate::acl::{Acl, Users};
use crate::args::{Action, ClusterPlan, Flags, Plan};
use crate::cluster::{Cluster, Stop};
use crate::control::Control;
use crate::server::{End, Server};

/// The exit code for wrong flags, or a port in use.
const EXIT_USAGE: u8 = 254;
/// The exit code when this node's copies of the data can no longer be trusted.
const EXIT_FENCED: u8 = 3;
/// The exit code for any other error.
const EXIT_FAILURE: u8 = 1;

/// Runs the program with these arguments, of which the first is the program's name. Blocks until it ends, and
/// returns its exit code.
pub fn main_from(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    // Delegate to a non-generic function, so that the server isn't compiled again in the calling crate.
    start(arguments.into_iter().collect())
}

fn start(arguments: Vec<OsString>) -> ExitCode {
    node::local::exit_with_parent();
    let configuration = match configuration::resolve(&Flags::command(), arguments) {
        Ok(configuration) => configuration,
        Err(why) => return report_error(&why.to_string(), EXIT_USAGE),
    };
    let flags = match Flags::try_parse_from(&configuration.arguments) {
        Ok(flags) => flags,
        Err(said) => {
            // Print the help or the usage error. Ignore write errors, because the exit code still reports the
            // result.
            let _ = said.print();
            return ExitCode::from(if said.use_stderr() { EXIT_USAGE } else { 0 });
        }
    };
    match &flags.action {
        Some(Action::Cluster { unsharded, command }) => {
            if std::env::var_os(args::PASSWORD).is_some_and(|password| !password.is_empty()) {
                let _ = writeln!(
                    std::io::stderr(),
                    "cache-server cluster: warning: {} is ignored, so these nodes have no password\n  hint: to use \
                     a password, start the nodes yourself",
                    args::PASSWORD
                );
            }
            return command.clone().run(&admin::CacheServer { unsharded: *unsharded });
        }
        Some(Action::Admin(command)) => return admin::run(command),
        None => {}
    }
    let plan = match flags.plan() {
        Ok(plan) => plan,
        Err(why) => return report_error(&why.to_string(), EXIT_USAGE),
    };
    let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT]);
    let mut blocked = signals;
    if plan.acl_file.is_some() {
        blocked.add(Signal::SIGHUP);
    }
    // Block the signals before starting any thread, so that all threads inherit the mask.
    if let Err(error) = blocked.thread_block() {
        return report_error(&format!("signals: {error}"), EXIT_FAILURE);
    }
    node::logs::start("info", node::logs::Format::Text);
    let acl = match load_users(&plan, configuration.users, configuration.settings.is_protected) {
        Ok(acl) => acl,
        Err(why) => return report_error(&why.to_string(), EXIT_USAGE),
    };
    for warning in &configuration.warnings {
        tracing::warn!("{warning}");
    }
    let mut server = match listen(&plan) {
        Ok(server) => server,
        Err(why) => return report_error(&why, EXIT_USAGE),
    };
    server.limit(plan.limit);
    server.settings = configuration.settings;
    server.acl = acl;
    if plan.acl_file.is_some() {
        server.load_users_on_hangup();
    }
    match Clock::open(plan.fault_dir.as_deref()) {
        Ok(clock) => server.read_time_of(clock),
        Err(error) => return report_error(&format!("--fault-dir: {error}"), EXIT_USAGE),
    }
    match run(&plan, &mut server, signals) {
        End::Cluster(Stop::Left) => ExitCode::SUCCESS,
        End::Cluster(stop @ Stop::LostData) => report_error(&stop.to_string(), EXIT_FAILURE),
        End::Cluster(Stop::Raft(why, code)) => report_error(&why, code),
        End::Cluster(Stop::Placement(error)) => report_error(&error.to_string(), EXIT_USAGE),
        End::Cluster(Stop::Fault(fault)) => {
            report_error(&format!("{fault}; restart this node to fetch new copies"), EXIT_FENCED)
        }
        End::System(error) => report_error(&error.to_string(), EXIT_FAILURE),
    }
}

/// Loads the ACL users, and checks that no port lets clients bypass authentication.
fn load_users(plan: &Plan, users: Users, is_protected: bool) -> Result<Acl, Box<dyn Error>> {
    let options = acl::Options {
        file: plan.acl_file.clone(),
        requirepass: plan.password.as_ref().map(acl::Password::new),
        peer_password: plan.cluster.as_ref().and_then(|cluster| cluster.peer_password),
    };
    let acl = Acl::new(users, options)?;
    if let Some(cluster) = &plan.cluster
        && acl.is_enabled()
    {
        cluster.check_peer_port()?;
    }
    plan.check_anonymous_peers(is_protected)?;
    Ok(acl)
}

/// Opens the ports for clients.
fn listen(plan: &Plan) -> Result<Server, String> {
    let descriptors =
        plan.cluster.as_ref().map_or_else(node::raise_descriptor_limit, |own| own.security.descriptors());
    let mut server = Server::new(descriptors).map_err(|error| error.to_string())?;
    let plain = plan.plain.map(|address| ("port", address.port(), None));
    let secure = plan.tls.as_ref().map(|tls| ("tls-port", plan.clients.port(), Some(tls)));
    for (flag, port, tls) in plain.into_iter().chain(secure) {
        let addresses: Vec<SocketAddr> = plan.hosts.iter().map(|host| SocketAddr::new(*host, port)).collect();
        let sockets = listener::bind_all(&addresses)
            .map_err(|(address, error)| format!("--bind {} --{flag} {port}: {error}", address.ip()))?;
        for socket in sockets {
            server.open_port(socket, tls, false).map_err(|error| format!("--{flag} {port}: {error}"))?;
        }
    }
    if let Some(address) = plan.sentinel {
        node::listen(address)
            .and_then(|socket| server.open_port(socket, plan.tls.as_ref(), true))
            .map_err(|error| format!("--sentinel {address}: {error}"))?;
        server.sentinel.name.clone_from(&plan.sentinel_name);
    }
    server.limit_clients(plan.max_clients, plan.backlog);
    if let Some((address, tls)) = &plan.metrics {
        monitor::start(*address, tls.as_ref(), server.publish_figures())
            .map_err(|error| format!("--listen-metrics-urls {address}: {error}"))?;
    }
    Ok(server)
}

/// Warns about insecure ports. Without TLS, those are the ports that other hosts can use without a password.
/// With TLS, they are the ports that don't require a certificate.
fn warn_of_open_ports(plan: &Plan, server: &Server) {
    if server.denies_untrusted() && plan.is_exposed() {
        tracing::warn!(
            "protected mode denies clients on other hosts, because the user `default` has no password; use \
             --requirepass or `user default off`, or pass --protected-mode no if you trust the whole network"
        );
    }
    let has_peer_tls = plan.cluster.as_ref().is_some_and(|cluster| cluster.security.peers.is_some());
    if plan.tls.is_none() && !has_peer_tls {
        if let Some(cluster) = &plan.cluster
            && cluster.peer_password.is_none()
        {
            node::warn_if_exposed(cluster.place.listen);
        }
        if server.acl.is_open() && !server.denies_untrusted() {
            node::warn_if_exposed(plan.clients);
            if let Some(sentinel) = plan.sentinel {
                node::warn_if_exposed(sentinel);
            }
        }
        return;
    }
    if let Some(plain) = plan.plain {
        warn_of_open_port(&format!("--port {}", plain.port()), "use only --tls-port");
    }
    if plan.tls.as_ref().is_some_and(Tls::admits_anonymous) {
        warn_of_open_port(&format!("--tls-port {}", plan.clients.port()), "use --tls-auth-clients yes");
    }
    if let Some(cluster) = plan.cluster.as_ref().filter(|_| !has_peer_tls) {
        warn_of_open_port(&format!("the peer port {}", cluster.place.listen), "use --tls-cluster yes");
    }
}

fn run(plan: &Plan, server: &mut Server, signals: SigSet) -> End {
    warn_of_open_ports(plan, server);
    let listens = || writeln!(std::io::stderr(), "cache-server listens at {}", plan.clients);
    let Some(cluster) = &plan.cluster else {
        shutdown::handle_signals(signals, None);
        node::notify_ready();
        let _ = listens();
        let Err(end) = server.serve();
        return end;
    };
    let end = match join(plan, cluster, server, signals) {
        Ok(()) => {
            let _ = listens();
            let Err(end) = server.serve();
            end
        }
        Err(end) => end,
    };
    server.stop();
    node::logs::flush();
    end
}

fn join(plan: &Plan, cluster: &ClusterPlan, server: &mut Server, signals: SigSet) -> Result<(), End> {
    cluster.security.admission.set_has_users(!server.acl.is_open());
    let control: Control = control::start(plan, cluster, server.acl.is_enabled(), server.waker())?;
    shutdown::handle_signals(signals, Some(control.notify.clone()));
    server.join(Cluster::start(cluster, plan.clients, plan.tls.is_some(), control)?);
    server.limit(plan.limit);
    Ok(())
}

fn report_error(why: &str, code: u8) -> ExitCode {
    let _ = writeln!(std::io::stderr(), "cache-server: {why}");
    ExitCode::from(code)
}
