//! etcd's TLS flags. As in etcd, a port uses TLS if its URL starts with `https://`.
//!
//! Unlike etcd, a node fails to start if no port uses a configured certificate. If only some ports are
//! protected, it logs a warning for each unprotected port.

use std::path::PathBuf;

use clap::ArgMatches;
use clap::builder::BoolishValueParser;
use clap::parser::ValueSource;
use node::tls::{BadTls, Callers, File, Identity, Tls, TlsPortSettings, Version, warn_of_open_port};
use node::urls::is_https;
use node::{OpenPeerPortError, Security};

use crate::args::{Args, BadArgs, Listen, Plan};

/// The flags that enable TLS for clients and for peers, as error messages name them.
const FOR_CLIENTS: &str = "--cert-file and --key-file";
const FOR_PEERS: &str = "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file";

/// The flags for TLS.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "TLS")]
pub(crate) struct TlsFlags {
    /// Certificate for the https client and metrics addresses, in PEM format, followed by its intermediates
    #[arg(long, value_name = "FILE")]
    cert_file: Option<PathBuf>,

    /// Private key of --cert-file
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,

    /// Accept only clients with a certificate from a CA in this file
    #[arg(long, value_name = "FILE")]
    trusted_ca_file: Option<PathBuf>,

    /// Use the common name of a client's certificate as its user name; needs --trusted-ca-file
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", hide_possible_values = true)]
    #[arg(value_parser = BoolishValueParser::new())]
    client_cert_auth: Option<bool>,

    /// Reject the client certificates in this revocation list
    #[arg(long, value_name = "FILE", requires = "trusted_ca_file")]
    client_crl_file: Option<PathBuf>,

    /// Accept only clients whose certificate is valid for one of these hosts
    #[arg(long, value_name = "HOST,…", value_delimiter = ',', requires = "trusted_ca_file")]
    client_cert_allowed_hostname: Vec<String>,

    /// Certificate for traffic between nodes, in both directions
    #[arg(long, value_name = "FILE")]
    peer_cert_file: Option<PathBuf>,

    /// Private key of --peer-cert-file
    #[arg(long, value_name = "FILE")]
    peer_key_file: Option<PathBuf>,

    /// Accept only peers with a certificate from a CA in this file
    #[arg(long, value_name = "FILE", requires = "peer_cert_file")]
    peer_trusted_ca_file: Option<PathBuf>,

    /// Require peer certificates; as in etcd, --peer-trusted-ca-file implies this
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", hide_possible_values = true)]
    #[arg(value_parser = BoolishValueParser::new())]
    peer_client_cert_auth: Option<bool>,

    /// Certificate to present when connecting to a peer [default: --peer-cert-file]
    #[arg(long, value_name = "FILE", requires = "peer_cert_file")]
    peer_client_cert_file: Option<PathBuf>,

    /// Private key of --peer-client-cert-file
    #[arg(long, value_name = "FILE", requires = "peer_cert_file")]
    peer_client_key_file: Option<PathBuf>,

    /// Reject peers whose certificate is in this revocation list
    #[arg(long, value_name = "FILE", requires = "peer_cert_file")]
    peer_crl_file: Option<PathBuf>,

    /// Accept only peers whose certificate has one of these common names
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', requires = "peer_cert_file")]
    peer_cert_allowed_cn: Vec<String>,

    /// Accept only peers whose certificate is valid for one of these hosts
    #[arg(long, value_name = "HOST,…", value_delimiter = ',', requires = "peer_cert_file")]
    peer_cert_allowed_hostname: Vec<String>,

    /// Minimum TLS version
    #[arg(long, value_name = "VERSION", default_value = "TLS1.2")]
    tls_min_version: Version,

    /// Maximum TLS version
    #[arg(long, value_name = "VERSION", default_value = "TLS1.3")]
    tls_max_version: Version,

    /// Cipher suites for TLS 1.2; suites without ECDHE and either GCM or CHACHA20 are ignored [default: all]
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    cipher_suites: Vec<String>,

    /// Only `false` is accepted
    #[arg(long, alias = "peer-auto-tls", hide = true, num_args = 0..=1, default_missing_value = "true")]
    auto_tls: Vec<bool>,
}

/// The TLS configuration of a node's ports.
#[derive(Debug, Default)]
pub(crate) struct Ports {
    /// The configuration for `https://` client and metrics URLs.
    clients: Option<Tls>,
    /// True if the common name of a client's certificate counts as a user name.
    pub(crate) certificates_name_users: bool,
    pub(crate) node: Security,
}

