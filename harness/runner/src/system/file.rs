//! A system that a file describes. `docs/testing/your-own-system.md` has a table of all keys.
//!
//! ```toml
//! protocol = "command"                                        # or etcd, redis
//! start = ["./server.py", "--port", "{port}", "--data", "{data}"]
//! client = ["./client.py", "{address}"]                       # for the protocol `command`
//! ```
//!
//! Settings that cannot work are refused when the file is read, with the line.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;
use std::path::{Path, PathBuf};

use history::meant_by;
use nemesis::{Kind, NodeId, ids};
use serde::Deserialize;
use toml::Spanned;

use super::addresses::Links;
use super::placeholders::{self, Where};
use super::programs::is_installed;
use crate::error::Error;
use crate::plan::{MOST_NODES, NetworkKind};
use crate::sql::Login;
use crate::system::protocols::PROTOCOLS;

/// The content of a system file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SystemFile {
    /// The name in titles and folders.
    pub name: String,
    /// The protocol of clients.
    pub protocol: Speaks,
    /// The user and the database of clients, for SQL databases.
    pub(crate) login: Option<Login>,
    /// Starts a node: a program and its arguments.
    pub start: Vec<String>,
    /// Runs once, when all nodes accept connections.
    pub setup: Option<Vec<String>>,
    /// How to check that a node serves. If none, the protocol decides.
    pub ready: Option<Ready>,
    /// How each member is written in `{members}` and `{peers}`.
    pub member: String,
    /// The network that it needs. With proxies, it can have either.
    pub network: NetworkKind,
    /// The port for clients in a private network, if not the usual one of the protocol.
    pub port: Option<u16>,
    /// The same for the other nodes.
    pub peer_port: Option<u16>,
    /// Whether nodes use the same port for clients and for each other.
    pub one_port: bool,
    /// Whether a killed node loses its data.
    pub forgets: bool,
    /// The number of nodes without `--nodes`.
    pub nodes: u16,
    /// The node that counts as the leader, if the protocol has no leader.
    pub primary: NodeId,
    /// The faults that it supports.
    pub faults: Vec<Kind>,
    /// Environment variables for the nodes.
    pub environment: BTreeMap<String, String>,
    /// The folder of the file. All commands run there.
    pub folder: PathBuf,
}

/// The protocol of a system file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Speaks {
    /// One of [`PROTOCOLS`].
    Known(&'static str),
    /// That of a client program, which is started for each client.
    Command(Vec<String>),
}

/// How to check that a node serves.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Ready {
    /// It accepts connections at its client port.
    Tcp,
    /// This URL answers with a status from 200 to 299.
    Http(String),
    /// This command exits with 0.
    Command(Vec<String>),
}

/// The faults that need only signals and links, so that every system supports them.
const FAULTS: [Kind; 5] = [Kind::Partition, Kind::Kill, Kind::Pause, Kind::Packets, Kind::Restart];

/// The faults that a file may list. Not every program notices a wrong clock, so that one must be listed.
const POSSIBLE: [Kind; 6] =
    [Kind::Partition, Kind::Kill, Kind::Pause, Kind::Packets, Kind::Restart, Kind::Clock];

/// All keys of a system file.
const KEYS: [&str; 19] = [
    "client",
    "database",
    "environment",
    "faults",
    "forgets",
    "member",
    "name",
    "network",
    "nodes",
    "one-port",
    "password",
    "peer-port",
    "port",
    "primary",
    "protocol",
    "ready",
    "setup",
    "start",
    "user",
];

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Document {
    name: Option<Spanned<String>>,
    protocol: Spanned<String>,
    start: Spanned<Vec<String>>,
    client: Option<Spanned<Vec<String>>>,
    setup: Option<Spanned<Vec<String>>>,
    ready: Option<Spanned<ReadyEntry>>,
    member: Option<Spanned<String>>,
    network: Option<Spanned<String>>,
    port: Option<Spanned<i64>>,
    peer_port: Option<Spanned<i64>>,
    user: Option<Spanned<String>>,
    password: Option<Spanned<String>>,
    database: Option<Spanned<String>>,
    #[serde(default)]
    one_port: bool,
    #[serde(default)]
    forgets: bool,
    nodes: Option<Spanned<u16>>,
    primary: Option<Spanned<String>>,
    faults: Option<Vec<Spanned<String>>>,
    #[serde(default)]
    environment: BTreeMap<String, Spanned<String>>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected \"tcp\", an address that begins with http://, or a command")]
