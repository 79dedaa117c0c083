//! Copies the sources of writable bind mounts, so that no container can change the user's files.
//!
//! All copies go into one tar archive, which a run unpacks into its own volumes. A copy in the run directory
//! would end up with files that belong to root.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use itertools::Itertools as _;

use super::contents::{Contents, Usage};
use super::error::ContainerError;
use super::images::Image;
use super::mounts::{Access, Mount, Source};
use super::service::Service;

/// The directory in the archive that has one subdirectory for each volume.
pub(crate) const COPIES_DIRECTORY: &str = "copies";
/// The name of the volume that holds the copies of bind-mounted files, as opposed to directories.
pub(crate) const FILES_VOLUME: &str = "files";
const MAX_MIB: u64 = 200;

/// The copy that a container mounts in place of the user's file or directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Copied {
    /// A named volume that replaces a directory. If `is_data` is set, the volume starts with the image's
    /// files at the mount target.
    Directory { volume: String, is_data: bool },
    /// The file with this name in [`FILES_VOLUME`].
    File(String),
}

/// The replacements for a project's bind mounts, and the tar archive with their contents.
#[derive(Default)]
pub(crate) struct Copies {
    pub(crate) archive: Vec<u8>,
    /// A note for the user about each replaced path.
    pub(crate) notes: Vec<String>,
    /// The notes about mounts that start empty because we guessed that they hold data. A wrong guess may
    /// explain a startup failure.
    pub(super) guesses: Vec<String>,
    /// The user's directories that may hold data.
    pub(super) private: Vec<PathBuf>,
    /// The user's files that the services need in order to start.
    needed: Vec<PathBuf>,
    replacements: Vec<(Mount, Copied)>,
}

impl fmt::Debug for Copies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.notes).finish()
    }
}

struct Archive {
    builder: tar::Builder<Vec<u8>>,
    /// The harness's output directories, which aren't copied even if they are inside a mounted directory.
    skipped: Vec<PathBuf>,
}

/// A mount of a service, with everything that decides how it is replaced.
struct Classified<'a> {
    service: &'a str,
    mount: &'a Mount,
    contents: Contents,
    is_volume: bool,
    /// The host paths of the data directories inside the mount's source.
    data: Vec<PathBuf>,
    /// The host paths of the files inside the mount's source that the service needs in order to start.
    needed: Vec<PathBuf>,
}

impl<'a> Classified<'a> {
    fn new(service: &'a str, mount: &'a Mount, usage: &Usage) -> Classified<'a> {
        let target = Path::new(&mount.target);
        let mut contents = Contents::Configuration;
        let mut data = Vec::new();
        let mut needed = Vec::new();
        if let Source::Path(source) = &mount.source
            && !source.is_file()
        {
            let on_machine = |path: &PathBuf| Some(source.join(path.strip_prefix(target).ok()?));
            needed.extend(usage.needed.iter().filter_map(on_machine).filter(|file| file.is_file()));
            if !mount.is_read_only {
                contents = usage.classify(target);
                data.extend(usage.data.iter().filter_map(on_machine).filter(|path| path != source));
            }
            if contents == Contents::Data {
                data.push(source.clone());
            }
        }
        Classified { service, mount, contents, is_volume: usage.is_volume(target), data, needed }
    }

    /// Returns a hint on how to force this mount to be copied or start empty, as given by `choice`.
    fn advice(&self, choice: &str) -> String {
        format!("set `mounts.\"{}\" = \"{choice}\"` in the system file", self.mount.key(self.service))
    }
}

impl Copies {
    pub(super) fn collect(
        services: &BTreeMap<String, Service>,
        images: &BTreeMap<String, Image>,
        skipped: &[PathBuf],
    ) -> Result<Copies, ContainerError> {
        let skipped = skipped.iter().filter_map(|directory| directory.canonicalize().ok()).collect();
        let mut archive = Archive { builder: tar::Builder::new(Vec::new()), skipped };
        archive.builder.follow_symlinks(false);
        archive.builder.sparse(false);
        let mut mounts: Vec<Classified<'_>> = Vec::new();
        for (name, service) in services {
            let usage = Usage::new(service, &images[name]);
            mounts.extend(service.mounts.iter().map(|mount| Classified::new(name, mount, &usage)));
        }

        // Collect the data directories of all services, because one service's data can be inside another's
        // mount, such as `.:/app`.
        let data = mounts.iter().flat_map(|one| one.data.clone()).unique().collect_vec();
        let needed = mounts.iter().flat_map(|one| one.needed.clone()).unique().collect_vec();
        let mut copies = Copies { private: data.clone(), needed, ..Copies::default() };
        for (number, Classified { service, mount, .. }) in mounts.iter().enumerate() {
            if copies.replacement(mount).is_some() {
                continue;
            }
            // If one service writes to a source, its readers must see the same copy.
            let users = mounts.iter().filter(|other| other.mount.source == mount.source).collect_vec();
            let is_replaced =
                users.iter().any(|user| !user.mount.is_read_only || user.mount.is_copied.is_some());
            let decisive =
                users.into_iter().max_by_key(|user| user.contents).expect("the mount uses its source");
            let copied = match &mount.source {
                Source::Content(content) => archive.add_content(number, content, mount.access),
                Source::Path(path) if is_replaced => {
                    copies.replace(&mut archive, number, path, decisive, &data)
                }
                // Reject a missing source, because the engine would create it in the user's directory.
                Source::Path(path) if !path.exists() => {
                    Err(io::Error::other(format!("{} does not exist", path.display())))
                }
                _ => continue,
            };
            let copied = copied.map_err(|source| ContainerError::Mount {
                service: (*service).to_owned(),
                target: mount.target.clone(),
                source,
                advice: decisive.advice("empty"),
            })?;
            copies.replacements.push(((*mount).clone(), copied));
        }
        copies.archive = archive.builder.into_inner().expect("writing to memory doesn't fail");
        Ok(copies)
    }

