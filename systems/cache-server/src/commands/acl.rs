//! The `ACL` command. It can inspect and reload the users, but only the ACL file can change them.

use cache::command::table::{self, Help};
use cache::command::{CommandError, shown};
use cache::reply;

use super::permissions::denied_action;
use super::{Done, Turn, error};
use crate::acl::catalog;

const HELP: Help = Help {
    name: "ACL",
    subcommands: &[
        ["CAT [<category>]", "The categories, or the commands in a category."],
        [
            "DRYRUN <user> <command> [<argument> ...]",
            "Check whether a user may run a command, without running it.",
        ],
        ["LIST", "The users and their rules, in the format of an ACL file."],
        ["LOAD", "Read this node's ACL file again."],
        ["USERS", "The names of all users."],
        ["WHOAMI", "The user of this connection."],
    ],
};

impl Turn<'_> {
    pub(super) fn acl_command(&mut self, subcommand: &[u8], arguments: &[&[u8]]) -> Done {
        let users = self.server.acl.users();
        let out = &mut self.connection.replies;
        let name = shown(subcommand).to_ascii_lowercase();
        match (name.as_str(), arguments) {
            ("whoami", []) => reply::text(out, self.connection.login.name().as_bytes()),
            ("users", []) => reply::strings(out, &users.iter().map(|user| user.name()).collect::<Vec<_>>()),
            ("list", []) => reply::strings(out, &users.iter().map(ToString::to_string).collect::<Vec<_>>()),
            ("cat", []) => reply::strings(out, &catalog::CATEGORIES),
            ("cat", [category]) => {
                let category = shown(category);
                let commands = catalog::in_category(&category.to_ascii_lowercase())
                    .ok_or_else(|| error(format_args!("ERR Unknown category '{category}'")))?;
                reply::strings(out, &commands.iter().map(|command| command.name).collect::<Vec<_>>());
            }
            ("dryrun", [user, request @ ..]) if !request.is_empty() => return self.dry_run(user, request),
            ("load", []) => {
                self.load_users()
                    .map_err(|why| error(format_args!("ERR {why}. The users have not changed.")))?;
                return self.status("OK");
            }
            ("help", []) => HELP.write(out),
            ("whoami" | "users" | "list" | "cat" | "dryrun" | "load" | "help", _) => {
                return Err(error(CommandError::Count(format!("acl|{name}"))));
            }
            ("setuser" | "deluser" | "save", _) => {
                let name = name.to_ascii_uppercase();
                return Err(error(format_args!(
                    "ERR ACL {name} is not supported; edit the ACL file, and then run ACL LOAD on every node"
                )));
            }
            _ => return Err(error(CommandError::Subcommand(shown(subcommand), "ACL"))),
        }
        Ok(())
    }

    fn dry_run(&mut self, name: &[u8], words: &[&[u8]]) -> Done {
        let user = self.server.acl.users().get(name);
        let user = user.ok_or_else(|| error(format_args!("ERR User '{}' not found", shown(name))))?;
        if table::named(words[0]).is_none() {
            return Err(error(format_args!("ERR Command '{}' not found", shown(words[0]))));
        }
        match user.check(table::find(words).map_err(error)?, words) {
            Ok(()) => self.status("OK"),
            Err(denied) => {
                let reason = format!("This user has no permissions to {}", denied_action(denied));
                reply::text(&mut self.connection.replies, reason.as_bytes());
                Ok(())
            }
        }
    }
}
