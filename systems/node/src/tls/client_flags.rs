//! The TLS flags of client commands. `--cacert` and `--cert` have the same names as in `etcdctl` and
//! `redis-cli`.

use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Command, Error, value_parser};

use super::{BadTls, File, Identity, Tls, TlsPortSettings};

/// The TLS flags of a client command: `--cacert`, `--cert` and `--cert-key`. The files are loaded during
/// argument parsing, so an invalid file is reported as a usage error.
///
/// `--key` is an alias for `--cert-key`, unless the command already defines `--key`.
#[derive(Clone, Debug)]
pub struct ClientFlags(Option<Tls>);

impl ClientFlags {
    /// The loaded TLS configuration, or `None` if `--cacert` was not given.
    pub fn tls(&self) -> Option<&Tls> {
        self.0.as_ref()
    }

    fn load(matches: &ArgMatches) -> Result<Option<Tls>, BadTls> {
        let path = |flag| matches.get_one::<PathBuf>(flag).map(PathBuf::as_path);
        let Some(authority) = File::from_flag("cacert", path("cacert")) else { return Ok(None) };
        let identity = Identity::from_flags(("cert", path("cert")), ("cert-key", path("cert-key")))?;
        Tls::load(TlsPortSettings { identity, authorities: vec![authority], ..TlsPortSettings::default() })
            .map(Some)
    }
}

impl clap::FromArgMatches for ClientFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<ClientFlags, Error> {
        ClientFlags::load(matches).map(ClientFlags).map_err(|why| Error::raw(ErrorKind::ValueValidation, why))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = ClientFlags::from_arg_matches(matches)?;
        Ok(())
    }
}

impl clap::Args for ClientFlags {
    fn augment_args(command: Command) -> Command {
        let flag = |name: &'static str, help: &'static str| {
            Arg::new(name).long(name).value_name("FILE").value_parser(value_parser!(PathBuf)).help(help)
        };
        let is_taken = command.get_arguments().any(|known| known.get_long() == Some("key"));
        let alias = (!is_taken).then_some("key");
        command.args([
            flag("cacert", "Connect with TLS, and trust the CAs in this PEM file"),
            flag("cert", "Client certificate to present, in PEM format").requires("cacert"),
            flag("cert-key", "Private key of --cert").requires("cacert").visible_aliases(alias),
        ])
    }

    fn augment_args_for_update(command: Command) -> Command {
        ClientFlags::augment_args(command)
    }
}
