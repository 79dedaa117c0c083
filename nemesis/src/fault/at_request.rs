//! The faults that hit a single request between two roles, and their names in `--nemesis`.

use serde::Serialize;

use crate::fault::kind::Kind;
use crate::request::FaultEntry;
use crate::roles::{BadTarget, Role, Roles};
use crate::schedule::moment::Activity;

/// A fault that hits a single request from one node to a peer in another role.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum RequestFault {
    /// The peer executes the request, but the sender never gets the response.
    LoseResponse,
    /// The peer never gets the complete request.
    LoseRequest,
    /// The peer gets the request late, even if the sender has given up by then.
    DelayRequest,
    /// The peer executes the request, and the sender is killed before it can read the response.
    Kill,
}

impl RequestFault {
    pub(crate) const ALL: [RequestFault; 4] = [
        RequestFault::LoseResponse,
        RequestFault::LoseRequest,
        RequestFault::DelayRequest,
        RequestFault::Kill,
    ];

    pub(crate) fn kind(self) -> Kind {
        match self {
            RequestFault::LoseResponse => Kind::LoseResponse,
            RequestFault::LoseRequest => Kind::LoseRequest,
            RequestFault::DelayRequest => Kind::DelayRequest,
            RequestFault::Kill => Kind::Kill,
        }
    }

    /// Returns the name in schedules, histories and results.
    pub fn name(self) -> &'static str {
        self.kind().name()
    }

    /// Returns the name in `--nemesis` that injects this fault at every request.
    pub fn sweep_name(self) -> &'static str {
        if self == RequestFault::Kill { "kill-at-response" } else { self.name() }
    }

    pub(crate) fn from_kind(kind: Kind) -> Option<RequestFault> {
        RequestFault::ALL.into_iter().find(|fault| fault.kind() == kind)
    }

    pub(crate) fn activity(self) -> Activity {
        match self {
            RequestFault::LoseRequest | RequestFault::DelayRequest => Activity::Request,
            RequestFault::LoseResponse | RequestFault::Kill => Activity::Response,
        }
    }

    pub(crate) fn is_loss(self) -> bool {
        matches!(self, RequestFault::LoseRequest | RequestFault::LoseResponse)
    }
}

/// An entry of `--nemesis` that injects faults at every request, such as `requests` or `lose-response:app`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Sweep {
    /// The fault to inject, or `None` for every kind of request fault.
    pub(crate) fault: Option<RequestFault>,
    /// The role whose outgoing requests are targeted, or `None` for all roles.
    sender: Option<String>,
}

impl Sweep {
    pub(crate) fn find(name: &str) -> Option<Sweep> {
        let faults = RequestFault::ALL.into_iter().map(Some).chain([None]);
        faults.map(|fault| Sweep { fault, sender: None }).find(|sweep| sweep.name() == name)
    }

    /// Parses a `--nemesis` entry. Returns `None` if it doesn't name a request fault, or if a user-defined
    /// fault has the same name.
    pub(crate) fn parse(entry: &FaultEntry, roles: &Roles) -> Result<Option<Sweep>, BadTarget> {
        if roles.is_user_defined(&entry.name) {
            return Ok(None);
        }
        let Some(mut sweep) = Sweep::find(&entry.name) else { return Ok(None) };
        roles.check_several()?;
        if let Some(name) = entry.target.as_deref().filter(|name| *name != Roles::ALL) {
            let role = roles.get(name).ok_or_else(|| roles.unknown(name))?;
            if sweep.fault == Some(RequestFault::Kill) && !role.allows(Kind::Kill) {
                return Err(BadTarget(format!("the role `{name}` does not allow the fault `kill`")));
            }
            sweep.sender = Some(name.to_owned());
        }
        Ok(Some(sweep))
    }

    pub(crate) fn name(&self) -> &'static str {
        self.fault.map_or("requests", RequestFault::sweep_name)
    }

    pub(crate) fn includes(&self, fault: RequestFault, sender: &Role) -> bool {
        self.fault.is_none_or(|only| only == fault)
            && self.sender.as_deref().is_none_or(|only| only == sender.name())
            && (fault != RequestFault::Kill || sender.allows(Kind::Kill))
    }
}

impl Roles {
    /// Fails unless the system has at least two roles, because request faults only apply to traffic between
    /// roles.
    pub(crate) fn check_several(&self) -> Result<(), BadTarget> {
        if self.as_slice().len() > 1 {
            return Ok(());
        }
        let problem = "faults at requests need a system with several roles, such as an application and its \
                       database; within one role, use `partition` or `packets`";
        Err(BadTarget(problem.to_owned()))
    }
}
