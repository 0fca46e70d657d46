//! The handle of a document's history on the relay.

mod json;
mod restore;

use driftwood_client_core::code;
use driftwood_crdt::{Doc, Kind, Path, PathStep, ReplicaId, Unit, VersionOp};
use driftwood_sync::{AuthoredRange, Authors, Level};
use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::Document;
use crate::error::{Error, Result};

/// The versions that a relay with `--history` keeps of a document. All devices see the same ones. This value counts as a handle
/// of the document.
///
/// Every method asks the relay. It fails with [`Error::History`] if the relay is unreachable or refuses the request, and with
/// [`Error::NoRelay`] if there is none. For an encrypted document, it fails with `HISTORY_UNSUPPORTED` and makes no request.
///
/// ```
/// # async fn example(doc: driftwood_client::Document) -> driftwood_client::Result<()> {
/// let history = doc.history();
/// doc.edit(|edit| edit.text("body").insert(0, "Draft"))?;
/// let draft = history.name(Some("Draft"), None).await?;
/// doc.edit(|edit| edit.text("body").insert(5, " two"))?;
/// assert_eq!(history.read(&draft.id).await?.text("body").to_string(), "Draft");
/// history.restore(&draft.id).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct History(Document);

/// A version in a [`History`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Version {
    /// Identifies the version.
    pub id: String,
    /// When its last change reached the relay, in Unix milliseconds.
    #[serde(rename = "time")]
    pub time_ms: u64,
    /// The authors of the changes since the previous version.
    pub users: Vec<String>,
    /// Whether each of those changes has a verified author.
    pub verified: bool,
    /// The version's name.
    pub label: Option<String>,
}

/// One difference between two versions.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct HistoryChange {
    /// The path of the container. It is empty for the map of root containers.
    pub path: Vec<PathStep>,
    /// The kind of the container.
    pub container: Kind,
    /// The difference. Text offsets are in Unicode scalar values.
    pub op: VersionOp,
    /// The author, if the relay knows one.
    pub user: Option<String>,
    /// Whether the change was uploaded with that user's token, and no relay disagrees.
    pub verified: bool,
    /// The minute of the change by its writer's clock, in Unix milliseconds.
    pub time_ms: Option<u64>,
}

impl Document {
    /// Returns the document's history on the relay.
    pub fn history(&self) -> History {
        History(self.clone())
    }
}

fn malformed(cause: impl std::fmt::Display) -> Error {
    Error::history(
        code::TRANSFER_FAILED,
        format_args!("the relay's response is not valid ({cause}); upgrade this program"),
    )
}

fn decode_state(state: &[u8]) -> Result<Doc> {
    let mut doc = Doc::new(ReplicaId::new(0));
    doc.merge_without_events(state).map_err(malformed)?;
    Ok(doc)
}

/// Returns the route of a version. An ID that could select another route is refused.
fn route_of(id: &str) -> Result<String> {
    if id.is_empty() || !id.bytes().all(|it| it.is_ascii_hexdigit()) {
        return Err(Error::history(
            code::UNKNOWN_VERSION,
            format_args!("`{id}` is not the ID of a version"),
        ));
    }
    Ok(format!("/versions/{id}"))
}

type Query = Vec<(&'static str, String)>;

#[allow(
    clippy::missing_errors_doc,
    reason = "the type documents the errors of all its methods"
)]
impl History {
    /// Returns up to `limit` versions, newest first. The next page starts with `before` set to the last ID.
    ///
    /// Listing ends the current version on the relay, so do not poll while users type.
    pub async fn list(&self, limit: usize, before: Option<&str>) -> Result<Vec<Version>> {
        #[derive(Deserialize)]
        struct Page {
            versions: Vec<Version>,
        }
        let mut query = vec![("limit", limit.to_string())];
        query.extend(before.map(|id| ("before", id.to_owned())));
        let mut page: Page = self
            .json((Method::GET, String::new()), query, Vec::new())
            .await?;
        page.versions.truncate(limit);
        Ok(page.versions)
    }

    /// Returns the document as it was at a version, for reading. Content that has since been erased is missing.
    pub async fn read(&self, id: &str) -> Result<Doc> {
        decode_state(&self.state(id).await?)
    }

