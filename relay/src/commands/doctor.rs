//! `driftwood-relay doctor`: checks settings, data and connectivity, and suggests remedies.

mod database;
mod encryption;
mod histories;
mod known_peers;
mod memory;
mod peer;
mod rules;
mod web;

use std::io::Write;
use std::net::ToSocketAddrs as _;

use driftwood_net::dialer::Address;
use driftwood_net::secret;
use driftwood_net::tls::{Identity, Trust};
use driftwood_store::{Kind, StoreError};

use super::{maintenance, print_line};
use crate::admin::Request;
use crate::attachments::location;
use crate::auth::{self, Keys, TokenError};
use crate::builds::set_aside::Place;
use crate::history::shelf::Shelf;
use crate::http::origin::Origins;
use crate::server::setup;
use crate::settings::{Config, Options, QUIC_OFF, capacity};
use crate::telemetry::logging;
use crate::util::http_client::Outbound;

/// `doctor` reports low disk space if fewer bytes than this are free.
const FREE_BYTES_MIN: u64 = 1 << 30;

/// Below this free space, the relay refuses attachments.
const REFUSING_BYTES: u64 = 128 << 20;

const DAY_SECONDS: i64 = 24 * 60 * 60;

/// A certificate that expires within this many seconds was probably not renewed on schedule. Certificates typically last
/// 90 days (soon 47), and are renewed when a third of that time is left.
const EXPIRES_SOON: i64 = 7 * DAY_SECONDS;

/// Prints findings and tracks the exit status.
struct Findings<'a> {
    out: &'a mut dyn Write,
    good: bool,
}

impl Findings<'_> {
    fn good(&mut self, what: &str) -> anyhow::Result<()> {
        print_line(self.out, &format!("ok     {what}"))
    }

    /// Prints a warning, which does not change the exit code.
    fn warn(&mut self, what: &str) -> anyhow::Result<()> {
        print_line(self.out, &format!("warn   {what}"))
    }

    fn wrong(&mut self, what: &str) -> anyhow::Result<()> {
        self.good = false;
        print_line(self.out, &format!("WRONG  {what}"))
    }
}

pub(super) fn run(config: &Config, options: &Options, out: &mut dyn Write) -> anyhow::Result<bool> {
    let mut findings = Findings { out, good: true };
    if let Err(error) = logging::parse(&config.log) {
        findings.wrong(&format!("--log {}: {error}", config.log))?;
    }
    if let Err(error) = Origins::new(&config.allow_origins) {
        findings.wrong(&error.to_string())?;
    }
    match &options.database_url {
        Some(url) => database::check(url, config, options, &mut findings)?,
        None => data(config, options, &mut findings)?,
    }
    if let Some(url) = &options.attachments {
        match location::open_bucket(url, options) {
            Ok(_) => findings.good(&format!("{url} can store attachments"))?,
            Err(error) => findings.wrong(&format!("{error:#}"))?,
        }
    }
    if let Err(error) = setup::proxies(options) {
        findings.wrong(&error.to_string())?;
    }
    if let Err(error) = setup::capacity(options).and(setup::attachment_limit(options)) {
        findings.wrong(&error.to_string())?;
    }
    let errors = match setup::encrypted_names(options) {
        Ok(_) => [
            setup::retention(options).err(),
            setup::history(options).err(),
        ],
        Err(error) => [Some(error), None],
    };
    for error in errors.into_iter().flatten() {
        findings.wrong(&error.to_string())?;
    }
    for line in setup::describe_periods(options).unwrap_or_default() {
        findings.good(&line)?;
    }
    memory::settings(options, &mut findings)?;
    let outbound = setup::outbound(options).or_else(|error| {
        findings
            .wrong(&error.to_string())
            .map(|()| Outbound::default())
    })?;
    keys(config, options, &outbound, &mut findings)?;
    web::webhook(config, &outbound, &mut findings)?;
    web::collector(config, options, &mut findings)?;
    tls(config, &mut findings)?;
    peers(config, &mut findings)?;
    Ok(findings.good)
}

