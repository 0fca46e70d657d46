//! TLS for WebSocket and QUIC, using rustls with ring: server certificates and trusted roots.
//!
//! The crypto provider is passed explicitly, so an embedding program keeps its own default.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

#[cfg(feature = "quic")]
use ::ring::{digest, hmac};
#[cfg(feature = "quic")]
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, Error, RootCertStore, ServerConfig, SupportedProtocolVersion,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};
use x509_cert::der::Decode as _;
use x509_cert::time::Time;

use crate::util::clock;

/// The ALPN identifier for QUIC.
#[cfg(feature = "quic")]
const QUIC_PROTOCOL: &[u8] = b"driftwood/1";

/// How long a handshake may take.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);

/// A certificate or a key that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {problem}", .path.display())]
pub struct TlsError {
    path: PathBuf,
    problem: String,
}

impl TlsError {
    fn new(path: &Path, problem: impl fmt::Display) -> Self {
        Self {
            path: path.to_owned(),
            problem: problem.to_string(),
        }
    }
}

#[expect(deprecated, reason = "ring is the cryptography of every other part")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn read_pem(path: &Path) -> Result<String, TlsError> {
    crate::util::secret::read(path)
        .map_err(|error| TlsError::new(path, format!("cannot be read: {error}")))
}

/// Client settings that trust Mozilla's roots and the certificates in `ca_files`.
///
/// # Errors
/// If a file cannot be read or holds no valid certificate.
pub fn outbound_config<'a>(
    ca_files: impl IntoIterator<Item = &'a Path>,
) -> Result<ClientConfig, TlsError> {
    let mut roots: RootCertStore = webpki_roots::TLS_SERVER_ROOTS.iter().cloned().collect();
    for path in ca_files {
        for certificate in certificates(path)? {
            roots
                .add(certificate)
                .map_err(|error| TlsError::new(path, error))?;
        }
    }
    Ok(client_config(roots, &[&TLS13, &TLS12]))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let wrong = |error| TlsError::new(path, format!("invalid PEM certificate: {error}"));
    // In a bundle joined from several files, a byte order mark would hide the certificate after it.
    let text = read_pem(path)?.replace('\u{feff}', "");
    let found = CertificateDer::pem_slice_iter(text.as_bytes());
    let found: Vec<_> = found.collect::<Result<_, _>>().map_err(wrong)?;
    if found.is_empty() {
        return Err(TlsError::new(path, "has no certificate"));
    }
    Ok(found)
}

/// A server's certificate chain and private key, reloadable from their files.
pub struct Identity {
    certificate: PathBuf,
    key: PathBuf,
    current: RwLock<Arc<CertifiedKey>>,
}

impl Identity {
    /// Loads a PEM certificate chain and its private key.
    ///
    /// # Errors
    /// If a file cannot be read, or the key does not match the certificate.
    pub fn read(certificate: &Path, key: &Path) -> Result<Arc<Self>, TlsError> {
        let current = RwLock::new(Arc::new(certified(certificate, key)?));
        let identity = Self {
            certificate: certificate.to_owned(),
            key: key.to_owned(),
            current,
        };
        identity.warn();
        Ok(Arc::new(identity))
    }

    /// Logs a warning if the certificate is expired, not yet valid or a CA certificate. Otherwise only clients
    /// would see an error.
    fn warn(&self) {
        let left = self.seconds_left();
        if left.is_some_and(|(from, upto)| from > 0 || upto <= 0) || self.is_ca_certificate() {
            tracing::warn!(
                "clients will reject this certificate; run `driftwood-relay doctor` for details"
            );
        }
    }

    /// Reloads the files for new connections. Keeps the current certificate if they are invalid.
    pub fn reload(&self) {
        match certified(&self.certificate, &self.key) {
            Ok(new) => {
                let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
                *current = Arc::new(new);
                drop(current);
                tracing::info!("reloaded the certificate");
                self.warn();
            }
            Err(error) => {
                tracing::warn!(%error, "invalid certificate; keeping the previous one");
            }
        }
    }

