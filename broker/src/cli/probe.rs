//! `synod probe`, the health check of the container image.

use std::process::ExitCode;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use synod_client::security::provider;
use synod_http::Client;

use super::output;
use super::serve::ConfigArgs;

/// It sees the broker's variables, but not its flags. So it tries with and without TLS.
pub(super) async fn run() -> ExitCode {
    let address = ConfigArgs::default().load().map(|it| it.config).unwrap_or_default().http_listen;
    let tls = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let tls = tls.map(|it| {
        it.dangerous().with_custom_certificate_verifier(Arc::new(AnyServer)).with_no_client_auth()
    });
    let client = Client::new(tls.map(Arc::new).map_err(|it| it.to_string()));
    let get = async |scheme: &str| {
        client.get(&format!("{scheme}://{address}/healthz?ready").parse()?, None).await
    };
    let response = match get("http").await {
        Err(_) => get("https").await,
        plain => plain,
    };
    match response {
        Ok(it) if it.status().is_success() => output::print(b"ready\n"),
        Ok(_) => output::fail(format_args!("the broker is not ready; /readyz has the reason")),
        Err(error) => output::fail(format_args!("cannot reach {address}: {error}")),
    }
}

/// The request stays on this machine, and has no secret.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
