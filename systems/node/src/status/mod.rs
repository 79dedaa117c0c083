//! The `status` command of `raft-node` and `event-store`: one row for each member of a cluster.
//!
//! The first node that responds provides the member list, and then every member reports on itself. No step
//! needs a quorum, so the command also works when the cluster is down, which is when operators need it most.

mod login;
pub(crate) mod remote;

use std::fmt::Write as _;

use futures_util::future::{join_all, select_ok};
use history::printable;
use serde_json::{Value, json};
use tonic::transport::Uri;
use wire::etcdserverpb as pb;

pub use self::login::BasicLogin;
use self::remote::{Remote, RemoteError, Role};
use crate::table::table;
use crate::tls::Tls;

/// The members of a cluster, and the state that each one reports.
#[derive(Debug)]
pub struct ClusterStatus {
    members: Vec<MemberStatus>,
}

#[derive(Debug)]
struct MemberStatus {
    member: pb::Member,
    status: Result<pb::StatusResponse, RemoteError>,
}

/// The error returned when none of the given nodes reports its status.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct StatusError(RemoteError);

impl StatusError {
    /// True if a node responded, but denied access because the credentials were missing, wrong or
    /// insufficient.
    pub fn is_denied(&self) -> bool {
        matches!(self.0, RemoteError::Denied(..))
    }
}

impl ClusterStatus {
    /// Queries the cluster that these nodes belong to. One reachable node is enough.
    /// Sends `login` to each member of the cluster.
    ///
    /// # Panics
    /// `nodes` is empty.
    pub async fn query(
        nodes: &[Uri],
        tls: Option<&Tls>,
        login: Option<&BasicLogin>,
    ) -> Result<ClusterStatus, StatusError> {
        let attempts = nodes.iter().map(|uri| Box::pin(introduce(uri, tls, login)));
        let ((members, first), _) = select_ok(attempts).await.map_err(StatusError)?;

        let first_id = first.header.map(|header| header.member_id);
        let query = async |member: pb::Member| {
            // Reuse the first node's status instead of dialing its advertised address, which may be
            // unreachable if the user connected through a tunnel.
            let status = if first_id == Some(member.id) {
                Ok(first.clone())
            } else {
                status_of(&member, tls, login).await
            };
            MemberStatus { member, status }
        };
        let mut members = join_all(members.into_iter().map(query)).await;
        members.sort_by(|a, b| a.member.name.cmp(&b.member.name));
        Ok(ClusterStatus { members })
    }

    /// True if a leader and a majority of the voters respond.
    pub fn is_available(&self) -> bool {
        let (responding, voters) = self.voters();
        self.leader().is_some() && 2 * responding > voters
    }

    /// Renders a table, followed by each problem and a summary.
    pub fn to_text(&self) -> String {
        let mut headings =
            vec!["NAME", "ID", "ADDRESS", "ROLE", "TERM", "COMMIT", "APPLIED", "REVISION", "SIZE"];
        // Omit the REVISION and SIZE columns if no member reports a revision. Only the key-value store does.
        if self.responses().all(|(_, status)| revision(status) == 0) {
            headings.truncate(headings.len() - 2);
        }
        let rows: Vec<Vec<String>> = self.members.iter().map(|member| member.row(headings.len())).collect();
        let mut text = table(&headings, &rows);
        text.push_str("\n\n");

        for member in &self.members {
            for problem in member.problems() {
                let _ = writeln!(text, "{}: {}", printable(&member.name()), printable(problem.trim()));
            }
        }
        let (responding, voters) = self.voters();
        let _ = match self.leader() {
            Some(leader) => write!(text, "{} is the leader.", printable(&leader.name())),
            None => write!(text, "There is no reachable leader."),
        };
        let _ = write!(text, " Responding voters: {responding} of {voters}.");
        text
    }

    /// Renders the status as one JSON object.
    pub fn to_json(&self) -> String {
        let members: Vec<Value> = self.members.iter().map(MemberStatus::to_json).collect();
        let leader = self.leader().map(MemberStatus::name);
        json!({ "available": self.is_available(), "leader": leader, "members": members }).to_string()
    }

    fn responses(&self) -> impl Iterator<Item = (&MemberStatus, &pb::StatusResponse)> {
        self.members.iter().filter_map(|member| Some((member, member.status.as_ref().ok()?)))
    }

