//! Checks the names in a caller's certificate, once the certificate itself has been verified.

use rustls::pki_types::{CertificateDer, ServerName};
use webpki::EndEntityCert;

use super::der::values;
use crate::tls::TlsPortSettings;

/// The object identifier of a common name, 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];

/// Checks that the certificate has the names that the settings demand.
pub(super) fn check(
    certificate: Option<&CertificateDer<'_>>,
    settings: &TlsPortSettings,
) -> Result<(), String> {
    let TlsPortSettings { common_names, host_names, .. } = settings;
    if common_names.is_empty() && host_names.is_empty() {
        return Ok(());
    }
    let certificate = certificate.and_then(|der| EndEntityCert::try_from(der).ok());
    let certificate = certificate.ok_or("the client sent no certificate")?;

    let name = common_name(certificate.subject()).unwrap_or_default();
    if !common_names.is_empty() && !common_names.iter().any(|allowed| is_match(allowed, name)) {
        return Err(format!("the certificate's common name {name:?} is not one of {common_names:?}"));
    }
    let is_valid_for = |host: &String| {
        ServerName::try_from(host.as_str())
            .is_ok_and(|host| certificate.verify_is_valid_for_subject_name(&host).is_ok())
    };
    if !host_names.is_empty() && !host_names.iter().any(is_valid_for) {
        return Err(format!("the certificate is valid for none of the hosts {host_names:?}"));
    }
    Ok(())
}

/// Returns the common name of a certificate's subject.
pub(super) fn subject_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    common_name(certificate.subject()).map(str::to_owned)
}

fn is_match(allowed: &str, name: &str) -> bool {
    let parent = name.split_once('.').map(|(_, parent)| parent);
    allowed == name || parent.is_some() && allowed.strip_prefix("*.") == parent
}

/// Extracts the common name from a subject, which is a list of attribute sets (RFC 5280, §4.1.2.4). If there
/// are several common names, returns the last, which is the most specific.
fn common_name(subject: &[u8]) -> Option<&str> {
    let attributes = values(subject).flat_map(values);
    let names = attributes.filter_map(|attribute| {
        let mut parts = values(attribute);
        (parts.next()? == COMMON_NAME).then(|| parts.next())?
    });
    str::from_utf8(names.last()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attribute(kind: u8, text: &[u8]) -> Vec<u8> {
        let length = u8::try_from(text.len()).unwrap();
        [&[0x31, length + 9, 0x30, length + 7, 6, 3, 0x55, 4, kind, 0x0c, length], text].concat()
    }

    #[test]
    fn common_name_is_not_taken_from_another_attribute() {
        let organization = attribute(10, &attribute(3, b"node"));
        assert_eq!(common_name(&organization), None);
        assert_eq!(common_name(&[attribute(3, b"user"), organization].concat()), Some("user"));
        assert_eq!(common_name(&attribute(3, b"node")[..12]), None);
    }

    #[test]
    fn wildcard_matches_one_label() {
        assert!(is_match("*.example.org", "n1.example.org"));
        for name in ["example.org", "a.n1.example.org", "n1.example.org.net", ""] {
            assert!(!is_match("*.example.org", name), "{name}");
        }
        assert!(!is_match("node", "user"));
    }
}
