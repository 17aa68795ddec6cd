//! Mutual TLS between brokers. A certificate identifies one node by the name
//! `node-ID.synod.internal`, so neither a client nor another broker can impersonate that node.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{Acceptor, ParsedCertificate};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, ServerConfig, SignatureScheme,
};
use synod_cluster::config::{Config, PeerTls, TlsConfig};
use synod_cluster::metadata::BrokerId;
use webpki::{EndEntityCert, KeyUsage};

use super::tls::{self, Identity};
use super::trust::Trust;
use super::watched::{Watched, Watcher};
use crate::net::explain_tls_error;

/// The first byte of TLS, and of no frame between brokers.
pub(crate) const TLS_HANDSHAKE: u8 = 0x16;

/// The protocol that a dialer offers, before its node id: for proxies, who can read nothing else.
const PROTOCOL: &str = "synod-peer/";

type Sides = (Arc<ServerConfig>, Arc<ClientConfig>);

/// The default is without TLS.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerSecurity(Option<(PeerTls, Watched<Sides>)>);

impl PeerSecurity {
    pub(super) fn load(config: &Config, watcher: &mut Watcher) -> Result<PeerSecurity, String> {
        let (mode, node) = (config.peers.tls, config.node_id);
        if mode == PeerTls::Off {
            return Ok(PeerSecurity(None));
        }
        // In a key store, the node's name identifies its key.
        let files = TlsConfig { key_alias: None, ..config.peers_tls() };
        let is_own = move |key: &CertifiedKey| Self::check_node(&key.cert[0], node).is_ok();
        let sides = tls::watch_preferring(&files, watcher, is_own, move |it| sides(it, node))?;
        Ok(PeerSecurity(Some((mode, sides))))
    }

    /// What a connection that begins with this byte is taken with.
    pub(crate) fn accepting(&self, first: u8) -> Result<Option<Arc<ServerConfig>>, &'static str> {
        match (&self.0, first == TLS_HANDSHAKE) {
            (Some((_, sides)), true) => Ok(Some(sides.current().0.clone())),
            (Some((PeerTls::Require, _)), false) => {
                Err("the peer does not use TLS, but peers.tls = require")
            }
            (None, true) => Err("the peer uses TLS, but peers.tls = off"),
            (_, false) => Ok(None),
        }
    }

    /// What a node is dialed with.
    pub(crate) fn dialing(&self, node: u32) -> Option<(Arc<ClientConfig>, ServerName<'static>)> {
        let (_, sides) = self.0.as_ref().filter(|(mode, _)| *mode >= PeerTls::Dial)?;
        Some((sides.current().1.clone(), name_of(node)))
    }

    /// Checks that a verified certificate is that node's.
    pub(crate) fn check_node(certificate: &CertificateDer<'_>, node: u32) -> Result<(), String> {
        let name = name_of(node);
        check_name(certificate, &name).map_err(|_| {
            let (node, name) = (BrokerId(node), name.to_str());
            format!("broker {node} needs a certificate for the name {name}, without a wildcard")
        })
    }
}

/// A wildcard does not count: one certificate would pass as every broker.
fn check_name(
    certificate: &CertificateDer<'_>,
    name: &ServerName<'_>,
) -> Result<(), rustls::Error> {
    verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
    let is_exact = EndEntityCert::try_from(certificate)
        .is_ok_and(|it| it.valid_dns_names().any(|it| it.eq_ignore_ascii_case(&name.to_str())));
    is_exact.then_some(()).ok_or(CertificateError::NotValidForName.into())
}

/// Checks the broker that was dialed.
#[derive(Debug)]
struct DialedNode(Arc<Trust>);

