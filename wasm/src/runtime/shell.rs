//! Implements the driver's traits for [`Client`] and [`Document`].

mod content;
pub(crate) mod host;
mod network;
mod storage;

use std::rc::Weak;

use driftwood_client_core::driver::{self, io};

use crate::runtime::client::Client;
use crate::runtime::document::sink::Sink;
use crate::runtime::document::{Decoded, Document};
use crate::runtime::workspace::Index;

impl io::Shell for Client {
    type Content = Document;
    type Handle = Sink;
    type Index = Index;

    fn create(
        &self,
        me: &Weak<Document>,
        state: driver::Document<Self>,
        decoded: Box<Decoded>,
        sink: Option<Sink>,
    ) -> Document {
        Document::new(me, state, *decoded, sink)
    }
}
