//! The subcommands `cluster` and `status`.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use node::credentials::{PasswordFileError, read_password};
use node::local::{Clients, ClusterCommand, Node, Server};
use node::tls::ClientFlags;
use node::{BasicLogin, ClusterStatus};
use tonic::transport::Uri;

#[derive(clap::Args)]
#[command(
    after_help = "Exit codes: 0 a leader and a majority of the voters respond, 1 they don't, 254 wrong arguments."
)]
pub(crate) struct Status {
    /// Client addresses of one or more nodes
    #[arg(long, value_name = "URL,…", value_delimiter = ',', default_value = "127.0.0.1:2379", value_parser = endpoint)]
    endpoints: Vec<Uri>,

    /// Print one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    certificates: ClientFlags,

    #[command(flatten)]
    login: LoginFlags,
}

#[derive(clap::Args)]
pub(crate) struct LoginFlags {
    /// User to log in as, if authentication is on; other local users can see a password that is given here
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    user: Option<String>,

    /// Read the password of --user from this file
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
enum LoginError {
    #[error("--password-file {0}")]
    File(#[from] PasswordFileError),
    #[error("--user needs exactly one password: use either --password-file FILE or --user NAME:PASSWORD")]
    NotOnePassword,
}

impl LoginFlags {
    fn load(&self) -> Result<Option<BasicLogin>, LoginError> {
        let Some(user) = &self.user else { return Ok(None) };
        match (user.split_once(':'), &self.password_file) {
            (Some((user, password)), None) => Ok(Some(BasicLogin::new(user, password))),
            (None, Some(path)) => Ok(Some(BasicLogin::new(user, &read_password(path)?))),
            _ => Err(LoginError::NotOnePassword),
        }
    }
}

/// Parses an endpoint. As in `etcdctl`, the `http://` scheme is optional.
fn endpoint(text: &str) -> Result<Uri, String> {
    if text.contains("://") { node::urls::uri(text) } else { node::urls::uri(&format!("http://{text}")) }
}

/// Runs the `cluster` subcommand.
pub(crate) fn cluster(command: ClusterCommand, login: &LoginFlags) -> ExitCode {
    match login.load() {
        Ok(login) => command.run(&RaftNode { login }),
        Err(error) => crate::end_with(&error, crate::USAGE).into(),
    }
}

/// Runs the `status` subcommand.
pub(crate) fn status(flags: &Status) -> ExitCode {
    let login = match flags.login.load() {
        Ok(login) => login,
        Err(error) => return crate::end_with(&error, crate::USAGE).into(),
    };
    flags.run(login.as_ref()).unwrap_or_else(|error| crate::end_with(&error, crate::OTHER).into())
}

impl Status {
    fn run(&self, login: Option<&BasicLogin>) -> Result<ExitCode, Box<dyn std::error::Error>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let status = runtime.block_on(ClusterStatus::query(&self.endpoints, self.certificates.tls(), login));
        let status = status.map_err(|error| {
            if error.is_denied() {
                format!("{error}; log in with --user and --password-file")
            } else {
                format!("{error}; use --endpoints to ask another node")
            }
        })?;
        let text = if self.json { status.to_json() } else { status.to_text() };
        writeln!(std::io::stdout(), "{text}")?;
        Ok(if status.is_available() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

struct RaftNode {
    login: Option<BasicLogin>,
}

impl Server for RaftNode {
    fn name(&self) -> &'static str {
        "raft-node"
    }

    fn default_port(&self) -> u16 {
        2379
    }

    fn login(&self) -> Option<BasicLogin> {
        self.login.clone()
    }

    fn address_flags(&self, node: &Node) -> Vec<String> {
        vec![
            format!("--listen-client-urls=http://{}", node.client_address()),
            format!("--listen-peer-urls={}", node.peer_url()),
        ]
    }

    fn examples(&self, clients: &Clients) -> Vec<String> {
        let etcdctl = format!("etcdctl --endpoints {}", clients.addresses);
        vec![format!("{etcdctl} put greeting hello"), format!("{etcdctl} get greeting")]
    }
}
