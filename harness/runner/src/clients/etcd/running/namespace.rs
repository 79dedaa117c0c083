//! Confines a run's requests to its own keys and leases, and authenticates them.

use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use workload::store::{Answer, Keys, Lease, Put, Request, Step};

use crate::clients::etcd::root;
use crate::connection::{Login, Method};

const AUTHENTICATE: Method<AuthenticateRequest, AuthenticateResponse> =
    Method::new("/etcdserverpb.Auth/Authenticate");

/// The request of `Auth/Authenticate`.
#[derive(Message)]
struct AuthenticateRequest {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    password: String,
}

/// The response of `Auth/Authenticate`.
#[derive(Message)]
struct AuthenticateResponse {
    #[prost(string, tag = "2")]
    token: String,
}

/// The key prefix, lease ID range and credentials that one run uses on an external etcd cluster.
#[derive(Debug)]
pub(in crate::clients::etcd) struct Namespace {
    pub(super) login: Login,
    pub(super) prefix: Bytes,
    /// Added to every lease ID, because all workloads number their leases from 1.
    lease_offset: i64,
    /// The auth token: `None` until a login succeeds, and empty if authentication is disabled. All clients
    /// share it, because a login takes 0.1 s.
    token: Mutex<Option<String>>,
}

impl Namespace {
    pub(super) fn new(login: Login, prefix: &str) -> Namespace {
        // Pick a random positive multiple of 2^24, so that two runs use different ranges of lease IDs.
        let lease_offset = (RandomState::new().hash_one(()) >> 26 << 24).cast_signed();
        let prefix = Bytes::copy_from_slice(prefix.as_bytes());
        Namespace { login, prefix, lease_offset, token: Mutex::default() }
    }

    /// Rewrites a call to use the run's keys and leases. Returns `None` for unsupported calls, such as
    /// compactions and watches.
    pub(in crate::clients::etcd) fn confine(&self, mut request: Request) -> Option<Request> {
        let key = |key: &mut Bytes| *key = [&self.prefix[..], key].concat().into();
        let keys = |keys: &mut Keys| match keys {
            Keys::One(one) => key(one),
            Keys::Between(from, to) => [from, to].into_iter().for_each(key),
        };
        let lease = |lease: &mut Lease| lease.0 = lease.0.wrapping_add(self.lease_offset);
        match &mut request {
            Request::Range(range) => keys(range),
            Request::Put(put) => key(&mut put.key),
            Request::Grant(id, _) | Request::Renew(id) | Request::Revoke(id) => lease(id),
            Request::Compact(_) | Request::Watch(_) => return None,
            Request::Txn(txn) => {
                txn.conditions.iter_mut().for_each(|condition| key(&mut condition.key));
                for step in &mut txn.steps {
                    match step {
                        Step::Range(range) => keys(range),
                        Step::Put(Put { key: one, .. }) | Step::Delete(one) => key(one),
                        Step::PutWith(put, id) => {
                            key(&mut put.key);
                            lease(id);
                        }
                    }
                }
            }
        }
        Some(request)
    }

    /// Removes the prefix from the keys in a response. A key without the prefix is left for the workload to
    /// detect.
    pub(in crate::clients::etcd) fn strip(&self, answer: &mut Answer) {
        match answer {
            Answer::Range(found) => {
                for found in found.iter_mut().filter(|found| found.key.starts_with(&self.prefix)) {
                    found.key = found.key.slice(self.prefix.len()..);
                }
            }
            Answer::Txn(txn) => txn.answers.iter_mut().for_each(|answer| self.strip(answer)),
            _ => {}
        }
    }

    /// Returns the auth token, or `None` if requests need none. Logs in at `node` if no token is cached.
    pub(in crate::clients::etcd) async fn token(
        &self,
        node: &Channel,
    ) -> Result<Option<AsciiMetadataValue>, Status> {
        let Login { user, password, .. } = &self.login;
        if user.is_empty() || password.is_empty() {
            return Ok(None);
        }
        // Don't hold the lock during the call, or one partitioned node would block the clients of all nodes.
        let known = self.known_token().clone();
        let token = if let Some(token) = known {
            token
        } else {
            let request = AuthenticateRequest { name: user.clone(), password: password.expose().to_owned() };
            let token = match AUTHENTICATE.call(node, request).await {
                Ok(response) => response.token,
                Err(status) if status.message().ends_with("authentication is not enabled") => String::new(),
                Err(status) => return Err(status),
            };
            self.known_token().insert(token).clone()
        };
        Ok(token.parse().ok().filter(|_| !token.is_empty()))
    }

    /// Discards the token after an authentication error, so that the next request logs in again. Tokens
    /// expire, and a node forgets them when it restarts.
    pub(in crate::clients::etcd) fn notice(&self, status: &Status) {
        if status.code() == Code::Unauthenticated
            || status.message().ends_with("revision of auth store is old")
        {
            *self.known_token() = None;
        }
    }

    fn known_token(&self) -> MutexGuard<'_, Option<String>> {
        self.token.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a call that isn't part of the history, with the probe timeout. The error is a message for the
    /// user.
    pub(super) async fn call<Q: Message, R: Message + Default>(
        &self,
        method: &Method<Q, R>,
        node: &Channel,
        request: Q,
    ) -> Result<R, String> {
        let limit = self.login.transport.probe_timeout();
        let call = async { method.call_with(node, self.token(node).await?, request).await };
        match timeout(limit, call).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(status)) => {
                self.notice(&status);
                Err(root(&status))
            }
            Err(_elapsed) => Err(format!("no response within {limit:?}")),
        }
    }

    /// A channel that connects when it is first used, and again after the connection was lost.
    pub(super) fn channel(&self, address: SocketAddr) -> Channel {
        let transport = self.login.transport.clone();
        let host = transport.host(address);
        let authority = if host.socket.is_some() { "localhost".to_owned() } else { host.to_string() };
        let endpoint = Endpoint::from_shared(format!("http://{authority}"));
        let endpoint = endpoint
            .expect("a host with a port makes a valid URL")
            .connect_timeout(transport.probe_timeout());
        endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
            let transport = transport.clone();
            async move {
                let secured = transport.secure(transport.plain(address).await?, address, Some("h2")).await;
                secured.map(|secured| TokioIo::new(secured.stream))
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_is_for_the_lease_that_was_granted() {
        let namespace = Namespace { lease_offset: 1 << 24, ..Namespace::new(Login::default(), "run_") };
        let own = Lease((1 << 24) + 7);
        let grant = |lease| Request::Grant(lease, 5);
        assert_eq!(namespace.confine(grant(Lease(7))), Some(grant(own)));
        assert_eq!(namespace.confine(Request::Renew(Lease(7))), Some(Request::Renew(own)));
    }
}
