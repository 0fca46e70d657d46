//! A TCP proxy that counts the connections to a relay.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use crate::support::Relay;

/// Forwards connections until it is dropped.
pub(crate) struct Proxy {
    pub(crate) url: String,
    connections: Arc<AtomicUsize>,
    _runtime: Runtime,
}

impl Proxy {
    pub(crate) fn start(relay: &Relay) -> Self {
        let url = relay.url();
        let (scheme, target) = url.split_once("://").expect("a URL");
        let runtime = Runtime::new().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"));
        let listener = listener.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let connections = Arc::new(AtomicUsize::new(0));
        let (count, target) = (Arc::clone(&connections), target.to_owned());
        runtime.spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                count.fetch_add(1, Ordering::SeqCst);
                let mut relay = TcpStream::connect(&target).await.expect("the relay runs");
                tokio::spawn(async move { copy_bidirectional(&mut client, &mut relay).await });
            }
        });
        Self {
            url: format!("{scheme}://{address}"),
            connections,
            _runtime: runtime,
        }
    }

    /// Returns the number of connections since the last call.
    pub(crate) fn take_connections(&self) -> usize {
        self.connections.swap(0, Ordering::SeqCst)
    }
}
