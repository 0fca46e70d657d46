//! Binds the relay's TCP socket, and its UDP socket for QUIC.

use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;

use driftwood_net::quic;
use driftwood_net::quic::Endpoint;
use driftwood_net::tls::Identity;
use tokio::net::TcpListener;

use super::ServeError;
use super::tcp::listen;
use crate::settings::{Config, QUIC_OFF};

/// The maximum number of ports tried for port 0. The free TCP port that the system picks may already be in use for UDP.
const PORTS_TRIED_MAX: usize = 16;

pub(crate) struct Listeners {
    pub(crate) listener: TcpListener,
    pub(crate) address: SocketAddr,
    pub(crate) quic: Option<Endpoint>,
}

impl Listeners {
    pub(crate) async fn open(
        config: &Config,
        identity: Option<&Arc<Identity>>,
    ) -> Result<Self, ServeError> {
        let listening = |error| ServeError::Listen {
            listen: config.listen.clone(),
            error,
        };
        let mut tries = 1;
        loop {
            let listener = listen(&config.listen).await.map_err(listening)?;
            let address = listener.local_addr().map_err(listening)?;
            match open_quic(config, identity, address) {
                Ok(quic) => {
                    return Ok(Self {
                        listener,
                        address,
                        quic,
                    });
                }
                Err(ServeError::Quic { error, .. })
                    if error.kind() == ErrorKind::AddrInUse
                        && config.quic.is_none()
                        && config.listen.ends_with(":0")
                        && tries < PORTS_TRIED_MAX =>
                {
                    tries += 1;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Binds QUIC to the configured address, or else to the TCP address.
fn open_quic(
    config: &Config,
    identity: Option<&Arc<Identity>>,
    beside: SocketAddr,
) -> Result<Option<Endpoint>, ServeError> {
    let wanted = config.quic.as_deref();
    if wanted == Some(QUIC_OFF) {
        return Ok(None);
    }
    let Some(identity) = identity else {
        return match wanted {
            Some(_) => Err(ServeError::QuicWithoutCertificate),
            None => Ok(None),
        };
    };
    let listen = wanted.map_or_else(|| beside.to_string(), str::to_owned);
    let socket = UdpSocket::bind(&listen).map_err(quic::ListenError::from);
    match socket.and_then(|socket| quic::listen(identity, socket)) {
        Ok(endpoint) => Ok(Some(endpoint)),
        Err(quic::ListenError::Socket(error)) => Err(ServeError::Quic { listen, error }),
        Err(quic::ListenError::Key(error)) => Err(ServeError::Certificate(error)),
    }
}

pub(crate) fn local(endpoint: &Endpoint) -> Option<SocketAddr> {
    endpoint.local_addr().ok()
}
