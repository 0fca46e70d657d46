//! Starts and polls the transfers, and acts on their results.

use std::future::Future;
use std::mem::take;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use driftwood_sync::DocumentName;

use super::{Documents, Transfers, describe, failure};
use crate::attachments::{Attempt, FileId, References, RemoteState, Retry};
use crate::code;
use crate::transfers::download::{Download, REQUESTS_MAX};
use crate::transfers::io::{Io, Shared};
use crate::transfers::records::Sequel;
use crate::transfers::{
    Answer, Change, Command, Record, RemoteStatus, Task, Ticket, TransferError, Wait, refusal,
};

/// The result of a transfer.
pub(super) enum Ended<E> {
    /// Without a change, the file was discarded or is no longer unsent.
    Upload(FileId, Result<Option<Change>, E>),
    Check(FileId, Result<RemoteStatus, E>),
    /// One file of a document's prefetch.
    Prefetch(DocumentName, Result<(), E>),
    Task(Result<Answer, E>),
}

pub(super) type Job<E> = Pin<Box<dyn Future<Output = Ended<E>> + Send>>;

/// The running download of a document's files for offline use.
pub(super) struct Prefetch<E> {
    document: DocumentName,
    /// One transfer for each file, once the references are read, and the number that have not ended.
    transfers: Vec<Ticket>,
    running: usize,
    failure: Option<E>,
}

impl<E> Prefetch<E> {
    pub(super) fn new(document: DocumentName) -> Self {
        Self {
            document,
            transfers: Vec::new(),
            running: 0,
            failure: None,
        }
    }
}

impl<E: TransferError> Transfers<E> {
    /// Starts a call of the app.
    pub fn start(&mut self, task: Task) -> Ticket {
        self.spawn(|io, ticket| async move {
            let download = |file, size, wait| Download {
                io: io.clone(),
                file,
                size,
                wait,
                task: Some(ticket),
            };
            Ended::Task(match task {
                Task::Download(file, size, wait) => download(file, size, wait).verified().await,
                Task::Fetch(file, size, wait) => download(file, size, wait)
                    .fetch()
                    .await
                    .map(|()| Answer::Done),
                Task::List(name, wait) => io.listed(&name, wait).await.map(Answer::Listing),
                Task::Evict(name, files) => io.evict(name, files).await,
                Task::SizeLimit(size) => Ok(Answer::Length(Some(io.size_limit(size).await))),
            })
        })
    }

    /// Abandons a task. A later download resumes from the stored parts.
    pub fn cancel(&mut self, task: Ticket) {
        self.jobs.remove(&task);
        // The deadline may be that of its pause.
        self.io.with(|it| it.deadline.map(|_| it.wake_all()));
    }

    /// Returns the documents whose files are being prefetched.
    pub fn prefetching(&self) -> impl Iterator<Item = &DocumentName> {
        self.prefetches.iter().map(|it| &it.document)
    }

    /// Abandons a running prefetch, because the document's files are no longer kept.
    pub fn cancel_prefetch(&mut self, name: &DocumentName) {
        if let Some(index) = self.prefetch_of(name) {
            for transfer in self.prefetches.swap_remove(index).transfers {
                self.cancel(transfer);
            }
            self.queue.prefetched(name, None);
        }
    }

    fn prefetch_of(&self, name: &DocumentName) -> Option<usize> {
        self.prefetching().position(|it| it == name)
    }

    /// Answers [`Command::ReadReferences`]. The files are downloaded without waiting for missing ones.
    pub fn references_read(&mut self, name: &DocumentName, references: Result<References, E>) {
        // The prefetch that has asked may have been cancelled.
        let Some(index) = self
            .prefetch_of(name)
            .filter(|it| self.prefetches[*it].running == 0)
        else {
            return;
        };
        self.prefetches[index].running = 1 + references.as_ref().map_or(0, References::len);
        for (sha256, size) in references.iter().flatten() {
            let (document, sha256, size) = (name.clone(), sha256.clone(), *size);
            let file = FileId { document, sha256 };
            let transfer = self.spawn(|io, _| async move {
                let download = Download {
                    io,
                    file,
                    size,
                    wait: Wait::Never,
                    task: None,
                };
                let result = download.fetch().await;
                Ended::Prefetch(download.file.document, result)
            });
            self.prefetches[index].transfers.push(transfer);
        }
        self.on_prefetched(name, references.map(drop));
    }