    /// The seconds from now to the start and to the end of the validity period; `None` if it cannot be parsed.
    pub fn seconds_left(&self) -> Option<(i64, i64)> {
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        // rustls neither exposes nor checks the validity period of a server's own certificate.
        let certificate = x509_cert::Certificate::from_der(current.cert.first()?).ok()?;
        let validity = certificate.tbs_certificate().validity();
        let now = (clock::system().as_millis() / 1_000).cast_signed();
        let left = |time: Time| time.to_unix_duration().as_secs().cast_signed() - now;
        Some((left(validity.not_before), left(validity.not_after)))
    }

    /// Whether this is a CA certificate, as `openssl req -x509` creates by default. Clients reject a server that
    /// presents one.
    pub fn is_ca_certificate(&self) -> bool {
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        let Some(Ok(own)) = current.cert.first().map(ParsedCertificate::try_from) else {
            return false;
        };
        let now = UnixTime::since_unix_epoch(Duration::from_millis(clock::system().as_millis()));
        let known = provider().signature_verification_algorithms.all;
        // Verification against an empty root store always fails, but it reports defects of the certificate itself first.
        let nobody = RootCertStore::empty();
        let checked = verify_server_cert_signed_by_trust_anchor(&own, &nobody, &[], now, known);
        let refused = matches!(
            &checked,
            Err(Error::InvalidCertificate(CertificateError::Other(_)))
        );
        refused && format!("{checked:?}").contains("CaUsedAsEndEntity")
    }

    /// The files to watch for changes.
    pub fn files(&self) -> Vec<PathBuf> {
        vec![self.certificate.clone(), self.key.clone()]
    }

    /// Creates an acceptor that always presents the current certificate.
    pub fn acceptor(self: &Arc<Self>) -> Acceptor {
        let config = self.config(&[&TLS13, &TLS12], b"http/1.1");
        Acceptor(TlsAcceptor::from(Arc::new(config)))
    }

    /// The server settings for QUIC.
    #[cfg(feature = "quic")]
    pub(crate) fn quic(self: &Arc<Self>) -> QuicServerConfig {
        let config = self.config(&[&TLS13], QUIC_PROTOCOL);
        QuicServerConfig::try_from(config).expect("ring supports QUIC's initial cipher suite")
    }

    /// Derives the stateless reset keys from the private key.
    #[cfg(feature = "quic")]
    pub(crate) fn reset_keys(&self) -> Result<ResetKeys, TlsError> {
        let bytes = read_pem(&self.key)?.into_bytes();
        let derive = |purpose: &[u8]| {
            let mut context = digest::Context::new(&digest::SHA256);
            context.update(purpose);
            context.update(&bytes);
            context.finish()
        };
        let id_key = derive(b"driftwood: connection ids\0");
        let id_key = id_key
            .as_ref()
            .first_chunk()
            .expect("a SHA-256 digest has 32 bytes");
        let reset_key = derive(b"driftwood: stateless resets\0");
        Ok(ResetKeys {
            reset_key: hmac::Key::new(hmac::HMAC_SHA256, reset_key.as_ref()),
            id_key: u64::from_le_bytes(*id_key),
        })
    }

    fn config(
        self: &Arc<Self>,
        versions: &[&'static SupportedProtocolVersion],
        protocol: &[u8],
    ) -> ServerConfig {
        let config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)
            .expect("ring supports these TLS versions")
            .with_no_client_auth();
        let mut config = config.with_cert_resolver(Arc::<Self>::clone(self));
        config.alpn_protocols = vec![protocol.to_vec()];
        config
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Identity").field(&self.certificate).finish()
    }
}

impl ResolvesServerCert for Identity {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        Some(Arc::clone(&current))
    }
}

