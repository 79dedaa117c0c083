//! The access rule of each gRPC method. A method without a rule can't be called.

use kv::auth::{Access, AuthError, Caller};

/// The callers who may use a method while authentication is on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rule {
    /// Anyone.
    Open,
    /// Anyone may open the stream, and the service checks each request in it. etcd's clients expect errors
    /// there.
    PerRequest,
    /// Any user. The state machine or the service then checks the keys and names in the request.
    User,
    /// Users with the role `root`.
    Admin,
    /// Any user. The method reports on the cluster, and works without a quorum.
    Monitor,
    /// Users with the role `root`. The method changes the cluster, but the state machine never sees its
    /// caller.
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
            ("etcdserverpb.Auth", "Authenticate") | ("grpc.health.v1.Health", "Check" | "Watch") => {
                Rule::Open
            }
            _ => return None,
        })
    }

    pub(super) fn check(self, access: &Access, caller: &Caller) -> Result<(), AuthError> {
        match self {
            Rule::Open | Rule::PerRequest => Ok(()),
            Rule::User | Rule::Monitor => access.require_user(caller).map(drop),
            Rule::Admin | Rule::Membership => access.require_admin(caller),
        }
    }

    /// True for the methods that `raft-node status` and `raft-node cluster` call. These commands must work
    /// while there is no quorum to issue a token, so they send a password with each call.
    pub(super) fn accepts_password(self) -> bool {
        matches!(self, Rule::Monitor | Rule::Membership)
    }
}
