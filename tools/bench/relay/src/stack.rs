//! Several relays on one PostgreSQL, with Redis between them for Hocuspocus.

mod postgres;
mod service;

use crate::Site;
use crate::contender::{self, Contender};
use crate::cores::{Cores, pin};
use crate::server::{Server, free_port};
use anyhow::{Context, Result, bail};
use nix::sys::signal::Signal;
use nix::time::ClockId;
pub use postgres::{Postgres, Writes};
use service::Service;
use std::process::Command;
use std::time::Duration;

/// The processes of one measurement. They and the load generator share all cores.
pub struct Stack {
    // Fields are dropped in this order, so the relays end before the services that they use.
    pub relays: Vec<Server>,
    redis: Option<Service>,
    pub postgres: Postgres,
}

/// User and system CPU time.
#[derive(Clone, Copy)]
pub struct Cpu {
    pub relays: Duration,
    pub postgres: Duration,
    pub redis: Duration,
    pub generator: Duration,
}

impl Cpu {
    pub fn since(self, before: Self) -> Self {
        Self {
            relays: self.relays.saturating_sub(before.relays),
            postgres: self.postgres.saturating_sub(before.postgres),
            redis: self.redis.saturating_sub(before.redis),
            generator: self.generator.saturating_sub(before.generator),
        }
    }

    /// The total CPU time of the relays, PostgreSQL and Redis, without the load generator.
    pub fn servers(self) -> Duration {
        self.relays + self.postgres + self.redis
    }
}

impl Stack {
    /// Starts an empty database and `count` relays.
    pub async fn start(site: &Site, contender: Contender, count: usize) -> Result<Self> {
        pin(Cores::All)?;
        let postgres = Postgres::start(site).await?;
        let redis = match contender {
            Contender::Hocuspocus => Some(start_redis(site).await?),
            _ => None,
        };
        let mut relays = Vec::new();
        for number in 1..=count {
            let port = free_port()?;
            let command = relay_command(site, contender, port, &postgres, redis.as_ref())?;
            let log = format!("{}-{number}-of-{count}", contender.name());
            relays.push(Server::start_unpinned(site, contender, command, port, &log).await?);
        }
        Ok(Self {
            relays,
            redis,
            postgres,
        })
    }

    /// The CPU time used so far.
    pub fn cpu(&self) -> Result<Cpu> {
        let redis = self.redis.as_ref().map(Service::cpu).transpose()?;
        Ok(Cpu {
            relays: self.relays.iter().map(Server::cpu).sum(),
            postgres: self.postgres.cpu()?,
            redis: redis.unwrap_or_default(),
            generator: ClockId::CLOCK_PROCESS_CPUTIME_ID.now()?.into(),
        })
    }

    /// The resident memory of all relays, in KiB.
    pub fn relay_memory(&self) -> Result<f64> {
        self.relays.iter().map(|relay| Ok(relay.memory()?.0)).sum()
    }

    /// Stops the relays and returns PostgreSQL's write counters, which are complete only after the relays have disconnected.
    pub async fn finish(mut self) -> Result<Writes> {
        self.relays.clear();
        self.postgres.wait_until_unused().await?;
        self.postgres.writes()
    }
}

fn relay_command(
    site: &Site,
    contender: Contender,
    port: u16,
    postgres: &Postgres,
    redis: Option<&Service>,
) -> Result<Command> {
    match (contender, redis) {
        (Contender::Driftwood, _) => {
            let mut relay = contender::relay_command(site, port);
            relay.args(["--store", "postgres", "--database-url", &postgres.url()]);
            Ok(relay)
        }
        (Contender::Hocuspocus, Some(redis)) => {
            let mut node = Command::new("node");
            node.arg(site.npm.join("hocuspocus-cluster.mjs"))
                .args([port.to_string(), postgres.url(), redis.port().to_string()])
                .env("NODE_ENV", "production");
            Ok(node)
        }
        _ => bail!("{} has no cluster mode", contender.name()),
    }
}

/// Hocuspocus uses Redis only for messages and locks, so persistence is off.
async fn start_redis(site: &Site) -> Result<Service> {
    let program = site.redis.as_ref();
    let mut redis = Command::new(program.context("Redis is missing; pass --redis FILE")?);
    let port = free_port()?;
    redis
        .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
        .args(["--save", "", "--dir"])
        .arg(&site.work);
    let mut redis = Service::spawn(site, "redis", redis, port, Signal::SIGTERM)?;
    let listens = || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
    redis.wait_until(listens).await?;
    Ok(redis)
}
