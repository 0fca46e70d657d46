//! Loads the file of `--rules`, and reloads it when it changes.

use std::sync::Arc;

use tokio::task::spawn_blocking;

use super::{ServeError, setup};
use crate::pipeline::handle::Handle;
use crate::rules::{Rules, RulesFile};
use crate::settings::Options;

/// The warning for rules that depend on tokens, on a relay that has none.
pub(crate) const NO_CLAIMS: &str =
    "a rule reads `claims`, which is empty without authentication; add --auth-issuer or --auth-key";

/// The rules at start-up.
pub(super) struct Loaded {
    pub(super) rules: Arc<Rules>,
    file: RulesFile,
    has_tokens: bool,
}

impl Loaded {
    pub(super) fn read(options: &Options, has_tokens: bool) -> Result<Option<Self>, ServeError> {
        Ok(setup::rules(options)?.map(|(file, rules)| {
            announce(&rules, has_tokens);
            Self {
                rules: Arc::new(rules),
                file,
                has_tokens,
            }
        }))
    }

    /// Passes each valid new version of the file to the event loop.
    pub(super) async fn follow(self, handle: Handle) {
        let Self {
            mut file,
            has_tokens,
            ..
        } = self;
        loop {
            file.changed().await;
            let Ok(loaded) = spawn_blocking(move || (file.load(), file)).await else {
                return tracing::error!(
                    "cannot reload the rules; restart the relay to change them"
                );
            };
            file = loaded.1;
            match loaded.0.map(Arc::new) {
                Ok(rules) => {
                    handle.set_rules(Arc::clone(&rules)).await;
                    announce(&rules, has_tokens);
                }
                Err(error) => {
                    tracing::error!(%error, "the new rules are invalid; the old ones stay");
                }
            }
        }
    }
}

fn announce(rules: &Rules, has_tokens: bool) {
    tracing::info!("rules loaded ({rules})");
    if rules.reads_claims() && !has_tokens {
        tracing::warn!("{NO_CLAIMS}");
    }
}