    /// Downloads the encoded document at a version.
    async fn state(&self, id: &str) -> Result<Vec<u8>> {
        let query = vec![("format", "binary".into())];
        self.request((Method::GET, route_of(id)?), query, Vec::new())
            .await
    }

    /// Returns the differences from one version to a later one. Without `from`, they start at an empty document.
    pub async fn diff(&self, from: Option<&str>, to: &str) -> Result<Vec<HistoryChange>> {
        let mut query = vec![
            ("to", to.to_owned()),
            ("unit", "chars".into()),
            ("values", "tagged".into()),
            ("paths", "tagged".into()),
        ];
        query.extend(from.map(|id| ("from", id.to_owned())));
        let diff: json::Diff = self
            .json((Method::GET, "/diff".into()), query, Vec::new())
            .await?;
        diff.into_changes()
            .ok_or_else(|| malformed("unknown kind of change"))
    }

    /// Names a version, so that it is never thinned. `None` as the label removes the name. Without an ID, it waits until the relay
    /// has this device's changes, and names the present. That fails with `ALREADY_NAMED` if the present has another name.
    pub async fn name(&self, label: Option<&str>, id: Option<&str>) -> Result<Version> {
        let route = if let Some(id) = id {
            route_of(id)?
        } else {
            self.saved().await?;
            "/versions/now".into()
        };
        let body = serde_json::json!({ "label": label }).to_string();
        self.json((Method::PUT, route + "/name"), Vec::new(), body.into())
            .await
    }

    /// Splits the text at a path by author and minute. Offsets are in Unicode scalar values, and refer to the content when the call
    /// returns. Text that the relay does not have yet has no author.
    pub async fn blame(&self, text: &Path) -> Result<Vec<AuthoredRange>> {
        let authors = self.authors().await?;
        Ok(self
            .0
            .read(|doc| authors.blame(doc.at(text).as_text(), Unit::Chars)))
    }

    /// Returns the author of each change that the relay has. Use [`Authors::blame`] for the text of a past version.
    pub async fn authors(&self) -> Result<Authors> {
        let replicas: json::Replicas = self
            .json((Method::GET, "/authors".into()), Vec::new(), Vec::new())
            .await?;
        replicas
            .into_authors()
            .ok_or_else(|| malformed("invalid replica ID"))
    }

    /// Drops all versions before one, including named ones, and returns their number. It needs the right `admin`.
    pub async fn forget(&self, before: &str) -> Result<usize> {
        #[derive(Deserialize)]
        struct Forgotten {
            dropped: usize,
        }
        let query = vec![("before", before.to_owned())];
        let forgotten: Forgotten = self
            .json((Method::DELETE, String::new()), query, Vec::new())
            .await?;
        Ok(forgotten.dropped)
    }

    /// A relay cannot read an encrypted document, so any version that it returned would be forged.
    fn check_plain(&self) -> Result<()> {
        if self.0.is_encrypted() {
            return Err(Error::history(
                code::HISTORY_UNSUPPORTED,
                "a relay keeps no history of an encrypted document; use `Document::journal`",
            ));
        }
        Ok(())
    }

    /// Waits until the relay has this device's changes. Unlike [`Document::saved`], it fails while offline.
    async fn saved(&self) -> Result<()> {
        self.check_plain()?;
        let document = self.0.clone();
        let saved = self.0.transfer(|transfers, _| async move {
            transfers.online().await?;
            tokio::select! {
                biased;
                saved = document.saved(Level::Relay) => saved,
                error = transfers.lost() => Err(error),
            }
        });
        saved.await
    }

    async fn request(
        &self,
        (method, path): (Method, String),
        query: Query,
        body: Vec<u8>,
    ) -> Result<Vec<u8>> {
        self.check_plain()?;
        let response = self.0.transfer(|transfers, name| async move {
            transfers
                .history_request(&name, (method, &path), &query, body)
                .await
        });
        response.await
    }

    async fn json<T: DeserializeOwned>(
        &self,
        route: (Method, String),
        query: Query,
        body: Vec<u8>,
    ) -> Result<T> {
        serde_json::from_slice(&self.request(route, query, body).await?).map_err(malformed)
    }
}
