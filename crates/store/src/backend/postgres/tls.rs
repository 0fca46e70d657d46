//! Certificate checks with the meaning of libpq's `sslmode` and `sslrootcert`.

use std::path::Path;
use std::sync::Arc;

use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{
    CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    version,
};
use x509_cert::der::{Decode as _, Encode as _};

/// How much of the server's certificate is verified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verify {
    #[default]
    Nothing,
    Issuer,
    IssuerAndName,
}

/// The TLS settings from a URL.
#[derive(Default)]
pub(super) struct TlsSettings {
    pub(super) verify: Verify,
    /// The PEM file or `env:NAME` with the trusted certificates, instead of Mozilla's roots.
    pub(super) roots: Option<String>,
    pub(super) omits_sni: bool,
    pub(super) refuses_tls12: bool,
    pub(super) refuses_tls13: bool,
}

pub(super) fn connector(settings: &TlsSettings) -> Result<MakeRustlsConnect, String> {
    client_config(settings).map(MakeRustlsConnect::new)
}

fn client_config(settings: &TlsSettings) -> Result<ClientConfig, String> {
    #[expect(deprecated, reason = "ring is the cryptography of every other part")]
    let provider = Arc::new(ring::default_provider());
    let mut verifier = Verifier {
        verify: settings.verify,
        roots: RootCertStore::empty(),
        pinned: Vec::new(),
        algorithms: provider.signature_verification_algorithms,
    };
    if let Some(file) = &settings.roots {
        let pem = driftwood_net::secret::read(Path::new(file));
        let pem = pem.map_err(|error| format!("cannot read sslrootcert {file}: {error}"))?;
        verifier.pinned = CertificateDer::pem_slice_iter(pem.as_bytes())
            .collect::<Result<_, _>>()
            .map_err(|error| format!("sslrootcert {file} is not valid PEM: {error}"))?;
        verifier
            .roots
            .add_parsable_certificates(verifier.pinned.iter().cloned());
        if verifier.roots.is_empty() {
            return Err(format!("sslrootcert {file} holds no PEM certificate"));
        }
    } else {
        verifier.roots.roots = webpki_roots::TLS_SERVER_ROOTS.to_vec();
    }
    let versions: &[_] = match (settings.refuses_tls12, settings.refuses_tls13) {
        (false, false) => &[&version::TLS13, &version::TLS12],
        (true, false) => &[&version::TLS13],
        (false, true) => &[&version::TLS12],
        (true, true) => {
            return Err("ssl_min_protocol_version is above ssl_max_protocol_version".into());
        }
    };
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.enable_sni = !settings.omits_sni;
    // With `sslnegotiation=direct`, the server closes a connection that does not offer the ALPN protocol `postgresql`.
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Ok(config)
}

/// What the operator can do about a refused certificate.
pub(super) fn remedy(problem: &CertificateError) -> &'static str {
    match problem {
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "connect to a host that the certificate lists as a subjectAltName, \
             or use sslmode=verify-ca with sslrootcert"
        }
        CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. } => {
            "renew the server's certificate, or correct this machine's clock"
        }
        CertificateError::Other(other)
            if other.0.downcast_ref() == Some(&webpki::Error::UnsupportedCertVersion) =>
        {
            "reissue it as X.509 version 3 with a subjectAltName, \
             or use sslmode=verify-ca with the server's own certificate as sslrootcert"
        }
        _ => {
            "add sslrootcert=FILE or sslrootcert=env:NAME to the URL, with the CA certificates of the database's provider"
        }
    }
}

