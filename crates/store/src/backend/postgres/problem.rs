//! Turns the driver's errors into messages.

use std::error::Error as _;
use std::io;

use tokio_postgres::config::SslNegotiation;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Config, Error};
use tokio_rustls::rustls;

use super::tls;

/// An error with its causes. The server's details are left out, because they can quote row contents.
pub(super) fn describe(error: &Error) -> String {
    if let Some(error) = error.as_db_error() {
        return format!("{} (SQLSTATE {})", error.message(), error.code().code());
    }
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// A failure to connect to `host`, with the remedy if one is known.
pub(super) fn describe_connecting(error: &Error, host: &Config) -> String {
    match remedy(error, host) {
        Some(remedy) => format!("{}; {remedy}", describe(error)),
        None => describe(error),
    }
}

fn remedy(error: &Error, host: &Config) -> Option<&'static str> {
    if error.code() == Some(&SqlState::TOO_MANY_CONNECTIONS) {
        return Some("raise the server's limit, or lower --database-connections on the relays");
    }
    let cause = error.source()?.downcast_ref::<io::Error>()?;
    if let Some(rustls::Error::InvalidCertificate(problem)) =
        cause.get_ref().and_then(|it| it.downcast_ref())
    {
        return Some(tls::remedy(problem));
    }
    let was_dropped = matches!(
        cause.kind(),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::InvalidData
    );
    (was_dropped && host.get_ssl_negotiation() == SslNegotiation::Direct)
        .then_some("sslnegotiation=direct needs PostgreSQL 17 or later, with TLS on")
}
