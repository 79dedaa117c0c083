//! Writes `systems/wire/src/generated` from `systems/wire/proto`, or checks that it is up to date.
//!
//! This is a separate workspace because the protobuf compiler takes longer to build than the generated code,
//! and no other crate needs it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use tonic_prost_build::configure;

mod schema;
mod unary;

const SOURCES: [&str; 15] = [
    "election.proto",
    "lock.proto",
    "events.proto",
    "kv.proto",
    "rpc.proto",
    "auth.proto",
    "peer.proto",
    "backup.proto",
    "kurrent/appends.proto",
    "kurrent/gossip.proto",
    "kurrent/persistent_subscriptions.proto",
    "kurrent/projections.proto",
    "kurrent/server_features.proto",
    "kurrent/streams.proto",
    "kurrent/users.proto",
];

fn main() -> Result<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let wire = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("xtask must be inside wire")?;
    let target = wire.join("src/generated");
    let fresh = generate(&wire.join("proto"))?;
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => write(&target, &fresh).map(|()| ExitCode::SUCCESS),
        ["--check"] => check(&target, &fresh),
        _ => bail!("usage: cargo run --manifest-path systems/wire/xtask/Cargo.toml -- [--check]"),
    }
}

/// Generates code from the `.proto` files, keyed by output file name.
fn generate(proto: &Path) -> Result<BTreeMap<String, String>> {
    let descriptors = protox::compile(SOURCES, [proto]).context("the .proto files do not compile")?;
    let scratch = tempfile::tempdir()?;
    configure().bytes(".").out_dir(scratch.path()).compile_fds(descriptors)?;

    let mut files = read(scratch.path())?;
    files.insert("schema.rs".to_owned(), schema::of(proto)?);
    for code in files.values_mut() {
        unary::share(code)?;
    }
    Ok(files)
}

fn read(directory: &Path) -> Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).with_context(|| format!("cannot list {}", directory.display()))? {
        let path: PathBuf = entry?.path();
        let name = path.file_name().context("a file has a name")?.to_string_lossy().into_owned();
        files.insert(name, fs::read_to_string(&path)?);
    }
    Ok(files)
}

fn write(target: &Path, fresh: &BTreeMap<String, String>) -> Result<()> {
    if target.exists() {
        fs::remove_dir_all(target)?;
    }
    fs::create_dir_all(target)?;
    for (name, text) in fresh {
        fs::write(target.join(name), text)?;
        println!("wrote {}", target.join(name).display());
    }
    Ok(())
}

/// Reports every generated file that is missing, obsolete or out of date.
fn check(target: &Path, fresh: &BTreeMap<String, String>) -> Result<ExitCode> {
    let present = read(target)?;
    let differs = |name: &&String| present.get(*name) != fresh.get(*name);
    let names: std::collections::BTreeSet<&String> = present.keys().chain(fresh.keys()).collect();
    let stale: Vec<&&String> = names.iter().filter(|name| differs(name)).collect();
    for name in &stale {
        eprintln!("{} is not what the .proto files say", target.join(name).display());
    }
    if stale.is_empty() {
        println!("the generated code is up to date");
        return Ok(ExitCode::SUCCESS);
    }
    eprintln!("run: cargo run --manifest-path systems/wire/xtask/Cargo.toml");
    Ok(ExitCode::FAILURE)
}
