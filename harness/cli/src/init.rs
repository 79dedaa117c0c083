//! `harness init`: copies a catalog system or an example from the manual, so that the user can adapt it. For
//! a Compose file, it drafts a system file instead.

mod examples;

use std::fmt::Write as _;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use report::exit::{CliError, Exit};
use report::flags::unknown;
use report::render;
use report::words::{program, quote};
use runner::systems::catalog::{self, Entry};

use self::examples::{EXAMPLES, Example};
use crate::logging::log_warnings;

/// Copy the files of a system or an example into a directory, or draft a system file for a Compose file.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 done, 254 wrong arguments, 255 the harness itself failed.
Example:   harness init patroni my-cluster
           harness init compose.yaml")]
pub(crate) struct InitArgs {
    /// System or example to copy [see: harness list], or a Compose file; `example` is a small server and its
    /// client, in Python
    #[arg(value_name = "NAME", default_value = "example")]
    name: String,

    /// Directory to create; if it exists, it must be empty [default: NAME]
    #[arg(id = "folder", value_name = "DIR")]
    directory: Option<PathBuf>,
}

/// A catalog system or an example that `harness init` can copy.
enum Template {
    System(&'static Entry),
    Example(&'static Example),
}

/// Runs `harness init`.
pub(crate) fn init(args: InitArgs) -> Result<Exit, CliError> {
    if runner::systems::is_compose_file(&args.name) {
        if args.directory.is_some() {
            return Err(CliError::usage(
                "init: the draft is written next to the Compose file, so leave out DIR",
            ));
        }
        render::text(&draft(Path::new(&args.name))?)?;
        return Ok(Exit::Valid);
    }
    let template = template_named(&args.name)?;
    let directory = args.directory.unwrap_or_else(|| args.name.into());
    let invalid =
        |why: &dyn std::fmt::Display| CliError::usage(format_args!("{}: {why}", directory.display()));
    if fs::read_dir(&directory).is_ok_and(|mut files| files.next().is_some()) {
        return Err(invalid(&"this directory is not empty; choose another one"));
    }
    let text = match template {
        Template::System(entry) => copy_system(entry, &directory),
        Template::Example(example) => copy_example(example, &directory),
    };
    render::text(&text.map_err(|error| invalid(&error))?)?;
    Ok(Exit::Valid)
}

/// The name and the description of each example that is not a system.
pub(crate) fn examples() -> impl Iterator<Item = (&'static str, &'static str)> {
    EXAMPLES.iter().map(|example| (example.name, example.about))
}

fn template_named(name: &str) -> Result<Template, CliError> {
    if let Some(entry) = catalog::find(name) {
        return Ok(Template::System(entry));
    }
    if let Some(example) = EXAMPLES.iter().find(|example| example.name == name) {
        return Ok(Template::Example(example));
    }
    let systems = catalog::entries().iter().map(Entry::name);
    let known: Vec<&str> = systems.chain(EXAMPLES.iter().map(|example| example.name)).collect();
    if catalog::names().iter().any(|other| other == name) {
        let known = known.join(", ");
        return Err(CliError::usage(format_args!(
            "{name} is written in Rust and has no files to copy; choose one of {known}"
        )));
    }
    Err(unknown("init", "system or example", name, &known))
}

/// Writes `system.toml` next to a Compose file, and returns what to tell the user.
fn draft(compose_file: &Path) -> Result<String, CliError> {
    log_warnings();
    let (content, is_complete) = runner::systems::draft_system_file(compose_file).map_err(CliError::usage)?;
    let path = compose_file.with_file_name("system.toml");
    let written = fs::File::create_new(&path).and_then(|mut file| file.write_all(content.as_bytes()));
    written.map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => {
            CliError::usage(format_args!("{} already exists; rename it to get a new draft", path.display()))
        }
        _ => CliError::usage(format_args!("{}: {error}", path.display())),
    })?;

    let mut text = format!("created {}\n", path.display());
    if !is_complete {
        text.push_str("edit it: check the guesses, and add your operations and invariants\n");
    }
    let file = quote(&path.to_string_lossy());
    let _ = writeln!(text, "try it:  {} run --system {file} --check", program());
    let _ = writeln!(text, "test it: {} run --system {file} --nemesis partition,kill", program());
    Ok(text)
}

/// Writes the files of a system, and returns what to tell the user.
fn copy_system(entry: &Entry, directory: &Path) -> io::Result<String> {
    entry.unpack(directory)?;
    let mut text = created(directory, entry.file_names());
    let file = quote(&directory.join("system.toml").to_string_lossy());
    let _ = writeln!(text, "try it:  {} run --system {file} --check", program());
    let _ = writeln!(text, "test it: {} run --system {file} --nemesis kill", program());
    if entry.file_names().any(|name| name.starts_with("test_")) {
        let _ = writeln!(text, "or, with the Python package: pytest {}", quote(&directory.to_string_lossy()));
    }
    Ok(text)
}

/// Writes the files of an example, and returns what to tell the user.
fn copy_example(example: &Example, directory: &Path) -> io::Result<String> {
    for (name, content) in example.files {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap_or(directory))?;
        let mode = if content.starts_with("#!") { 0o777 } else { 0o666 };
        OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(path)?
            .write_all(content.as_bytes())?;
    }

    let mut text = created(directory, example.files.iter().map(|(name, _)| *name));
    let _ = writeln!(text, "try it:  cd {}", quote(&directory.to_string_lossy()));
    for command in example.commands {
        let _ = writeln!(text, "         {}", command.replace("{harness}", program()));
    }
    Ok(text)
}

fn created(directory: &Path, names: impl Iterator<Item = &'static str>) -> String {
    format!("created {}: {}\n", directory.display(), itertools::join(names, " "))
}
