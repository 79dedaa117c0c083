//! Parses a step's `on` field, which delays the fault until an event inside a node, such as a sync.

use itertools::Itertools as _;
use serde::Deserialize;
use toml::Spanned;

use super::BadSchedule;
use super::reader::Reader;
use crate::ids::NodeId;
use crate::schedule::moment::{Activity, Moment};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table such as { sync = \"*.wal\", nth = 3 }")]
pub(super) struct MomentEntry {
    sync: Option<String>,
    rename: Option<String>,
    write: Option<String>,
    rare: Option<String>,
    output: Option<String>,
    request: Option<String>,
    response: Option<String>,
    peer: Option<String>,
    #[serde(default)]
    empty: bool,
    nth: Option<u64>,
    node: Option<Spanned<String>>,
}

impl MomentEntry {
    pub(super) fn is_at_request(&self) -> bool {
        self.request.is_some() || self.response.is_some()
    }
}

impl Reader<'_> {
    pub(super) fn moment(&self, spanned: &Spanned<MomentEntry>) -> Result<Moment, BadSchedule> {
        let MomentEntry { sync, rename, write, rare, output, request, response, peer, empty, nth, node } =
            spanned.get_ref();
        let is_at_request = spanned.get_ref().is_at_request();
        let reject = |problem| Err(self.error(&spanned.span(), problem));

        let keys = [
            (Activity::Sync, sync),
            (Activity::Rename, rename),
            (Activity::Write, write),
            (Activity::Output, output),
            (Activity::Rare, rare),
            (Activity::Request, request),
            (Activity::Response, response),
        ];
        let given = keys.into_iter().filter_map(|(activity, pattern)| Some((activity, pattern.as_ref()?)));
        let Ok((activity, pattern)) = given.exactly_one() else {
            return reject(
                "`on` needs exactly one of `sync`, `rename`, `write`, `rare`, `output`, `request` and `response`",
            );
        };
        if pattern.is_empty() {
            return reject("the pattern of `on` is empty; \"*\" matches everything");
        }
        if *empty && response.is_none() {
            return reject("`empty` needs `response`");
        }
        if peer.is_some() && !is_at_request {
            return reject("`peer` needs `request` or `response`");
        }
        let is_path = activity != Activity::Output && !is_at_request;
        if is_path && (pattern.starts_with('/') || pattern.contains("{data}")) {
            return reject("the path of `on` must be relative to the data directory, such as \"wal/*\"");
        }
        if *nth == Some(0) {
            return reject("`nth` counts from 1");
        }
        let node = node.as_ref().map(|name| self.watched_node(name)).transpose()?;
        Ok(Moment {
            activity,
            pattern: pattern.clone(),
            nth: nth.unwrap_or(1),
            node,
            peer: peer.clone(),
            is_empty: *empty,
            max_wait: None,
        })
    }

    fn watched_node(&self, name: &Spanned<String>) -> Result<NodeId, BadSchedule> {
        if let Some(node) = self.roles.indexed_node(name.get_ref()) {
            return node.map_err(|error| self.error(&name.span(), error.to_string()));
        }
        let node = self.read::<NodeId>(name)?;
        if self.nodes.contains(&node) {
            return Ok(node);
        }
        let known = itertools::join(self.nodes, " ");
        Err(self.error(&name.span(), format!("there is no {node}; the nodes are {known}")))
    }
}