enum ReadyEntry {
    Text(String),
    Command(Vec<String>),
}

impl SystemFile {
    /// Reads a file.
    ///
    /// # Errors
    /// The file cannot be read, or its settings cannot work.
    pub fn read(path: &Path) -> Result<SystemFile, Error> {
        let wrong = |why: &dyn Display| Error::Plan(format!("{}: {why}", path.display()));
        let path = std::path::absolute(path).map_err(|error| wrong(&error))?;
        let text = history::read_text(&path).map_err(|error| wrong(&error))?;
        let folder = path.parent().unwrap_or(Path::new("/"));
        SystemFile::parse(&text, folder).map_err(|why| wrong(&why))
    }

    /// The program of a node: its path, or its name in `PATH`.
    pub(super) fn program(&self) -> PathBuf {
        let program = Path::new(&self.start[0]);
        if program.components().count() > 1 { self.folder.join(program) } else { program.to_owned() }
    }

    /// How nodes address each other. One that tells the others its address has only one.
    pub(super) fn links(&self) -> Links {
        let advertises = self.texts_for_nodes().any(|text| placeholders::advertises(text));
        if advertises { Links::PerDestination } else { Links::PerPair }
    }

    /// The texts that may contain placeholders for a node.
    fn texts_for_nodes(&self) -> impl Iterator<Item = &String> {
        self.start.iter().chain(self.setup.iter().flatten()).chain(self.environment.values())
    }

    /// Refuses settings that do not fit the number of nodes, and programs that do not exist.
    pub(super) fn check(&self, nodes: u16) -> Result<(), String> {
        let file = &self.name;
        if self.primary.0 > nodes {
            return Err(format!("{file}: the primary is {}, but there are only {nodes} nodes", self.primary));
        }
        if let Some(node) = self.texts_for_nodes().filter_map(|text| placeholders::highest_node(text)).max()
            && node > nodes
        {
            return Err(format!("{file}: it refers to {{n{node}}}, but `--nodes` is only {nodes}"));
        }
        let client = if let Speaks::Command(client) = &self.protocol { Some(client) } else { None };
        let ready = if let Some(Ready::Command(ready)) = &self.ready { Some(ready) } else { None };
        let commands = [
            ("start", Some(&self.start)),
            ("setup", self.setup.as_ref()),
            ("client", client),
            ("ready", ready),
        ];
        for (key, command) in commands {
            let Some(program) = command.map(|command| Path::new(&command[0])) else { continue };
            let is_path = program.components().count() > 1;
            let found = if is_path { self.folder.join(program).exists() } else { is_installed(program) };
            if !found && !command.is_some_and(|command| command[0].contains('{')) {
                let place =
                    if is_path { format!("in {}", self.folder.display()) } else { "in PATH".to_owned() };
                return Err(format!("{file}: `{key}`: program {} not found {place}", program.display()));
            }
        }
        Ok(())
    }

