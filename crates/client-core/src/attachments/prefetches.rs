//! The documents whose files are downloaded for offline use.

use std::collections::VecDeque;

use driftwood_sync::DocumentName;

use super::{Command, Failure, Retry};
use crate::code;

const RUNNING_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct Prefetches<E> {
    /// The documents that wait for a slot. A document can be here several times, but runs once for adjacent entries.
    due: VecDeque<DocumentName>,
    running: Vec<DocumentName>,
    /// The documents that wait for a retry, each with what it means for [`Self::is_done`].
    deferred: Vec<(DocumentName, Result<bool, E>)>,
}

impl<E> Prefetches<E> {
    pub(super) fn new() -> Self {
        Self {
            due: VecDeque::new(),
            running: Vec::new(),
            deferred: Vec::new(),
        }
    }

    pub(super) fn request(&mut self, document: DocumentName) {
        self.deferred.retain(|(other, _)| *other != document);
        if self.due.back() != Some(&document) {
            self.due.push_back(document);
        }
    }

    pub(super) fn retry_all(&mut self) {
        for (document, _) in std::mem::take(&mut self.deferred) {
            self.due.push_back(document);
        }
    }

    /// Fills the free slots. A document that has changed while it runs waits for that run to end.
    pub(super) fn advance(&mut self, out: &mut VecDeque<Command<E>>) {
        while self.running.len() < RUNNING_MAX {
            let next = self.due.iter().position(|it| !self.running.contains(it));
            let Some(document) = next.and_then(|index| self.due.remove(index)) else {
                break;
            };
            self.deferred.retain(|(other, _)| *other != document);
            self.running.push(document.clone());
            out.push_back(Command::Prefetch(document));
        }
    }

    pub(super) fn ended(&mut self, document: &DocumentName, failure: Option<Failure<E>>) {
        self.running.retain(|other| other != document);
        let Some(failure) = failure else { return };
        let meaning = match (&*failure.code, failure.retry) {
            // The file's author may still be uploading it, or may never do so.
            (code::ATTACHMENT_MISSING | code::PURGED, _) => Ok(true),
            (_, Retry::Never) => Err(failure.error),
            _ => Ok(false),
        };
        self.deferred.push((document.clone(), meaning));
    }

    /// Returns whether the selected documents have all files that the relay has, or else the first refusal.
    pub(super) fn is_done(&self, selects: &dyn Fn(&str) -> bool) -> Result<bool, &E> {
        let is_inside = |document: &DocumentName| selects(document.as_str());
        if self.running.iter().chain(&self.due).any(is_inside) {
            return Ok(false);
        }
        let mut result = Ok(true);
        for (_, meaning) in self.deferred.iter().filter(|it| is_inside(&it.0)) {
            match meaning {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(error) => result = result.and(Err(error)),
            }
        }
        result
    }
}
