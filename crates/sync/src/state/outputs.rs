//! The outputs of the current call.

use crate::base::encryption::is_reserved;
use crate::base::error::{ErrorCode, ProtocolError, Reporter};
use crate::base::ids::{Channel, DocumentName, LinkId};
use crate::protocol::compression::compress;
use crate::protocol::message::Message;
use crate::protocol::output::{Frame, Output};
use crate::protocol::workspace::WorkspaceMessage;

/// Outputs in execution order.
#[derive(Debug, Default)]
pub(crate) struct Outputs {
    list: Vec<Output>,
}

impl Outputs {
    pub(crate) fn push(&mut self, output: Output) {
        self.list.push(output);
    }

    pub(crate) fn send(&mut self, link: LinkId, message: &Message) {
        self.send_frame(link, message.channel(), message.encode());
    }

    pub(crate) fn send_frame(&mut self, link: LinkId, channel: Option<Channel>, frame: Frame) {
        self.push(Output::Send {
            link,
            channel,
            frame,
        });
    }

    /// Sends an error on this node's `channel`, so that it cannot overtake earlier messages about the
    /// document.
    pub(crate) fn send_error(
        &mut self,
        link: LinkId,
        channel: Option<Channel>,
        (code, about, value): (ErrorCode, Option<Channel>, u64),
    ) {
        let error = Message::Error { code, about, value };
        self.send_frame(link, channel, error.encode());
    }

    /// Reports a locally detected error to the I/O layer.
    pub(crate) fn problem(
        &mut self,
        document: Option<&DocumentName>,
        link: Option<LinkId>,
        code: ErrorCode,
        value: u64,
    ) {
        let error = ProtocolError {
            code,
            value,
            reporter: Reporter::Here,
        };
        self.push(Output::Problem {
            document: document.cloned(),
            link,
            error,
        });
    }

    pub(crate) fn send_workspace(&mut self, link: LinkId, message: &WorkspaceMessage) {
        self.send_frame(link, None, compress(message.encode()));
    }

    /// Sends a relay's message about the workspace with this prefix. Ciphertext does not shrink, so it is not compressed.
    pub(crate) fn send_to_subscriber(
        &mut self,
        link: LinkId,
        prefix: &str,
        message: &WorkspaceMessage,
    ) {
        if is_reserved(prefix) {
            self.send_frame(link, None, message.encode());
        } else {
            self.send_workspace(link, message);
        }
    }

    /// Drops the frames for which `is_unwanted` holds. It gets their link and their channel.
    pub(crate) fn drop_frames(&mut self, is_unwanted: &dyn Fn(LinkId, Channel) -> bool) {
        self.list.retain(|output| {
            !matches!(output, Output::Send { link, channel: Some(key), .. } if is_unwanted(*link, *key))
        });
    }

    pub(crate) fn pending(&self) -> &[Output] {
        &self.list
    }

    pub(crate) fn drain(&mut self) -> impl Iterator<Item = Output> + '_ {
        self.list.drain(..)
    }
}
