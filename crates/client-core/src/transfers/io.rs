//! Lets a transfer be written as an `async fn`, although nothing here does IO.
//!
//! Each `await` leaves a command for the shell, or a deadline. The machine polls a transfer again when that has ended, so no
//! executor and no waker is involved.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::{DocumentName, Time};

use super::{
    Answer, Command, Limits, Link, RemoteStatus, Request, Ticket, TransferError, Work, refusal,
};
use crate::attachments::{FileId, References, Retry};
use crate::code;

/// The relay answers a long poll within 20 seconds.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const PART_TIMEOUT_MAX: Duration = Duration::from_secs(300);

/// Unwraps the variant of [`Answer`] that a command names.
macro_rules! answer {
    ($variant:ident, $answer:expr) => {
        match $answer {
            $crate::transfers::Answer::$variant(value) => value,
            _ => unreachable!("a shell has completed a command with another answer"),
        }
    };
}
pub(super) use answer;

/// The transfer that awaits a command, and the result once that has arrived.
type Slot<E> = (Ticket, Option<Box<Result<Answer, E>>>);

/// What the machine and its transfers share.
pub(super) struct Shared<E> {
    pub(super) now: Time,
    /// The earliest end of a pause.
    pub(super) deadline: Option<Time>,
    /// Whether something has happened since the transfers were last polled.
    pub(super) has_news: bool,
    /// Whether that concerns all transfers, and otherwise those that it concerns.
    pub(super) wakes_all: bool,
    pub(super) woken: Vec<Ticket>,
    /// The transfer that is being polled.
    pub(super) polled: Ticket,
    /// The downloads that wait for another's request to end.
    pub(super) queued: VecDeque<Ticket>,
    pub(super) commands: VecDeque<Command<E>>,
    pub(super) link: Link<E>,
    /// How often the link or its token has changed, and how often the link was lost.
    changes: u64,
    losses: u64,
    pub(super) limits: Option<Limits>,
    /// The duration and the length of the upload part from which the next timeout is derived.
    pub(super) last_part: (Duration, u64),
    /// The offsets that uploads have reached.
    pub(super) progress: Vec<(FileId, u64)>,
    /// The files of which a part is being downloaded.
    pub(super) receiving: Vec<FileId>,

    pub(super) answers: BTreeMap<Ticket, Slot<E>>,
    last_ticket: u64,
}

impl<E> Shared<E> {
    pub(super) fn ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    pub(super) fn set_link(&mut self, link: Link<E>) {
        self.limits.take_if(|_| matches!(link, Link::Absent));
        self.link = link;
        self.wake_all();
        self.changes += 1;
        self.losses += u64::from(!self.is_reachable());
    }

    pub(super) fn wake(&mut self, transfer: Ticket) {
        self.woken.push(transfer);
        self.has_news = true;
    }

    pub(super) fn wake_all(&mut self) {
        (self.wakes_all, self.has_news) = (true, true);
    }

    fn is_reachable(&self) -> bool {
        matches!(self.link, Link::Online | Link::Connecting)
    }
}

/// The lock is never contended. It only lets a shell move the machine to another thread.
#[derive(Clone)]
pub(super) struct Io<E>(Arc<Mutex<Shared<E>>>);

/// Runs a function when a transfer ends or is cancelled.
pub(super) struct OnDrop<F: FnMut()>(pub(super) F);

impl<F: FnMut()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}