impl TlsFlags {
    /// Makes each default address `https://` if there is a certificate for it.
    pub(crate) fn secure_defaults(&self, args: &mut Args, matches: &ArgMatches) {
        let is_default = |flag| matches.value_source(flag) == Some(ValueSource::DefaultValue);
        let secure = |url: &mut String| *url = url.replacen("http://", "https://", 1);
        if self.cert_file.is_some() && is_default("listen_client_urls") {
            args.listen_client_urls.iter_mut().for_each(secure);
        }
        if self.peer_cert_file.is_some() && is_default("listen_peer_urls") {
            secure(&mut args.listen_peer_urls);
        }
    }

    /// Checks the TLS flags against the URLs in `plan`, and loads the certificates and keys.
    pub(crate) fn load(&self, plan: &Plan) -> Result<Ports, BadTls> {
        if self.auto_tls.contains(&true) {
            return Err(BadTls::new(format!(
                "--auto-tls and --peer-auto-tls are not supported, because they don't authenticate anyone: \
                 use {FOR_CLIENTS}, and {FOR_PEERS}"
            )));
        }
        if self.tls_min_version > self.tls_max_version {
            return Err(BadTls::new("--tls-min-version is greater than --tls-max-version"));
        }
        let (clients, peers) = (self.for_clients()?, self.for_peers()?);
        check_schemes(plan, clients.is_some(), peers.is_some())
            .map_err(|why| BadTls::new(why.to_string()))?;

        let mut ports = Ports { clients: clients.map(Tls::load).transpose()?, ..Ports::default() };
        ports.certificates_name_users = self.client_cert_auth == Some(true);
        ports.node.clients.clone_from(&ports.clients);
        ports.node.peers = peers.map(Tls::load).transpose()?;
        ports.node.metrics =
            plan.metrics_listen.as_ref().and_then(|listen| ports.of_clients(listen)).cloned();
        Ok(ports)
    }

    fn for_clients(&self) -> Result<Option<TlsPortSettings>, BadTls> {
        let mut settings = self.common();
        settings.identity = Identity::from_flags(
            ("cert-file", self.cert_file.as_deref()),
            ("key-file", self.key_file.as_deref()),
        )?;
        settings.authorities.extend(File::from_flag("trusted-ca-file", self.trusted_ca_file.as_deref()));
        if settings.authorities.is_empty() {
            if self.client_cert_auth == Some(true) {
                return Err(BadTls::new("--client-cert-auth needs --trusted-ca-file"));
            }
            settings.callers = Callers::Anyone;
        } else if settings.identity.is_none() {
            return Err(BadTls::new(format!("--trusted-ca-file needs {FOR_CLIENTS}")));
        }
        settings.revoked = File::from_flag("client-crl-file", self.client_crl_file.as_deref());
        settings.host_names.clone_from(&self.client_cert_allowed_hostname);
        Ok(settings.identity.is_some().then_some(settings))
    }

    fn for_peers(&self) -> Result<Option<TlsPortSettings>, BadTls> {
        let mut settings = self.common();
        settings.identity = Identity::from_flags(
            ("peer-cert-file", self.peer_cert_file.as_deref()),
            ("peer-key-file", self.peer_key_file.as_deref()),
        )?;
        if settings.identity.is_none() {
            if self.peer_client_cert_auth == Some(true) {
                return Err(BadTls::new(format!("--peer-client-cert-auth needs {FOR_PEERS}")));
            }
            return Ok(None);
        }
        settings.caller_identity = Identity::from_flags(
            ("peer-client-cert-file", self.peer_client_cert_file.as_deref()),
            ("peer-client-key-file", self.peer_client_key_file.as_deref()),
        )?;
        let authority = File::from_flag("peer-trusted-ca-file", self.peer_trusted_ca_file.as_deref());
        settings
            .authorities
            .push(authority.ok_or_else(|| BadTls::new("--peer-cert-file needs --peer-trusted-ca-file"))?);
        settings.revoked = File::from_flag("peer-crl-file", self.peer_crl_file.as_deref());
        settings.common_names.clone_from(&self.peer_cert_allowed_cn);
        settings.host_names.clone_from(&self.peer_cert_allowed_hostname);
        Ok(Some(settings))
    }

    /// The settings that all ports share.
    fn common(&self) -> TlsPortSettings {
        let allowed = self.tls_min_version..=self.tls_max_version;
        let mut settings = TlsPortSettings::default();
        settings.disabled_versions.extend(Version::ALL.iter().filter(|version| !allowed.contains(version)));
        settings.cipher_suites.clone_from(&self.cipher_suites);
        settings
    }
}

