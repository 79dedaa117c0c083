//! The server: proxies, and the HTTP API that controls them.

mod addresses;
mod connections;
mod proxies;
mod proxy;
mod requests;
mod routes;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::{TcpListener, ToSocketAddrs};
use tokio_util::task::AbortOnDropHandle;

use crate::error::ApiError;
use crate::types::Proxy;
use proxies::Proxies;

/// An API server and its proxies. Dropping it closes their ports asynchronously. Use [`stop`](Server::stop)
/// to wait until they are closed.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    proxies: Arc<Proxies>,
    task: AbortOnDropHandle<()>,
}

impl Server {
    /// Starts a Toxiproxy API server with no proxies. Port 0 selects a free port.
    /// The seed determines which connections the toxics affect, and by how much.
    pub async fn bind(address: impl ToSocketAddrs, seed: u64) -> io::Result<Server> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?;
        let proxies = Arc::new(Proxies::new(seed));
        let serving = connections::serve(listener, routes::routes(Arc::clone(&proxies)));
        Ok(Server { address, proxies, task: AbortOnDropHandle::new(tokio::spawn(serving)) })
    }

    /// The address of the API.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The base URL of the API.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Creates proxies from a JSON array, like `POST /populate`. Stops at the first failure.
    pub async fn populate(&self, json: &[u8]) -> Result<Vec<Proxy>, ApiError> {
        let (proxies, failed) = self.proxies.populate(requests::read(json)).await;
        failed.map_or(Ok(proxies), Err)
    }

    /// Stops the API server and closes all proxies. Waits for their ports to become free.
    pub async fn stop(self) {
        self.task.abort();
        // Wait for the task to stop, and ignore its cancellation error.
        let _aborted = self.task.await;
        self.proxies.close().await;
    }
}