    fn parse(text: &str, folder: &Path) -> Result<SystemFile, String> {
        let reader = Reader(text);
        let keys: BTreeMap<Spanned<String>, toml::Value> = reader.toml()?;
        if let Some(key) = keys.keys().find(|key| !KEYS.contains(&key.get_ref().as_str())) {
            let near = meant_by(key.get_ref(), &KEYS).map(|near| format!("; did you mean `{near}`?"));
            let (unknown, near, known) = (key.get_ref(), near.unwrap_or_default(), KEYS.join(", "));
            return Err(reader.bad(key.span(), format!("unknown key `{unknown}`{near} (known: {known})")));
        }
        let document: Document = reader.toml()?;
        let name = if let Some(name) = document.name {
            reader.name(name)?
        } else {
            let folder = folder.file_name().unwrap_or_default().to_string_lossy();
            folder.replace(|c: char| !is_plain(c), "-")
        };
        let faults =
            document.faults.map(|faults| faults.into_iter().map(|name| reader.fault(&name)).collect());
        let environment = document.environment.into_iter();
        let environment = environment.map(|(name, value)| Ok((name, reader.text(value, Where::Node)?)));
        let protocol = reader.protocol(&document.protocol, document.client)?;
        let login = reader.login(&protocol, [document.user, document.password, document.database])?;
        let usual_nodes = if login.is_some() { 1 } else { 3 };
        let network = document.network.map_or(Ok(NetworkKind::Proxy), |name| reader.network(&name))?;
        Ok(SystemFile {
            name,
            login,
            protocol,
            start: reader.command(document.start, Where::Node)?,
            setup: document.setup.map(|setup| reader.command(setup, Where::Node)).transpose()?,
            ready: document.ready.map(|ready| reader.ready(ready)).transpose()?,
            member: match document.member {
                Some(member) => reader.text(member, Where::Client)?,
                None => "{address}".to_owned(),
            },
            network,
            port: document.port.map(|port| reader.port(&port, network)).transpose()?,
            peer_port: document.peer_port.map(|port| reader.port(&port, network)).transpose()?,
            one_port: document.one_port,
            forgets: document.forgets,
            nodes: document.nodes.map_or(Ok(usual_nodes), |nodes| reader.nodes(&nodes))?,
            primary: document.primary.map_or(Ok(NodeId(1)), |name| reader.node(&name))?,
            faults: faults.transpose()?.unwrap_or_else(|| FAULTS.to_vec()),
            environment: environment.collect::<Result<_, String>>()?,
            folder: folder.to_owned(),
        })
    }
}

fn is_plain(c: char) -> bool {
    c.is_alphanumeric() || "-_.".contains(c)
}

/// The text of a file. Each error names the line.
struct Reader<'a>(&'a str);

