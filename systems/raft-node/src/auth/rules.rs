//! The access rule of each gRPC method. A method without a rule can't be called.

use kv::auth::{Access, AuthError, Caller};

/// The callers who may use a method while authentication is on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rule {
    /// Anyone. The method only reports whether this node is running.
    Health,
    /// Anyone. The method checks a password.
    Login,
    /// Anyone may open the stream, and the service checks each request in it. etcd's clients expect auth
    /// errors as responses within the stream.
    PerRequest,
    /// Any user. The state machine or the service then checks the keys and names in the request.
    User,
    /// Users with the role `root`.
    Admin,
    /// Any user. The method reports on the cluster, and works without a quorum.
    Monitor,
    /// Users with the role `root`, for methods that change the members or the leader. The state machine never
    /// sees their caller, so this rule is the only check.
    Membership,
}

impl Rule {
    pub(super) fn for_path(path: &str) -> Option<Rule> {
        let (service, method) = path.strip_prefix('/')?.split_once('/')?;
        Some(match (service, method) {
            ("etcdserverpb.KV", "Range" | "Put" | "DeleteRange" | "Txn")
            | (
                "etcdserverpb.Lease",
                "LeaseGrant" | "LeaseRevoke" | "LeaseKeepAlive" | "LeaseTimeToLive" | "LeaseLeases",
            )
            | ("v3lockpb.Lock", "Lock" | "Unlock")
            | ("v3electionpb.Election", "Campaign" | "Proclaim" | "Leader" | "Observe" | "Resign")
            | ("etcdserverpb.Maintenance", "Alarm")
            | ("etcdserverpb.Auth", "UserGet" | "RoleGet") => Rule::User,

            ("etcdserverpb.KV", "Compact")
            | ("etcdserverpb.Maintenance", "Defragment" | "Hash" | "HashKV" | "Snapshot")
            | (
                "etcdserverpb.Auth",
                "AuthEnable"
                | "AuthDisable"
                | "AuthStatus"
                | "UserAdd"
                | "UserList"
                | "UserDelete"
                | "UserChangePassword"
                | "UserGrantRole"
                | "UserRevokeRole"
                | "RoleAdd"
                | "RoleList"
                | "RoleDelete"
                | "RoleGrantPermission"
                | "RoleRevokePermission",
            ) => Rule::Admin,

            ("etcdserverpb.Cluster", "MemberAdd" | "MemberRemove" | "MemberUpdate" | "MemberPromote")
            | ("etcdserverpb.Maintenance", "MoveLeader") => Rule::Membership,

            ("etcdserverpb.Cluster", "MemberList") | ("etcdserverpb.Maintenance", "Status") => Rule::Monitor,
            ("etcdserverpb.Watch", "Watch") => Rule::PerRequest,
            ("etcdserverpb.Auth", "Authenticate") => Rule::Login,
            ("grpc.health.v1.Health", "Check" | "Watch") => Rule::Health,
            _ => return None,
        })
    }

    pub(super) fn check(self, access: &Access, caller: &Caller) -> Result<(), AuthError> {
        match self {
            Rule::Health | Rule::Login | Rule::PerRequest => Ok(()),
            Rule::User | Rule::Monitor => access.require_user(caller).map(drop),
            Rule::Admin | Rule::Membership => access.require_admin(caller),
        }
    }

    /// True if the method only reports the status of this node or its cluster. A node serves no other methods
    /// until it has caught up with a leader.
    pub(super) fn is_status(self) -> bool {
        matches!(self, Rule::Health | Rule::Monitor)
    }

    /// True if the method accepts an HTTP Basic password instead of a token. `raft-node status` and
    /// `raft-node cluster` need this, because they must work when there is no quorum to issue a token.
    pub(super) fn accepts_password(self) -> bool {
        matches!(self, Rule::Monitor | Rule::Membership)
    }
}
