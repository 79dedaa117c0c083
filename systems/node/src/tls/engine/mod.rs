//! Builds `rustls` configurations from the settings and certificate files.

mod der;
mod explain;
mod names;
mod pem;
mod revocation;
mod session;

use std::io;
use std::sync::Arc;

use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::ServerName;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, SupportedCipherSuite,
    SupportedProtocolVersion, version,
};

use revocation::CrlVerifier;
pub(crate) use session::Session;

use super::files::Contents;
use super::{BadTls, Callers, Protocols, TlsPortSettings, Version};

/// The ALPN identifier of HTTP/2.
const HTTP2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

/// The server and client configurations for new connections.
pub(super) struct Context {
    /// The configuration for incoming connections, or `None` if no certificate is configured.
    server: Option<ServerConfig>,
    /// The configuration for outgoing connections, or `None` if no CA is trusted.
    client: Option<ClientConfig>,
    authorities: Arc<RootCertStore>,
}

impl Context {
    pub(super) fn new(settings: &TlsPortSettings, contents: &Contents) -> Result<Context, BadTls> {
        let provider = Arc::new(provider(&settings.cipher_suites)?);
        let versions = versions(&settings.disabled_versions);
        let no_version = |_| BadTls::new("the flags exclude every TLS version");
        let identity = |pair| pem::identity(pair, &provider).map(|own| Arc::new(SingleCertAndKey::from(own)));
        let own = contents.identity.as_ref().map(identity).transpose()?;
        let as_caller = contents.caller_identity.as_ref().map(identity).transpose()?.or(own.clone());
        let authorities = Arc::new(pem::authorities(&contents.authorities)?);

        let mut server = None;
        if let Some(own) = own {
            let mut config = ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_protocol_versions(&versions)
                .map_err(no_version)?
                .with_client_cert_verifier(verifier(settings, contents, &authorities, &provider)?)
                .with_cert_resolver(own);
            // Disable resumption: a resumed session would survive its certificate's expiry or the removal of
            // its CA.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
            server = Some(config);
        }

        let mut client = None;
        if !authorities.is_empty() {
            let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
                .with_protocol_versions(&versions)
                .map_err(no_version)?
                .dangerous()
                .with_custom_certificate_verifier(server_verifier(
                    contents,
                    Arc::clone(&authorities),
                    &provider,
                )?);
            let mut config = match as_caller {
                Some(own) => builder.with_client_cert_resolver(own),
                None => builder.with_no_client_auth(),
            };
            config.resumption = Resumption::disabled();
            client = Some(config);
        }
        Ok(Context { server, client, authorities })
    }

    /// True if both contexts have a trusted CA in common. This compares keys, because a renewed CA has a
    /// different certificate.
    pub(super) fn shares_ca_with(&self, other: &Context) -> bool {
        self.authorities.roots.iter().any(|own| {
            let key = &own.subject_public_key_info;
            other.authorities.roots.iter().any(|root| root.subject_public_key_info == *key)
        })
    }

    /// Creates the TLS session for an incoming connection.
    pub(super) fn accept(&self, protocols: Protocols) -> io::Result<Box<Session>> {
        let mut config = self.server.clone().ok_or_else(|| io::Error::other("there is no certificate"))?;
        config.alpn_protocols = names_of(protocols);
        Ok(Session::new(ServerConnection::new(Arc::new(config)).map_err(io::Error::other)?.into()))
    }

    /// Creates the TLS session for an outgoing connection to `host`.
    pub(super) fn connect(&self, host: &str, protocols: Protocols) -> io::Result<Box<Session>> {
        let mut config = self.client.clone().ok_or_else(|| io::Error::other("no CA is trusted"))?;
        config.alpn_protocols = names_of(protocols);
        let name =
            ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(io::Error::other)?;
        Ok(Session::new(ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?.into()))
    }
}

fn names_of(protocols: Protocols) -> Vec<Vec<u8>> {
    match protocols {
        Protocols::Http => vec![HTTP2.into(), HTTP1.into()],
        Protocols::Http1 => vec![HTTP1.into()],
        Protocols::Other => Vec::new(),
    }
}

/// Returns the crypto provider. If `cipher_suites` is not empty, TLS 1.2 is restricted to those suites.
fn provider(cipher_suites: &[String]) -> Result<CryptoProvider, BadTls> {
    #[expect(
        deprecated,
        reason = "the other provider adds post-quantum key exchange, and minutes of C to the build"
    )]
    let mut provider = ring::default_provider();
    if cipher_suites.is_empty() {
        return Ok(provider);
    }
    // Accept Go's names, which may omit the `_SHA256` suffix, and use `TLS_` instead of `TLS13_`.
    let name = |suite: &SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
    let is_named = |suite: &SupportedCipherSuite| {
        let name = name(suite);
        cipher_suites.iter().any(|given| name == *given || name == format!("{given}_SHA256"))
    };
    // Ignore unknown suite names as long as one is supported, because lists written for other servers may
    // include weak suites that `rustls` omits.
    if !provider.cipher_suites.iter().any(is_named) {
        let known: Vec<String> = provider.cipher_suites.iter().map(name).collect();
        return Err(BadTls::new(format!(
            "--cipher-suites: none is supported; choose from {}",
            known.join(", ")
        )));
    }
    provider.cipher_suites.retain(|suite| suite.tls13().is_some() || is_named(suite));
    Ok(provider)
}

fn versions(disabled: &[Version]) -> Vec<&'static SupportedProtocolVersion> {
    let all = [(Version::Tls13, &version::TLS13), (Version::Tls12, &version::TLS12)];
    all.into_iter().filter(|(name, _)| !disabled.contains(name)).map(|(_, version)| version).collect()
}

/// Builds the verifier for server certificates.
fn server_verifier(
    contents: &Contents,
    authorities: Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<CrlVerifier<WebPkiServerVerifier>>, BadTls> {
    let builder = WebPkiServerVerifier::builder_with_provider(Arc::clone(&authorities), Arc::clone(provider));
    let verifier = builder.build().map_err(|why| BadTls::new(why.to_string()))?;
    CrlVerifier::new(verifier, contents.revoked.as_ref(), authorities, provider)
}

/// Builds the verifier for client certificates.
fn verifier(
    settings: &TlsPortSettings,
    contents: &Contents,
    authorities: &Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, BadTls> {
    // Don't advertise the trusted CAs. A client with a certificate from a different CA would then send no
    // certificate, and the log would show the wrong reason.
    let mut builder =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(authorities), Arc::clone(provider))
            .clear_root_hint_subjects();
    match settings.callers {
        Callers::Anyone => return Ok(WebPkiClientVerifier::no_client_auth()),
        Callers::CertifiedOrAnonymous => builder = builder.allow_unauthenticated(),
        Callers::Certified => {}
    }
    let verifier = builder.build().map_err(|why| BadTls::new(why.to_string()))?;
    Ok(CrlVerifier::new(verifier, contents.revoked.as_ref(), Arc::clone(authorities), provider)?)
}
