//! Binds a TCP listener with a large backlog.

use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpSocket, lookup_host};

/// The listen backlog. When many clients reconnect at once, those that do not fit wait a second for a SYN retransmission.
const BACKLOG: u32 = 4096;

/// Resolves `host:port`, and listens on the first address that can be bound.
pub(crate) async fn listen(at: &str) -> io::Result<TcpListener> {
    let mut refused = io::Error::new(io::ErrorKind::InvalidInput, "host has no IP address");
    for address in lookup_host(at).await? {
        match listen_on(address) {
            Ok(listener) => return Ok(listener),
            Err(error) => refused = error,
        }
    }
    Err(refused)
}

/// The remedy to suggest for a bind error.
pub(crate) fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "stop the program that uses the port, or choose another port with --listen"
        }
        io::ErrorKind::PermissionDenied => "use port 1024 or above, or grant CAP_NET_BIND_SERVICE",
        _ => "--listen takes an address of this machine and a port, as in 127.0.0.1:4455",
    }
}

fn listen_on(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // Lets a restarted relay bind while old connections are in TIME_WAIT. The option has another meaning on Windows.
    #[cfg(unix)]
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpStream;
    use std::time::Duration;

    /// The system's limit on a listen backlog.
    fn system_max() -> usize {
        let file = std::fs::read_to_string("/proc/sys/net/core/somaxconn");
        let number = file.ok().and_then(|text| text.trim().parse().ok());
        number.unwrap_or(128)
    }

    #[tokio::test]
    async fn listen_backlog_queues_a_burst_of_connections() {
        let listener = listen("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("a local address");
        let crowd = 512.min(system_max());
        let connect = |_| TcpStream::connect_timeout(&address, Duration::from_millis(900));
        let waiting: Result<Vec<_>, _> = (0..crowd).map(connect).collect();
        assert_eq!(waiting.expect("all clients connect").len(), crowd);
    }

    #[tokio::test]
    async fn invalid_addresses_are_refused() {
        assert!(listen("nowhere").await.is_err());
        assert!(listen("127.0.0.1:99999").await.is_err());
    }
}
