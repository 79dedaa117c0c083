//! Copies the sources of writable bind mounts, so that no container can change the user's files.
//!
//! All copies go into one tar archive, which a run unpacks into its own volumes. A copy in the run directory would end
//! up with files that belong to root.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use itertools::Itertools as _;

use super::error::ContainerError;
use super::images::Image;
use super::mounts::{Mount, Source};
use super::service::Service;

/// The directory in the archive that has one subdirectory for each volume.
pub(crate) const COPIES_DIRECTORY: &str = "copies";
/// The volume with all copies of single files.
pub(crate) const FILES_VOLUME: &str = "files";
const MAX_MIB: u64 = 200;

/// The replacement for the source of a mount.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Copied {
    /// The volume with this name. `is_data` is true if it starts with the contents that the image has at the target.
    Directory { volume: String, is_data: bool },
    /// The file with this name in [`FILES_VOLUME`].
    File(String),
}

/// The copies of a project.
#[derive(Default)]
pub(crate) struct Copies {
    pub(crate) archive: Vec<u8>,
    /// One line for each replaced path.
    pub(crate) notes: Vec<String>,
    replacements: Vec<(Source, Copied)>,
}

impl fmt::Debug for Copies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.notes).finish()
    }
}

struct Archive {
    builder: tar::Builder<Vec<u8>>,
    /// The directories with runs, which may be inside a mounted directory.
    skipped: Vec<PathBuf>,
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
        let mounts: Vec<(&String, &Mount)> = services
            .iter()
            .flat_map(|(name, service)| service.mounts.iter().map(move |mount| (name, mount)))
            .collect();

        let mut copies = Copies::default();
        for (number, (service, mount)) in mounts.iter().enumerate() {
            if copies.replacement(&mount.source).is_some() {
                continue;
            }
            // If one service writes to a source, its readers must see the same copy.
            let users = mounts.iter().filter(|(_, other)| other.source == mount.source).collect_vec();
            let is_written = users.iter().any(|(_, mount)| !mount.is_read_only);
            let is_data =
                users.iter().any(|(service, mount)| images[*service].volumes.contains(&mount.target));
            let failed = |why: &dyn fmt::Display| {
                ContainerError::key(service, "volumes", format!("can't provide {}: {why}", mount.target))
            };
            // A data directory often holds the configuration file too.
            let words = users.iter().flat_map(|(service, mount)| {
                services[*service]
                    .words
                    .iter()
                    .filter_map(|word| Path::new(word).strip_prefix(&mount.target).ok())
            });
            let named = is_data.then(|| words.collect_vec());
            let copied = match &mount.source {
                Source::Content(content) => archive.add_content(number, content),
                Source::Path(path) if is_written => archive.add_path(number, path, named, &mut copies.notes),
                // The engine would create a missing source in the user's directory.
                Source::Path(path) if !path.exists() => {
                    return Err(failed(&format!("{} does not exist", path.display())));
                }
                _ => continue,
            };
            copies.replacements.push((mount.source.clone(), copied.map_err(|error| failed(&error))?));
        }
        copies.archive = archive.builder.into_inner().expect("writing to memory doesn't fail");
        Ok(copies)
    }

    /// Returns the replacement for a source, or `None` if the source is used as it is.
    pub(crate) fn replacement(&self, source: &Source) -> Option<&Copied> {
        self.replacements.iter().find(|(known, _)| known == source).map(|(_, copied)| copied)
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

impl Archive {
    fn add_content(&mut self, number: usize, content: &str) -> io::Result<Copied> {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o444);
        header.set_uid(0);
        header.set_gid(0);
        let name = format!("{COPIES_DIRECTORY}/{FILES_VOLUME}/{number}");
        self.builder.append_data(&mut header, name, content.as_bytes())?;
        Ok(Copied::File(number.to_string()))
    }

    /// If the path is a data directory, `named` has the only files in it that are copied.
    fn add_path(
        &mut self,
        number: usize,
        path: &Path,
        named: Option<Vec<&Path>>,
        notes: &mut Vec<String>,
    ) -> io::Result<Copied> {
        let volume = format!("copy{number}");
        let shown = path.strip_prefix(std::env::current_dir().unwrap_or_default()).unwrap_or(path);
        let shown = if shown == Path::new("") { Path::new(".") } else { shown }.display();
        if path.is_file() {
            self.add(&path.canonicalize()?, format!("{COPIES_DIRECTORY}/{FILES_VOLUME}/{number}").as_ref())?;
            notes.push(format!("{shown} is replaced by a copy"));
            return Ok(Copied::File(number.to_string()));
        }
        let is_data = named.is_some();
        let root = Path::new(COPIES_DIRECTORY).join(&volume);
        if is_data || !path.try_exists()? {
            let files =
                named.into_iter().flatten().unique().filter(|file| path.join(file).is_file()).collect_vec();
            for file in &files {
                self.add(&path.join(file).canonicalize()?, &root.join(file))?;
            }
            let except = files.iter().map(|file| format!(", plus {}", file.display())).join("");
            notes.push(format!("{shown} is replaced by an empty volume{except}"));
        } else {
            self.add(&path.canonicalize()?, &root)?;
            notes.push(format!("{shown} is replaced by a copy"));
        }
        Ok(Copied::Directory { volume, is_data })
    }

    /// Adds a file or a directory with its owners and permissions. Sockets, pipes and devices are left out.
    fn add(&mut self, path: &Path, name: &Path) -> io::Result<()> {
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
                "writable bind mounts are copied, and they have more than {MAX_MIB} MiB; mount it read-only with `:ro`, \
                 or use a volume"
            )));
        }
        self.builder.append_path_with_name(path, name).map_err(at_path)?;
        if metadata.is_dir() {
            for entry in fs::read_dir(path).map_err(at_path)? {
                let entry = entry.map_err(at_path)?;
                self.add(&entry.path(), &name.join(entry.file_name()))?;
            }
        }
        Ok(())
    }
}
