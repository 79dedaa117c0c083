//! Writes `systems/wire/src/generated` from `systems/wire/proto`, or checks that it is up to date.
//!
//! This is a separate workspace because the protobuf compiler takes longer to build than the generated code,
//! and no other crate needs it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use tonic_prost_build::{Builder, configure};

mod schema;
mod unary;

const SOURCES: [&str; 14] = [
    "election.proto",
    "lock.proto",
    "events.proto",
    "kv.proto",
    "rpc.proto",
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
    let mut files = compile(configure(), proto, &SOURCES)?;
    files.insert("schema.rs".to_owned(), schema::of(proto)?);

    // Compile `groups.proto` separately, because it declares the same package as
    // `persistent_subscriptions.proto`.
    let groups = compile(configure(), proto, &["kurrent/groups.proto"])?
        .remove("event_store.client.persistent_subscriptions.rs");
    files.insert("event_store.client.groups.rs".to_owned(), groups.context("groups.proto has that package")?);

    // Clients call the full `Auth` service as `etcdserverpb.Auth`, but our released one-method service
    // already has that name. Generate the full service in `authpb`, and then rewrite its gRPC name.
    let server_only = configure().build_client(false);
    let mut auth_files = compile(server_only, proto, &["auth.proto"])?;
    let auth = auth_files.remove("authpb.rs").context("auth.proto has that package")?;
    files.insert("authpb.rs".to_owned(), auth.replace(schema::DECLARED_AUTH, schema::SERVED_AUTH));

    let etcd = files.get_mut("etcdserverpb.rs").context("rpc.proto has that package")?;
    add_default(etcd, "DefragmentRequest")?;
    for code in files.values_mut() {
        unary::share(code)?;
    }
    Ok(files)
}

/// Compiles `sources` and their imports. Returns the generated code, keyed by file name.
fn compile(builder: Builder, proto: &Path, sources: &[&str]) -> Result<BTreeMap<String, String>> {
    let descriptors = protox::compile(sources, [proto]).context("the .proto files do not compile")?;
    let scratch = tempfile::tempdir()?;
    builder.bytes(".").out_dir(scratch.path()).compile_fds(descriptors)?;
    read(scratch.path())
}

/// Gives the server method that takes `request` a default body that returns "unimplemented", so that older
/// implementations of the trait still compile.
fn add_default(code: &mut String, request: &str) -> Result<()> {
    let method = code
        .find(&format!(" request: tonic::Request<super::{request}>,"))
        .context("there is no such method")?;
    let end = method + code[method..].find(';').context("the method has no end")?;
    code.replace_range(
        end..=end,
        " {\n            let _ = request;\n            Err(tonic::Status::unimplemented(\"\"))\n        }",
    );
    Ok(())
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
