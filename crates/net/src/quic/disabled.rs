//! Replaces the QUIC transport when the `quic` feature is off. `quic://` addresses then use `wss://`.

use std::future::{Ready, ready};

use driftwood_sync::LinkKind;

use crate::connection::{Closed, Links};
use crate::tls::Trust;

pub(crate) enum OutgoingConnection {}

pub(crate) fn dial(_: &str, _: u16, _: &Trust) -> Ready<Result<OutgoingConnection, &'static str>> {
    ready(Err("built without the `quic` feature"))
}

impl OutgoingConnection {
    pub(crate) fn drive<F>(&self, _: &Links, _: LinkKind, _: F) -> Ready<Closed> {
        match *self {}
    }
}
