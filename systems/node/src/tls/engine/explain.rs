//! Says why a handshake has failed, in terms that an operator can act on.
//!
//! The messages contain no timestamps, so that repeated failures can be deduplicated in the log.

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

/// The end of the error message for a version 1 certificate, which `openssl x509 -req` can create if it is
/// given no extensions.
pub(super) const VERSION_1: &str =
    "has X.509 version 1; issue it again with an extension, such as subjectAltName or extendedKeyUsage";

pub(super) fn explain(error: &Error) -> String {
    match error {
        Error::NoCertificatesPresented => "the client sent no certificate".to_owned(),
        Error::InvalidCertificate(why) => format!("the certificate {}", defect(why)),
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) => "the other side does not speak TLS".to_owned(),
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the server requires a client certificate".to_owned()
        }
        Error::AlertReceived(alert) => format!("the other side rejected the TLS connection: {alert:?}"),
        other => format!("TLS: {other}"),
    }
}

fn defect(error: &CertificateError) -> String {
    use CertificateError as E;
    let text = match error {
        E::Expired | E::ExpiredContext { .. } => "has expired",
        E::NotValidYet | E::NotValidYetContext { .. } => "is not valid yet",
        E::Revoked => "has been revoked",
        // Report signature errors as an untrusted CA too. They occur when the issuer has the same name as a
        // trusted CA, but a different key.
        E::UnknownIssuer | E::BadSignature | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "is not signed by a trusted CA"
        }
        E::InvalidPurpose | E::InvalidPurposeContext { .. } => {
            "is not meant for this use: in extendedKeyUsage, a client needs clientAuth, a server serverAuth, and a \
             node both"
        }
        E::NotValidForNameContext { expected, .. } => {
            return format!("does not have {} in its subjectAltName", expected.to_str());
        }
        E::Other(why) => match why.0.downcast_ref() {
            Some(webpki::Error::UnsupportedCertVersion) => VERSION_1,
            Some(webpki::Error::CaUsedAsEndEntity) => {
                "is a CA certificate (CA:TRUE); use a certificate that a trusted CA has issued"
            }
            _ => return format!("is invalid: {why}"),
        },
        other => return format!("is invalid: {other}"),
    };
    text.to_owned()
}
