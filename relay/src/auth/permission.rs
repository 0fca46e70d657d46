//! What one grant allows: a level, and a flag for the version history.

use std::str::FromStr;

use driftwood_sync::Right;

/// A grant's level and its `history` flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Permission {
    /// `None` if the authorization endpoint has answered `none`.
    pub(crate) right: Option<Right>,
    /// `None` leaves the decision to `--history-access`.
    pub(crate) history: Option<bool>,
}

/// The permission that one of the caller's grants must have for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    Level(Right),
    /// The right to the history. A grant without the flag has it from the level `default` on.
    History {
        default: Right,
    },
}

impl Permission {
    pub(crate) fn meets(self, need: Need) -> bool {
        match need {
            Need::Level(right) => self.right >= Some(right),
            Need::History { default } => self.history.unwrap_or(self.right >= Some(default)),
        }
    }
}

/// A right as `--doc` and `--auth-rule` write it, such as `write` or `read+history`.
pub(crate) struct RightArgument {
    pub(crate) right: Right,
    pub(crate) history: Option<bool>,
}

impl FromStr for RightArgument {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "`{text}` is not a right; expected read, write or admin, and optionally +history or +no-history"
            )
        };
        let (level, history) = match text.split_once('+') {
            None => (text, None),
            Some((level, "history")) => (level, Some(true)),
            Some((level, "no-history")) => (level, Some(false)),
            Some(_) => return Err(invalid()),
        };
        let right = match level {
            "read" => Right::Read,
            "write" => Right::Write,
            "admin" => Right::Admin,
            _ => return Err(invalid()),
        };
        Ok(Self { right, history })
    }
}
