//! Connects the rows and cursors of workspace listings to the catalog.

use std::sync::Arc;

use driftwood_net::clock;
use driftwood_sync::{DocumentName, LinkId};

use super::EventLoop;
use crate::pipeline::catalog_queue::{FieldsAnswer, Search};
use crate::rules::Rules;

impl EventLoop {
    pub(super) fn select_fields(&mut self, rules: &Arc<Rules>) {
        self.catalog.set_rules(Arc::clone(rules));
        let selector = Some(Arc::clone(rules) as _);
        (self.outputs).extend(self.node.set_field_selector(clock::now(), selector));
        self.drain();
    }

    /// Under overload the search finds nothing. The client then notices a wrong checksum, and sends a longer sketch.
    pub(super) fn search(&mut self, search: Search) {
        let (link, ticket) = (search.link, search.ticket);
        if !self.catalog.search(search) {
            self.on_changed(link, ticket, Vec::new());
        }
    }

    pub(super) fn on_changed(&mut self, link: LinkId, ticket: u64, names: Vec<DocumentName>) {
        (self.outputs).extend(self.node.changed_found(clock::now(), link, ticket, names));
        self.drain();
    }

    pub(super) fn on_fields(&mut self, answers: Vec<FieldsAnswer>) {
        let rules = self.catalog.rules();
        for answer in answers {
            if !Arc::ptr_eq(&answer.rules, &rules) {
                self.catalog.ask(answer.question);
                continue;
            }
            let (link, ticket) = (answer.question.link, answer.question.ticket);
            let outputs = (self.node).fields_read(clock::now(), link, ticket, &answer.fields);
            self.outputs.extend(outputs);
            self.drain();
        }
    }
}
