//! The access rule of every gRPC method and HTTP route on the client port.
//!
//! A request whose path has no rule never reaches a handler, even while authentication is off. A new method
//! therefore doesn't work at all until it is listed here.

use events::access::Role;

/// The access check that a request must pass before it reaches its handler.
#[derive(Clone, Copy, Debug)]
pub(super) enum Rule {
    /// Anyone may call the method, and credentials are ignored.
    Public,
    /// Anyone may call the method. The handler learns who the caller is only if the caller logs in and has
    /// this role.
    Optional(Role),
    /// Like `Local(Role::User)`, but also served before this node has caught up. The method must only
    /// describe the cluster's members.
    Status,
    /// The caller needs this role according to this node's own state. A method that writes, or that makes a
    /// linearizable read, must check the caller again at that point.
    Local(Role),
    /// The caller needs this role according to a linearizable read. The handler doesn't have to check it
    /// again.
    Latest(Role),
    /// The caller must log in even while authentication is off.
    Login,
}

/// Returns the rule for a path, or `None` if the server doesn't serve it.
pub(super) fn rule(path: &str) -> Option<Rule> {
    use Role::{Admin, Ops, User};
    use Rule::{Latest, Local, Login, Optional, Public, Status};

    let path = path.strip_prefix('/')?;
    let (service, method) = path.split_once('/').unwrap_or((path, ""));
    Some(match (service, method) {
        // Stream ACLs decide what a user may do with these methods.
        (
            "event_store.client.streams.Streams",
            "Read" | "Append" | "BatchAppend" | "Delete" | "Tombstone",
        )
        | ("kurrentdb.protocol.v2.streams.StreamsService", "AppendSession" | "AppendRecords")
        | ("events.v1.Queries", "Get" | "Range" | "Locate") => Local(User),

        ("event_store.client.persistent_subscriptions.PersistentSubscriptions", _) => match method {
            "Read" | "GetInfo" | "List" => Local(User),
            "Create" | "Update" | "Delete" | "ReplayParked" | "TruncateParked" | "RestartSubsystem" => {
                Local(Ops)
            }
            _ => return None,
        },
        ("subscriptions", _)
        | ("event_store.client.operations.Operations", "StartScavenge" | "StopScavenge") => Local(Ops),

        // These methods need no admin role, because they only cover the built-in projections, which have no
        // state to reveal or change.
        ("event_store.client.projections.Projections", _) => match method {
            "Statistics" | "State" | "Result" => Local(User),
            "Enable" | "Disable" | "Reset" | "Update" | "Delete" => Local(Ops),
            _ => return None,
        },
        // Admin only, because a projection reads every stream and its error messages can quote events.
        ("events.v1.Projections", "Create" | "Replace" | "Change" | "Verify" | "List") => Local(Admin),

        ("events.admin.v1.Admin", _) => match method {
            "GetAuthStatus" => Public,
            "EnableAuth" => Login,
            "ListGroups" | "ChangeParked" => Local(Ops),
            "DisableAuth" | "StartRebuild" | "WatchRebuild" | "TakeSnapshot" | "ListSnapshots" => {
                Local(Admin)
            }
            _ => return None,
        },
        ("event_store.client.users.Users", _) => match method {
            "Details" | "ChangePassword" => Local(User),
            "Create" | "Update" | "Delete" | "Disable" | "Enable" | "ResetPassword" => Local(Admin),
            _ => return None,
        },
        // Admin only, because a backup contains all events and all password hashes.
        ("events.backup.v1.Backup", "State" | "File") => Latest(Admin),

        ("etcdserverpb.Cluster", _) => match method {
            "MemberList" => Status,
            "MemberAdd" | "MemberRemove" | "MemberUpdate" | "MemberPromote" => Latest(Admin),
            _ => return None,
        },
        ("etcdserverpb.Maintenance", _) => match method {
            // Public, because a node without a leader calls this method on the other members without
            // credentials.
            "Status" => Public,
            "MoveLeader" => Latest(Ops),
            "Alarm" | "Hash" | "HashKV" | "Snapshot" => Local(Admin),
            _ => return None,
        },

        // Clients discover the cluster before they log in, and monitoring has no credentials.
        ("event_store.client.gossip.Gossip", "Read")
        | ("etcdserverpb.Auth", "Authenticate")
        | ("event_store.client.server_features.ServerFeatures", "GetSupportedMethods")
        | ("", "")
        | ("health", "" | "live") => Public,
        ("metrics", "") => Optional(Ops),
        _ => return None,
    })
}
