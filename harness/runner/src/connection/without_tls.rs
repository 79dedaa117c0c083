//! Takes the place of `tls.rs` in a build without the feature `tls`.

use std::future::Ready;
use std::io;

use system_file::url::TlsSettings;

use crate::connection::error::Problem;
use crate::connection::transport::{Secured, Stream};

pub(crate) enum Tls {}

impl Tls {
    pub(crate) fn load(_: &TlsSettings) -> Result<Tls, Problem> {
        Err(Problem::WithoutTls)
    }

    pub(crate) fn connect(&self, _: Stream, _: String, _: Option<&str>) -> Ready<io::Result<Secured>> {
        match *self {}
    }
}
