//! TLS settings: trusted CAs and the client certificate.

use std::sync::Arc;
use std::{fmt, io};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, DigitallySignedStruct, RootCertStore, SignatureScheme};
use synod_security::key_choice::ClientKeys;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::{certified_key, pem, provider};
use crate::Error;

/// Maximum bytes per system call. By default, rustls reads 4 KiB at a time and writes 64 KiB.
const BUFFER_SIZE: usize = 256 << 10;

/// Settings for TLS 1.2 and 1.3 connections. Cheap to clone.
///
/// ```no_run
/// use std::fs::read;
/// use synod_client::security::Tls;
/// # fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let tls = Tls::with_ca(&read("ca.pem")?)?;
/// let mutual = tls.identity(&read("alice.pem")?, &read("alice.key")?)?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Tls {
    config: Arc<rustls::ClientConfig>,
    verifier: Arc<WebPkiServerVerifier>,
}

impl Tls {
    /// Trusts the CAs that this system trusts.
    ///
    /// # Errors
    /// [`Error::Config`] if the system has no CA certificates.
    pub fn with_system_cas() -> Result<Self, Error> {
        Self::trusting(pem::system_authorities().map_err(Error::config)?)
    }

    /// Trusts the CA certificates in this PEM text, and no others.
    ///
    /// # Errors
    /// [`Error::Config`] if the text contains no certificate.
    pub fn with_ca(pem: &[u8]) -> Result<Self, Error> {
        Self::trusting(pem::authorities(pem).map_err(unfit("CA certificate"))?)
    }

    /// Sets the client certificate chain and private key for mutual TLS. Both are PEM, and may be
    /// the same text.
    ///
    /// # Errors
    /// [`Error::Config`] if either cannot be parsed, or the key does not match the certificate.
    pub fn identity(mut self, certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        let chain = pem::certificates(certificate).map_err(unfit("certificate"))?;
        let key = pem::private_key(key).map_err(unfit("key"))?;
        let identity = certified_key(chain, key).map_err(unfit("key"))?;
        self.change().client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(identity));
        Ok(self)
    }

    /// As [`Tls::identity`], with all keys of a key store.
    pub fn identities(mut self, keys: impl Iterator<Item = CertifiedKey>) -> Self {
        let keys = ClientKeys(keys.map(Arc::new).collect());
        self.change().client_auth_cert_resolver = Arc::new(keys);
        self
    }

    /// Disables host name verification. Any holder of a certificate from a trusted CA can then
    /// impersonate a broker.
    pub fn any_host_name(mut self) -> Self {
        let verifier = Arc::new(AnyHostName(self.verifier.clone()));
        self.change().dangerous().set_certificate_verifier(verifier);
        self
    }

    pub(crate) fn has_identity(&self) -> bool {
        self.config.client_auth_cert_resolver.has_certs()
    }

    /// The same settings for other protocols, such as HTTPS.
    pub fn rustls_config(&self) -> Arc<rustls::ClientConfig> {
        self.config.clone()
    }

    /// Performs the TLS handshake on a stream that is connected to `address`.
    pub async fn connect(
        &self,
        address: &str,
        stream: TcpStream,
    ) -> io::Result<TlsStream<BufReader<TcpStream>>> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let stream = BufReader::with_capacity(BUFFER_SIZE, stream);
        let connector = TlsConnector::from(self.config.clone());
        let mut stream = connector.connect(name.map_err(io::Error::other)?, stream).await?;
        stream.get_mut().1.set_buffer_limit(Some(BUFFER_SIZE));
        Ok(stream)
    }

    fn trusting(authorities: RootCertStore) -> Result<Self, Error> {
        let provider = provider();
        let verifier =
            WebPkiServerVerifier::builder_with_provider(authorities.into(), provider.clone());
        let verifier = verifier.build().map_err(unfit("CA certificate"))?;
        let mut config = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(unfit("version"))?
            .with_webpki_verifier(verifier.clone())
            .with_no_client_auth();
        // Resumption would skip the certificate expiry check, and connections are long-lived.
        config.resumption = Resumption::disabled();
        Ok(Self { config: Arc::new(config), verifier })
    }

    fn change(&mut self) -> &mut rustls::ClientConfig {
        Arc::make_mut(&mut self.config)
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("has_identity", &self.has_identity()).finish_non_exhaustive()
    }
}

fn unfit<E: fmt::Display>(what: &str) -> impl FnOnce(E) -> Error {
    move |reason| Error::config(format!("invalid TLS {what}: {reason}"))
}

/// A certificate verifier that ignores the host name.
#[derive(Debug)]
struct AnyHostName(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for AnyHostName {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match self.0.verify_server_cert(own, chain, name, ocsp, now) {
            // The name is checked last, so all other checks have passed.
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => Ok(ServerCertVerified::assertion()),
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
