//! Replaces `engine` in builds without the `tls` feature. Its types are uninhabited.

use std::io::{self, IoSlice, Read, Write};

use tokio::io::ReadBuf;

use super::files::Contents;
use super::{BadTls, Protocols, TlsPortSettings};

pub(super) enum Context {}

impl Context {
    pub(super) fn new(_: &TlsPortSettings, _: &Contents) -> Result<Context, BadTls> {
        Err(BadTls::new(
            "this program was built without TLS: build `raft-node` with the feature `tls`, or `harness` with `full`",
        ))
    }

    pub(super) fn shares_ca_with(&self, _: &Context) -> bool {
        match *self {}
    }

    pub(super) fn accept(&self, _: Protocols) -> io::Result<Box<Session>> {
        match *self {}
    }

    pub(super) fn connect(&self, _: &str, _: Protocols) -> io::Result<Box<Session>> {
        match *self {}
    }
}

#[derive(Debug)]
pub(crate) enum Session {}

impl Session {
    pub(super) fn handshake(&mut self, _: &mut (impl Read + Write)) -> io::Result<()> {
        match *self {}
    }

    pub(super) fn check_names(&self, _: &TlsPortSettings) -> io::Result<()> {
        match *self {}
    }

    pub(crate) fn common_name(&self) -> Option<String> {
        match *self {}
    }

    pub(super) fn speaks_http2(&self) -> bool {
        match *self {}
    }

    pub(super) fn read(&mut self, _: &mut (impl Read + Write), _: &mut ReadBuf<'_>) -> io::Result<()> {
        match *self {}
    }

    pub(super) fn write(&mut self, _: &mut (impl Read + Write), _: &[IoSlice<'_>]) -> io::Result<usize> {
        match *self {}
    }

    pub(super) fn flush(&mut self, _: &mut impl Write) -> io::Result<()> {
        match *self {}
    }

    pub(super) fn has_ended(&self) -> bool {
        match *self {}
    }

    pub(super) fn is_flushed(&self) -> bool {
        match *self {}
    }

    pub(super) fn close(&mut self, _: &mut impl Write) -> io::Result<()> {
        match *self {}
    }
}
