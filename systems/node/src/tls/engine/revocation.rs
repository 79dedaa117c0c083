//! Checks revocation lists by the key of their authority.
//!
//! The library takes the first list with the name of a certificate's issuer, and fails if another key has signed it. But an
//! authority may get a new key under its old name, and a file may have several lists of one authority. So the chain of a
//! certificate is checked against each list by itself, and a list of another key says nothing about it.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use webpki::{
    CertRevocationList, EndEntityCert, KeyUsage, OwnedCertRevocationList, RevocationOptionsBuilder,
    UnknownStatusPolicy,
};

use super::pem;
use crate::tls::BadTls;
use crate::tls::files::Content;

/// A verifier of certificates that also refuses revoked ones.
#[derive(Debug)]
pub(super) struct WithLists<V: ?Sized> {
    verifier: Arc<V>,
    lists: Vec<CertRevocationList<'static>>,
    authorities: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl<V: ?Sized> WithLists<V> {
    pub(super) fn new(
        verifier: Arc<V>,
        revoked: Option<&Content>,
        authorities: Arc<RootCertStore>,
        provider: &CryptoProvider,
    ) -> Result<Arc<WithLists<V>>, BadTls> {
        let mut lists = Vec::new();
        if let Some(content) = revoked {
            let invalid = |why| content.file.error(format_args!("not a revocation list of version 2: {why}"));
            for list in pem::revocation_lists(content)? {
                lists.push(OwnedCertRevocationList::from_der(&list).map_err(invalid)?.into());
            }
        }
        let algorithms = provider.signature_verification_algorithms;
        Ok(Arc::new(WithLists { verifier, lists, authorities, algorithms }))
    }

    /// Checks a certificate that is valid otherwise.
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
        let (algorithms, roots) = (self.algorithms.all, &self.authorities.roots);
        let leaf = EndEntityCert::try_from(leaf).map_err(refusal)?;
        let path = leaf.verify_for_usage(algorithms, roots, intermediates, now, usage, None, None);
        let path = path.map_err(refusal)?;

        // With only this chain, no error of another authority with the same name can hide that of a list.
        let root = std::slice::from_ref(path.anchor());
        let chain: Vec<_> = path.intermediate_certificates().map(webpki::Cert::der).collect();
        for list in &self.lists {
            let only = [list];
            let options = RevocationOptionsBuilder::new(&only).expect("there is a list");
            let options = options.with_status_policy(UnknownStatusPolicy::Allow).build();
            match leaf.verify_for_usage(algorithms, root, &chain, now, usage, Some(options), None) {
                Ok(_)
                | Err(
                    webpki::Error::InvalidCrlSignatureForPublicKey
                    | webpki::Error::UnsupportedCrlSignatureAlgorithmForPublicKeyContext(_),
                ) => {}
                Err(why) => return Err(refusal(why)),
            }
        }
        Ok(())
    }
}

fn refusal(why: webpki::Error) -> Error {
    match why {
        webpki::Error::CertRevoked => CertificateError::Revoked.into(),
        why => CertificateError::Other(OtherError(Arc::new(why))).into(),
    }
}

/// The methods that both kinds of verifier have, and that lists do not change.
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

impl ClientCertVerifier for WithLists<dyn ClientCertVerifier> {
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

impl<V: ServerCertVerifier> ServerCertVerifier for WithLists<V> {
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