impl Reader<'_> {
    fn bad(&self, span: Range<usize>, why: impl Display) -> String {
        let before = self.0.get(..span.start).unwrap_or(self.0);
        format!("line {}: {why}", before.matches('\n').count() + 1)
    }

    fn toml<T: serde::de::DeserializeOwned>(&self) -> Result<T, String> {
        toml::from_str(self.0).map_err(|error| {
            let example = "expected a list such as [\"./server\", \"{port}\"]";
            let said = error.message().replace("expected a sequence", example);
            self.bad(error.span().unwrap_or_default(), said)
        })
    }

    fn text(&self, text: Spanned<String>, place: Where) -> Result<String, String> {
        placeholders::check(text.get_ref(), place).map_err(|why| self.bad(text.span(), why))?;
        Ok(text.into_inner())
    }

    fn command(&self, words: Spanned<Vec<String>>, place: Where) -> Result<Vec<String>, String> {
        let span = words.span();
        if words.get_ref().first().is_none_or(String::is_empty) {
            return Err(self.bad(span, "a command must be a list: the program, followed by its arguments"));
        }
        let checked = words.get_ref().iter().try_for_each(|word| placeholders::check(word, place));
        checked.map_err(|why| self.bad(span, why))?;
        Ok(words.into_inner())
    }

    fn name(&self, name: Spanned<String>) -> Result<String, String> {
        if name.get_ref().is_empty() || !name.get_ref().chars().all(is_plain) {
            return Err(self.bad(name.span(), "a name may contain only letters, digits and - _ ."));
        }
        Ok(name.into_inner())
    }

    fn protocol(
        &self,
        name: &Spanned<String>,
        client: Option<Spanned<Vec<String>>>,
    ) -> Result<Speaks, String> {
        match (name.get_ref().as_str(), client) {
            ("command", Some(client)) => Ok(Speaks::Command(self.command(client, Where::Client)?)),
            ("command", None) => {
                Err(self.bad(name.span(), "`command` needs a `client`: the program that executes ops"))
            }
            (other, client) => match (PROTOCOLS.into_iter().find(|known| *known == other), client) {
                (Some(known), None) => Ok(Speaks::Known(known)),
                (Some(known), Some(client)) => Err(self.bad(
                    client.span(),
                    format!("`client` is only for the protocol `command`; `{known}` has a built-in client"),
                )),
                (None, _) => {
                    let known = PROTOCOLS.join(", ");
                    Err(self
                        .bad(name.span(), format!("unknown protocol `{other}` (known: command, {known})")))
                }
            },
        }
    }

    /// The user, the password and the database.
    fn login(&self, protocol: &Speaks, given: [Option<Spanned<String>>; 3]) -> Result<Option<Login>, String> {
        let usual = if let Speaks::Known(name) = protocol { Login::usual(name) } else { None };
        let Some(mut login) = usual else {
            return match given.into_iter().flatten().next() {
                Some(one) => {
                    Err(self.bad(one.span(), "login settings are only for the protocols postgres and mysql"))
                }
                None => Ok(None),
            };
        };
        let fields = [&mut login.user, &mut login.password, &mut login.database];
        for (field, given) in fields.into_iter().zip(given) {
            if let Some(given) = given {
                *field = given.into_inner();
            }
        }
        Ok(Some(login))
    }

    fn ready(&self, ready: Spanned<ReadyEntry>) -> Result<Ready, String> {
        let span = ready.span();
        match ready.into_inner() {
            ReadyEntry::Text(text) if text == "tcp" => Ok(Ready::Tcp),
            ReadyEntry::Text(url) if url.starts_with("http://") => {
                Ok(Ready::Http(self.text(Spanned::new(span, url), Where::Client)?))
            }
            ReadyEntry::Text(text) => Err(self.bad(
                span,
                format!(
                    "`{text}` must be `tcp`, an address that begins with http://, or a command given as a \
                     list"
                ),
            )),
            ReadyEntry::Command(words) => {
                Ok(Ready::Command(self.command(Spanned::new(span, words), Where::Client)?))
            }
        }
    }

    fn network(&self, name: &Spanned<String>) -> Result<NetworkKind, String> {
        let unknown = |_| {
            self.bad(name.span(), format!("unknown network `{}` (known: private, proxy)", name.get_ref()))
        };
        name.get_ref().parse().map_err(unknown)
    }

    fn port(&self, port: &Spanned<i64>, network: NetworkKind) -> Result<u16, String> {
        match (u16::try_from(*port.get_ref()), network) {
            (_, NetworkKind::Proxy) => {
                Err(self.bad(port.span(), "a fixed port needs `network = \"private\"`"))
            }
            (Ok(port @ 1..), _) => Ok(port),
            _ => Err(self.bad(port.span(), "a port must be between 1 and 65535")),
        }
    }

    fn nodes(&self, nodes: &Spanned<u16>) -> Result<u16, String> {
        if (1..=MOST_NODES).contains(nodes.get_ref()) {
            Ok(*nodes.get_ref())
        } else {
            Err(self.bad(nodes.span(), format!("the number of nodes must be between 1 and {MOST_NODES}")))
        }
    }

    fn node(&self, name: &Spanned<String>) -> Result<NodeId, String> {
        let known = ids::cluster(MOST_NODES).into_iter().find(|node| node.to_string() == *name.get_ref());
        known.ok_or_else(|| self.bad(name.span(), format!("nodes are named n1 to n{MOST_NODES}")))
    }

    fn fault(&self, name: &Spanned<String>) -> Result<Kind, String> {
        let kind: Kind = name.get_ref().parse().map_err(|why| self.bad(name.span(), why))?;
        if POSSIBLE.contains(&kind) {
            return Ok(kind);
        }
        let known = itertools::join(POSSIBLE, ", ");
        Err(self.bad(
            name.span(),
            format!("the fault `{kind}` is not available in a system file (available: {known})"),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALLEST: &str =
        "protocol = \"command\"\nstart = [\"./server\", \"{port}\"]\nclient = [\"./client\"]\n";

    fn parse(text: &str) -> Result<SystemFile, String> {
        SystemFile::parse(text, Path::new("/systems/my db"))
    }

    #[test]
    fn file_needs_protocol_start_and_client() {
        let file = parse(SMALLEST).unwrap();
        assert_eq!((file.name.as_str(), file.nodes, file.primary), ("my-db", 3, NodeId(1)));
        assert_eq!(file.protocol, Speaks::Command(vec!["./client".to_owned()]));
        assert_eq!((file.faults, file.ready), (FAULTS.to_vec(), None));
        assert!(parse("protocol = \"redis\"\nstart = [\"redis-server\"]").is_ok());
    }

    #[test]
    fn login_is_the_usual_one_unless_given() {
        let login = |text: &str| {
            let login = parse(&format!("start = [\"db\"]\n{text}")).unwrap().login.unwrap();
            [login.user, login.password, login.database]
        };
        assert_eq!(login("protocol = \"mysql\""), ["root", "", "test"]);
        let given = "protocol = \"postgres\"\nuser = \"root\"\npassword = \"p\"\ndatabase = \"defaultdb\"";
        assert_eq!(login(given), ["root", "p", "defaultdb"]);
        let error = parse("protocol = \"redis\"\nstart = [\"db\"]\nuser = \"a\"").unwrap_err();
        assert_eq!(error, "line 3: login settings are only for the protocols postgres and mysql");
    }

    #[test]
    fn errors_name_the_line_and_the_nearest_match() {
        for (more, said) in [
            ("strt = 1", "line 4: unknown key `strt`; did you mean `start`? (known: client, "),
            ("network = \"own\"", "line 4: unknown network `own` (known: private, proxy)"),
            ("port = 80", "line 4: a fixed port needs `network = "),
            ("port = 0\nnetwork = \"private\"", "line 4: a port must be between 1"),
            ("nodes = 99", "line 4: the number of nodes must be between 1 and 15"),
            ("nodes = \"3\"", "line 4: "),
            ("ready = \"udp\"", "line 4: `udp` must be `tcp`, an address"),
            (
                "ready = [\"pg_isready\", \"{prt}\"]",
                "line 4: unknown placeholder `{prt}`; did you mean `{port}`?",
            ),
            ("faults = [\"kil\"]", "line 4: "),
            (
                "faults = [\"power\"]",
                "line 4: the fault `power` is not available in a system file (available: partition, ",
            ),
            ("primary = \"m1\"", "line 4: nodes are named n1 to n15"),
            ("name = \"a/b\"", "line 4: a name may contain only"),
            ("setup = []", "line 4: a command must be a list"),
            (
                "environment = { A = \"{nod}\" }",
                "line 4: unknown placeholder `{nod}`; did you mean `{node}`?",
            ),
            ("= 3", "line 4: "),
        ] {
            let error = parse(&format!("{SMALLEST}{more}\n")).unwrap_err();
            assert!(error.starts_with(said), "{more}: {error}");
        }
        for (text, said) in [
            ("start = [\"x\"]", "line 1: missing field `protocol`"),
            ("start = [\"x\"]\nprotocol = \"command\"", "line 2: `command` needs a `client`"),
            ("start = [\"x\"]\nprotocol = \"etcd\"\nclient = [\"y\"]", "line 3: `client` is only for"),
            (
                "start = [\"x\"]\nprotocol = \"oracle\"",
                "line 2: unknown protocol `oracle` (known: command, etcd, redis, kurrent, postgres, mysql)",
            ),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.starts_with(said), "{text}: {error}");
        }
    }
}