/// The key of a certificate that webpki cannot parse, such as one of X.509 version 1. Such a certificate
/// passes [`Verifier::verify_server_cert`] only if it is pinned or nothing is verified.
fn bare_key(certificate: &CertificateDer<'_>) -> Option<SubjectPublicKeyInfoDer<'static>> {
    ParsedCertificate::try_from(certificate).err()?;
    let certificate = x509_cert::Certificate::from_der(certificate).ok()?;
    let key = certificate.tbs_certificate().subject_public_key_info();
    key.to_der().ok().map(Into::into)
}

#[derive(Debug)]
struct Verifier {
    verify: Verify,
    roots: RootCertStore,
    /// Trusted certificates that are also accepted as the server's own certificate, which allows self-signed ones.
    pinned: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.verify >= Verify::Issuer && !self.pinned.contains(leaf) {
            let (leaf, all) = (ParsedCertificate::try_from(leaf)?, self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, intermediates, now, all)?;
        }
        if self.verify == Verify::IssuerAndName {
            verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(key) = bare_key(certificate) else {
            return verify_tls12_signature(message, certificate, signature, &self.algorithms);
        };
        // rustls can verify a signature against a raw public key only for TLS 1.3, so use webpki directly for TLS 1.2.
        let key = webpki::RawPublicKeyEntity::try_from(&key)
            .map_err(|_| CertificateError::BadEncoding)?;
        let is_valid = (self.algorithms.mapping.iter())
            .filter(|(scheme, _)| *scheme == signature.scheme)
            .flat_map(|(_, algorithms)| *algorithms)
            .any(|&it| {
                key.verify_signature(it, message, signature.signature())
                    .is_ok()
            });
        if is_valid {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match bare_key(certificate) {
            Some(key) => {
                verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
            }
            None => verify_tls13_signature(message, certificate, signature, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use tokio_rustls::rustls::ServerConfig;
    use tokio_rustls::rustls::pki_types::PrivateKeyDer;
    use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;

    /// A certificate of X.509 version 1, and its private key.
    fn version_1() -> (CertificateDer<'static>, PrivateKeyDer<'static>) {
        let made = rcgen::generate_simple_self_signed(["localhost".into()]).unwrap();
        // A certificate of version 1 lacks the first and the last field: the version and the extensions.
        let mut certificate = Vec::<x509_cert::der::Any>::from_der(made.cert.der()).unwrap();
        let fields: Vec<x509_cert::der::Any> = certificate[0].decode_as().unwrap();
        let fields = fields[1..fields.len() - 1].to_vec();
        certificate[0] = x509_cert::der::Any::encode_from(&fields).unwrap();
        let key = made.signing_key.serialize_der().try_into().unwrap();
        (certificate.to_der().unwrap().into(), key)
    }

    async fn handshake(
        settings: &TlsSettings,
        certificate: CertificateDer<'static>,
        key: &PrivateKeyDer<'_>,
    ) -> Result<(), Error> {
        let key = ring::sign::any_supported_type(key).unwrap();
        let identity = SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key));
        #[expect(deprecated, reason = "ring is the cryptography of every other part")]
        let server = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(identity));
        let client = TlsConnector::from(Arc::new(client_config(settings).unwrap()));
        let (near, far) = tokio::io::duplex(1 << 16);
        let (connected, _) = tokio::join!(
            client.connect("localhost".try_into().unwrap(), near),
            TlsAcceptor::from(Arc::new(server)).accept(far)
        );
        connected
            .map(drop)
            .map_err(|error| error.downcast().unwrap())
    }

    /// Certificate pinning and channel binding are secure only if the server proves that it has the certificate's private key.
    #[tokio::test]
    async fn x509_v1_handshake_succeeds_only_with_the_matching_private_key() {
        let ((certificate, key), (_, other_key)) = (version_1(), version_1());
        assert!(bare_key(&certificate).is_some());
        for uses_tls13 in [false, true] {
            let settings = TlsSettings {
                refuses_tls12: uses_tls13,
                refuses_tls13: !uses_tls13,
                ..TlsSettings::default()
            };
            assert_eq!(
                handshake(&settings, certificate.clone(), &key).await,
                Ok(())
            );
            assert_eq!(
                handshake(&settings, certificate.clone(), &other_key).await,
                Err(CertificateError::BadSignature.into())
            );
        }
    }
}
