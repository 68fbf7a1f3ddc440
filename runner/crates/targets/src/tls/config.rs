//! Builds the rustls configuration from PEM files. Every mistake in them is an `InvalidData` error.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme, crypto,
};

fn invalid(subject: impl Display, error: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{subject}: {error}"))
}

fn certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    match CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(all) if all.is_empty() => {
            Err(invalid(path.display(), "it has no certificate in PEM format"))
        }
        all => all.map_err(|error| invalid(path.display(), error)),
    }
}

pub(super) fn load(ca: &Path, identity: Option<[PathBuf; 2]>) -> io::Result<ClientConfig> {
    let provider = Arc::new(crypto::ring::default_provider());
    let trusted = certificates(ca)?;
    let mut roots = RootCertStore::empty();
    trusted
        .iter()
        .try_for_each(|it| roots.add(it.clone()))
        .map_err(|error| invalid(ca.display(), error))?;
    let chains =
        WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone()).build();
    let verifier =
        Verifier { trusted, chains: chains.map_err(|error| invalid(ca.display(), error))? };
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some([certificate, key]) = identity else { return Ok(builder.with_no_client_auth()) };
    let secret =
        PrivateKeyDer::from_pem_file(&key).map_err(|error| invalid(key.display(), error))?;
    builder
        .with_client_auth_cert(certificates(&certificate)?, secret)
        .map_err(|error| invalid(certificate.display(), error))
}

pub(super) async fn connect(
    config: ClientConfig,
    name: &str,
    stream: TcpStream,
) -> io::Result<TlsStream<TcpStream>> {
    let name =
        ServerName::try_from(name.to_owned()).map_err(|error| invalid("`server_name`", error))?;
    TlsConnector::from(Arc::new(config)).connect(name, stream).await
}

/// Also accepts a server whose own certificate is in the CA file. `openssl req -x509` marks a self-signed
/// certificate as a CA, and the usual verifier rejects such a server.
#[derive(Debug)]
struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.trusted.contains(own) {
            true => Ok(ServerCertVerified::assertion()),
            false => self.chains.verify_server_cert(own, chain, name, ocsp, now),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, own, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, own, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