fn data(config: &Config, options: &Options, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    let path = config.data.display();
    if !config.data.exists() {
        return findings.good(&format!(
            "{path} does not exist yet; the relay creates it on first start"
        ));
    }
    if let Err(error) = check_folder(config, options) {
        return findings.wrong(&format!("{error:#}"));
    }
    let mut said = Vec::new();
    match maintenance::inspect(config, options, None, &mut said) {
        Ok(whole) => {
            let said = String::from_utf8_lossy(&said);
            let totals = said
                .lines()
                .map(str::trim)
                .filter(|line| line.split(' ').nth(1) == Some("bytes"));
            let sum = totals.collect::<Vec<_>>().join(", ");
            let kind = driftwood_store::kind_of(&config.data)?.map_or("none", Kind::name);
            findings.good(&format!("{path}: {sum}, backend `{kind}`"))?;
            near_limits(config, options, findings)?;
            encryption::check(config, options, findings)?;
            histories::check(config, options, &Shelf::in_folder(&config.data), findings)?;
            rules::documents(config, options, findings)?;
            known_peers::check(config, findings)?;
            let place = Place::Folder(config.data.clone());
            memory::set_aside(&place, config, options, findings)?;
            let is_hurt = |line: &&str| line.ends_with("DAMAGED") || line.ends_with("HEALING");
            // Print only the name and state, because the numeric columns are unclear without their headings.
            let column = said.find("document").unwrap_or_default();
            for line in said.lines().filter(is_hurt).filter(|_| !whole) {
                findings.wrong(&format!(
                    "{}: run the relay so that peers and clients can restore the document",
                    line.get(column..).unwrap_or(line)
                ))?;
            }
        }
        Err(error) => findings.wrong(&format!("{path}: {error:#}"))?,
    }
    match fs4::available_space(&config.data) {
        Ok(free) if free < FREE_BYTES_MIN => {
            let text = format!(
                "the disk of {path} has {} MiB left; uploads of files are refused below 128 MiB, and all writes below 64 MiB",
                free >> 20
            );
            if free < REFUSING_BYTES {
                findings.wrong(&text)
            } else {
                findings.warn(&text)
            }
        }
        Ok(free) => findings.good(&format!("the disk has {} MiB left", free >> 20)),
        Err(error) => findings.wrong(&format!("{path}: {error}")),
    }
}

/// Compares the settings with what the data folder has recorded. A running relay has checked only the settings that it started with.
fn check_folder(config: &Config, options: &Options) -> anyhow::Result<()> {
    let path = &config.data;
    // Opening the folder reports one that is unreadable.
    let found = driftwood_store::kind_of(path).ok().flatten();
    if let Some((found, wanted)) = found.zip(config.store).filter(|(a, b)| a != b) {
        let path = path.clone();
        return Err(StoreError::OtherKind {
            path,
            found,
            wanted,
        }
        .into());
    }
    found.map_or(Ok(()), |_| location::check(path, options))
}

fn near_limits(
    config: &Config,
    options: &Options,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    // Skip this check if the size limit is invalid. The check of the settings reports that error.
    let Ok(document_bytes) = capacity::document_bytes(options.max_document_bytes.as_deref()) else {
        return Ok(());
    };
    let mut warnings = Vec::new();
    match maintenance::answer(
        config,
        options,
        Request::NearLimits {
            document_bytes,
            has_index: options.database_url.is_none(),
        },
        &mut warnings,
    ) {
        Ok(_) => String::from_utf8_lossy(&warnings)
            .lines()
            .try_for_each(|line| findings.warn(line)),
        Err(error) => findings.warn(&format!("cannot check document limits: {error:#}")),
    }
}

fn keys(
    config: &Config,
    options: &Options,
    outbound: &Outbound,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    let data = options.database_url.is_none().then_some(&*config.data);
    let access = match setup::sessions(config, options, outbound, data) {
        Ok(sessions) => sessions.map(|it| it.access),
        Err(error) => return findings.wrong(&error.to_string()),
    };
    let keys = access.as_ref().map(|access| &access.keys);
    match keys {
        Some(keys) if keys.len() == 0 => {
            findings.good("keys come from the provider only; authentication is on")?;
        }
        Some(keys) => findings.good(&format!("keys: {}; authentication is on", keys.len()))?,
        None => {}
    }
    reach(config, keys.is_some(), findings)?;
    rules::file(options, keys.is_some(), findings)?;
    if let (Some(_), Err(error)) = (keys, setup::check_peer_token(config, options)) {
        findings.wrong(&error.to_string())?;
    }
    if let Some(keys) = &keys {
        web::key_set(keys, config, options, findings)?;
    }
    if let Some(authorizer) = access.as_ref().and_then(|it| it.authorizer.as_ref()) {
        web::authorizer(authorizer, findings)?;
    }
    peer_token(config, keys, findings)
}

fn peer_token(
    config: &Config,
    keys: Option<&Keys>,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    let Some(path) = &config.peer_token else {
        return Ok(());
    };
    let flag = format!("--peer-token {}", path.display());
    let token = match secret::read(path) {
        Ok(token) => token.into_bytes(),
        Err(error) => return findings.wrong(&format!("{flag}: {error}")),
    };
    let remedy = "create one with `driftwood-relay token --relay`";
    let now = driftwood_net::clock::system();
    match auth::unverified_rights(&token, now) {
        Ok(rights) if rights.relay => {}
        Ok(_) => return findings.wrong(&format!("{flag} is not a peer token; {remedy}")),
        Err(error) => return findings.wrong(&format!("{flag}: {error}; {remedy}")),
    }
    // A mismatch is only a warning, because the peers that verify this token may use other keys or another audience
    // than this relay.
    match keys.map(|keys| keys.verify(&token, now)) {
        Some(Ok(_)) => findings.good(&format!("{flag} is valid")),
        None | Some(Err(TokenError::Unknown | TokenError::Audience | TokenError::NoAudience)) => findings.warn(&format!("{flag} does not match this relay's keys or audience; only a login at a --peer can verify it")),
        Some(Err(error)) => findings.wrong(&format!("{flag}: {error}; {remedy}")),
    }
}

