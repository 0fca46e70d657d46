//! Replaces the QUIC transport when the `quic` feature is off. `quic://` addresses then use `wss://`.

use std::future::{ready, Ready};

use driftwood_sync::LinkKind;

use crate::connection::{Ended, Links};
use crate::tls::Trust;

pub(crate) enum Dialled {}

pub(crate) fn dial(_: &str, _: u16, _: &Trust) -> Ready<Result<Dialled, &'static str>> {
    ready(Err("built without the `quic` feature"))
}

impl Dialled {
    pub(crate) fn drive<F>(&self, _: &Links, _: LinkKind, _: F) -> Ready<Ended> {
        match *self {}
    }
}