/// Checks that each `https://` URL has a certificate, and that each certificate is used by some URL.
pub(crate) fn check_schemes(plan: &Plan, has_client_tls: bool, has_peer_tls: bool) -> Result<(), BadArgs> {
    let bad = |flag, url: &str, why: String| Err(BadArgs::Url { flag, url: url.to_owned(), why });

    let clients = plan.client_listen.iter().map(|listen| ("listen-client-urls", &listen.url));
    let metrics = plan.metrics_listen.iter().map(|listen| ("listen-metrics-urls", &listen.url));
    match (clients.clone().chain(metrics).find(|(_, url)| is_https(url)), clients.into_iter().next()) {
        (Some((flag, url)), _) if !has_client_tls => {
            return bad(flag, url, format!("TLS needs {FOR_CLIENTS}"));
        }
        (None, Some((flag, url))) if has_client_tls => {
            return bad(flag, url, "no address would use --cert-file; write https://".to_owned());
        }
        _ => {}
    }

    // Check every peer URL, because a cluster can't mix TLS and plaintext between its nodes.
    let listed = plan.members.iter().flat_map(|member| &member.peer_urls).map(|url| ("initial-cluster", url));
    let mut peers = [("listen-peer-urls", &plan.peer_listen.url)].into_iter().chain(listed);
    match peers.find(|(_, url)| is_https(url) != has_peer_tls) {
        Some((flag, url)) if has_peer_tls => {
            bad(flag, url, "with --peer-cert-file, write https://".to_owned())
        }
        Some((flag, url)) => bad(flag, url, format!("TLS needs {FOR_PEERS}")),
        None => Ok(()),
    }
}

impl Ports {
    /// Returns the TLS configuration for a client or metrics listener, or `None` if it uses plaintext.
    pub(crate) fn of_clients(&self, listen: &Listen) -> Option<&Tls> {
        if is_https(&listen.url) { self.clients.as_ref() } else { None }
    }

    /// Checks that other hosts can't use the peer port to bypass the client certificates, if clients on other
    /// hosts need one.
    pub(crate) fn check_peer_port(&self, plan: &Plan) -> Result<(), OpenPeerPortError> {
        let needs_certificate =
            |listen: &Listen| self.of_clients(listen).is_some_and(|tls| !tls.admits_anonymous());
        let is_exposed = |listen: &&Listen| !listen.address.ip().to_canonical().is_loopback();
        // A plaintext port on loopback doesn't help other hosts, so it only counts if no port is exposed.
        let mut ports: Vec<&Listen> = plan.client_listen.iter().filter(is_exposed).collect();
        if ports.is_empty() {
            ports.extend(&plan.client_listen);
        }
        if ports.into_iter().all(needs_certificate) {
            self.node.check_peer_port_without_users(plan.peer_listen.address)?;
        }
        Ok(())
    }

    /// Warns about each port on which anyone can read and change data. If the node has no certificates at
    /// all, loopback ports cause no warning.
    pub(crate) fn warn_of_open(&self, plan: &Plan, is_auth_enabled: bool) {
        // Authentication protects every port, so only warn about credentials that cross the network
        // unencrypted.
        if is_auth_enabled {
            let unencrypted = plan.client_listen.iter().filter(|listen| self.of_clients(listen).is_none());
            for listen in unencrypted.filter(|listen| !listen.address.ip().to_canonical().is_loopback()) {
                tracing::warn!(
                    "--listen-client-urls {} receives passwords and tokens unencrypted: use https://, with {FOR_CLIENTS}",
                    listen.url
                );
            }
            return;
        }
        let has_peer_password = self.node.password.digest().is_some();
        if self.clients.is_none() && self.node.peers.is_none() {
            plan.client_listen.iter().for_each(|listen| node::warn_if_exposed(listen.address));
            if !has_peer_password {
                node::warn_if_exposed(plan.peer_listen.address);
            }
            return;
        }
        for listen in &plan.client_listen {
            if self.of_clients(listen).is_none_or(Tls::admits_anonymous) {
                let hint = "use https://, with --cert-file, --key-file and --trusted-ca-file";
                warn_of_open_port(&format!("--listen-client-urls {}", listen.url), hint);
            }
        }
        if self.node.peers.is_none() && !has_peer_password {
            let hint = format!("use https://, with {FOR_PEERS}");
            warn_of_open_port(&format!("--listen-peer-urls {}", plan.peer_listen.url), &hint);
        }
    }
}
