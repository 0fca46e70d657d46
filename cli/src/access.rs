//! Access to a relay: the token file, the trusted certificates, and the consent to use a new relay.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use driftwood_client::{Options, Repo, Trust};

/// How often a long-running command rereads the token file.
pub(crate) const TOKEN_POLL_PERIOD: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct Access {
    /// File containing the authentication token for the relay
    #[arg(long, global = true, value_name = "FILE", env = "DRIFTWOOD_TOKEN_FILE")]
    token_file: Option<PathBuf>,

    /// CA certificates (PEM) to trust for wss:// and quic:// relays [default: public root CAs]
    #[arg(long, global = true, value_name = "FILE", env = "DRIFTWOOD_CA")]
    ca: Option<PathBuf>,

    /// Confirm that all notes may be sent to a relay that they have never been synced with
    #[arg(long, global = true)]
    pub(crate) new_relay: bool,
}

impl Access {
    pub(crate) fn options(&self) -> Result<Options> {
        let mut options = Options::default()
            .agent(concat!("driftwood-cli/", env!("CARGO_PKG_VERSION")))
            .new_relay(self.new_relay)
            .sync_all(false);
        if let Some(token) = self.token()? {
            options = options.token(token);
        }
        if let Some(path) = &self.ca {
            options = options.trust(Trust::from_file(path).context("--ca")?);
        }
        Ok(options)
    }

    fn token(&self) -> Result<Option<String>> {
        let Some(path) = &self.token_file else {
            return Ok(None);
        };
        let token = driftwood_client::text::read_small(path);
        let token = token.with_context(|| format!("--token-file {}", path.display()))?;
        Ok(Some(token.trim().into()))
    }

    pub(crate) fn token_file(&self) -> Result<TokenFile> {
        Ok(TokenFile {
            access: self.clone(),
            current: self.token()?,
        })
    }
}

/// Watches the token file for changes, so that a long-running command can replace an expiring token.
pub(crate) struct TokenFile {
    access: Access,
    current: Option<String>,
}

impl TokenFile {
    /// Rereads the token file and passes a changed token to the repo. A missing or empty file is ignored, because it is
    /// probably being replaced.
    pub(crate) fn reload(&mut self, repo: &Repo) {
        let token = self.access.token().ok().flatten();
        if let Some(token) =
            token.filter(|token| !token.is_empty() && self.current.as_ref() != Some(token))
        {
            repo.set_token(&token);
            self.current = Some(token);
        }
    }
}
