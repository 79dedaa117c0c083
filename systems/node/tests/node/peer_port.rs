//! Tests the check that the TLS settings keep clients from connecting to a node's peer port.

use node::tls::{Callers, File, Tls, TlsPortSettings};
use node::{Password, Security};

/// `CLIENT_CA` and `PEER_CA` are self-signed certificates. The test makes no handshake, so it doesn't need
/// their private keys.
const CLIENT_CA: &str = "\
-----BEGIN CERTIFICATE-----
MIIBMjCB5aADAgECAhQY/dGeYbSxXRcG8vA2WPy2w+gnkzAFBgMrZXAwDjEMMAoG
A1UEAwwDY2ExMCAXDTI2MTIzMTEwMjcwNVoYDzIxMjYxMjA3MTAyNzA1WjAOMQww
CgYDVQQDDANjYTEwKjAFBgMrZXADIQB2pI5Cdz8I8arvFq4FyHOe5gYZdW3ZNOtU
mFdE/GZMXqNTMFEwHQYDVR0OBBYEFGk0zmS+YSF7IWk4hDJbrfLKdsZIMB8GA1Ud
IwQYMBaAFGk0zmS+YSF7IWk4hDJbrfLKdsZIMA8GA1UdEwEB/wQFMAMBAf8wBQYD
K2VwA0EA+0e6KfkUAr7aOAiPkAzIUYeb8XMN+57Elm+AhlGzhBm1MJ645DKQFFXk
+tCg9I/jZlE4cRVpOJWOb9gETBTMCw==
-----END CERTIFICATE-----
";
const PEER_CA: &str = "\
-----BEGIN CERTIFICATE-----
MIIBMjCB5aADAgECAhRSog6T8vzfG5GxPRMi/B6Ar5UMKDAFBgMrZXAwDjEMMAoG
A1UEAwwDY2EyMCAXDTI2MTIzMTEwMjcwNVoYDzIxMjYxMjA3MTAyNzA1WjAOMQww
CgYDVQQDDANjYTIwKjAFBgMrZXADIQAe5eqa/2SYwGrGMroVOA+3SSrCvFJHcKLH
5aAIDIJMraNTMFEwHQYDVR0OBBYEFIwa5riypiWr7+qz2s1vKyG6XSHKMB8GA1Ud
IwQYMBaAFIwa5riypiWr7+qz2s1vKyG6XSHKMA8GA1UdEwEB/wQFMAMBAf8wBQYD
K2VwA0EAY7+1L6GZX+P1lzV6NIwDkzuvkr46jCE8TciuVwQdbqsJU64Ccay+P4/n
eQVPpmdxHbo13iSg6gqdMWzf4n6ECw==
-----END CERTIFICATE-----
";

#[test]
fn peer_port_is_open_if_it_accepts_the_certificates_of_clients() {
    let directory = tempfile::tempdir().unwrap();
    let trusting = |name: &str, certificates: &[&str]| {
        let path = directory.path().join(name);
        std::fs::write(&path, certificates.concat()).unwrap();
        let mut settings = TlsPortSettings::default();
        settings.authorities.extend(File::from_flag("ca", Some(&path)));
        settings
    };
    let check = |peers: &TlsPortSettings, clients: &TlsPortSettings, password: Password| {
        let security = Security {
            peers: Some(Tls::load(peers.clone()).unwrap()),
            clients: Some(Tls::load(clients.clone()).unwrap()),
            password,
            ..Security::default()
        };
        security.check_peer_port("0.0.0.0:1".parse().unwrap())
    };
    let clients = trusting("clients.crt", &[CLIENT_CA]);
    let both = trusting("both.crt", &[PEER_CA, CLIENT_CA]);
    let error = check(&both, &clients, Password::NONE).unwrap_err();
    assert!(error.to_string().contains("accepts the certificates of clients"), "{error}");

    // Any one of these keeps clients out: a separate CA for peers, a password, an allowlist of common names,
    // or not using client certificates.
    check(&trusting("peers.crt", &[PEER_CA]), &clients, Password::NONE).unwrap();
    check(&both, &clients, Password::new("secret")).unwrap();
    let mut only_nodes = both.clone();
    only_nodes.common_names.push("node".to_owned());
    check(&only_nodes, &clients, Password::NONE).unwrap();
    let mut without_certificates = clients.clone();
    without_certificates.callers = Callers::Anyone;
    check(&both, &without_certificates, Password::NONE).unwrap();
}
