//! The TLS flags. As in `KurrentDB`, a node presents the same certificate to clients and to other nodes.
//!
//! Authentication is off by default, so clients need a certificate unless `--client-cert-auth=false` is
//! given.

use std::path::PathBuf;

use clap::ArgAction;
use clap::builder::BoolishValueParser;
use node::Security;
use node::cluster::ClusterFlags;
use node::tls::{BadTls, Callers, File, Identity, Tls, TlsPortSettings};

/// The flags that switch TLS on.
pub(crate) const NEEDED: &str =
    "--certificate-file, --certificate-private-key-file and --trusted-root-certificates-path";

/// The flags for TLS.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "TLS", about = None, long_about = None)]
pub(crate) struct TlsFlags {
    /// Certificate for clients and other nodes, in PEM format, followed by its intermediates
    #[arg(long, value_name = "FILE")]
    certificate_file: Option<PathBuf>,

    /// Private key of --certificate-file
    #[arg(long, value_name = "FILE")]
    certificate_private_key_file: Option<PathBuf>,

    /// Directory or file with the CA certificates for verifying clients and other nodes
    #[arg(long, value_name = "PATH", requires = "certificate_file")]
    trusted_root_certificates_path: Option<PathBuf>,

    /// Accept only certificates with this common name as nodes; may start with `*.` [default: any name]
    #[arg(long, value_name = "NAME", requires = "certificate_file")]
    certificate_reserved_node_common_name: Option<String>,

    /// Whether clients need a certificate; other nodes always do
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_value = "true", default_missing_value = "true")]
    #[arg(action = ArgAction::Set, value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    #[arg(requires = "certificate_file")]
    client_cert_auth: bool,

    /// Without TLS, let other hosts connect as peers without a password, and as clients while authentication
    /// is off
    #[arg(long, conflicts_with = "certificate_file")]
    pub(crate) insecure: bool,
}

impl TlsFlags {
    /// Validates the flags and loads the certificates. Returns the TLS configuration of the client port, if
    /// any, and the security settings of the node's other ports.
    pub(crate) fn load(&self, cluster: &ClusterFlags) -> Result<(Option<Tls>, Security), BadTls> {
        let mut settings = TlsPortSettings {
            identity: Identity::from_flags(
                ("certificate-file", self.certificate_file.as_deref()),
                ("certificate-private-key-file", self.certificate_private_key_file.as_deref()),
            )?,
            ..TlsPortSettings::default()
        };
        if settings.identity.is_none() {
            return Ok((None, cluster.security(None, None, NEEDED)?));
        }
        let authorities =
            File::from_flag("trusted-root-certificates-path", self.trusted_root_certificates_path.as_deref());
        let missing = || BadTls::new("--certificate-file needs --trusted-root-certificates-path");
        settings.authorities.push(authorities.ok_or_else(missing)?);

        let mut for_peers = settings.clone();
        for_peers.common_names.extend(self.certificate_reserved_node_common_name.clone());
        if !self.client_cert_auth {
            settings.callers = Callers::Anyone;
        }
        let (clients, peers) = (Tls::load(settings)?, Tls::load(for_peers)?);
        let mut security = cluster.security(Some(&peers), Some(&clients), NEEDED)?;
        security.clients = Some(clients.clone());
        Ok((Some(clients), security))
    }
}
