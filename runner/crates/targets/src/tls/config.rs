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
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, InconsistentKeys, RootCertStore,
    SignatureScheme, crypto,
};

const VERSION_1: &str = "the server's certificate is not X.509 version 3; sign it with an extension, as in \
    `echo subjectAltName=DNS:localhost >san.cnf; openssl x509 -req -extfile san.cnf …`";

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
    #[expect(
        deprecated,
        reason = "test traffic needs no post-quantum keys, and aws-lc is slow to build"
    )]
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
        ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
    let builder = builder
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some([certificate, key]) = identity else { return Ok(builder.with_no_client_auth()) };
    let secret =
        PrivateKeyDer::from_pem_file(&key).map_err(|error| invalid(key.display(), error))?;
    let secret = provider
        .key_provider
        .load_private_key(secret)
        .map_err(|error| invalid(key.display(), error))?;
    let identity = CertifiedKey::new(certificates(&certificate)?, secret);
    // Other errors are left to the server. It may accept what rustls cannot parse, such as X.509 version 1.
    if identity.keys_match() == Err(InconsistentKeys::KeyMismatch.into()) {
        return Err(invalid(
            certificate.display(),
            format!("it does not match the key {}", key.display()),
        ));
    }
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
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

/// In DER, the version follows two headers of at most five bytes each (RFC 5280, section 4.1).
fn has_version_3(certificate: &[u8]) -> bool {
    certificate.windows(5).take(11).any(|it| it == [0xa0, 3, 2, 1, 2])
}

fn has_common_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    // rustls shows the subject only of a trust anchor.
    let mut parsed = RootCertStore::empty();
    parsed.add_parsable_certificates([certificate.clone()]);
    // In DER: the object identifier 2.5.4.3, the type of the string, its length and its text.
    parsed.roots.iter().flat_map(|it| it.subject.windows(7 + name.len())).any(|field| {
        matches!(field, [6, 3, 0x55, 4, 3, _, length, text @ ..]
            if usize::from(*length) == name.len() && text.eq_ignore_ascii_case(name.as_bytes()))
    })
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
        if !has_version_3(own) {
            return Err(Error::General(VERSION_1.into()));
        } else if self.trusted.contains(own) {
            return Ok(ServerCertVerified::assertion());
        }
        match self.chains.verify_server_cert(own, chain, name, ocsp, now) {
            // The name is checked last, so the chain is valid. Like OpenSSL, use the common name if there is no other.
            Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                presented,
                ..
            })) if presented.is_empty() && has_common_name(own, &name.to_str()) => {
                Ok(ServerCertVerified::assertion())
            }
            result => result,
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
