//! The servers under test.

use crate::Site;
use crate::dialect::{Dialect, Driftwood, Raw, Yjs, YjsFlavour};
use std::path::Path;
use std::process::Command;

/// A server implementation that the benchmark measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contender {
    Driftwood,
    RawLog,
    Raw,
    YWebsocket,
    Hocuspocus,
    YSweet,
}

/// All servers: Driftwood, then the two minimal baseline servers, then the third-party servers.
pub const ALL: [Contender; 6] = [
    Contender::Driftwood,
    Contender::RawLog,
    Contender::Raw,
    Contender::YWebsocket,
    Contender::Hocuspocus,
    Contender::YSweet,
];

impl Contender {
    /// The name in reports and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Driftwood => "driftwood",
            Self::RawLog => "raw-log",
            Self::Raw => "raw",
            Self::YWebsocket => "y-websocket",
            Self::Hocuspocus => "hocuspocus",
            Self::YSweet => "y-sweet",
        }
    }

    /// Whether this is a third-party server.
    pub fn is_peer(self) -> bool {
        matches!(self, Self::YWebsocket | Self::Hocuspocus | Self::YSweet)
    }

    /// Whether the server stores changes.
    pub fn keeps(self) -> bool {
        self != Self::Raw
    }

    /// Whether the server acknowledges changes.
    pub fn acknowledges(self) -> bool {
        matches!(self, Self::Driftwood | Self::RawLog | Self::Hocuspocus)
    }

    /// Whether several instances of the server can share one database, as the cluster scenarios require.
    pub fn has_cluster_mode(self) -> bool {
        matches!(self, Self::Driftwood | Self::Hocuspocus)
    }

    /// Whether the server is installed.
    pub fn is_here(self, site: &Site) -> bool {
        match self {
            Self::Driftwood => site.relay.is_file(),
            Self::RawLog | Self::Raw => true,
            Self::YWebsocket => site.npm("@y/websocket-server").is_dir(),
            Self::Hocuspocus => site.npm("@hocuspocus/server").is_dir(),
            Self::YSweet => site.y_sweet.is_file(),
        }
    }

    /// Builds the command that starts the server on a loopback port, with its data in `folder`.
    pub fn command(self, site: &Site, port: u16, folder: &Path) -> Command {
        let listen = format!("127.0.0.1:{port}");
        let mut command = match self {
            Self::Driftwood => {
                let mut command = relay_command(site, port);
                command.arg("--data").arg(folder.join("data"));
                command
            }
            Self::RawLog | Self::Raw => {
                let mut command = Command::new(&site.own);
                command.args(["serve", "--listen", &listen]);
                if self == Self::RawLog {
                    command.arg("--log").arg(folder.join("log"));
                }
                command
            }
            Self::YWebsocket => {
                let mut command = Command::new("node");
                command
                    .arg(site.npm("@y/websocket-server").join("src/server.js"))
                    .env("HOST", "127.0.0.1")
                    .env("PORT", port.to_string())
                    .env("YPERSISTENCE", folder.join("leveldb"));
                command
            }
            Self::Hocuspocus => {
                let mut command = Command::new("node");
                command
                    .arg(site.npm.join("hocuspocus.mjs"))
                    .arg(port.to_string())
                    .arg(folder.join("documents.sqlite"));
                command
            }
            Self::YSweet => {
                let mut command = Command::new(&site.y_sweet);
                command.args(["serve", "--port", &port.to_string()]);
                command.arg(folder.join("store"));
                command
            }
        };
        command
            .env("NODE_ENV", "production")
            .env("RUST_LOG", "error");
        command
    }

    /// Creates the client side of the server's protocol.
    pub fn dialect(self, room: &str, replica: u64) -> Box<dyn Dialect> {
        match self {
            Self::Driftwood => Box::new(Driftwood::new(room, replica)),
            Self::RawLog | Self::Raw => Box::new(Raw::new(room)),
            Self::YWebsocket => Box::new(Yjs::new(YjsFlavour::Plain, room)),
            Self::Hocuspocus => Box::new(Yjs::new(YjsFlavour::Named, room)),
            Self::YSweet => Box::new(Yjs::new(YjsFlavour::Sweet, room)),
        }
    }
}

/// Builds the command that starts Driftwood's relay, without the flags that choose its store.
pub fn relay_command(site: &Site, port: u16) -> Command {
    let mut command = Command::new(&site.relay);
    command.args(["--listen", &format!("127.0.0.1:{port}"), "--log", "warn"]);
    // All clients share one address, so the rate limits are off.
    for rate in [
        "principal-changes",
        "principal-bytes",
        "address-changes",
        "address-bytes",
    ] {
        command.arg(format!("--{rate}")).arg("0");
    }
    command
}
