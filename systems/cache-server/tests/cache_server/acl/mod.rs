//! Tests of users and their permissions.

mod against_redis;
mod every_command;
mod indirect_access;
mod operations;
mod requests;
mod revocation;

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use crate::client::Client;
use crate::running::Running;

/// The users that every test has.
const BASE_USERS: &str = "user default off\nuser admin on >admin-sesame ~* &* +@all\n";

/// A single node with an ACL file. By convention, the password of the user `NAME` is `NAME-sesame`.
struct Node {
    running: Running,
    file: PathBuf,
}

impl Node {
    /// Starts a node that has these users in addition to [`BASE_USERS`].
    fn start(users: &str) -> Node {
        Node::start_with(users, &[])
    }

    fn start_with(users: &str, flags: &[String]) -> Node {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("users.acl");
        fs::write(&file, format!("{BASE_USERS}{users}")).unwrap();
        let flags = [flags, &[format!("--aclfile={}", file.display())]].concat();
        Node { running: Running::start_in(directory, &flags), file }
    }

    fn anonymous(&self) -> Client {
        Client::connect(self.running.address)
    }

    fn log_in(&self, user: &str) -> Client {
        log_in(self.running.address, user)
    }

    /// Rewrites the ACL file with `BASE_USERS` and `users`, without making the server reload it.
    fn edit(&self, users: &str) {
        fs::write(&self.file, format!("{BASE_USERS}{users}")).unwrap();
    }

    fn load(&self, users: &str) {
        self.edit(users);
        assert_eq!(self.log_in("admin").ask("ACL LOAD"), "+OK");
    }
}

fn log_in(address: SocketAddr, user: &str) -> Client {
    let mut client = Client::connect(address);
    assert_eq!(client.ask(&format!("AUTH {user} {user}-sesame")), "+OK", "{user}");
    client
}

/// Sends each command, and checks the beginning of its reply.
#[track_caller]
fn expect(client: &mut Client, transcript: &[(&str, &str)]) {
    for (command, expected) in transcript {
        let reply = client.ask(command);
        assert!(reply.starts_with(expected), "{command}: expected {expected}, got {reply}");
    }
}
