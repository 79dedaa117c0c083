//! Takes the place of `tls.rs` in a build without the feature `tls`.

use std::future::Ready;
use std::io;

use super::transport::{Secured, Stream};
use super::url::TlsSettings;

pub(super) enum Tls {}

impl Tls {
    pub(super) fn load(_: &TlsSettings) -> Result<Tls, String> {
        Err("built without the feature `tls`".to_owned())
    }

    pub(super) fn connect(&self, _: Stream, _: String, _: Option<&str>) -> Ready<io::Result<Secured>> {
        match *self {}
    }
}
