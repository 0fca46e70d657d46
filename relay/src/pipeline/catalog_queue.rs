//! The work that the event loop collects for the catalog: changed documents, and the listings that wait for it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_sync::{DocumentName, LinkId};
use tokio::sync::Notify;

use crate::rules::Rules;

/// Questions are answered together until they name this many documents.
const BATCH_DOCUMENTS: usize = 512;

/// Bounds the waiting searches. A subscription is charged for its search only until it is replaced.
const SEARCHED_DOCUMENTS_MAX: usize = 200_000;

/// The content of an [`Event::ReadFields`](driftwood_sync::Event::ReadFields).
#[derive(Clone)]
pub(crate) struct FieldsQuestion {
    pub(crate) link: LinkId,
    pub(crate) ticket: u64,
    pub(crate) documents: Vec<(DocumentName, u64)>,
}

/// The content of an [`Event::FindChanged`](driftwood_sync::Event::FindChanged).
pub(crate) struct Search {
    pub(crate) link: LinkId,
    pub(crate) ticket: u64,
    pub(crate) after: u64,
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
    /// The number of times that work was added.
    additions: AtomicU64,
    questions: Mutex<VecDeque<FieldsQuestion>>,
    searches: Mutex<VecDeque<Search>>,
    pub(crate) on_search: Notify,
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
        self.additions.fetch_add(1, Ordering::SeqCst);
        self.on_change.notify_one();
    }

    pub(crate) fn add(&self, name: &DocumentName) {
        if lock(&self.changed).insert(name.clone()) {
            self.additions.fetch_add(1, Ordering::SeqCst);
            self.on_change.notify_one();
        }
    }

    pub(crate) fn add_all(&self, names: &[DocumentName]) {
        for name in names {
            self.add(name);
        }
    }

    /// Returns a number that grows with each changed document and each change of the rules.
    pub(crate) fn additions(&self) -> u64 {
        self.additions.load(Ordering::SeqCst)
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

    /// Queues a search, unless too many are waiting.
    pub(crate) fn search(&self, search: Search) -> bool {
        let mut searches = lock(&self.searches);
        let waiting = searches.iter().map(|it| it.documents.len() + 1);
        let has_room = waiting.sum::<usize>() < SEARCHED_DOCUMENTS_MAX;
        searches.extend(has_room.then_some(search));
        self.on_search.notify_one();
        has_room
    }

    #[cfg(feature = "simulation")]
    pub(crate) fn has_work_for_listings(&self) -> bool {
        self.has_questions() || !lock(&self.searches).is_empty()
    }

    pub(crate) fn take_search(&self) -> Option<Search> {
        lock(&self.searches).pop_front()
    }

    pub(crate) fn forget_link(&self, link: LinkId) {
        lock(&self.searches).retain(|it| it.link != link);
        lock(&self.questions).retain(|it| it.link != link);
    }
}
