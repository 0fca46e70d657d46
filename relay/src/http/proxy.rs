//! Finds the client of a request that came through reverse proxies.
//!
//! A client can write anything into `X-Forwarded-For`, and each proxy appends the address it saw. The
//! list is therefore read from the right, and only as far as trusted proxies wrote it.

use std::net::{IpAddr, SocketAddr};

use axum::http::{HeaderMap, header};
use ipnet::IpNet;

use super::origin::is_loopback_host;

/// A request with any of these headers counts as proxied, even if its sender is not a trusted proxy.
const FORWARDING_HEADERS: [&str; 6] = [
    "forwarded",
    "via",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-proto",
    "x-real-ip",
];

/// Where a request came from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Remote {
    /// The address that rate limits and logs use.
    pub(crate) address: IpAddr,
    pub(crate) forwarded: bool,
}

impl Remote {
    /// Whether the request came directly from this machine.
    pub(crate) fn is_local(self) -> bool {
        !self.forwarded && self.address.is_loopback()
    }
}

/// The networks of `--trusted-proxy`.
pub(crate) struct TrustedProxies(Vec<IpNet>);

impl TrustedProxies {
    pub(crate) fn parse(networks: &[String]) -> Result<Self, String> {
        let networks = networks.iter().map(|text| {
            let text = text.trim();
            let single = text
                .parse()
                .map(|address: IpAddr| address.to_canonical().into());
            single.or_else(|_| text.parse()).map_err(|_| {
                format!("`{text}` is not an IP address or a network such as 10.0.0.0/8")
            })
        });
        networks.collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.0
            .iter()
            .any(|network| network.contains(&address.to_canonical()))
    }

    /// The client of a request that arrived on a connection from `peer`.
    pub(crate) fn remote(&self, peer: IpAddr, headers: &HeaderMap) -> Remote {
        let lines = headers.get_all("x-forwarded-for").iter();
        let mut hops = lines.flat_map(|line| line.as_bytes().split(|&byte| byte == b','));
        let mut address = peer;
        while self.contains(address) {
            match hops.next_back().and_then(parse_hop) {
                Some(hop) => address = hop,
                None => break,
            }
        }
        let marked = FORWARDING_HEADERS
            .iter()
            .any(|&name| headers.contains_key(name));
        // A client on this machine names this machine. Any other name has come through a proxy or a tunnel.
        let host = headers.get(header::HOST);
        let is_foreign = host.is_some_and(|it| !it.to_str().is_ok_and(is_loopback_host));
        let is_tunnelled = is_foreign && peer.to_canonical().is_loopback();
        Remote {
            address: address.to_canonical(),
            forwarded: marked || is_tunnelled || self.contains(peer),
        }
    }
}

/// Parses one `X-Forwarded-For` entry. It may include a port, which some load balancers append.
fn parse_hop(hop: &[u8]) -> Option<IpAddr> {
    let hop = std::str::from_utf8(hop).ok()?.trim();
    let with_port = hop.parse().map(|socket: SocketAddr| socket.ip());
    with_port
        .or_else(|_| hop.trim_matches(['[', ']']).parse())
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_last_hop_that_is_not_a_trusted_proxy() {
        let proxies =
            TrustedProxies::parse(&["127.0.0.1".into(), "10.0.0.0/8".into()]).expect("valid");
        for (peer, lines, client) in [
            ("127.0.0.1", &[][..], "127.0.0.1"),
            ("::ffff:127.0.0.1", &["192.0.2.1"], "192.0.2.1"),
            (
                "127.0.0.1",
                &["192.0.2.9, 192.0.2.1, 10.1.1.1"],
                "192.0.2.1",
            ),
            ("127.0.0.1", &["192.0.2.9", "192.0.2.1:5000"], "192.0.2.1"),
            ("127.0.0.1", &["é, [2001:db8::1]:443"], "2001:db8::1"),
            ("127.0.0.1", &["192.0.2.9, unknown"], "127.0.0.1"),
            ("192.0.2.1", &["127.0.0.1"], "192.0.2.1"),
            ("::1", &["192.0.2.1"], "::1"),
        ] {
            let mut headers = HeaderMap::new();
            for line in lines {
                let value = line.as_bytes().try_into().expect("a header");
                headers.append("x-forwarded-for", value);
            }
            let remote = proxies.remote(peer.parse().expect("an address"), &headers);
            assert_eq!(remote.address.to_string(), client, "{lines:?}");
            assert!(!remote.is_local());
        }
    }
}