fn client_config(
    roots: RootCertStore,
    versions: &[&'static SupportedProtocolVersion],
) -> ClientConfig {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)
        .expect("ring supports these TLS versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
}

/// Loads a private key and its certificate chain, leaf first.
fn certified(certificate: &Path, key: &Path) -> Result<CertifiedKey, TlsError> {
    let chain = certificates(certificate)?;
    // Discard the parser's error message, because it could quote the private key.
    let der = PrivateKeyDer::from_pem_slice(read_pem(key)?.as_bytes());
    let der = der.map_err(|_| TlsError::new(key, "not a PEM private key"))?;
    let certified = CertifiedKey::from_der(chain, der, &provider());
    let unfit = "key does not match the certificate, or its type is unsupported";
    certified.map_err(|_| TlsError::new(key, unfit))
}

/// Keys for stateless resets (RFC 9000, section 10.3) and connection IDs. They survive a restart, so clients notice
/// at once that their connection is gone.
#[cfg(feature = "quic")]
pub(crate) struct ResetKeys {
    pub(crate) reset_key: hmac::Key,
    pub(crate) id_key: u64,
}

/// Performs the server side of TLS handshakes.
#[derive(Clone)]
pub struct Acceptor(TlsAcceptor);

impl Acceptor {
    /// Performs a handshake, with a timeout of 5 seconds.
    ///
    /// # Errors
    /// If the handshake fails or times out.
    pub async fn accept<S>(&self, stream: S) -> std::io::Result<server::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        timeout(HANDSHAKE_TIME_MAX, self.0.accept(stream)).await?
    }
}

/// The certificate authorities to trust for `wss://` and `quic://` connections.
#[derive(Clone)]
pub struct Trust {
    tls: TlsConnector,
    #[cfg(feature = "quic")]
    quic: Arc<QuicClientConfig>,
}

impl Trust {
    /// Trusts Mozilla's root certificates.
    pub fn public() -> Self {
        let roots = webpki_roots::TLS_SERVER_ROOTS.iter().cloned();
        Self::of(RootCertStore {
            roots: roots.collect(),
        })
    }

    /// Trusts only the certificates in a PEM file.
    ///
    /// # Errors
    /// When the file cannot be read or holds no certificate.
    pub fn from_file(path: &Path) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates(path)? {
            let added = roots.add(certificate);
            added.map_err(|error| TlsError::new(path, error))?;
        }
        Ok(Self::of(roots))
    }

    /// The rustls settings, for an HTTP client that should trust the same authorities.
    pub fn client_config(&self) -> ClientConfig {
        ClientConfig::clone(self.tls.config())
    }

    fn of(roots: RootCertStore) -> Self {
        Self {
            #[cfg(feature = "quic")]
            quic: {
                let mut quic = client_config(roots.clone(), &[&TLS13]);
                quic.alpn_protocols = vec![QUIC_PROTOCOL.to_vec()];
                let quic = QuicClientConfig::try_from(quic)
                    .expect("ring supports QUIC's initial cipher suite");
                Arc::new(quic)
            },
            tls: TlsConnector::from(Arc::new(client_config(roots, &[&TLS13, &TLS12]))),
        }
    }

    /// The client settings for QUIC.
    #[cfg(feature = "quic")]
    pub(crate) fn quic(&self) -> Arc<QuicClientConfig> {
        Arc::clone(&self.quic)
    }

    /// Performs a client handshake, and verifies the certificate against `host`.
    pub(crate) async fn connect<S>(
        &self,
        host: &str,
        stream: S,
    ) -> std::io::Result<client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = ServerName::try_from(host.to_owned());
        let name = name.map_err(std::io::Error::other)?;
        self.tls.connect(name, stream).await
    }
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Trust")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundle_of_files_with_byte_order_marks_has_every_certificate() {
        let files = ["a.example", "b.example"].map(|name| {
            let made = rcgen::generate_simple_self_signed([name.to_owned()]);
            format!("\u{feff}{}", made.expect("a certificate").cert.pem())
        });
        let bundle = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&bundle, files.concat()).expect("written");
        assert_eq!(certificates(bundle.path()).expect("valid").len(), 2);
    }
}
