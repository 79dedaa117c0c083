//! Parses certificates, keys and revocation lists, and says what is wrong with them.

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{Error, RootCertStore};
use webpki::{EndEntityCert, KeyUsage};

use super::explain::VERSION_1;
use crate::tls::BadTls;
use crate::tls::files::Content;

/// Loads a certificate chain and its key. Fails if the certificate has expired or the key does not match.
pub(super) fn identity(
    [certificate, key]: &[Content; 2],
    provider: &CryptoProvider,
) -> Result<CertifiedKey, BadTls> {
    let chain = certificates(certificate)?;
    let leaf = EndEntityCert::try_from(&chain[0]).map_err(|why| match why {
        webpki::Error::UnsupportedCertVersion => {
            certificate.file.error(format_args!("the certificate {VERSION_1}"))
        }
        why => certificate.file.error(format_args!("invalid certificate: {why}")),
    })?;
    // Detect an expired certificate by verifying it without any CA. That always fails, but `webpki` checks
    // the dates first, so the error shows whether it has expired.
    let checked = leaf.verify_for_usage(&[], &[], &[], UnixTime::now(), KeyUsage::server_auth(), None, None);
    if matches!(checked, Err(webpki::Error::CertExpired { .. } | webpki::Error::InvalidCertValidity)) {
        return Err(certificate.file.error("the certificate has expired"));
    }
    CertifiedKey::from_der(chain.clone(), private_key(key)?, provider).map_err(|why| match why {
        Error::InconsistentKeys(_) => key
            .file
            .error(format_args!("this key does not belong to the first certificate in {}", certificate.file)),
        _ => key
            .file
            .error("unsupported key; use RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519"),
    })
}

fn private_key(key: &Content) -> Result<PrivateKeyDer<'static>, BadTls> {
    // Detect an encrypted key, to give a helpful error. PKCS #8 marks it in the `BEGIN` line, and older
    // formats in a `Proc-Type` header.
    let text = String::from_utf8_lossy(&key.bytes);
    if text.contains("BEGIN ENCRYPTED") || text.contains("4,ENCRYPTED") {
        return Err(key.file.error("the key is encrypted; decrypt it with `openssl pkey -in OLD -out NEW`"));
    }
    PrivateKeyDer::from_pem_slice(&key.bytes).map_err(|why| invalid(key, "private key", &why))
}

/// Loads the trusted CA certificates. Each file must contain at least one.
pub(super) fn authorities(files: &[Content]) -> Result<RootCertStore, BadTls> {
    let mut store = RootCertStore::empty();
    for content in files {
        for certificate in certificates(content)? {
            store
                .add(certificate)
                .map_err(|why| content.file.error(format_args!("invalid certificate: {why}")))?;
        }
    }
    Ok(store)
}

/// Parses the revocation lists in a PEM file. As in etcd, the file may instead hold a single list in DER
/// format.
pub(super) fn revocation_lists(
    content: &Content,
) -> Result<Vec<CertificateRevocationListDer<'static>>, BadTls> {
    let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(&content.bytes).collect();
    let lists = lists.map_err(|why| invalid(content, "revocation list", &why))?;
    Ok(if lists.is_empty() { vec![content.bytes.clone().into()] } else { lists })
}

/// Parses the certificates in a PEM file. Fails if there are none.
fn certificates(content: &Content) -> Result<Vec<CertificateDer<'static>>, BadTls> {
    match CertificateDer::pem_slice_iter(&content.bytes).collect::<Result<Vec<_>, _>>() {
        Ok(all) if all.is_empty() => Err(invalid(content, "certificate", &pem::Error::NoItemsFound)),
        all => all.map_err(|why| invalid(content, "certificate", &why)),
    }
}

fn invalid(content: &Content, expected: &str, why: &pem::Error) -> BadTls {
    match why {
        pem::Error::NoItemsFound => content.file.error(format_args!(
            "contains no {expected} in PEM format; convert DER and PKCS #12 with openssl, and save UTF-16 as UTF-8"
        )),
        // Omit the parser's own message, because it could leak part of a private key.
        _ => content.file.error(format_args!("the {expected} is truncated, or is not valid PEM")),
    }
}
