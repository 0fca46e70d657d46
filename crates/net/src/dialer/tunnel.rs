//! Opens the TCP connection of a `wss://` link, through `HTTPS_PROXY` if that is set.

use std::error::Error;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Matcher;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::http::Uri;
use tower_service::Service as _;

use super::Address;
use crate::util::is_loopback;

pub(super) async fn connect(address: &Address) -> Result<TcpStream, Box<dyn Error + Send + Sync>> {
    let (base, port) = (address.http_base().parse::<Uri>()?, address.port());
    let target: Uri = format!("https://{}:{port}", base.host().unwrap_or_default()).parse()?;
    let proxy = Matcher::from_env().intercept(&target).filter(|proxy| {
        proxy.uri().scheme_str() == Some("http")
            && address.is_secure()
            && !is_loopback(address.host())
    });
    let Some(proxy) = proxy else {
        return Ok(TcpStream::connect((address.host(), port)).await?);
    };
    let mut tunnel = Tunnel::new(proxy.uri().clone(), HttpConnector::new());
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    let stream = tunnel.call(target).await.map_err(|error| {
        format!("cannot connect through HTTPS_PROXY (see also NO_PROXY): {error}")
    })?;
    Ok(stream.into_inner())
}
