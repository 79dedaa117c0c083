//! Client-side TLS, using `rustls`. Verification can't be disabled.

use std::io;
use std::path::Path;
use std::sync::Arc;

use system_file::url::TlsSettings;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use crate::connection::error::Problem;
use crate::connection::transport::{Secured, Stream};

/// A TLS client configuration, built from the certificate files that a URL names.
pub(crate) struct Tls {
    config: ClientConfig,
    #[cfg(feature = "mysql")]
    mysql: mysql_async::SslOpts,
}

impl Tls {
    pub(crate) fn load(settings: &TlsSettings) -> Result<Tls, Problem> {
        // Trust the configured CA file if there is one, and otherwise the system's root certificates.
        let mut trusted = match &settings.ca {
            Some(path) => certificates(path)?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let mut roots = RootCertStore::empty();
        trusted.retain(|certificate| roots.add(certificate.clone()).is_ok());
        #[expect(
            deprecated,
            reason = "the other provider adds post-quantum key exchange, and minutes of C to the build"
        )]
        let provider = Arc::new(ring::default_provider());
        let standard =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build();
        let standard = standard.map_err(|_| Problem::NoAuthority)?;
        let pinned = if settings.ca.is_some() { trusted.clone() } else { Vec::new() };
        let verifier = Arc::new(Verifier { standard, pinned, ignores_name: settings.ignores_name });

        // Add the client certificate, if there is one.
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder
            .expect("ring supports TLS 1.2 and 1.3")
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let config = match settings.certificate.as_ref().zip(settings.key.as_ref()) {
            Some((certificate, key)) => {
                let secret = PrivateKeyDer::from_pem_file(key).map_err(|error| unreadable(key, error))?;
                let config = builder.with_client_auth_cert(certificates(certificate)?, secret);
                config.map_err(|error| unreadable(key, error))?
            }
            None => builder.with_no_client_auth(),
        };
        Ok(Tls {
            config,
            #[cfg(feature = "mysql")]
            mysql: mysql_options(settings, &trusted),
        })
    }

    pub(crate) async fn connect(
        &self,
        stream: Stream,
        name: String,
        alpn: Option<&str>,
    ) -> io::Result<Secured> {
        let mut config = self.config.clone();
        config.alpn_protocols.extend(alpn.map(Vec::from));
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        let connected = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
        let stream = connected.map_err(|error| io::Error::new(error.kind(), format!("TLS: {error}")))?;
        let (_, connection) = stream.get_ref();
        let certificate =
            connection.peer_certificates().and_then(<[_]>::first).map(|presented| presented.to_vec());
        Ok(Secured { stream: Box::new(stream), certificate })
    }

    #[cfg(feature = "mysql")]
    pub(crate) fn for_mysql(&self, name: String) -> mysql_async::SslOpts {
        self.mysql.clone().with_danger_tls_hostname_override(Some(name))
    }
}

#[cfg(feature = "mysql")]
fn mysql_options(settings: &TlsSettings, trusted: &[CertificateDer<'_>]) -> mysql_async::SslOpts {
    let files = settings.certificate.clone().zip(settings.key.clone());
    let identity =
        files.map(|(certificate, key)| mysql_async::ClientIdentity::new(certificate.into(), key.into()));
    mysql_async::SslOpts::default()
        .with_disable_built_in_roots(true)
        .with_root_certs(trusted.iter().map(|certificate| certificate.to_vec().into()).collect())
        .with_client_identity(identity)
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Problem> {
    let text = history::read_text(path).map_err(|error| unreadable(path, error))?;
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let all = all.map_err(|error| unreadable(path, error))?;
    if all.is_empty() { Err(unreadable(path, "it contains no certificate in PEM format")) } else { Ok(all) }
}

fn unreadable(path: &Path, why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Problem {
    Problem::Certificate { file: path.to_owned(), why: why.into() }
}

/// Standard certificate verification with two exceptions: a server may present a `pinned` certificate, and
/// `ignores_name` skips the host name check.
#[derive(Debug)]
struct Verifier {
    standard: Arc<WebPkiServerVerifier>,
    /// The certificates in `ca`. A server may present one of them directly, as a self-signed PostgreSQL does.
    /// That identifies the server, so the host name need not match.
    pinned: Vec<CertificateDer<'static>>,
    ignores_name: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let result = self.standard.verify_server_cert(presented, intermediates, name, ocsp, now);
        let Err(Error::InvalidCertificate(error)) = &result else { return result };
        // The standard verifier checks the validity period first and the host name last. Accepting the errors
        // below therefore never admits an expired certificate.
        let is_pinned = self.pinned.contains(presented);
        let is_exempt = match error {
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                self.ignores_name || is_pinned
            }
            // Match on the debug output, because `rustls` has no error variant for a CA certificate that is
            // used as a server certificate.
            CertificateError::Other(why) => is_pinned && format!("{why:?}").contains("CaUsedAsEndEntity"),
            _ => false,
        };
        if is_exempt { Ok(ServerCertVerified::assertion()) } else { result }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}
