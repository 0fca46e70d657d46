//! The routes' access check and error codes, for a simulated relay.

use std::sync::Arc;

use driftwood_sync::{DocumentName, Right};

use super::{Caller, Problem, Rejection};
use crate::access::Access;
use crate::attachments::AttachmentError;

/// An HTTP error status, and the error's code.
pub(crate) struct Refusal(pub(crate) (u16, &'static str));

impl From<AttachmentError> for Refusal {
    fn from(error: AttachmentError) -> Self {
        Self(Rejection::from(error).status_and_code())
    }
}

/// Checks a token on a relay without an authorization endpoint, and returns its user.
pub(crate) fn authorize(
    access: &Access,
    token: &[u8],
    document: &DocumentName,
    right: Right,
) -> Result<Arc<str>, Refusal> {
    let refusal = |problem| Refusal(Rejection::Request(problem).status_and_code());
    let login = access.login(Some(token), None).map_err(Problem::Login);
    let caller = Caller(Some(login.map_err(refusal)?));
    let user = caller.principal().filter(|_| caller.may(document, right));
    user.cloned().ok_or_else(|| refusal(Problem::Forbidden))
}
