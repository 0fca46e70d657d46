//! A short-lived process without storage, such as a serverless function. It calls the core as `wasm/src/runtime` does.

use driftwood_client_core::identity::{Identity, Opening, PreviousIds, Trust};
use driftwood_client_core::{Command, Core, LocalCopy, Notice, Settings};
use driftwood_crdt::Doc;
use driftwood_sync::{
    Config, DocumentName, Event, Frame, Input, LinkId, LinkKind, NodeId, Role, Time,
};
use serde_json::json;

use crate::content::{self, Change, Edit};
use crate::rng::Rng;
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
    rng: Rng,
    core: Core,
    doc: Doc,
    ids: Identity,
}

impl Visitor {
    pub(crate) fn new(
        (user, name, letter): (User, DocumentName, char),
        (relay, link): (usize, LinkId),
        visit: Visit,
        rng: Rng,
    ) -> Self {
        let docs = json!([{ "prefix": name.as_str(), "right": "write" }]);
        let claims = json!({ "sub": user.name(), "exp": u32::MAX, "docs": docs });
        let token = driftwood_relay::simulation::token(claims).expect("the claims are valid");
        let mut config = Config::new(Role::Client, NodeId(rng.next()));
        config.token = Some(token.into_bytes());
        let copy = LocalCopy {
            is_volatile: true,
            ..LocalCopy::default()
        };
        let opening = Opening {
            lease: None,
            trust: Trust::Always,
            salt: 0,
            version: &copy.version,
            is_volatile: true,
            is_damaged: false,
        };
        let ids = Identity::open(&opening, &PreviousIds::default(), &|| rng.replica());
        let mut core = Core::new(config, Settings::BROWSER);
        core.borrow_replica_ids();
        core.open(&name, &copy, Some(ids.current()));
        let kind = LinkKind::Up;
        core.handle(Input::Connected { link, kind });
        Self {
            user,
            name,
            relay,
            link,
            deadline: None,
            deeds: Vec::new(),
            visit,
            letter: Some(letter),
            rng,
            core,
            doc: Doc::new(ids.current()),
            ids,
        }
    }

    pub(crate) fn start(&mut self, now: u64) {
        self.deadline = Some(now + self.visit.lifetime_ms);
        if self.visit.is_hasty {
            self.write(now);
        }
        self.run(now);
    }

    /// Delivers a message, or with `None` the end of the connection.
    pub(crate) fn receive(&mut self, now: u64, frame: Option<&Frame>) {
        if self.deadline.is_none() {
            return;
        }
        let link = self.link;
        self.core
            .handle(frame.map_or(Input::Disconnected { link }, |frame| {
                let bytes = frame.to_vec();
                Input::Received { link, bytes }
            }));
        self.run(now);
        let is_saved = self
            .core
            .status(&self.name)
            .is_some_and(|it| it.unsent == 0);
        if self.letter.is_none() && is_saved {
            self.end(now);
        }
    }

    /// Ends the process. Unless it is killed, it returns its replica IDs first, whether or not its edit is saved.
    pub(crate) fn end(&mut self, now: u64) {
        self.deadline = None;
        if !self.visit.is_killed && self.core.node().can_return_replica_ids() {
            let own = self.ids.close(self.doc.version(), true).surrender();
            for last in self.ids.take_loan().into_iter().chain(own) {
                self.core.return_replica_id(&self.name, last);
            }
            self.run(now);
        }
        self.deeds.push(Deed::Send(None));
    }

    fn write(&mut self, now: u64) {
        let Some(letter) = self.letter.take() else {
            return;
        };
        if self
            .ids
            .before_edit(None, self.doc.version(), &|| self.rng.replica())
        {
            let _nothing_uncommitted = self.doc.set_replica(self.ids.current());
            self.core.set_replica(&self.name, self.ids.current());
        }
        let applied = content::apply(&mut self.doc, Edit::Insert(letter, 0), now, &self.rng);
        let (delta, changes) = applied.expect("an insertion is a change");
        self.deeds.extend(changes.into_iter().map(Deed::Changed));
        let (document, delta) = (self.name.clone(), delta.encode().into());
        self.core.handle(Input::Local { document, delta });
    }

    fn run(&mut self, now: u64) {
        loop {
            while let Some(command) = self.core.poll(Time::from_millis(now)) {
                self.execute(now, command);
            }
            if !self.core.advance(Time::from_millis(now)) {
                return;
            }
        }
    }

    fn execute(&mut self, now: u64, command: Command) {
        match command {
            Command::Send { frame, .. } => self.deeds.push(Deed::Send(Some(frame))),
            Command::Disconnect { .. } => self.deeds.push(Deed::Send(None)),
            Command::Merge { delta, .. } => {
                if let Err(error) = self.doc.merge_without_events(&delta) {
                    self.core.refuse(error.into(), None);
                }
            }
            Command::Export {
                link,
                since,
                anchors,
                ..
            } => {
                let delta = self.doc.delta_with_anchors(&since, &anchors);
                let deltas = Vec::from_iter((!delta.is_empty()).then(|| delta.encode().into()));
                self.core
                    .exported(&self.name, link, self.doc.version().clone(), deltas);
            }
            Command::Notify(Notice::Event(Event::Lent { last, .. })) => {
                let is_needed = self.ids.borrow(last, self.doc.version());
                if !is_needed {
                    self.core.return_replica_id(&self.name, last);
                }
            }
            Command::Notify(Notice::Synced { .. }) => {
                self.deeds
                    .push(Deed::Downloaded(Box::new(self.doc.clone())));
                self.write(now);
            }
            _ => {}
        }
    }
}
