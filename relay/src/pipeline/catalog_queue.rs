//! The work that the event loop collects for the catalog: changed documents, and the listings that wait for fields.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_sync::{DocumentName, LinkId};
use tokio::sync::Notify;

use crate::rules::Rules;

/// Questions are answered together until they name this many documents.
const BATCH_DOCUMENTS: usize = 512;

/// The content of an [`Event::ReadFields`](driftwood_sync::Event::ReadFields).
#[derive(Clone)]
pub(crate) struct FieldsQuestion {
    pub(crate) link: LinkId,
    pub(crate) ticket: u64,
    pub(crate) documents: Vec<(DocumentName, u64)>,
}

pub(crate) struct FieldsAnswer {
    pub(crate) question: FieldsQuestion,
    /// The rules that have selected the fields.
    pub(crate) rules: Arc<Rules>,
    pub(crate) fields: Vec<Option<Arc<str>>>,
}

#[derive(Default)]
pub(crate) struct CatalogQueue {
    rules: Mutex<Arc<Rules>>,
    changed: Mutex<BTreeSet<DocumentName>>,
    questions: Mutex<VecDeque<FieldsQuestion>>,
    pub(crate) on_change: Notify,
    pub(crate) on_question: Notify,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl CatalogQueue {
    pub(crate) fn rules(&self) -> Arc<Rules> {
        Arc::clone(&lock(&self.rules))
    }

    pub(crate) fn set_rules(&self, rules: Arc<Rules>) {
        *lock(&self.rules) = rules;
        self.on_change.notify_one();
    }

    pub(crate) fn add(&self, name: &DocumentName) {
        if lock(&self.changed).insert(name.clone()) {
            self.on_change.notify_one();
        }
    }

    pub(crate) fn add_all(&self, names: &[DocumentName]) {
        for name in names {
            self.add(name);
        }
    }

    pub(crate) fn take_changed(&self) -> BTreeSet<DocumentName> {
        std::mem::take(&mut lock(&self.changed))
    }

    pub(crate) fn ask(&self, question: FieldsQuestion) {
        lock(&self.questions).push_back(question);
        self.on_question.notify_one();
    }

    pub(crate) fn has_questions(&self) -> bool {
        !lock(&self.questions).is_empty()
    }

    /// Takes the oldest questions. Many clients ask about a changed document at once, so they share one lookup.
    pub(crate) fn take_questions(&self) -> Vec<FieldsQuestion> {
        let (mut questions, mut taken, mut documents) = (lock(&self.questions), Vec::new(), 0);
        while let Some(question) = questions.pop_front_if(|_| documents < BATCH_DOCUMENTS) {
            documents += question.documents.len();
            taken.push(question);
        }
        taken
    }

    pub(crate) fn forget_link(&self, link: LinkId) {
        lock(&self.questions).retain(|it| it.link != link);
    }
}
