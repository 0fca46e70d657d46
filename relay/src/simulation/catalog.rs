//! The catalog's tasks in a simulated relay.

use std::sync::Arc;

use driftwood_store::Store;
use driftwood_sync::Node;
use ring::digest::{SHA256, digest};

use super::{AttachmentFolder, Relay};
use crate::builds::Builds;
use crate::catalog::local::LocalTable;
use crate::catalog::slots::Medium;
use crate::catalog::{Catalog, Table as _, listings};
use crate::pipeline::event_loop::stepping::Step;
use crate::pipeline::handle::{Handle, Request};
use crate::server::setup;
use crate::settings::Options;

pub(super) fn open(
    (node, options, handle): (&mut Node, &Options, &Handle),
    source: (Arc<dyn Store>, Arc<Builds>),
    files: &AttachmentFolder,
) -> anyhow::Result<Arc<Catalog>> {
    let key = digest(&SHA256, &node.config().node.0.to_le_bytes());
    let epoch = node.store_epoch().unwrap_or_default();
    let medium = Medium::in_memory(files.catalog.clone(), source.1.memory());
    let table = Box::new(LocalTable::open(medium, epoch, key.as_ref().try_into()?)?);
    let header = table.header()?;
    listings::set_head(node, (header.key, header.head));
    let (encrypted, queue) = (setup::encrypted_names(options)?, &handle.catalog);
    Ok(Catalog::new(table, source, encrypted, Arc::clone(queue)))
}

impl Relay {
    /// Brings the catalog's rows up to date. Each [tick](Self::tick) does that too.
    ///
    /// # Panics
    /// If the store fails.
    pub fn update_catalog(&mut self) {
        let result = self.catalog.step(&mut self.catalog_pass);
        result.expect("the store is readable");
        let head = *self.catalog.subscribe().borrow();
        let call = Box::new(move |node: &mut Node| listings::set_head(node, head));
        self.step(Step::Request(Request::WithNode(call)));
    }

    pub(super) fn serve_listings(&mut self) {
        if let Some(search) = self.catalog.queue.take_search() {
            let names = self
                .catalog
                .find_changed(&search)
                .expect("memory is readable");
            return self.step(Step::Request(Request::Changed(
                search.link,
                search.ticket,
                names,
            )));
        }
        let answers = self.catalog.answer(&self.catalog.queue.take_questions());
        let answers = answers.expect("the store is readable");
        self.step(Step::Request(Request::Fields(answers)));
    }
}

impl AttachmentFolder {
    /// Returns the stored bytes of the catalog.
    pub fn catalog_bytes(&self) -> Vec<u8> {
        self.catalog.bytes()
    }
}
