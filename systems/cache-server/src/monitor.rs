//! Serves `/health` and `/metrics` for a standalone server. In a cluster, the Raft thread serves them.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use node::tls::Tls;

use crate::metrics::Metrics;

/// Starts a thread that serves `/health` and `/metrics` at `address`.
pub(crate) fn start(address: SocketAddr, tls: Option<&Tls>, figures: Arc<Metrics>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let served = {
        let _inside = runtime.enter();
        node::serve_figures(node::listen(address)?, tls, Arc::new(move || figures.without_cluster()))?
    };
    std::thread::Builder::new().name("metrics".to_owned()).spawn(move || runtime.block_on(served))?;
    Ok(())
}
