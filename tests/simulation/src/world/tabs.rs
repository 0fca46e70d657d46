//! Connects the two tabs of a browser, and plays what happens to a page and its storage.

use super::World;
use crate::device::{Removal, Shell, TabNotice};
use crate::network::End;
use crate::story::Profile;

impl World {
    /// Gives a tab's sibling the notices, and links the two if both listen.
    pub(super) fn update_sibling(&mut self, index: usize, notices: &[TabNotice]) {
        let Some(other) = self.monitor.sibling(index) else {
            return;
        };
        let sibling = &mut self.devices[other];
        if !notices.is_empty()
            || sibling
                .shell()
                .is_some_and(|it| it.has_lock_news(&sibling.host))
        {
            sibling.with(|shell, host| shell.hear(host, notices));
            self.after_device(other);
        }
        let awaits = |tab: usize| self.devices[tab].shell().is_some_and(Shell::awaits_tab);
        if awaits(index) && awaits(other) {
            let link = self.network.open(End::Tab(index), End::Tab(other));
            self.devices[other].with(|shell, host| shell.link_tab(host, link));
            self.devices[index].with(|shell, host| shell.link_tab(host, link));
            self.after_device(index);
            self.after_device(other);
        }
    }

    /// Lets a browser's app remove stored copies. Returns whether it did.
    pub(super) fn remove(&mut self, index: usize, removal: &Removal) -> bool {
        let is_browser = self.monitor.setup(index).profile == Profile::Browser;
        let is_removed = is_browser && self.devices[index].remove(removal);
        if is_removed {
            self.on_removed(index, removal);
        }
        is_removed
    }

    /// Signs a browser's user out of all tabs.
    pub(super) fn wipe(&mut self, index: usize, ms: u64) {
        if self.remove(index, &Removal::Wipe) {
            for tab in self.monitor.tabs(index) {
                self.devices[tab].sign_out(self.now + ms);
            }
        }
    }

    /// Leaves a browser's page, and checks that its edits are stored.
    pub(super) fn leave_page(&mut self, index: usize, cached_ms: Option<u64>) {
        if self.monitor.setup(index).profile == Profile::Native {
            return;
        }
        let replacements = |world: &Self| world.devices[index].host.disk.contents().plans.len();
        let (edited, before) = (self.versions_to_store(index), replacements(self));
        self.devices[index].leave_page(cached_ms.map(|ms| self.now + ms));
        // A replacement renumbers the edits. `check_rules` follows them.
        if replacements(self) == before {
            self.check_stored(index, edited);
        }
        if cached_ms.is_none() {
            self.monitor.reloaded(index);
        }
    }
}