impl<E: TransferError> Io<E> {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Shared {
            now: Time::default(),
            deadline: None,
            has_news: false,
            wakes_all: false,
            woken: Vec::new(),
            polled: Ticket(0),
            queued: VecDeque::new(),
            commands: VecDeque::new(),
            link: Link::Absent,
            changes: 0,
            losses: 0,
            limits: None,
            last_part: (Duration::ZERO, 0),
            progress: Vec::new(),
            receiving: Vec::new(),
            answers: BTreeMap::new(),
            last_ticket: 0,
        })))
    }

    pub(super) fn with<T>(&self, action: impl FnOnce(&mut Shared<E>) -> T) -> T {
        action(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn emit(&self, command: Command<E>) {
        self.with(|it| it.commands.push_back(command));
    }

    /// Waits until `check` returns a value.
    pub(super) async fn until<T>(&self, mut check: impl FnMut(&mut Shared<E>) -> Option<T>) -> T {
        poll_fn(|_| self.with(&mut check).map_or(Poll::Pending, Poll::Ready)).await
    }

    /// Waits for a new connection or token, and at most for `delay`.
    pub(super) async fn pause(&self, delay: Option<Duration>) {
        let (due, changes) = self.with(|it| (delay.map(|delay| it.now + delay), it.changes));
        self.until(|it| {
            if it.changes != changes || due.is_some_and(|due| due <= it.now) {
                return Some(());
            }
            it.deadline = it.deadline.into_iter().chain(due).min();
            None
        })
        .await;
    }

    /// Emits a command and waits for its result. The sync connection has a heartbeat, so it notices a dead network long before a
    /// request times out, and its loss ends the request.
    async fn ask(&self, command: impl FnOnce(Ticket) -> Command<E>) -> Result<Answer, E> {
        let (ticket, losses) = self.with(|it| (it.ticket(), it.losses));
        let command = command(ticket);
        let is_request = matches!(command, Command::Request(..));
        self.with(|it| it.answers.insert(ticket, (it.polled, None)));
        self.emit(command);
        let _abort = OnDrop(|| {
            if matches!(self.with(|it| it.answers.remove(&ticket)), Some((_, None))) && is_request {
                self.emit(Command::Abort(ticket));
            }
        });
        self.until(|it| match it.answers.get(&ticket) {
            _ if is_request && it.losses != losses => Some(Err(offline())),
            Some((_, Some(_))) => it.answers.remove(&ticket)?.1.map(|it| *it),
            _ => None,
        })
        .await
    }

    pub(super) async fn work(&self, work: Work) -> Result<Answer, E> {
        self.ask(|ticket| Command::Work(ticket, work)).await
    }

    /// Makes a request, and turns an error status into an error.
    pub(super) async fn request(&self, request: Request, timeout: Duration) -> Result<Answer, E> {
        if !self.with(|it| it.is_reachable()) {
            return Err(offline());
        }
        match self
            .ask(|it| Command::Request(it, request, timeout))
            .await?
        {
            Answer::Refused {
                status,
                retry_after_s,
                code,
                message,
            } => Err(match (code, Retry::of_response(status, retry_after_s)) {
                (None, Retry::Never) if status == 413 => {
                    unsupported(&format!("{message}, so it refuses request bodies of 1 MiB"))
                }
                (None, Retry::Never) => unsupported(&message),
                (code, retry) => E::new(
                    code.as_deref().unwrap_or(code::TRANSFER_FAILED),
                    message,
                    retry,
                ),
            }),
            answer => Ok(answer),
        }
    }

    pub(super) async fn status(
        &self,
        file: &FileId,
        wait: Option<&'static str>,
    ) -> Result<RemoteStatus, E> {
        let request = Request::Status {
            file: file.clone(),
            wait,
        };
        Ok(answer!(Status, self.request(request, QUERY_TIMEOUT).await?))
    }

    pub(super) async fn list(&self, document: &DocumentName) -> Result<References, E> {
        let request = Request::List(document.clone());
        Ok(answer!(
            Listing,
            self.request(request, QUERY_TIMEOUT).await?
        ))
    }
}

pub(super) fn offline<E: TransferError>() -> E {
    let message = "the attachment cannot be transferred, because no relay is connected";
    E::new(code::OFFLINE, message.into(), Retry::WithBackoff)
}

pub(super) fn unsupported<E: TransferError>(problem: &str) -> E {
    refusal(
        code::ATTACHMENTS_UNSUPPORTED,
        format!("{problem}; upgrade the relay or configure its proxy"),
    )
}