/// Checks whether the relay is exposed without authentication.
fn reach(config: &Config, guarded: bool, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    let is_local = |listen: &str| {
        let addresses = listen.to_socket_addrs();
        addresses.map(|mut addresses| addresses.all(|it| it.ip().is_loopback()))
    };
    let listen = &config.listen;
    let local = match is_local(listen) {
        Ok(local) => local,
        Err(error) => return findings.wrong(&format!("--listen {listen}: {error}")),
    };
    if guarded {
        return Ok(());
    }
    let quic = config.quic.as_deref().filter(|it| *it != QUIC_OFF);
    let quic = quic.filter(|it| is_local(it).is_ok_and(|local| !local));
    let open = match quic {
        _ if !local => format!("--listen {listen}"),
        Some(quic) => format!("--quic {quic}"),
        None => return findings.good("authentication is off; only local clients can connect"),
    };
    let open = format!(
        "{open} is reachable from other machines without --auth-key or --auth-issuer: anyone has full access"
    );
    if config.insecure_allow_anyone {
        findings.good(&format!("{open}, allowed by --insecure-allow-anyone"))
    } else {
        findings.wrong(&open)
    }
}

fn tls(config: &Config, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    match (&config.tls_cert, &config.tls_key) {
        (Some(certificate), Some(key)) => match Identity::read(certificate, key) {
            Ok(identity) if identity.is_ca_certificate() => findings.wrong(&format!(
                "--tls-cert {} is a CA certificate (CA:TRUE), which clients reject; create one with the openssl option \
                 `-addext basicConstraints=critical,CA:FALSE`",
                certificate.display()
            ))?,
            Ok(identity) => {
                let path = certificate.display();
                valid(
                    &format!("--tls-cert {path}"),
                    identity.seconds_left(),
                    findings,
                )?;
            }
            Err(error) => findings.wrong(&format!("--tls-cert, --tls-key: {error}"))?,
        },
        (None, None) => {}
        _ => findings.wrong("--tls-cert and --tls-key must be given together")?,
    }
    match config.quic.as_deref() {
        None | Some(QUIC_OFF) => {}
        Some(_) if config.tls_cert.is_none() => {
            findings.wrong("--quic needs --tls-cert and --tls-key")?;
        }
        Some(listen) => match listen.to_socket_addrs() {
            Ok(_) => findings.good(&format!("--quic {listen}"))?,
            Err(error) => findings.wrong(&format!("--quic {listen}: {error}"))?,
        },
    }
    match config.peer_ca.as_deref().map(Trust::from_file) {
        Some(Err(error)) => findings.wrong(&format!("--peer-ca {error}")),
        _ => Ok(()),
    }
}

/// Checks a certificate's validity period. `left` holds the seconds until its start and until its end.
fn valid(what: &str, left: Option<(i64, i64)>, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    let Some((until, left)) = left else {
        return findings.wrong(&format!("{what}: cannot read the validity period"));
    };
    let days = left / DAY_SECONDS;
    if until > 0 {
        findings.wrong(&format!("{what} is not valid yet; check the system clock"))
    } else if left <= 0 {
        findings.wrong(&format!(
            "{what} has expired; replace the file, and a running relay reloads it"
        ))
    } else if left < EXPIRES_SOON {
        let days = (days + 1).max(2);
        findings.wrong(&format!("{what} expires in under {days} days; renew it"))
    } else {
        findings.good(&format!(
            "{what}: valid for {days} days and matches its key"
        ))
    }
}

fn peers(config: &Config, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    for peer in &config.peers {
        if let Err(error) = Address::parse(peer) {
            findings.wrong(&format!("--peer {error}"))?;
            continue;
        }
        let token = config
            .peer_token
            .as_ref()
            .and_then(|it| secret::read(it).ok());
        let token = token.map(String::into_bytes);
        let trust = config.peer_ca.as_deref().map(Trust::from_file);
        match web::wait(peer::probe(peer, token, trust.and_then(Result::ok)))? {
            Ok(()) => findings.good(&format!("--peer {peer} accepts this relay"))?,
            Err(why) => findings.wrong(&format!(
                "--peer {peer}: {why}; documents will not replicate over this link"
            ))?,
        }
    }
    Ok(())
}
