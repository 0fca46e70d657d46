//! Passes logins to the access policy, and the policy's decisions to the sync state machine (`Node`).

use driftwood_net::random;
use driftwood_sync::{Input, LinkId, Node, Token};

use super::EventLoop;
use crate::access::{Effect, Resource, Sessions};
use crate::telemetry::traces::{Operation, Parent, Timing};

impl EventLoop {
    /// Verifies a connection's token. Returns the `Input` that admits the connection, or queues the outputs that refuse it.
    pub(super) fn login(&mut self, link: LinkId, token: &Token) -> Option<Input> {
        let Some(sessions) = &mut self.sessions else {
            return Some(Input::Denied { link });
        };
        let begun = std::time::Instant::now();
        let verified = sessions.login(link, &token.0);
        let accepted = verified.is_ok();
        let timing = Timing::since(begun).failed(!accepted);
        let traces = self.metrics.traces();
        traces.record(Operation::Login, Parent::Link(link), timing, || {
            [
                ("driftwood.link", link.0.into()),
                ("driftwood.accepted", accepted.into()),
            ]
        });
        self.metrics.login(accepted);
        match verified {
            Ok(rights) => {
                self.links.admit(link, &rights);
                Some(Input::Admitted { link, rights })
            }
            Err(denial) => {
                self.outputs
                    .extend(self.node.deny(driftwood_net::clock::now(), link, denial));
                None
            }
        }
    }

    pub(super) fn update_access(
        &mut self,
        update: impl FnOnce(&mut Sessions, &Node) -> Vec<Effect>,
    ) {
        let Some(sessions) = &mut self.sessions else {
            return;
        };
        for effect in update(sessions, &self.node) {
            let (node, outputs, now) = (
                &mut self.node,
                &mut self.outputs,
                driftwood_net::clock::now(),
            );
            match effect {
                Effect::Access(link, Resource::Document(document), Ok(right), _) => {
                    outputs.extend(node.set_access(now, link, &document, right));
                }
                Effect::Access(link, Resource::Document(document), Err(_), _) => {
                    outputs.extend(node.access_unavailable(now, link, &document));
                }
                Effect::Access(link, Resource::Workspace(prefix), Ok(right), shares) => {
                    outputs.extend(node.set_workspace_shares(now, link, &prefix, right, shares));
                }
                Effect::Access(link, Resource::Workspace(prefix), Err(_), _) => {
                    outputs.extend(node.workspace_access_unavailable(now, link, &prefix));
                }
                Effect::Deny(link, denial) => outputs.extend(node.deny(now, link, denial)),
                Effect::Publish(payload) => outputs.extend(node.publish(now, random(), &payload)),
                Effect::Replicate(entries) => outputs.extend(node.add_revocations(now, entries)),
            }
            self.drain();
        }
    }
}
