//! The sync result of one document.

use serde_json::json;

use crate::commands::count;

#[derive(Default)]
pub(super) struct Summary {
    pub(super) received: u64,
    pub(super) sent: u64,
    pub(super) state: State,
}

#[derive(Default, PartialEq)]
pub(super) enum State {
    #[default]
    Pending,
    Done,
    /// Neither this device nor the relay has the document.
    Missing {
        requested: bool,
    },
    /// The relay refused a document that the user did not ask for.
    Skipped(String),
    Failed(String),
}

impl Summary {
    pub(super) fn is_failure(&self) -> bool {
        matches!(
            self.state,
            State::Failed(_) | State::Missing { requested: true }
        )
    }

    pub(super) fn describe(&self) -> String {
        let moved = match (self.received, self.sent) {
            (0, 0) => "up to date".to_owned(),
            (received, 0) => format!("{} received", count(received, "change")),
            (0, sent) => format!("{} sent", count(sent, "change")),
            (received, sent) => format!("{} received, {sent} sent", count(received, "change")),
        };
        match &self.state {
            State::Done => moved,
            State::Pending if self.sent == 0 => "not confirmed".to_owned(),
            State::Pending => format!("{moved}, not confirmed"),
            State::Missing { .. } => NOT_FOUND.to_owned(),
            State::Skipped(why) => format!("skipped: {why}"),
            State::Failed(trouble) => trouble.clone(),
        }
    }

    pub(super) fn to_json(&self, name: &str) -> serde_json::Value {
        let trouble = match &self.state {
            State::Done | State::Pending => None,
            State::Missing { .. } => Some(NOT_FOUND),
            State::Skipped(trouble) | State::Failed(trouble) => Some(&**trouble),
        };
        json!({
            "name": name,
            "came": self.received,
            "sent": self.sent,
            "done": matches!(self.state, State::Done),
            "trouble": trouble,
        })
    }
}

const NOT_FOUND: &str =
    "not found on this device or the relay; sync the device that created it first";
