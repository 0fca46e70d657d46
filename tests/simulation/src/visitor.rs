//! A short-lived process without storage, such as a serverless function.

use std::rc::Rc;

use driftwood_crdt::Doc;
use driftwood_sync::{DocumentName, Frame, LinkId};
use serde_json::json;

use crate::content::{self, Change, Edit};
use crate::light::{Client, Content};
use crate::rng::Rng;
use crate::secrets::Editor;
use crate::story::{User, Visit};

/// Something that a visitor did.
pub(crate) enum Deed {
    /// It sends a message, or with `None` closes the connection.
    Send(Option<Frame>),
    Downloaded(Box<Doc>),
    Changed(Change),
}

pub(crate) struct Visitor {
    pub(crate) user: User,
    pub(crate) name: DocumentName,
    pub(crate) relay: usize,
    pub(crate) link: LinkId,
    /// When the process ends at the latest; `None` once it has ended.
    pub(crate) deadline: Option<u64>,
    pub(crate) deeds: Vec<Deed>,
    visit: Visit,
    /// The letter that it has yet to insert.
    letter: Option<char>,
    is_downloaded: bool,
    rng: Rng,
    document: Rc<Content>,
}

impl Drop for Visitor {
    fn drop(&mut self) {
        self.document.client.kill();
    }
}

impl Visitor {
    pub(crate) fn start(
        (user, name, letter): (User, DocumentName, char),
        (relay, link): (usize, LinkId),
        (visit, now): (Visit, u64),
        rng: Rng,
    ) -> Self {
        let docs = json!([{ "prefix": name.as_str(), "right": "write" }]);
        let claims = json!({ "sub": user.name(), "exp": u32::MAX, "docs": docs });
        let token = driftwood_relay::simulation::token(claims).expect("the claims are valid");
        let client = Client::start(token, false, now, rng.fork());
        let document = client.open_document(&name);
        client.release();
        client.set_link(Some(link));
        let mut visitor = Self {
            user,
            name,
            relay,
            link,
            deadline: Some(now + visit.lifetime_ms),
            deeds: Vec::new(),
            visit,
            letter: Some(letter),
            is_downloaded: false,
            rng,
            document,
        };
        if visit.is_hasty {
            visitor.write(now);
        }
        visitor.send();
        visitor
    }

    /// Delivers a message, or with `None` the end of the connection.
    pub(crate) fn receive(&mut self, now: u64, frame: Option<&Frame>) {
        if self.deadline.is_none() {
            return;
        }
        let client = self.document.client.clone();
        client.set_time(now);
        match frame {
            Some(frame) => client.receive(frame),
            None => client.set_link(None),
        }
        if !self.is_downloaded && client.node().is_synced(&self.name) {
            self.is_downloaded = true;
            let doc = self.document.doc.borrow().clone();
            self.deeds.push(Deed::Downloaded(Box::new(doc)));
            self.write(now);
        }
        self.send();
        if self.letter.is_none() && !self.document.has_unsent() {
            self.end(now);
        }
    }

    /// Ends the process. Unless it is killed, it returns its replica IDs first, whether or not its edit is saved.
    pub(crate) fn end(&mut self, now: u64) {
        let (document, client) = (self.document.clone(), self.document.client.clone());
        self.deadline = None;
        if !self.visit.is_killed {
            client.set_time(now);
            if document.has_unsent() {
                client.suspend();
            } else {
                client.complete(async move { document.close().await.is_ok() });
            }
            self.send();
        }
        self.deeds.push(Deed::Send(None));
    }

    fn write(&mut self, now: u64) {
        let Some(letter) = self.letter.take() else {
            return;
        };
        self.document.edit(|doc| {
            let applied = content::apply(
                (doc, &mut Editor::default()),
                Edit::Insert(letter, 0),
                now,
                &self.rng,
            );
            let (delta, changes) = applied.expect("an insertion is a change");
            self.deeds.extend(changes.into_iter().map(Deed::Changed));
            delta
        });
    }

    fn send(&mut self) {
        let outgoing = self.document.client.outgoing.take();
        self.deeds.extend(outgoing.into_iter().map(Deed::Send));
    }
}
