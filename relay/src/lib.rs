//! The Driftwood relay. It stores changes and attachments, acknowledges them once they are durable, and forwards
//! them to clients and other relays.
//!
//! Use [`server::Server`] to embed a relay in a program, with settings from [`config`]. To sync documents with a
//! relay, use the `driftwood-client` crate.
//!
//! ```no_run
//! use driftwood_relay::config::Config;
//! use driftwood_relay::server::Server;
//!
//! # async fn example() -> Result<(), driftwood_relay::server::ServeError> {
//! let config = Config { listen: "127.0.0.1:0".into(), ..Config::default() };
//! let server = Server::bind(&config).await?;
//! println!("ws://{}/sync", server.address());
//! server.serve(std::future::pending()).await
//! # }
//! ```

pub mod commands;
pub mod config;
pub mod server;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod simulation;

mod access;
mod admin;
mod attachments;
mod auth;
mod builds;
mod catalog;
mod expiry;
mod history;
mod http;
mod pipeline;
mod rules;
mod settings;
mod telemetry;
mod util;
mod webhook;

pub use telemetry::logging;
pub use util::json;
