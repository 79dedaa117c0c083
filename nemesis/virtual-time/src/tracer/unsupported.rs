//! Tracks the unsupported features that programs request, so that the resulting failures aren't reported as
//! bugs.
//!
//! Many programs probe for IPv6 or `io_uring` and work fine without them. Every such request is reported, but
//! it is only blamed for a crash or hang that immediately follows it. It isn't blamed if an earlier process
//! on the same host kept running without the feature.

use std::net::Ipv4Addr;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;

use nix::errno::Errno;
use nix::libc;

use super::Tracer;
use super::call::{Call, CallResult};
use crate::scheduler::{ThreadId, Time};

/// A process that is still running this long after it was denied a feature is assumed not to need that
/// feature.
const SURVIVAL: Time = 500_000_000;

/// A host that sends nothing for this long may be hanging.
const HANG: Time = 5_000_000_000;

/// An unsupported feature that a process requested, and the time of its first request.
#[derive(Clone, Copy)]
pub(super) struct MissingFeature {
    what: &'static str,
    since: Time,
}

impl Tracer {
    /// Records a limitation of virtual time that may explain a failure, as the host's name followed by
    /// `predicate`. Only the first message is kept.
    pub(super) fn record_obstacle(&mut self, process: ThreadId, predicate: &str) {
        let sentence = format!("{} {predicate}", self.name_of_host(process));
        self.record.obstacle.get_or_insert(sentence);
    }

    pub(super) fn reject(&mut self, call: &Call, what: &'static str, error: Errno) -> CallResult {
        self.record_missing_feature(call.process, what);
        Err(error)
    }

    pub(super) fn record_missing_feature(&mut self, process: ThreadId, what: &'static str) {
        if !self.is_on_node(process) {
            return;
        }
        let host = self.name_of_host(process).to_owned();
        self.record.gaps.entry(what).or_default().insert(host);

        let since = self.scheduler.now();
        let missing_features = &mut self.member_mut(process).missing_features;
        if missing_features.iter().all(|feature| feature.what != what) {
            missing_features.push(MissingFeature { what, since });
        }
    }

    pub(crate) fn suspected_hang(&self) -> Option<String> {
        let hosts = self.hosts.as_ref()?;
        let of_running =
            self.members.iter().filter_map(|member| Some((member.host, *member.missing_features.last()?)));
        let of_failed = hosts.fatal_features.iter().map(|(host, feature)| (*host, *feature));
        let current = of_running.chain(of_failed).find(|(host, feature)| self.is_hanging(*host, *feature));
        let (host, feature) = hosts.stopped_hang.or(current)?;
        Some(format!("{} {}", hosts.cluster.names[&host], explain("stopped responding", feature.what)))
    }

    /// True if a server stopped sending right after it requested this unsupported feature, and hasn't sent
    /// since.
    fn is_hanging(&self, host: Ipv4Addr, feature: MissingFeature) -> bool {
        let Some(hosts) = &self.hosts else { return false };
        // Only consider hosts that listen on a port, because a healthy background worker may never send
        // anything.
        let is_server = !hosts.network.listening(host).is_empty();
        let last_sent = hosts.last_sent.get(&host).copied().unwrap_or_default();
        let is_silent = last_sent < feature.since + SURVIVAL && self.scheduler.now() > feature.since + HANG;
        is_server && is_silent && !hosts.optional_features.contains(&(host, feature.what))
    }

    /// Checks whether an unsupported feature, such as IPv6, explains why an exiting process failed or hung.
    /// If the whole node was affected, records this as a limitation of virtual time.
    pub(super) fn check_missing_features(&mut self, process: ThreadId, status: ExitStatus) {
        if !self.is_on_node(process) {
            return;
        }
        let was_stopped = matches!(status.signal(), Some(libc::SIGKILL | libc::SIGTERM));
        let has_failed = !status.success() && !was_stopped;
        let now = self.scheduler.now();
        let host = self.member(process).host;
        for feature in std::mem::take(&mut self.member_mut(process).missing_features).into_iter().rev() {
            if was_stopped && self.is_hanging(host, feature) {
                self.hosts().stopped_hang.get_or_insert((host, feature));
            } else if now - feature.since >= SURVIVAL {
                self.hosts().optional_features.insert((host, feature.what));
            } else if has_failed && !self.hosts().optional_features.contains(&(host, feature.what)) {
                self.hosts().fatal_features.insert(host, feature);
                break;
            }
        }

        // Only treat the node as failed if its top-level process failed, because a start script may ignore a
        // failed command.
        let parent = self.member(process).parent.filter(|parent| self.is_traced(*parent));
        let is_first = parent.is_some_and(|parent| !self.is_on_node(parent));
        if let Some(feature) = self.hosts().fatal_features.get(&host).copied()
            && has_failed
            && is_first
            && now - feature.since < SURVIVAL
        {
            self.record_obstacle(process, &explain("failed", feature.what));
        }
    }
}

fn explain(symptom: &str, what: &str) -> String {
    format!(
        "{symptom} right after it requested {what}, which virtual time does not support (if it also fails in real \
         time, this is not the cause)"
    )
}
