//! Shares an open document between the parts of an app, as `open()` does in both real clients.

use std::rc::Rc;
use std::time::Duration;

use driftwood_client_core::driver::State;
use driftwood_client_core::driver::io::{Content as _, Host as _};
use driftwood_sync::{DocumentName, Level};

use crate::device::Effect;
use crate::device::client::{Client, Content, Failure, Handle};
use crate::story::Profile;

/// No wait for a silent relay ends sooner.
const SILENCE: Duration = Duration::from_millis(1_500);

impl Client {
    /// Returns whether a browser's app is opening or closing a document.
    pub(super) fn is_changing_hands(&self, name: &DocumentName) -> bool {
        let is_closing = |it: Rc<Content>| !it.is_background() && it.users.get() == 0;
        self.opening.borrow().contains(name) || self.document(name).is_some_and(is_closing)
    }

    /// Opens a document for the app, or adds a user to it.
    pub(super) async fn acquire(&self, name: &DocumentName) -> Result<Rc<Content>, Failure> {
        if self.profile == Profile::Native {
            return self.acquire_native(name).await;
        }
        while self.is_changing_hands(name) {
            self.next_event().await;
        }
        let mut document = self.document(name).filter(|it| !it.is_background());
        if document.is_none() {
            self.opening.borrow_mut().insert(name.clone());
            let result = self.retain().open(name.clone(), Some(Handle::Open)).await;
            if let Ok(opened) = &result {
                self.check_replacement(opened);
                if self.host().setup.has_journal {
                    let _the_app_does_without_it = opened.open_journal().await;
                }
            }
            self.opening.borrow_mut().remove(name);
            self.pump();
            document = Some(result.inspect_err(|_| self.release())?);
        }
        let document = document.expect("it has been opened");
        document.users.set(document.users.get() + 1);
        Ok(document)
    }

    async fn acquire_native(&self, name: &DocumentName) -> Result<Rc<Content>, Failure> {
        let now = self.host().now;
        let is_broken = self.host().disk.is_broken(now);
        let is_in_memory = |it: Rc<Content>| it.users.get() > 0 || it.unsaved(Level::Local) > 0;
        if is_broken && !self.document(name).is_some_and(is_in_memory) {
            return Err(Failure::Disk);
        }
        self.hold(name);
        let document = self.share(name).await?;
        document.users.set(document.users.get() + 1);
        Ok(document)
    }
}

impl Content {
    /// Waits as `open()` does for a document without content, and reports the result if the app would rely on it. The story goes
    /// on meanwhile, as an app may that shows the download.
    pub(super) async fn wait_for_content(self: Rc<Self>) {
        let (client, name) = (&self.client, &self.name);
        let (was_loaded, start) = (self.status().loaded, client.now());
        client
            .host()
            .effects
            .push(Effect::Opening((name.clone(), start)));
        if self.needs_download() {
            self.download(&|| false).await;
        }
        let status = self.status();
        // If the relay does not answer, a document that an earlier visit has found empty still counts as loaded.
        let has_answer = status.state == State::Online && client.now() < start + SILENCE;
        let is_loaded = if was_loaded {
            status.synced && has_answer
        } else {
            status.loaded && status.state != State::Local
        };
        if is_loaded && self.is_open() {
            let effect = Effect::Loaded((name.clone(), start), self.version().clone());
            client.host().effects.push(effect);
        }
    }

    /// Removes a user. The future closes a browser's document if that was the last one.
    pub(super) fn give_up(self: Rc<Self>) -> impl std::future::Future<Output = ()> {
        let is_browser = self.client.profile == Profile::Browser;
        self.users.set(self.users.get() - 1);
        if !is_browser {
            self.client.update(|core| core.release(&self.name));
        }
        let closes = is_browser && self.users.get() == 0;
        async move {
            if closes {
                let _an_event_reports_it = self.close().await;
            }
        }
    }
}
