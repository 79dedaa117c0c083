//! `harness init`: copies a system of the catalogue, so that the user can change it.

use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;

use clap::Args;
use runner::again::program;
use runner::system::catalogue::{self, Entry};
use terminal::exit::{Exit, Refusal};
use terminal::flags::{quote, unknown};
use terminal::render;

/// Copy the files of a system into a folder, as the start of your own system.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 done, 254 wrong arguments, 255 the harness itself failed.
Example:   harness init patroni my-cluster")]
pub(crate) struct InitArgs {
    /// System to copy [see: harness list]; `example` is a small server and its client, in Python
    #[arg(value_name = "SYSTEM", default_value = "example")]
    system: String,

    /// Folder to create; it must not contain any file [default: the name of the system]
    #[arg(value_name = "FOLDER")]
    folder: Option<PathBuf>,
}

/// Runs `harness init`.
pub(crate) fn init(args: InitArgs) -> Result<Exit, Refusal> {
    let entry = entry_named(&args.system)?;
    let folder = args.folder.unwrap_or_else(|| entry.name().into());
    let refuse = |why: &dyn std::fmt::Display| Refusal::wrong(format_args!("{}: {why}", folder.display()));
    if fs::read_dir(&folder).is_ok_and(|mut files| files.next().is_some()) {
        return Err(refuse(&"this folder is not empty; choose another one"));
    }
    entry.unpack(&folder).map_err(|error| refuse(&error))?;

    let mut text = format!("created {}: {}\n", folder.display(), itertools::join(entry.file_names(), " "));
    let file = quote(&folder.join("system.toml").to_string_lossy());
    let _ = writeln!(text, "try it:  {} run --system {file} --check", program());
    let _ = writeln!(text, "test it: {} run --system {file} --nemesis kill", program());
    render::text(&text)?;
    Ok(Exit::Valid)
}

fn entry_named(name: &str) -> Result<&'static Entry, Refusal> {
    if let Some(entry) = catalogue::find(name) {
        return Ok(entry);
    }
    let known: Vec<&str> = catalogue::entries().iter().map(Entry::name).collect();
    if catalogue::names().iter().any(|other| other == name) {
        let known = known.join(", ");
        return Err(Refusal::wrong(format_args!(
            "{name} is written in Rust and has no files to copy; these have: {known}"
        )));
    }
    Err(unknown("init", "system", name, &known))
}
