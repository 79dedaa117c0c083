//! Redis's flags for TLS, and the port for clients with TLS.
//!
//! Unlike Redis, a node with a certificate closes its plain port and uses TLS between nodes, unless a flag
//! says otherwise. Handshakes run on a thread of their own, so that unauthenticated connections can't slow
//! down the event loop. After the handshake, the event loop does the encryption itself.

use std::io;
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;

use clap::ValueEnum;
use mio::Waker;
use node::cluster::ClusterFlags;
use node::tls::{BadTls, Callers, File, Identity, Protocols, Stream, Tls, TlsPortSettings, Version};
use node::{Accept, Security, Share};
use tokio::sync::mpsc;

/// The flags that error messages suggest when a certificate is missing.
const NEEDED: &str = "--tls-cert-file and --tls-key-file";
/// How many connections may wait for the event loop after their handshake.
const QUEUE: usize = 16;

/// The flags for TLS.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "TLS", about = None, long_about = None)]
#[expect(clippy::struct_field_names, reason = "they are the names of the flags")]
pub(crate) struct TlsFlags {
    /// Port to listen on for TLS clients; 0 disables it
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    tls_port: u16,

    /// Certificate for clients and other nodes, in PEM format, followed by its intermediates
    #[arg(long, value_name = "FILE")]
    tls_cert_file: Option<PathBuf>,

    /// Private key of --tls-cert-file
    #[arg(long, value_name = "FILE")]
    tls_key_file: Option<PathBuf>,

    /// CA certificates for verifying clients and other nodes
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    tls_ca_cert_file: Option<PathBuf>,

    /// Directory of CA certificates
    #[arg(long, value_name = "DIR", requires = "tls_cert_file")]
    tls_ca_cert_dir: Option<PathBuf>,

