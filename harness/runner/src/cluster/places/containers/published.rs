//! Forwards the published ports of services, on the clients' own loopback interface.
//!
//! Some nodes tell their clients to connect to `127.0.0.1:PORT`. The machine's real ports are never used.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::hosts::Host;
use crate::containers::Project;

/// Maps each published port to its container address. If a service has several replicas, the first one gets
/// the port.
pub(super) fn ports(hosts: &[Host], project: &Project) -> BTreeMap<u16, SocketAddr> {
    let mut ports = BTreeMap::new();
    for host in hosts {
        for (target, published) in &project.services[&host.service].ports {
            if let Some(published) = published {
                ports.entry(*published).or_insert((host.address(), *target).into());
            }
        }
    }
    ports
}

/// Listens on `127.0.0.1:port`, and returns a task that forwards each connection to `target`.
pub(super) fn forward(port: u16, target: SocketAddr) -> io::Result<impl Future<Output = ()>> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    Ok(async move {
        let mut connections = JoinSet::new();
        while let Ok((mut client, _)) = listener.accept().await {
            while connections.try_join_next().is_some() {}
            connections.spawn(async move {
                let mut server = TcpStream::connect(target).await?;
                client.set_nodelay(true)?;
                server.set_nodelay(true)?;
                tokio::io::copy_bidirectional(&mut client, &mut server).await
            });
        }
    })
}
