//! The route through which a client restores a version on a simulated relay, without HTTP.

use std::sync::Arc;

use driftwood_crdt::Delta;
use driftwood_sync::DocumentName;
use driftwood_sync::restore::{self, Admission};
use serde_json::json;
use tokio::sync::oneshot;

use super::Relay;
use crate::pipeline::event_loop::stepping::Step;
use crate::pipeline::handle::{Commit, Request};
use crate::util::json::to_value;

impl Relay {
    /// Decides about a user's edit that restores the version with this ID and checksum, and commits it if it is admitted. A quota or a
    /// full disk can still refuse that commit.
    ///
    /// # Errors
    /// If the history lacks that version, or cannot keep the present.
    ///
    /// # Panics
    /// If the edit is no restore.
    pub fn restore_version(
        &mut self,
        name: &DocumentName,
        (id, checksum): (u64, u32),
        (user, edit): (&str, &Delta),
    ) -> anyhow::Result<Admission> {
        let id = format!("{id:016x}");
        let admission = self.history.admit_restore(name, (&id, checksum), edit)?;
        if admission == Admission::Admitted {
            let commit = Commit {
                document: name.clone(),
                delta: edit.encode().into(),
                principal: Some(user.into()),
                claims: Some(Arc::new(to_value(&json!({ "sub": user })))),
                last: restore::last_dot(edit).expect("the edit is a restore"),
                only_at: None,
                serial_base: None,
            };
            let (answer, _waiting) = oneshot::channel();
            self.step(Step::Request(Request::Commit { commit, answer }));
            self.finish_requests();
        }
        Ok(admission)
    }
}