    /// Whether clients need a certificate; other nodes always do
    #[arg(
        long,
        value_name = "CHOICE",
        default_value = "yes",
        ignore_case = true,
        requires = "tls_cert_file"
    )]
    tls_auth_clients: AuthClients,

    /// Whether to use TLS between nodes [default: yes, if there is a certificate]
    #[arg(long, value_name = "CHOICE", ignore_case = true)]
    tls_cluster: Option<Choice>,

    /// Same as --tls-cluster, because replication uses the same port
    #[arg(long, value_name = "CHOICE", ignore_case = true)]
    tls_replication: Option<Choice>,

    /// Certificate to present when connecting to another node [default: --tls-cert-file]
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    tls_client_cert_file: Option<PathBuf>,

    /// Private key of --tls-client-cert-file
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    tls_client_key_file: Option<PathBuf>,

    /// TLS versions to allow, such as "TLSv1.2 TLSv1.3" [default: both]
    #[arg(
        long,
        value_name = "VERSIONS",
        value_delimiter = ' ',
        ignore_case = true,
        hide_possible_values = true
    )]
    tls_protocols: Vec<Version>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Choice {
    Yes,
    No,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum AuthClients {
    Yes,
    No,
    Optional,
}

/// The TLS settings for each of a node's ports.
#[derive(Clone, Debug)]
pub(crate) struct Ports {
    /// The port for clients with TLS.
    pub(crate) clients: Option<(u16, Tls)>,
    pub(crate) node: Security,
}

impl TlsFlags {
    /// Validates the TLS flags, and loads the certificates and keys for each port.
    pub(crate) fn load(&self, cluster: &ClusterFlags) -> Result<Ports, BadTls> {
        let choices = [self.tls_cluster, self.tls_replication];
        let is_demanded = choices.contains(&Some(Choice::Yes));
        let is_declined = choices.contains(&Some(Choice::No));
        let Some(settings) = self.settings()? else {
            if self.tls_port != 0 || is_demanded {
                let flag = if is_demanded { "--tls-cluster or --tls-replication" } else { "--tls-port" };
                return Err(BadTls::new(format!("{flag} needs {NEEDED}")));
            }
            return Ok(Ports { clients: None, node: cluster.security(None, None, NEEDED)? });
        };

        let has_peer_tls = !cluster.is_alone() && (is_demanded || !is_declined);
        if self.tls_port == 0 && !(has_peer_tls && (is_demanded || cluster.has_https_peers())) {
            return Err(BadTls::new("--tls-cert-file needs --tls-port, because --port never uses TLS"));
        }
        if settings.authorities.is_empty() && has_peer_tls {
            return Err(BadTls::new("TLS between nodes needs --tls-ca-cert-file or --tls-ca-cert-dir"));
        }
        if settings.authorities.is_empty() && self.tls_auth_clients != AuthClients::No {
            return Err(BadTls::new(
                "--tls-cert-file needs --tls-ca-cert-file to verify clients, or --tls-auth-clients no to \
                 accept all",
            ));
        }

        let mut for_clients = settings.clone();
        for_clients.callers = match self.tls_auth_clients {
            AuthClients::Yes => Callers::Certified,
            AuthClients::Optional => Callers::CertifiedOrAnonymous,
            AuthClients::No => Callers::Anyone,
        };
        let clients = Tls::load(for_clients)?;
        let peers = has_peer_tls.then(|| Tls::load(settings)).transpose()?;
        let mut node = cluster.security(peers.as_ref(), Some(&clients), "--tls-cluster yes")?;
        node.clients = (self.tls_port != 0).then(|| clients.clone());
        Ok(Ports { clients: (self.tls_port != 0).then_some((self.tls_port, clients)), node })
    }

    /// Builds the TLS settings from the flags. Returns `None` if no certificate is configured.
    fn settings(&self) -> Result<Option<TlsPortSettings>, BadTls> {
        let mut settings = TlsPortSettings {
            identity: Identity::from_flags(
                ("tls-cert-file", self.tls_cert_file.as_deref()),
                ("tls-key-file", self.tls_key_file.as_deref()),
            )?,
            caller_identity: Identity::from_flags(
                ("tls-client-cert-file", self.tls_client_cert_file.as_deref()),
                ("tls-client-key-file", self.tls_client_key_file.as_deref()),
            )?,
            ..TlsPortSettings::default()
        };
        settings.authorities.extend(File::from_flag("tls-ca-cert-file", self.tls_ca_cert_file.as_deref()));
        settings.authorities.extend(File::from_flag("tls-ca-cert-dir", self.tls_ca_cert_dir.as_deref()));
        if !self.tls_protocols.is_empty() {
            settings
                .disabled_versions
                .extend(Version::ALL.iter().filter(|known| !self.tls_protocols.contains(known)));
        }
        Ok(settings.identity.is_some().then_some(settings))
    }
}

/// Connections of clients whose handshake has succeeded.
pub(crate) type Admitted = mpsc::Receiver<Stream<TcpStream>>;

/// Starts a thread that accepts connections and runs up to `handshakes` TLS handshakes concurrently. It wakes
/// the event loop after each successful handshake.
pub(crate) fn admit(
    listener: TcpListener,
    tls: &Tls,
    handshakes: usize,
    waker: Arc<Waker>,
) -> io::Result<Admitted> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut accept = {
        let _context = runtime.enter();
        Accept::new(listener, Share::of_handshakes(handshakes), Some(tls), Protocols::Other)?
    };
    let (sender, admitted) = mpsc::channel(QUEUE);
    let hand_over = async move {
        loop {
            let Ok(other) = accept.next().await.0.into_other() else { continue };
            // Keep the handshake permit until the stream is queued for the event loop, which has its own
            // client limit.
            let (stream, _permit) = other.into_parts();
            if sender.send(stream).await.is_err() || waker.wake().is_err() {
                return;
            }
        }
    };
    thread::Builder::new().name("handshakes".to_owned()).spawn(move || runtime.block_on(hand_over))?;
    Ok(admitted)
}