    /// A prefetch reports any other failure in preference to a missing file.
    fn on_prefetched(&mut self, name: &DocumentName, result: Result<(), E>) {
        let Some(index) = self.prefetch_of(name) else {
            return;
        };
        let Prefetch {
            running,
            failure: first,
            ..
        } = &mut self.prefetches[index];
        // The shell refuses further parts once no workspace keeps the files.
        if let Some(error) = result.err().filter(|it| it.code() != code::CLOSED)
            && first
                .as_ref()
                .is_none_or(|it| it.code() == code::ATTACHMENT_MISSING)
        {
            *first = Some(error);
        }
        *running -= 1;
        if *running == 0 {
            let subject = format!("an attachment of \"{name}\" was not downloaded");
            let failure = self.prefetches.swap_remove(index).failure;
            self.queue
                .prefetched(name, failure.map(|it| describe(&subject, &it)));
        }
    }

    fn spawn<F>(&mut self, job: impl FnOnce(Io<E>, Ticket) -> F) -> Ticket
    where
        F: Future<Output = Ended<E>> + Send + 'static,
    {
        let ticket = self.io.with(Shared::ticket);
        self.io.with(|it| it.wake(ticket));
        self.jobs
            .insert(ticket, Box::pin(job(self.io.clone(), ticket)));
        ticket
    }

    pub(super) fn start_upload(&mut self, documents: &dyn Documents, file: FileId) {
        // A relay that has lost its record of the purge would accept the file.
        if documents.is_purged(&file.document) {
            return self.on_upload_failed(file, refusal(code::PURGED, "the document was purged"));
        }
        self.spawn(|io, _| async move {
            let result = io.upload(&file).await;
            Ended::Upload(file, result)
        });
    }

    pub(super) fn start_check(&mut self, file: FileId) {
        self.spawn(|io, _| async move {
            let result = io.status(&file, Some("replicated")).await;
            Ended::Check(file, result)
        });
    }

    pub(super) fn run_jobs(&mut self) {
        let mut woken = self.io.with(|it| take(&mut it.woken));
        if self.io.with(|it| take(&mut it.wakes_all)) {
            woken = self.jobs.keys().copied().collect();
            self.io
                .with(|it| (it.deadline, it.queued) = Default::default());
        }
        let mut ended = Vec::new();
        for ticket in woken {
            self.run_job(ticket, &mut ended);
        }
        // Thousands of downloads can be queued, so they are polled only while a request can start.
        for _ in 0..self.io.with(|it| it.queued.len()) {
            let next = |it: &mut Shared<E>| {
                (it.receiving.len() < REQUESTS_MAX).then(|| it.queued.pop_front())?
            };
            let Some(ticket) = self.io.with(next) else {
                break;
            };
            self.run_job(ticket, &mut ended);
        }
        for (file, sent) in self.io.with(|it| take(&mut it.progress)) {
            self.queue.progressed(&file, sent);
            self.touch(&file.document);
        }
        for (ticket, result) in ended {
            match result {
                Ended::Upload(file, Ok(Some(change))) => {
                    self.request(Record::Change(file, change), Sequel::EndUpload);
                }
                Ended::Upload(file, Ok(None)) => self.end_upload(file, Attempt::Done),
                Ended::Upload(file, Err(error)) => self.on_upload_failed(file, error),
                Ended::Check(file, result) => self.checked(&file, result),
                Ended::Prefetch(name, result) => self.on_prefetched(&name, result),
                Ended::Task(result) => self.io.emit(Command::Finished(ticket, result)),
            }
        }
    }

    fn run_job(&mut self, ticket: Ticket, ended: &mut Vec<(Ticket, Ended<E>)>) {
        self.io.with(|it| it.polled = ticket);
        if let Some(job) = self.jobs.get_mut(&ticket)
            && let Poll::Ready(result) = job.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        {
            self.jobs.remove(&ticket);
            ended.push((ticket, result));
        }
    }

    pub(super) fn on_upload_failed(&mut self, file: FileId, error: E) {
        if error.code() == code::OFFLINE {
            self.end_upload(file, Attempt::Interrupted);
        } else if error.retry() == Retry::Never {
            self.request(Record::AbandonIfRemoved(file), Sequel::Refuse(error));
        } else {
            let failure = failure(&file, "remains unsent", &error);
            self.end_upload(file, Attempt::Failed(failure));
        }
    }

    pub(super) fn end_upload(&mut self, file: FileId, attempt: Attempt<E>) {
        self.queue.attempted(self.now(), &file, attempt);
        self.io.emit(Command::Release(file));
    }

    pub(super) fn checked(&mut self, file: &FileId, result: Result<RemoteStatus, E>) {
        let state = |it: RemoteStatus| RemoteState {
            is_stored: it.is_stored,
            is_replicated: it.is_replicated,
        };
        let result = result
            .map(state)
            .map_err(|it| failure(file, "is not replicated", &it));
        self.queue.checked(self.now(), file, result);
    }
}
