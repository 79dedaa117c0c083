//! A placeholder tracer for unsupported architectures. Starting a process always fails.

use std::io;
use std::net::Ipv4Addr;

use crate::cluster::Cluster;
use crate::disks::Disks;
use crate::network::Network;
use crate::process::{Program, Record};
use crate::scheduler::Time;

fn unsupported() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "virtual time needs an x86-64 processor")
}

pub(crate) fn continue_in_child() -> io::Result<()> {
    Err(unsupported())
}

pub(crate) enum Tracer {}

impl Tracer {
    pub(crate) fn start(
        _program: &Program,
        _seed: u64,
        _now: Time,
        _: Option<&Cluster>,
    ) -> io::Result<Tracer> {
        Err(unsupported())
    }

    pub(crate) fn network(&mut self) -> Option<&mut Network> {
        match *self {}
    }

    pub(crate) fn disks(&mut self) -> Option<&mut Disks> {
        match *self {}
    }

    pub(crate) fn shift_clock(&mut self, _host: Ipv4Addr, _offset: i64) -> u64 {
        match *self {}
    }

    pub(crate) fn suspected_hang(&self) -> Option<String> {
        match *self {}
    }

    pub(crate) fn reseed(&mut self, _seed: u64, _now: Time) {
        match *self {}
    }

    pub(crate) fn run(&mut self, _now: Time) -> io::Result<()> {
        match *self {}
    }

    pub(crate) fn write(&mut self, _bytes: &[u8]) {
        match *self {}
    }

    pub(crate) fn backlog(&self) -> usize {
        match *self {}
    }

    pub(crate) fn close_input(&mut self) {
        match *self {}
    }

    pub(crate) fn now(&self) -> Time {
        match *self {}
    }

    pub(crate) fn next_wakeup(&self) -> Option<Time> {
        match *self {}
    }

    pub(crate) fn record(&self) -> &Record {
        match *self {}
    }

    pub(crate) fn record_mut(&mut self) -> &mut Record {
        match *self {}
    }
}
