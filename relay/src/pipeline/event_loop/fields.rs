//! Connects the rows of workspace listings to the catalog.

use std::sync::Arc;

use driftwood_net::clock;

use super::EventLoop;
use crate::pipeline::catalog_queue::FieldsAnswer;
use crate::rules::Rules;

impl EventLoop {
    pub(super) fn select_fields(&mut self, rules: &Arc<Rules>) {
        self.catalog.set_rules(Arc::clone(rules));
        let selector = Some(Arc::clone(rules) as _);
        (self.outputs).extend(self.node.set_field_selector(clock::now(), selector));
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
