//! Reads the raw contents of the TLS certificate, key, CA and revocation list files. `engine` parses them.

use std::fs;

use super::settings::{BadTls, File, Identity, TlsPortSettings};

/// The size of the largest file that is read, in bytes.
const MAX_SIZE: u64 = 16 << 20;
/// The file extensions that are loaded from a CA directory. OpenSSL's `rehash` creates links that end in
/// `.0`.
const EXTENSIONS: [&str; 5] = ["crt", "pem", "cer", "cert", "0"];
/// The UTF-8 byte order mark, which some Windows editors add.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A snapshot of all TLS files. Comparing contents detects changes that modification times would miss.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Contents {
    /// A certificate and its key.
    pub(super) identity: Option<[Content; 2]>,
    pub(super) caller_identity: Option<[Content; 2]>,
    pub(super) authorities: Vec<Content>,
    pub(super) revoked: Option<Content>,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Content {
    pub(super) file: File,
    pub(super) bytes: Vec<u8>,
}

impl Contents {
    pub(super) fn read(settings: &TlsPortSettings) -> Result<Contents, BadTls> {
        let pair =
            |identity: &Identity| Ok::<_, BadTls>([read(&identity.certificate)?, read(&identity.key)?]);
        let identity = settings.identity.as_ref().map(pair).transpose()?;
        let caller_identity = settings.caller_identity.as_ref().map(pair).transpose()?;
        let mut authorities = Vec::new();
        for file in &settings.authorities {
            if file.path.is_dir() {
                authorities.extend(read_directory(file)?);
            } else {
                authorities.push(read(file)?);
            }
        }
        let revoked = settings.revoked.as_ref().map(read).transpose()?;
        Ok(Contents { identity, caller_identity, authorities, revoked })
    }
}

fn read(file: &File) -> Result<Content, BadTls> {
    // Accept only regular files. Reading a pipe could block the node, and TLS files are reread for every
    // connection.
    let metadata = fs::metadata(&file.path).map_err(|why| file.error(why))?;
    if !metadata.is_file() {
        return Err(file.error("not a regular file"));
    }
    if metadata.len() > MAX_SIZE {
        return Err(file.error(format_args!("larger than {} MiB", MAX_SIZE >> 20)));
    }
    let mut bytes = fs::read(&file.path).map_err(|why| file.error(why))?;
    if bytes.starts_with(BYTE_ORDER_MARK) {
        bytes.drain(..BYTE_ORDER_MARK.len());
    }
    Ok(Content { file: file.clone(), bytes })
}

/// Reads the certificate files in a directory, in name order. Skips files without a certificate, such as
/// keys.
fn read_directory(directory: &File) -> Result<Vec<Content>, BadTls> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(&directory.path).map_err(|why| directory.error(why))? {
        let path = entry.map_err(|why| directory.error(why))?.path();
        let counts = path.extension().is_some_and(|found| EXTENSIONS.iter().any(|known| found == *known));
        if counts && path.is_file() {
            paths.push(path);
        }
    }
    paths.sort();

    let mut certificates = Vec::new();
    for path in paths {
        let content = read(&directory.entry(path))?;
        if String::from_utf8_lossy(&content.bytes).contains("-----BEGIN CERTIFICATE-----") {
            certificates.push(content);
        }
    }
    if certificates.is_empty() {
        return Err(
            directory.error("this directory has no .crt or .pem file with a certificate in PEM format")
        );
    }
    Ok(certificates)
}
