//! The actions that the user types, such as `kill n2`.

use super::MAX_NODES;
use super::error::ClusterError;

pub(super) const HELP: &str =
    "kill [NODE], restart [NODE], pause [NODE], resume [NODE], add, remove NODE, wait, quit";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Kill(Target),
    Restart(Target),
    Pause(Target),
    Resume(Target),
    Add,
    Remove(Target),
    Wait,
    Quit,
}

/// The node that an action applies to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Target {
    Number(u32),
    Leader,
    /// The node that handles writes to the key in the printed example commands: the key's shard primary in
    /// `cache-server`, and the Raft leader in the other servers.
    Primary,
    FirstDown,
    FirstPaused,
}

/// The reason why an action was not executed. The cluster keeps running.
#[derive(Debug, thiserror::Error)]
pub(super) enum ActionError {
    #[error("`{0}` is not valid; the actions are {HELP}")]
    Unknown(String),
    #[error("`{0}` is not a node; use a name such as n2, or `leader`")]
    BadTarget(String),
    #[error("name the node to remove, for example `remove n2`")]
    MissingTarget,
    #[error("there is no node n{0}")]
    NoSuchNode(u32),
    #[error("no node is {0} right now")]
    NoneIs(&'static str),
    #[error("{0} is {1}")]
    WrongState(String, &'static str),
    #[error("a local cluster has at most {MAX_NODES} nodes")]
    TooManyNodes,
    #[error("no other node responds, so the members can't be changed")]
    NoOtherNode,
    #[error("cannot {0}: {1}")]
    Change(String, Box<dyn std::error::Error>),
    #[error("the cluster is still not ready after {0} s")]
    NotReady(u64),
    #[error(transparent)]
    System(#[from] ClusterError),
}

impl Action {
    /// Parses a line. Returns `None` for a blank line or a comment.
    pub(super) fn parse(line: &str) -> Result<Option<Action>, ActionError> {
        let line = line.split('#').next().unwrap_or_default().trim().to_ascii_lowercase();
        let words: Vec<&str> = line.split_whitespace().collect();
        let (verb, node) = match words[..] {
            [] => return Ok(None),
            [verb] => (verb, None),
            [verb, node] => (verb, Some(node)),
            _ => return Err(ActionError::Unknown(line)),
        };
        let target = |default| node.map_or(Ok(default), Target::parse);
        Ok(Some(match (verb, node) {
            ("kill" | "k", _) => Action::Kill(target(Target::Primary)?),
            ("restart" | "start" | "r", _) => Action::Restart(target(Target::FirstDown)?),
            ("pause" | "p", _) => Action::Pause(target(Target::Primary)?),
            ("resume", _) => Action::Resume(target(Target::FirstPaused)?),
            ("remove", Some(node)) => Action::Remove(Target::parse(node)?),
            ("remove", None) => return Err(ActionError::MissingTarget),
            ("add" | "a", None) => Action::Add,
            ("wait", None) => Action::Wait,
            ("quit" | "exit" | "q", None) => Action::Quit,
            _ => return Err(ActionError::Unknown(line)),
        }))
    }
}

impl Target {
    fn parse(word: &str) -> Result<Target, ActionError> {
        match word {
            "leader" => Ok(Target::Leader),
            "primary" => Ok(Target::Primary),
            _ => {
                let number = word.strip_prefix('n').unwrap_or(word).parse();
                number.map(Target::Number).map_err(|_| ActionError::BadTarget(word.to_owned()))
            }
        }
    }
}
