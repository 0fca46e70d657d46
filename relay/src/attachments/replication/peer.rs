//! The HTTP client for one peer's attachment routes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use driftwood_net::dialer::Address;
use driftwood_net::tls::Trust;
use reqwest::{Client, Method, RequestBuilder, StatusCode, header};
use serde::de::DeserializeOwned;

use super::{OFFSET_HEADER, PEER_HEADER, Replicator, Reply, Request};
use crate::attachments::{Attachment, AttachmentError, Status};
use crate::util::http_client::{FetchError, body};

/// The timeout of one request to the peer. It is long enough for a long poll, or for uploading a file's last part and
/// waiting for the peer to assemble the file.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, thiserror::Error)]
pub(super) enum PeerError {
    #[error("{0}")]
    Unreachable(FetchError),
    #[error("{0}")]
    Transfer(#[from] FetchError),
    #[error("the peer answered HTTP {0}")]
    Refused(StatusCode),
    #[error("the peer does not serve /api/attachments; upgrade it, or add the route to its proxy")]
    Unsupported,
    #[error("the peer has no valid relay token; check its --peer-token")]
    Unauthenticated,
    #[error("the peer sent an invalid response")]
    Malformed,
    #[error("the peer restarted")]
    Restarted,
    #[error(transparent)]
    Local(#[from] AttachmentError),
}

pub(super) struct Peer {
    pub(super) address: Address,
    pub(super) local: Arc<Replicator>,
    client: Client,
}

impl Peer {
    /// Creates a client with the same certificates and proxy rules as the sync connection to this peer.
    pub(super) fn new(local: Arc<Replicator>, address: Address, trust: Option<Trust>) -> Self {
        Self {
            client: driftwood_net::http::client(&address, trust),
            address,
            local,
        }
    }

    /// Offers files to the peer, or polls for the peer's new files. Verifies the peer's token in the reply.
    pub(super) async fn exchange(
        &self,
        offer: Vec<Attachment>,
        after: Option<u64>,
    ) -> Result<Reply, PeerError> {
        let request = Request {
            epoch: self.local.epoch(),
            offer,
            after,
        };
        let body = serde_json::to_vec(&request)
            .expect("a request of strings and numbers serializes to JSON");
        let reply: Reply = match json(self.request(Method::POST, "exchange").body(body)).await {
            Err(PeerError::Refused(StatusCode::NOT_FOUND | StatusCode::NOT_IMPLEMENTED)) => {
                return Err(PeerError::Unsupported);
            }
            reply => reply?,
        };
        if let Some(access) = &self.local.access {
            let login = access.login(reply.token.as_deref().map(str::as_bytes), None);
            if !login.is_ok_and(|login| login.rights.relay) {
                return Err(PeerError::Unauthenticated);
            }
        }
        Ok(reply)
    }

    pub(super) async fn resume(&self, file: &Attachment) -> Result<Status, PeerError> {
        json(
            self.file_request(Method::POST, file)
                .header(header::CONTENT_LENGTH, 0),
        )
        .await
    }

    pub(super) async fn write_part(
        &self,
        file: &Attachment,
        offset: u64,
        part: Bytes,
    ) -> Result<Status, PeerError> {
        json(
            self.file_request(Method::PUT, file)
                .header(OFFSET_HEADER, offset)
                .body(part),
        )
        .await
    }

    pub(super) async fn read_part(
        &self,
        file: &Attachment,
        offset: u64,
    ) -> Result<Bytes, PeerError> {
        let length = file.part_len(offset);
        let mut request = self.file_request(Method::GET, file);
        if length < file.size {
            request = request.header(
                header::RANGE,
                format!("bytes={offset}-{}", offset + length - 1),
            );
        }
        let part = send(request).await?;
        (part.len() as u64 == length)
            .then(|| part.into())
            .ok_or(PeerError::Malformed)
    }

    fn file_request(&self, method: Method, file: &Attachment) -> RequestBuilder {
        self.request(method, &file.sha256.to_string()).query(&[
            ("document", file.document.as_str()),
            ("size", &file.size.to_string()),
        ])
    }

    fn request(&self, method: Method, route: &str) -> RequestBuilder {
        let url = format!("{}/api/attachments/{route}", self.address.http_base());
        let request = self.client.request(method, url).timeout(REQUEST_TIMEOUT);
        let request = request.header(PEER_HEADER, "1");
        match self.local.token() {
            Some(token) => request.bearer_auth(token),
            None => request,
        }
    }
}

async fn send(request: RequestBuilder) -> Result<Vec<u8>, PeerError> {
    let response = request.send().await.map_err(|error| {
        if error.is_connect() {
            PeerError::Unreachable(error.into())
        } else {
            PeerError::Transfer(error.into())
        }
    })?;
    if !response.status().is_success() {
        return Err(PeerError::Refused(response.status()));
    }
    Ok(body(response).await?)
}

async fn json<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, PeerError> {
    serde_json::from_slice(&send(request).await?).map_err(|_| PeerError::Malformed)
}
