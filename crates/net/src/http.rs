//! HTTP requests to a relay, with the certificates and proxy rules of the sync connection.

use std::time::{Duration, UNIX_EPOCH};

use reqwest::redirect::Policy;
use reqwest::{Client, Response, header};

use crate::dialer::Address;
use crate::tls::Trust;
use crate::util::{clock, is_loopback};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long an idle connection is kept. It is shorter than the 5 seconds after which a relay closes it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);

/// Creates a client for the relay's HTTP routes. Without `trust`, it trusts the public roots.
///
/// It follows no redirects, because its requests carry a token. The caller sets a timeout on each request.
pub fn client(address: &Address, trust: Option<Trust>) -> Client {
    let mut client = Client::builder()
        .use_preconfigured_tls(trust.unwrap_or_else(Trust::public).client_config())
        .redirect(Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
        .pool_idle_timeout(IDLE_TIMEOUT);
    if !address.is_secure() || is_loopback(address.host()) {
        client = client.no_proxy();
    }
    client.build().expect("reqwest uses our rustls version")
}

/// The wait that `Retry-After` asks for, up to an hour; zero without that header.
pub fn retry_after(response: &Response) -> Duration {
    let wait = response
        .headers()
        .get(header::RETRY_AFTER)
        .and_then(|value| {
            let text = value.to_str().ok()?;
            text.parse().ok().map(Duration::from_secs).or_else(|| {
                let now = UNIX_EPOCH + Duration::from_millis(clock::system().as_millis());
                httpdate::parse_http_date(text)
                    .ok()?
                    .duration_since(now)
                    .ok()
            })
        });
    wait.unwrap_or_default().min(RETRY_AFTER_MAX)
}

#[cfg(test)]
mod tests {
    use tokio_tungstenite::tungstenite::http;

    use super::*;

    #[test]
    fn retry_after_header_parses_as_seconds_or_a_date() {
        for (value, seconds) in [
            ("7", 7),
            ("soon", 0),
            ("Thu, 01 Jan 1970 00:00:00 GMT", 0),
            ("Fri, 31 Dec 9999 23:59:59 GMT", 3_600),
        ] {
            let response = http::Response::builder()
                .header("retry-after", value)
                .body("");
            assert_eq!(
                retry_after(&response.expect("valid").into()).as_secs(),
                seconds
            );
        }
    }
}