impl ServerCertVerifier for DialedNode {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.0.verify(own, chain, KeyUsage::server_auth(), now)?;
        check_name(own, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, own, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, own, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

fn sides(identity: &Identity, node: u32) -> Result<Sides, String> {
    PeerSecurity::check_node(identity.own.end_entity_cert().map_err(|it| it.to_string())?, node)?;
    check_as_peers_will(identity)?;
    let mut client = identity.client(Arc::new(DialedNode(identity.trust.clone())))?;
    client.alpn_protocols = vec![format!("{PROTOCOL}{node}").into_bytes()];
    Ok((Arc::new(identity.server()?), Arc::new(client)))
}

/// Open connections outlive a bad certificate, so without this check it would show only when the
/// next broker restarts.
fn check_as_peers_will(identity: &Identity) -> Result<(), String> {
    use CertificateError::{ExpiredContext, NotValidYetContext, UnknownIssuer};
    let usages = [KeyUsage::client_auth(), KeyUsage::server_auth()];
    let Err(error) = usages.into_iter().try_for_each(|it| identity.verify_own(it)) else {
        return Ok(());
    };
    let text = format!("other brokers will reject this certificate: {}", explain_tls_error(&error));
    match error {
        rustls::Error::InvalidCertificate(
            ExpiredContext { .. } | NotValidYetContext { .. } | UnknownIssuer,
        ) => identity.reject_renewal(Err(text)),
        _ => Err(text),
    }
}

fn name_of(node: u32) -> ServerName<'static> {
    let node = BrokerId(node).number();
    format!("node-{node}.synod.internal").try_into().expect("letters, digits and dots")
}

/// The node that the first bytes of TLS name as their dialer, if any; `None` if they are too few.
pub(crate) fn dialer_in(mut first: &[u8]) -> Option<Option<u32>> {
    let mut acceptor = Acceptor::default();
    while acceptor.read_tls(&mut first).is_ok_and(|size| size > 0) {}
    let Ok(accepted) = acceptor.accept() else { return Some(None) };
    let node = |offered| str::from_utf8(offered).ok()?.strip_prefix(PROTOCOL)?.parse().ok();
    Some(accepted.as_ref()?.client_hello().alpn().and_then(|mut all| all.find_map(node)))
}

#[cfg(feature = "simulator")]
impl PeerSecurity {
    /// That of a simulated broker. All share one authority, and no certificate expires.
    pub(crate) fn simulated(node: u32) -> Result<PeerSecurity, Box<dyn std::error::Error>> {
        use rcgen::{CertificateParams, CertifiedIssuer, KeyPair};
        static AUTHORITY: std::sync::LazyLock<CertifiedIssuer<'_, KeyPair>> =
            std::sync::LazyLock::new(|| {
                let signed = |key| CertifiedIssuer::self_signed(CertificateParams::default(), key);
                KeyPair::generate().and_then(signed).expect("randomness")
            });
        let (key, params) =
            (KeyPair::generate()?, CertificateParams::new([name_of(node).to_str().into()])?);
        let chain = vec![params.signed_by(&key, &AUTHORITY)?.into()];
        let key = key.serialize_der().try_into()?;
        let identity = Identity {
            own: CertifiedKey::from_der(chain, key, &synod_security::provider())?.into(),
            is_first: true,
            trust: Trust::parse(
                AUTHORITY.pem().as_bytes(),
                synod_cluster::config::ClientAuth::Required,
            )?
            .into(),
        };
        let sides = Watcher::default().watch(&[], move |_| Ok((sides(&identity, node)?, None)))?;
        Ok(PeerSecurity(Some((PeerTls::Require, sides))))
    }
}

#[cfg(test)]
mod tests {
    use synod_cluster::config::ClientAuth;

    use super::*;

    #[test]
    fn wildcard_name_is_rejected_for_incoming_and_outgoing_peer_connections() {
        let names = ["*.synod.internal".into(), "NODE-1.synod.internal".into()];
        let made = rcgen::generate_simple_self_signed(names).unwrap().cert;
        let trust = Trust::parse(made.pem().as_bytes(), ClientAuth::Required).unwrap();
        let dialed = DialedNode(trust.into());
        for (node, passes) in [(1, true), (2, false)] {
            assert_eq!(PeerSecurity::check_node(made.der(), node).is_ok(), passes);
            let verified =
                dialed.verify_server_cert(made.der(), &[], &name_of(node), &[], UnixTime::now());
            assert_eq!(verified.is_ok(), passes);
        }
    }
}
