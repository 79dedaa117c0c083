//! Reads a password from a file, which keeps it out of the process list and the shell's history.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// The size limit for a password file. A larger file is probably the wrong file.
const MAX_FILE_BYTES: u64 = 4096;

/// The reason why a password file can't be used. It never quotes the file's contents.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", path.display())]
pub struct PasswordFileError {
    path: PathBuf,
    problem: Problem,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("a password file can have at most {MAX_FILE_BYTES} bytes")]
    TooLarge,
    #[error("this file is not text; save it as UTF-8")]
    Encoding,
    #[error("this file is empty; write the password on its first line")]
    Empty,
    #[error("this file has several lines; it must contain only the password")]
    SeveralLines,
}

/// Reads a file that contains one password. A byte order mark and line endings are not part of the password.
pub fn read_password(path: &Path) -> Result<String, PasswordFileError> {
    read(path).map_err(|problem| PasswordFileError { path: path.to_owned(), problem })
}

fn read(path: &Path) -> Result<String, Problem> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(Problem::TooLarge);
    }
    parse(&bytes)
}

fn parse(bytes: &[u8]) -> Result<String, Problem> {
    let text = crate::settings::decode(bytes).ok_or(Problem::Encoding)?;
    let password = text.trim_end_matches('\n');
    if password.trim().is_empty() {
        return Err(Problem::Empty);
    }
    if password.contains('\n') {
        return Err(Problem::SeveralLines);
    }
    Ok(password.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_is_the_same_however_the_file_was_saved() {
        let utf16 =
            |to_bytes: fn(u16) -> [u8; 2]| "\u{feff}pä ß\r\n".encode_utf16().flat_map(to_bytes).collect();
        let files: [Vec<u8>; 5] = [
            "pä ß".into(),
            "pä ß\n\n".into(),
            "\u{feff}pä ß\r\n".into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        for file in files {
            assert_eq!(parse(&file).unwrap(), "pä ß", "{file:?}");
        }
    }

    #[test]
    fn file_without_exactly_one_password_is_rejected() {
        assert!(matches!(parse(b" \n"), Err(Problem::Empty)));
        assert!(matches!(parse(b"one\ntwo\n"), Err(Problem::SeveralLines)));
        assert!(matches!(parse(b"p\xe4ss"), Err(Problem::Encoding)));
        assert!(matches!(parse(b"p\0w\0"), Err(Problem::Encoding)));
        // An unpaired surrogate, and half of a UTF-16 code unit.
        assert!(matches!(parse(b"\xff\xfep\0\0\xd8w\0"), Err(Problem::Encoding)));
        assert!(matches!(parse(b"\xff\xfep\0w"), Err(Problem::Encoding)));
        assert!(matches!(parse(b"\xef\xbb\xbfp\xe4ss"), Err(Problem::Encoding)));
        assert!(matches!(read(Path::new("/dev/zero")), Err(Problem::TooLarge)));
    }
}
