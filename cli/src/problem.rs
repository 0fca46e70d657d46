//! Turns client errors and events into messages with remedies.

use driftwood_client::storage::StoreError;
use driftwood_client::{Connection, Error, ErrorCode, Event, ProtocolError, RefusedWork, Reporter};

use crate::output::{complain, one_line, tell};

/// Describes a protocol error, with its code.
pub(crate) fn explain(error: ProtocolError) -> String {
    let words = match error.code {
        ErrorCode::Unauthenticated => &format!(
            "authentication failed: {} (--token-file)",
            error.explanation()
        ),
        ErrorCode::Forbidden => "permission denied",
        ErrorCode::Purged => {
            "the document was purged on the relay; the local copy remains, and you can copy its content to a new note"
        }
        ErrorCode::ForgedReplica => {
            "local changes use a replica ID that belongs to another user; sync once with that user's token or one with `admin` access"
        }
        ErrorCode::StorageFull => "the relay's disk is full",
        ErrorCode::StoreCorrupt => "the relay's copy is damaged",
        ErrorCode::ClockAhead => {
            "a change has a timestamp in the future; correct this computer's clock and sync again"
        }
        code if code.depends_on_keys() => {
            "a name that contains `.e2ee/` marks an encrypted document, and the CLI has no keys; for an existing plain note, pass --plain-prefix here and to the relay"
        }
        _ => &error.explanation(),
    };
    format!("{words} ({})", error.code)
}

/// Names the side that refused a document's changes, such as "this device", for use in a message.
pub(crate) fn refuser(error: ProtocolError) -> &'static str {
    match (error.code, error.reporter) {
        (ErrorCode::LimitDelta, Reporter::Here) => "this device",
        (code, _) if code.depends_on_keys() => "this device",
        _ => "the relay",
    }
}

/// Describes an edit that has left its note, with the remedy.
pub(crate) fn refusal(work: &RefusedWork) -> String {
    let (message, code) = (one_line(&work.message), work.code);
    format!("edit refused: {message} ({code}); see `driftwood refused`")
}

/// Describes a client error, with its remedy.
pub(crate) fn describe(error: &Error) -> String {
    match error {
        Error::Protocol(error) => explain(*error),
        error => format!("{error}{}", remedy(error)),
    }
}

/// Returns advice to append to an error's message, or an empty string.
pub(crate) fn remedy(error: &Error) -> String {
    match error {
        Error::Damaged { document, .. } => format!(
            "; the other documents are unaffected; to download this one again, run `driftwood forget {document} --unsynced` and then `driftwood sync {document}`"
        ),
        Error::Store { cause, .. } if matches!(**cause, StoreError::Full) => {
            "; free disk space and try again".into()
        }
        _ => String::new(),
    }
}

/// Returns the warning to show for an event, if any.
pub(crate) fn warning(event: &Event) -> Option<String> {
    match event {
        Event::NearLimit {
            document,
            code,
            used,
            limit,
        } => Some(format!(
            "warning: `{document}` {}",
            near_limit(*code, *used, *limit)
        )),
        Event::Expired(document) => Some(format!(
            "warning: `{document}` was deleted elsewhere and has expired, so only its newest edits remain; `driftwood recover {document}` brings back the rest"
        )),
        Event::EditHidden { document, edit } => Some(format!(
            "warning: an edit of `{document}` is hidden, because `{}` was deleted elsewhere",
            edit.path
        )),
        Event::ReplicaChanged {
            forked: Some(document),
            ..
        } => Some(format!(
            "`{document}`: a copy of this folder has used the same replica ID; switching to a new ID"
        )),
        _ => None,
    }
}

/// Reports an event of a long-running command on standard error.
pub(crate) fn log_event(relay: &str, event: &Event) {
    match event {
        Event::Connection(Connection::Online(over)) => {
            tell(format_args!("connected to {relay} over {over}"));
        }
        Event::Connection(Connection::Offline { reason, retry_in }) => {
            let retry = retry_in.map(|delay| format!("; retrying in {:.1} s", delay.as_secs_f32()));
            tell(format_args!(
                "no connection to {relay}: {reason}{}",
                retry.unwrap_or_default()
            ));
        }
        Event::Connection(Connection::Refused(error))
            if error.code == ErrorCode::UnsupportedVersion || error.code.concerns_address() =>
        {
            complain(format_args!(
                "{}; changes stay on this device until then",
                explain(*error)
            ));
        }
        Event::Connection(Connection::Refused(error)) => complain(format_args!(
            "{}; from now on only changes on this device are shown",
            explain(*error)
        )),
        Event::Error { document, error } => match (document, error) {
            (Some(name), Error::Protocol(error)) => complain(format_args!(
                "{} rejected `{name}`: {}",
                refuser(*error),
                explain(*error)
            )),
            (None, Error::Protocol(error)) => tell(format_args!("the relay: {}", explain(*error))),
            _ => complain(format_args!("{}; trying again", describe(error))),
        },
        // The document's error has already reported work that stays in it.
        Event::Refused(work) if !work.applied => {
            complain(format_args!("`{}`: {}", work.name, refusal(work)));
        }
        event => warning(event).into_iter().for_each(complain),
    }
}

/// Describes how close a document is to a limit, and the remedy.
fn near_limit(code: ErrorCode, used: u64, limit: u64) -> String {
    let (unit, remedy) = match code {
        ErrorCode::LimitReplicas => ("replica IDs", "copy its content to a new note"),
        ErrorCode::LIMIT_DOCUMENT_SIZE => (
            "bytes",
            "delete content, or raise the relay's --max-document-bytes or --memory",
        ),
        _ => return format!("is near a limit: {used} of {limit} ({code})"),
    };
    format!("uses {used} of at most {limit} {unit}; {remedy} ({code})")
}
