//! Splits a command line into this server's flags, configuration files and Redis directives.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::Command;
use node::settings::{flag_named, name_in};

use super::Directive;
use super::syntax::Syntax;
use crate::commands::RuntimeSettings;

pub(super) struct CommandLine {
    /// The program name and this server's own flags.
    pub(super) arguments: Vec<OsString>,
    pub(super) files: Vec<PathBuf>,
    pub(super) directives: Vec<Directive>,
}

pub(super) fn split(command: &Command, arguments: Vec<OsString>) -> CommandLine {
    let mut rest = arguments.into_iter().peekable();
    let mut own: Vec<OsString> = rest.next().into_iter().collect();
    // Pass a subcommand's arguments through unchanged. For example, the `--user` in `status --user` isn't the
    // Redis `user` directive.
    if rest.peek().is_some_and(|word| command.find_subcommand(word).is_some()) {
        own.extend(rest);
        return CommandLine { arguments: own, files: Vec::new(), directives: Vec::new() };
    }

    // As in `redis-server redis.conf`, the first argument may be a configuration file.
    let is_file = |word: &OsString| !word.as_encoded_bytes().starts_with(b"-") && Path::new(word).is_file();
    let is_meant_as_file = |word: &OsString| Path::new(word).extension().is_some_and(|end| end == "conf");
    let first = rest.next_if(|word| is_file(word) || is_meant_as_file(word));
    let mut files = Vec::from_iter(first.map(PathBuf::from));

    let mut directives = Vec::new();
    while let Some(argument) = rest.next() {
        let name = name_in(&argument).unwrap_or_default().to_owned();
        let attached = argument.to_string_lossy().split_once('=').map(|(_, value)| value.to_owned());
        // Treat `--bind` and `--aclfile` as directives too, because they accept more values than our flags.
        let is_only_in_redis = Syntax::from_name(&name).is_some() && flag_named(command, &name).is_none();
        let is_directive =
            is_only_in_redis || matches!(&name[..], "bind" | "aclfile") || RuntimeSettings::has(&name);
        if is_directive {
            let words = std::iter::from_fn(|| rest.next_if(|next| name_in(next).is_none()));
            let words: Vec<String> =
                attached.into_iter().chain(words.map(|word| word.display().to_string())).collect();
            if name == "include" {
                files.extend(words.iter().map(PathBuf::from));
            }
            directives.push(Directive { name, arguments: words, location: None });
        } else if name == "config-file" && (attached.is_some() || rest.peek().is_some()) {
            files.extend(attached.map(PathBuf::from).or_else(|| rest.next().map(PathBuf::from)));
        } else {
            own.push(argument);
            // Consume a required value here, so that the password in `--requirepass --save` isn't taken for a
            // directive.
            let needs_value = flag_named(command, &name)
                .is_some_and(|flag| flag.get_num_args().is_none_or(|count| count.min_values() > 0));
            own.extend(rest.next_if(|_| attached.is_none() && needs_value));
        }
    }
    CommandLine { arguments: own, files, directives }
}