    /// Returns the member that reports being the leader. If a deposed leader does too, the highest term wins.
    fn leader(&self) -> Option<&MemberStatus> {
        let leaders = self.responses().filter(|(_, status)| Role::from_status(status) == Role::Leader);
        leaders.max_by_key(|(_, status)| status.raft_term).map(|(member, _)| member)
    }

    /// The number of voters that respond, and the number of all voters.
    fn voters(&self) -> (usize, usize) {
        let voters = self.members.iter().filter(|member| !member.member.is_learner);
        (voters.clone().filter(|member| member.status.is_ok()).count(), voters.count())
    }
}

impl MemberStatus {
    /// Returns the member's name, or its ID if it has never started and so has no name yet.
    fn name(&self) -> String {
        if self.member.name.is_empty() { self.id() } else { self.member.name.clone() }
    }

    /// The ID as `etcdctl` prints and accepts it.
    fn id(&self) -> String {
        format!("{:x}", self.member.id)
    }

    fn role(&self) -> &'static str {
        match &self.status {
            Ok(status) => Role::from_status(status).name(),
            Err(RemoteError::NotStarted) => "not started",
            Err(RemoteError::Denied(..)) => "access denied",
            Err(_) => "unreachable",
        }
    }

    fn problems(&self) -> Vec<String> {
        match &self.status {
            // Strip the `etcdserver: ` prefix, which exists only for compatibility with etcd clients.
            Ok(status) => status.errors.iter().map(|error| error.replace("etcdserver: ", "")).collect(),
            Err(error) => vec![error.to_string()],
        }
    }

    fn row(&self, columns: usize) -> Vec<String> {
        let address = self.member.client_urls.first().map_or("-", String::as_str);
        let mut row = vec![self.name(), self.id(), address.to_owned(), self.role().to_owned()];
        if let Ok(status) = &self.status {
            row.extend(
                [status.raft_term, status.raft_index, status.raft_applied_index].map(|n| n.to_string()),
            );
            row.push(revision(status).to_string());
            row.push(format_size(status.db_size));
        }
        row.resize(columns, "-".to_owned());
        row
    }

    fn to_json(&self) -> Value {
        let status = self.status.as_ref().ok();
        let store = status.filter(|status| revision(status) > 0);
        json!({
            "name": self.member.name,
            "id": self.id(),
            "client_urls": self.member.client_urls,
            "role": self.role(),
            "voter": !self.member.is_learner,
            "term": status.map(|status| status.raft_term),
            "commit_index": status.map(|status| status.raft_index),
            "applied_index": status.map(|status| status.raft_applied_index),
            "revision": store.map(revision),
            "bytes": store.map(|status| status.db_size),
            "problems": self.problems(),
        })
    }
}

/// Fetches the member list and the node's own status from the node at `uri`.
async fn introduce(
    uri: &Uri,
    tls: Option<&Tls>,
    login: Option<&BasicLogin>,
) -> Result<(Vec<pb::Member>, pb::StatusResponse), RemoteError> {
    let node = Remote::connect(uri.clone(), tls, login).await?;
    Ok((node.members().await?, node.status().await?))
}

/// Fetches a member's status. Tries all its client URLs concurrently, and returns the first success.
async fn status_of(
    member: &pb::Member,
    tls: Option<&Tls>,
    login: Option<&BasicLogin>,
) -> Result<pb::StatusResponse, RemoteError> {
    let uris: Vec<Uri> = member.client_urls.iter().filter_map(|url| url.parse().ok()).collect();
    if uris.is_empty() {
        return Err(RemoteError::NotStarted);
    }
    let query = async |uri: Uri| {
        let status = Remote::connect(uri.clone(), tls, login).await?.status().await?;
        // Check that the right member responded. Several members may advertise the same address, such as
        // 0.0.0.0.
        if status.header.is_none_or(|header| header.member_id != member.id) {
            return Err(RemoteError::OtherNode(uri));
        }
        Ok(status)
    };
    let (status, _) = select_ok(uris.into_iter().map(|uri| Box::pin(query(uri)))).await?;
    Ok(status)
}

fn revision(status: &pb::StatusResponse) -> i64 {
    status.header.map_or(0, |header| header.revision)
}

fn format_size(bytes: i64) -> String {
    for (unit, size) in [("GB", 1_000_000_000), ("MB", 1_000_000), ("kB", 1000)] {
        if bytes >= size {
            return format!("{}.{} {unit}", bytes / size, bytes % size * 10 / size);
        }
    }
    format!("{bytes} B")
}
