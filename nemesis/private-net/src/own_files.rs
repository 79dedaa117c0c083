//! Gives a host its own `/tmp` and `/dev/shm`, without hiding the files that its program needs.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{env, io, path};

use crate::host::bind;

pub(crate) const TMP: &str = "/tmp";
pub(crate) const SHARED_MEMORY: &str = "/dev/shm";

/// The paths that the program must find even if they are in the machine's `/tmp`: its directories, the files
/// that its command names, and the search paths and programs that its environment names.
pub(crate) fn needed(directory: &Path, program: &OsString, arguments: &[OsString]) -> Vec<PathBuf> {
    let mut paths = vec![directory.to_owned(), ".".into()];
    for word in arguments.iter().chain([program]) {
        let value =
            word.to_str().and_then(|word| word.split_once('=')).map(|(_, value)| PathBuf::from(value));
        paths.extend([word.into()].into_iter().chain(value).filter(|path| path.is_file()));
    }
    for (name, value) in env::vars_os() {
        let suffixes = ["PATH", "HOME", "TMPDIR", "PROGRAM"];
        if suffixes.iter().any(|end| name.as_encoded_bytes().ends_with(end.as_bytes())) {
            paths.extend(env::split_paths(&value).filter(|path| path.exists()));
        }
    }
    paths.iter().flat_map(|path| [path::absolute(path), path.canonicalize()]).flatten().collect()
}

/// Bind-mounts the directory `own` over `shared`. Entries of `shared` that contain a `needed` path stay
/// visible.
pub(crate) fn replace_directory(shared: &str, own: &Path, needed: &[PathBuf]) -> io::Result<()> {
    if !Path::new(shared).exists() {
        return Ok(());
    }
    fs::create_dir_all(own)?;
    // Keep other users out. Servers put their Unix sockets here, which a network namespace doesn't hide.
    fs::set_permissions(own, Permissions::from_mode(0o700))?;
    let entries = needed.iter().filter_map(|path| path.strip_prefix(shared).ok()?.iter().next());
    for entry in entries.filter(|entry| *entry != "..").collect::<BTreeSet<&OsStr>>() {
        let outside = Path::new(shared).join(entry);
        let inside = own.join(entry);
        if outside.is_dir() {
            fs::create_dir_all(&inside)?;
        } else {
            File::options().append(true).create(true).open(&inside)?;
        }
        bind(&outside, &inside)?;
    }
    bind(own, shared.as_ref())
}