    /// Adds the replacement for one of the user's paths to the archive. `data` has all data directories of
    /// the project.
    fn replace(
        &mut self,
        archive: &mut Archive,
        number: usize,
        path: &Path,
        user: &Classified<'_>,
        data: &[PathBuf],
    ) -> io::Result<Copied> {
        let choice = user.mount.is_copied;
        let is_copied = choice.unwrap_or(user.contents == Contents::Configuration);
        if !is_copied || user.contents != Contents::Configuration {
            self.private.push(path.to_owned());
        }
        if path.is_file() {
            if !is_copied {
                self.notes.push(format!("{} is replaced by an empty file", shown(path)));
                return archive.add_content(number, "", Access { mode: 0o666, ..Access::DEFAULT });
            }
            let name = format!("{COPIES_DIRECTORY}/{FILES_VOLUME}/{number}");
            archive.add(&path.canonicalize()?, name.as_ref(), &[])?;
            self.notes.push(format!("{} is replaced by a copy", shown(path)));
            return Ok(Copied::File(number.to_string()));
        }

        let volume = format!("copy{number}");
        let root = Path::new(COPIES_DIRECTORY).join(&volume);
        let exists = path.try_exists()?;
        let mut emptied: Vec<PathBuf> = Vec::new();
        let mut parts = Vec::new();
        if is_copied && exists {
            if choice.is_none() {
                emptied.extend(data.iter().filter(|data| data.starts_with(path) && data.is_dir()).cloned());
            }
            let real = emptied.iter().filter_map(|data| data.canonicalize().ok()).collect_vec();
            archive.add(&path.canonicalize()?, &root, &real)?;
            parts.push("a copy".to_owned());
            parts.extend(emptied.iter().map(|data| format!("without the data in {}", shown(data))));
        } else {
            emptied.push(path.to_owned());
            parts.push("an empty volume".to_owned());
        }
        // Add back needed files from the emptied directories, because a data directory often holds the
        // configuration file too.
        for file in &self.needed {
            let Ok(name) = file.strip_prefix(path) else { continue };
            if choice.is_none() && emptied.iter().any(|data| file.starts_with(data)) {
                archive.add(&file.canonicalize()?, &root.join(name), &[])?;
                parts.push(format!("plus {}", name.display()));
            }
        }

        let mut note = format!("{} is replaced by {}", shown(path), parts.join(", "));
        if exists && choice.is_none() && user.contents == Contents::Unclassified {
            note = format!(
                "{note}, because it may hold data; if the service needs its files, {}",
                user.advice("copy")
            );
            self.guesses.push(note.clone());
        }
        self.notes.push(note);
        Ok(Copied::Directory { volume, is_data: !is_copied || (user.is_volume && !exists) })
    }

    /// Returns the replacement for a mount's source, or `None` if the source is used as it is.
    pub(crate) fn replacement(&self, mount: &Mount) -> Option<&Copied> {
        let is_same = |known: &Mount| known.source == mount.source && known.access == mount.access;
        self.replacements.iter().find(|(known, _)| is_same(known)).map(|(_, copied)| copied)
    }

    /// The names of the volumes that hold the copies.
    pub(crate) fn volumes(&self) -> impl Iterator<Item = &str> {
        let names = self.replacements.iter().map(|(_, copied)| match copied {
            Copied::Directory { volume, .. } => volume.as_str(),
            Copied::File(_) => FILES_VOLUME,
        });
        names.unique()
    }
}

fn shown(path: &Path) -> std::path::Display<'_> {
    let relative = path.strip_prefix(std::env::current_dir().unwrap_or_default()).unwrap_or(path);
    let visible = if relative == Path::new("") { Path::new(".") } else { relative };
    visible.display()
}

impl Archive {
    fn add_content(&mut self, number: usize, content: &str, access: Access) -> io::Result<Copied> {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(access.mode);
        header.set_uid(access.uid.into());
        header.set_gid(access.gid.into());
        let name = format!("{COPIES_DIRECTORY}/{FILES_VOLUME}/{number}");
        self.builder.append_data(&mut header, name, content.as_bytes())?;
        Ok(Copied::File(number.to_string()))
    }

    /// Adds a file or a directory with its owners and permissions. Sockets, pipes and devices are left out,
    /// and so are the contents of the `emptied` directories.
    fn add(&mut self, path: &Path, name: &Path, emptied: &[PathBuf]) -> io::Result<()> {
        let at_path = |error: io::Error| {
            io::Error::new(error.kind(), format!("cannot copy {}: {error}", path.display()))
        };
        let metadata = fs::symlink_metadata(path).map_err(at_path)?;
        if self.skipped.iter().any(|skipped| skipped == path)
            || !(metadata.is_file() || metadata.is_dir() || metadata.is_symlink())
        {
            return Ok(());
        }
        if self.builder.get_ref().len() as u64 + metadata.len() > MAX_MIB << 20 {
            return Err(io::Error::other(format!(
                "writable bind mounts are copied, and they have more than {MAX_MIB} MiB; if the service only \
                 reads this one, add `:ro`"
            )));
        }
        self.builder.append_path_with_name(path, name).map_err(at_path)?;
        if metadata.is_dir() && !emptied.iter().any(|data| data == path) {
            for entry in fs::read_dir(path).map_err(at_path)? {
                let entry = entry.map_err(at_path)?;
                self.add(&entry.path(), &name.join(entry.file_name()), emptied)?;
            }
        }
        Ok(())
    }
}
