//! Checks certificates against certificate revocation lists (CRLs).
//!
//! The built-in check in `rustls` uses only the first CRL with the issuer's name, and fails if a different
//! key signed it. That breaks when a CA rotates its key but keeps its name, or has several CRLs.
//!
//! This module checks every CRL instead. A listed certificate is rejected, unless the CRL was signed by a
//! known key other than its issuer's. A CRL whose signature matches no known key still applies, so that a
//! corrupt signature can't undo a revocation.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use webpki::{Cert, CertRevocationList, EndEntityCert, KeyUsage, OwnedCertRevocationList};

use super::der::Element;
use super::pem;
use crate::tls::BadTls;
use crate::tls::files::Content;

/// Wraps a certificate verifier, and also rejects certificates that appear in a revocation list.
#[derive(Debug)]
pub(super) struct CrlVerifier<V: ?Sized> {
    verifier: Arc<V>,
    lists: Vec<List>,
    authorities: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
struct List {
    content: CertRevocationList<'static>,
    der: Vec<u8>,
}

impl List {
    fn names(&self, certificate: &Cert<'_>) -> bool {
        let is_listed = !matches!(self.content.find_serial(certificate.serial()), Ok(None));
        self.content.issuer() == certificate.issuer() && is_listed
    }

    /// True if `key` signed this revocation list. `key` is the content of a DER `SubjectPublicKeyInfo`.
    fn is_signed_by(&self, key: &[u8], algorithms: WebPkiSupportedAlgorithms) -> bool {
        let parts = || {
            let list = Element::first(&self.der)?.content;
            let signed = Element::first(list)?;
            let algorithm = Element::first(signed.rest)?;
            let key_algorithm = Element::first(key)?;
            let message = &list[..list.len() - signed.rest.len()];
            Some((Element::bits(key_algorithm.rest)?, message, Element::bits(algorithm.rest)?))
        };
        parts().is_some_and(|(key, message, signature)| {
            algorithms.all.iter().any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
        })
    }
}

impl<V: ?Sized> CrlVerifier<V> {
    pub(super) fn new(
        verifier: Arc<V>,
        revoked: Option<&Content>,
        authorities: Arc<RootCertStore>,
        provider: &CryptoProvider,
    ) -> Result<Arc<CrlVerifier<V>>, BadTls> {
        let algorithms = provider.signature_verification_algorithms;
        let mut lists = Vec::new();
        if let Some(file) = revoked {
            let invalid = |why| file.file.error(format_args!("not a version 2 revocation list: {why}"));
            for der in pem::revocation_lists(file)? {
                let content = OwnedCertRevocationList::from_der(&der).map_err(invalid)?.into();
                lists.push(List { content, der: der.to_vec() });
            }
        }
        Ok(Arc::new(CrlVerifier { verifier, lists, authorities, algorithms }))
    }

    /// Fails if the leaf or an intermediate certificate is revoked. Call this after the chain has been
    /// verified.
    fn check(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        usage: KeyUsage,
    ) -> Result<(), Error> {
        if self.lists.is_empty() {
            return Ok(());
        }
        let algorithms = self.algorithms.all;
        let roots = &self.authorities.roots;
        let leaf = EndEntityCert::try_from(leaf).map_err(rejection)?;
        let path = leaf.verify_for_usage(algorithms, roots, intermediates, now, usage, None, None);
        let path = path.map_err(rejection)?;

        // Find each certificate's issuer key: the key of the next certificate in the chain, or the root CA's
        // key for the last.
        let chain: Vec<&Cert<'_>> = std::iter::once(&*leaf).chain(path.intermediate_certificates()).collect();
        let infos: Vec<_> = chain[1..].iter().map(|issuer| issuer.subject_public_key_info()).collect();
        let issuer_keys: Vec<&[u8]> = infos
            .iter()
            .map(|info| Element::first(info).map_or(&[][..], |info| info.content))
            .chain([&*path.anchor().subject_public_key_info])
            .collect();
        let root_keys = roots.iter().map(|root| &*root.subject_public_key_info);
        let known_keys: Vec<&[u8]> = root_keys.chain(issuer_keys.iter().copied()).collect();

        for (certificate, issuer_key) in chain.iter().zip(&issuer_keys) {
            for list in self.lists.iter().filter(|list| list.names(certificate)) {
                let has_signed = |key: &&[u8]| list.is_signed_by(key, self.algorithms);
                if has_signed(issuer_key) || !known_keys.iter().any(has_signed) {
                    return Err(CertificateError::Revoked.into());
                }
            }
        }
        Ok(())
    }
}

fn rejection(why: webpki::Error) -> Error {
    CertificateError::Other(OtherError(Arc::new(why))).into()
}

/// Implements the signature methods that client and server verifiers share, by delegating to the wrapped
/// verifier.
macro_rules! delegate_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.verifier.verify_tls12_signature(message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.verifier.verify_tls13_signature(message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.verifier.supported_verify_schemes()
        }
    };
}

impl ClientCertVerifier for CrlVerifier<dyn ClientCertVerifier> {
    fn client_auth_mandatory(&self) -> bool {
        self.verifier.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.verifier.verify_client_cert(leaf, intermediates, now)?;
        self.check(leaf, intermediates, now, KeyUsage::client_auth())?;
        Ok(verified)
    }

    delegate_signatures!();
}

impl<V: ServerCertVerifier> ServerCertVerifier for CrlVerifier<V> {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.verifier.verify_server_cert(leaf, intermediates, name, ocsp, now)?;
        self.check(leaf, intermediates, now, KeyUsage::server_auth())?;
        Ok(verified)
    }

    delegate_signatures!();
}
