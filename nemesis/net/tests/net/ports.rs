//! Tests port reservation.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, TcpStream};

use nemesis_net::Port;

use crate::own_process::in_own_process;

#[test]
fn reserved_port_rejects_connections_while_no_node_listens() {
    in_own_process(|| {
        let port = Port::reserve().unwrap();
        for _ in 0..3 {
            let rejected = TcpStream::connect(port.address()).unwrap_err();
            assert_eq!(rejected.kind(), ErrorKind::ConnectionRefused);
            let node = TcpListener::bind(port.address()).expect("the node can bind it");
            let client = TcpStream::connect(port.address()).unwrap();
            let (server, _) = node.accept().unwrap();
            drop(server); // the server closes first: its side lingers in TIME_WAIT
            drop(client);
        }
    });
}

#[test]
fn failed_bind_gets_a_hint() {
    assert!(Port::explain("OSError: [Errno 98] Address already in use").contains("SO_REUSEADDR"));
    assert_eq!(Port::explain("no such file"), "no such file");
}

#[test]
fn reserved_port_is_given_to_no_other_socket() {
    let ours: Vec<Port> = (0..50).map(|_| Port::reserve().unwrap()).collect();
    let numbers: BTreeSet<SocketAddr> = ours.iter().map(Port::address).collect();
    assert_eq!(numbers.len(), ours.len());
    let others: Vec<TcpListener> = (0..200).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
    assert!(others.iter().all(|other| !numbers.contains(&other.local_addr().unwrap())));
}
