//! Questions a relay before the client syncs with it.
//!
//! While a token is [unverified](super::verification) or a copy [belongs to another relay](super::provenance), a new link goes to a
//! probe and not to the core. A probe has a protocol node of its own and no content, so it can neither upload nor store anything.
//! Once it has its answer, the client connects again.

use std::rc::Rc;
use std::time::Duration;

use driftwood_crdt::VersionVector;
use driftwood_sync::{
    DocumentName, ErrorCode, Event as NodeEvent, Input, LinkId, LinkKind, Node, Output, Scope, Time,
};

use super::Driver;
use super::io::{Event, Shell};
use crate::problem::Impact;

/// How long a relay may take to answer a probe, before the client dials again.
const ANSWER_TIME: Duration = Duration::from_secs(10);

/// One link to a relay. A method returns `None` if the link has ended.
pub(super) struct Probe<S: Shell> {
    client: Rc<S>,
    pub(super) relay: usize,
    link: LinkId,
    node: Node,
    deadline: Time,
    /// The relay's earlier epochs and its current one. Empty until it has stated them.
    pub(super) epochs: Vec<u64>,
    /// The relay's version of each document, or `None` if it has refused the document.
    answers: Vec<(DocumentName, Option<VersionVector>)>,
}

impl<S: Shell> Driver<S> {
    /// Returns whether the client must question a relay before it syncs with it.
    pub fn probes_relays(&self) -> bool {
        self.unverified_token().is_some() || self.core().provenance.has_doubts()
    }

    pub(super) fn start_probe(&self, link: LinkId, relay: usize) {
        let (client, mut config) = (self.shell(), self.node().config().clone());
        let unverified = self.unverified_token();
        let current = self.setup().login.clone().map(|it| it.token);
        config.token = unverified.clone().or(current).map(String::into_bytes);
        let mut node = Node::new(config);
        node.watch_relays();
        // Comparing versions needs no key.
        node.allow_plain(Scope::Prefix("".into()));
        self.core_mut().probes.add(link);
        let mut probe = Probe {
            deadline: client.now() + ANSWER_TIME,
            client: client.clone(),
            relay,
            link,
            node,
            epochs: Vec::new(),
            answers: Vec::new(),
        };
        let kind = LinkKind::Up;
        probe.handle(Input::Connected { link, kind });
        self.spawn(async move {
            // A relay states its epoch only to a client whose login it has accepted.
            probe.wait(&|it| !it.epochs.is_empty()).await;
            match unverified {
                _ if probe.epochs.is_empty() => {}
                Some(token) => client.on_token_accepted(&token),
                None => client.check_provenance(&mut probe).await,
            }
            probe.end(ErrorCode::Timeout);
        });
    }
}

impl<S: Shell> Probe<S> {
    /// Returns the relay's version of each document that it does not refuse, beside the given one.
    pub(super) async fn versions<'a>(
        &mut self,
        documents: &'a [(DocumentName, VersionVector)],
    ) -> Option<Vec<(&'a VersionVector, VersionVector)>> {
        self.wait(&|_| true).await?;
        for (document, version) in documents.iter().cloned() {
            let own = None;
            self.handle(Input::Open {
                document,
                version,
                own,
            });
        }
        let is_done = |it: &Self| documents.iter().all(|(name, _)| it.answer(name).is_some());
        self.wait(&is_done).await?;
        let pair = |(name, ours): &'a (_, _)| Some((ours, self.answer(name)?.clone()?));
        Some(documents.iter().filter_map(pair).collect())
    }

    fn answer(&self, name: &DocumentName) -> Option<&Option<VersionVector>> {
        let found = self.answers.iter().find(|it| it.0 == *name);
        found.map(|it| &it.1)
    }

    /// Handles the link's inputs until a condition holds.
    pub(super) async fn wait(&mut self, is_done: &dyn Fn(&Self) -> bool) -> Option<()> {
        loop {
            let inputs = self.client.core_mut().probes.take_inputs(self.link)?;
            for input in inputs {
                self.handle(input);
            }
            self.client.core_mut().probes.take_inputs(self.link)?;
            if is_done(self) {
                return Some(());
            }
            if self.client.now() >= self.deadline {
                return None;
            }
            self.client.next_event_until(self.deadline).await;
        }
    }

    fn handle(&mut self, input: Input) {
        let (client, link) = (self.client.clone(), self.link);
        if matches!(input, Input::Disconnected { .. }) {
            self.release();
            return client.advance();
        }
        let outputs: Vec<_> = self.node.handle(client.now(), input).collect();
        for event in self.node.events() {
            match event {
                NodeEvent::RelayEpoch { epoch, earlier, .. } => {
                    self.epochs = earlier;
                    self.epochs.push(epoch);
                }
                NodeEvent::RelayVersion { document, version } => {
                    self.answers.push((document, Some(version)));
                }
                _ => {}
            }
        }
        for output in outputs {
            match output {
                Output::Send { channel, frame, .. } => client.send(link, channel, frame),
                Output::Disconnect { code, reason, .. } if self.release() => {
                    client.disconnect(link, code, reason);
                    client.advance();
                }
                Output::Problem {
                    document: Some(name),
                    ..
                } => self.answers.push((name, None)),
                Output::Problem { error, .. } => {
                    let is_login = Impact::of(error, false) == Impact::Login;
                    if is_login && client.on_connection_refused(self.relay, error) {
                        client.emit_all(&Event::Error(error.into()));
                    }
                }
                // The requests to load, merge and store stay unanswered.
                _ => {}
            }
        }
    }

    /// Gives up the link. Returns whether the probe still had it.
    fn release(&self) -> bool {
        self.client.core_mut().probes.remove(self.link)
    }

    /// Closes the link if it is still open. The shell then dials again.
    fn end(&self, reason: ErrorCode) {
        if self.release() {
            let code = reason.close_code().unwrap_or_default();
            self.client.disconnect(self.link, code, reason);
            self.client.advance();
        }
    }
}
