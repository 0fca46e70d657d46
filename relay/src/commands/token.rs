//! `driftwood-relay token`: generates signing keys and issues tokens.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::print_line;
use crate::auth::{self, Claims, DocClaim, KeyKind, Seconds};
use crate::settings::Config;

/// The maximum lifetime of a token. A longer one is probably a mistake.
const EXPIRES_MAX: Duration = Duration::from_hours(10 * 365 * 24);

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("what").required(true).args(["key", "new_key", "public"]))]
pub struct Args {
    /// Sign a token with the key in this file
    #[arg(long, value_name = "FILE", requires = "sub")]
    key: Option<PathBuf>,

    /// User ID (the `sub` claim)
    #[arg(long, value_name = "NAME")]
    sub: Option<String>,

    /// Grant read, write or admin on a document, or on a prefix if NAME ends in `*`; RIGHT may end in +history or +no-history; repeatable
    #[arg(long = "doc", value_name = "NAME:RIGHT")]
    docs: Vec<DocClaim>,

    /// Create a peer token, which has full access
    #[arg(long, conflicts_with = "docs")]
    relay: bool,

    /// Lifetime, such as 45s, 20m, 12h or 30d
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = duration)]
    expires: Duration,

    /// Set the `aud` claim [default: --auth-audience, except for a peer token]
    #[arg(long, value_name = "NAME")]
    audience: Option<String>,

    /// Generate a key and write it to a new file
    #[arg(long, num_args = 2, value_names = ["hs256|eddsa", "FILE"])]
    new_key: Vec<String>,

    /// Print the public key of this key pair; a relay needs only the public key
    #[arg(long, value_name = "FILE")]
    public: Option<PathBuf>,
}

pub(super) fn run(args: Args, config: &Config, out: &mut dyn Write) -> anyhow::Result<()> {
    if let [kind, path] = &args.new_key[..] {
        let kind = clap::ValueEnum::from_str(kind, true);
        let kind: KeyKind = kind
            .map_err(|it| anyhow::anyhow!("`{it}` is not a key type; expected hs256 or eddsa"))?;
        return Ok(auth::make_key(kind, path.as_ref())?);
    }
    if let Some(path) = args.public {
        return print_line(out, &auth::public_key(&path)?);
    }
    ensure!(
        args.relay || !args.docs.is_empty(),
        "the token would grant nothing; pass --doc NAME:RIGHT or --relay"
    );
    let now = driftwood_net::clock::now();
    let claims = Claims {
        sub: args.sub.context("--sub NAME is required")?,
        exp: Seconds(now.as_millis() / 1_000 + args.expires.as_secs()),
        nbf: None,
        iat: Some(Seconds(now.as_millis() / 1_000)),
        aud: args
            .audience
            .or(config.auth_audience.clone().filter(|_| !args.relay)),
        role: args.relay.then(|| "relay".to_owned()),
        docs: if args.relay {
            vec![DocClaim::everything()]
        } else {
            args.docs
        },
    };
    let path = args.key.context("--key FILE is required")?;
    let token = auth::sign(&path, &claims)?;
    // Do not issue a token that the relay would refuse.
    claims.rights(now)?;
    print_line(out, &token)
}

fn duration(text: &str) -> Result<Duration, String> {
    let wrong = || format!("`{text}` is not a duration such as 45s, 20m, 12h or 30d");
    let duration = crate::util::duration::parse(text).ok_or_else(wrong)?;
    if duration.is_zero() || duration > EXPIRES_MAX {
        return Err("the lifetime must be between one second and ten years".into());
    }
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_require_a_unit_and_are_bounded() {
        assert_eq!(duration("45s"), Ok(Duration::from_secs(45)));
        assert_eq!(duration("30d"), Ok(Duration::from_hours(30 * 24)));
        for bad in [
            "",
            "s",
            "30",
            "0m",
            "4000d",
            "20M",
            "-1d",
            "1500ms",
            "18446744073709551615d",
        ] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }
}
