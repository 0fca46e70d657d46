//! What only a browser's app does: it has a sibling tab, leaves the page, and removes stored copies.

use driftwood_client_core::driver::io::Storage as _;
use driftwood_client_core::storage::removal::Removal;
use driftwood_sync::{Frame, Input, Level, LinkId};

use super::Shell;
use crate::device::{Effect, Host, TabNotice};

impl Shell {
    /// Returns whether the tab is on the channel between the tabs, and has no link yet.
    pub(crate) fn awaits_tab(&self) -> bool {
        self.client.has_joined.get() && self.client.tab_link.get().is_none()
    }

    /// Returns whether the tab is about to get the lock of the leader, or has lost it.
    pub(crate) fn has_lock_news(&self, host: &Host) -> bool {
        (self.workspace.as_ref()).is_some_and(|it| it.index.has_lock_news(&host.disk.leader()))
    }

    pub(in crate::device) fn tab_link(&self) -> Option<LinkId> {
        self.client.tab_link.get()
    }

    pub(crate) fn link_tab(&mut self, host: &mut Host, link: LinkId) {
        self.call(host, |Self { client, .. }| {
            client.tab_link.set(Some(link));
            client.connected(link, None);
        });
    }

    /// Delivers a message of the sibling tab, or with `None` the news that it has left.
    pub(crate) fn receive_from_tab(
        &mut self,
        host: &mut Host,
        link: LinkId,
        frame: Option<&Frame>,
    ) {
        self.call(host, |Self { client, .. }| match frame {
            _ if client.tab_link.get() != Some(link) => {}
            Some(frame) => {
                let bytes = frame.to_vec();
                client.input(Input::Received { link, bytes });
            }
            None => {
                client.tab_link.set(None);
                client.disconnected(link);
                client.on_tab_left();
            }
        });
    }

    /// Delivers the notices of the sibling tab, if this one listens.
    pub(crate) fn hear(&mut self, host: &mut Host, notices: &[TabNotice]) {
        self.call(host, |Self { client, .. }| {
            for notice in notices.iter().filter(|_| client.has_joined.get()) {
                match notice {
                    TabNotice::Written(name) => client.on_copy_written(name.as_str()),
                    TabNotice::Stored(name) => client.reread(name),
                    TabNotice::Removed(removal) => client.on_removal_announced(removal),
                }
            }
        });
    }

    /// Tells every tab that stored copies were removed.
    pub(in crate::device) fn announce_removal(&mut self, host: &mut Host, removal: &Removal) {
        self.call(host, |Self { client, .. }| {
            let notice = TabNotice::Removed(removal.clone());
            client.host().effects.push(Effect::Notify(notice));
            client.calls.forget_changes();
            client.on_removal_announced(removal);
        });
    }

    /// Handles `pagehide`. The browser completes the transactions that the page has started.
    pub(in crate::device) fn suspend(&mut self, host: &mut Host) {
        self.call(host, |Self { client, .. }| {
            if client.is_suspended() {
                return;
            }
            client.suspend();
            for document in client.documents() {
                if document.is_persistent() && document.unsaved(Level::Local) > 0 {
                    client.notify(TabNotice::Stored(document.name.clone()));
                }
            }
            client.leave_tabs();
            client.finish_transactions();
        });
    }

    /// Handles `pageshow`.
    pub(in crate::device) fn resume(&mut self, host: &mut Host) {
        self.call(host, |Self { client, .. }| {
            if client.has_ended() {
                return;
            }
            // The driver leaves it to the shell to protect a replica ID that has unstored changes.
            if !client.is_idle() {
                client.host().disk.retire_leased_ids();
            }
            client.resume();
        });
    }
}
