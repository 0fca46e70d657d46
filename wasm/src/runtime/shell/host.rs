//! The driver's clock, tasks and tokens, and the notices that only the app needs.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;

use driftwood_client_core::Notice;
use driftwood_client_core::driver::io::{Host, HostEvent};
use driftwood_sync::{DocumentName, ErrorCode, Event as NodeEvent, Time};
use js_sys::Uint8Array;
use wasm_bindgen::JsValue;

use crate::net::tabs;
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::{Client, registry, siblings, stashing, tokens};
use crate::runtime::document::sink::Event;
use crate::runtime::refused;
use crate::setup::Login;

/// The second argument is whether the relay has lost data. The third is a document and the hashes of files that it may have freed.
type UploadListener = Box<dyn Fn(&Client, bool, Option<(&str, &str)>)>;

thread_local! {
    /// Starts the upload of attachments, which TypeScript does.
    pub(crate) static UPLOAD_LISTENER: RefCell<Option<UploadListener>> = const { RefCell::new(None) };
}

fn upload_attachments(client: &Client, has_lost_data: bool, files: Option<(&str, &str)>) {
    UPLOAD_LISTENER.with_borrow(|it| {
        it.as_ref()
            .map(|listener| listener(client, has_lost_data, files))
    });
}

fn near_limit(code: ErrorCode, used: u64, limit: u64) -> Failure {
    let message = if code == ErrorCode::LimitReplicas {
        format!(
            "the document uses {used} of {limit} replica IDs; copy its content into a new document before they run out"
        )
    } else {
        format!(
            "the document uses {used} of the {limit} bytes that the relay allows; delete content or split the document"
        )
    };
    Failure::new(code.as_str(), message)
}

impl Host for Client {
    type Error = Failure;

    fn now(&self) -> Time {
        Time::from_millis(self.clock.now_ms())
    }

    fn system_time(&self) -> Time {
        Time::from_millis(host::now_ms())
    }

    fn random(&self) -> u64 {
        host::random_u64()
    }

    fn set_timer(&self, due: Option<Time>) {
        match due {
            Some(due) => self.timer.set(due.since(self.now()).as_millis() as f64),
            None => self.timer.cancel(),
        }
    }

    fn spawn_task(&self, task: Pin<Box<dyn Future<Output = ()>>>) {
        wasm_bindgen_futures::spawn_local(task);
    }

    fn has_token_source(&self) -> bool {
        self.token_source.borrow().is_some()
    }

    async fn request_login(&self) -> Result<Option<Login>, Failure> {
        let source = self.token_source.borrow().clone();
        let promise = source.and_then(|it| it.call0(&JsValue::UNDEFINED).ok());
        tokens::answer(&promise.unwrap_or_default()).await
    }

    fn on(&self, event: HostEvent<'_>) {
        match event {
            HostEvent::Notice(notice) => self.on_notice(notice),
            HostEvent::UploadRound => upload_attachments(self, false, None),
            HostEvent::Written(name) => siblings::note_written(self, name),
            HostEvent::EditedClosed(name) => self
                .tabs()
                .iter()
                .for_each(|it| it.announce_stored(name.as_str())),
            HostEvent::Refused(name, work) => {
                refused::tell(self, name.as_str(), work);
                if let Some(tabs) = self.tabs().filter(|_| self.store().is_some()) {
                    tabs.notify(&tabs::Notice::Refused(name.to_string()));
                }
            }
            HostEvent::UnstorableChange if !self.has_ended() => stashing::save(self),
            HostEvent::End(next) => registry::remove(self, next.map(|it| *it)),
            HostEvent::UnstorableChange | HostEvent::LeaseReplaced(_) => {}
        }
    }
}

impl Client {
    fn on_notice(&self, notice: Notice) {
        let emit = |name: &DocumentName, event| {
            if let Some(document) = self.document(name) {
                document.tell(event);
            }
        };
        match notice {
            Notice::Presence {
                document,
                peer,
                state,
            } => {
                let state = state.map_or(JsValue::UNDEFINED, |it| Uint8Array::from(&*it).into());
                emit(&document, Event::Presence(peer.to_string(), state));
            }
            Notice::Event(NodeEvent::NearLimit {
                document,
                code,
                used,
                limit,
                ..
            }) => {
                emit(&document, Event::Warning(near_limit(code, used, limit)));
            }
            Notice::Event(NodeEvent::RetryAfter { link, wait, .. }) => {
                if let Some(relay) = self.relay_of(link) {
                    self.links.sockets[relay].wait_at_least(wait);
                }
            }
            Notice::RelayLostData => upload_attachments(self, true, None),
            Notice::Event(NodeEvent::LateReferences { document, hashes }) => {
                let mut all = String::new();
                for hash in &hashes {
                    all.push_str(hash);
                }
                upload_attachments(self, false, Some((document.as_str(), &all)));
            }
            _ => {}
        }
    }
}
