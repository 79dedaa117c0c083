//! Tests with real sockets and processes.

mod environment;
mod network;
mod orphans;
mod own_process;
mod ports;
