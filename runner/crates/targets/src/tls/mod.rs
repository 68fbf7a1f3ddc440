//! TLS for the connections that Whitewater opens to the nodes.
#![cfg_attr(not(feature = "tls"), allow(dead_code, reason = "the parser rejects [tls]"))]

#[cfg(feature = "tls")]
mod config;

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::template::{Escape, Scope, Template};

/// A server may create its certificates while it starts, so an error must last this long to be final.
const ERROR_FINAL_AFTER: Duration = Duration::from_secs(3);

/// A connection with or without TLS. Writes must be flushed.
pub(crate) type Stream = Box<dyn Duplex>;

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {
    /// Whether the server has neither closed the connection nor sent anything. If it has, the connection is unusable.
    fn is_silent(&mut self) -> bool {
        let context = &mut Context::from_waker(Waker::noop());
        Pin::new(self).poll_read(context, &mut ReadBuf::new(&mut [0])).is_pending()
    }
}

impl<T: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin> Duplex for T {}

/// The `[tls]` section. Its files are read at the first connection, because a setup command may create them.
#[derive(Debug)]
pub(crate) struct Tls {
    pub(crate) ca: Template,
    /// The client's certificate and key.
    pub(crate) identity: Option<[Template; 2]>,
    pub(crate) server_name: String,
    pub(crate) ports: Vec<String>,
    pub(crate) state: Mutex<TlsState>,
}

#[derive(Debug, Default)]
pub(crate) struct TlsState {
    /// The target file's folder.
    here: PathBuf,
    /// The settings with which a handshake has succeeded.
    #[cfg(feature = "tls")]
    working: Option<tokio_rustls::rustls::ClientConfig>,
    /// Until then, the time of the first error that the settings may have caused, and the latest such error.
    error: Option<(Instant, String)>,
}

impl Tls {
    fn state(&self) -> MutexGuard<'_, TlsState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_folder(&self, here: &Path) {
        here.clone_into(&mut self.state().here);
    }

    fn path(&self, path: &Template) -> PathBuf {
        let here = self.state().here.clone();
        let words = [("here", here.display().to_string())];
        here.join(path.expand(&Scope { words: &words, ..Scope::EMPTY }, Escape::Plain))
    }

    /// Why no handshake has ever succeeded, once more time is unlikely to help.
    pub(crate) fn lasting_error(&self) -> Option<String> {
        let (since, error) = self.state().error.clone()?;
        (since.elapsed() >= ERROR_FINAL_AFTER).then_some(error)
    }

    /// Performs the handshake. `protocol` is offered by ALPN.
    #[cfg(feature = "tls")]
    pub(crate) async fn handshake(
        &self,
        stream: TcpStream,
        protocol: Option<&str>,
    ) -> io::Result<Stream> {
        let working = self.state().working.clone();
        let attempt = async {
            let identity =
                || self.identity.as_ref().map(|it| it.each_ref().map(|it| self.path(it)));
            let mut config =
                working.map_or_else(|| config::load(&self.path(&self.ca), identity()), Ok)?;
            config.alpn_protocols = protocol.into_iter().map(Into::into).collect();
            let stream = config::connect(config.clone(), &self.server_name, stream).await?;
            io::Result::Ok((config, stream))
        };
        let result = attempt.await;
        let mut state = self.state();
        let (config, stream) = result.inspect_err(|error| {
            if state.working.is_none() && error.kind() == io::ErrorKind::InvalidData {
                state.error.get_or_insert((Instant::now(), String::new())).1 = error.to_string();
            }
        })?;
        (state.working, state.error) = (Some(config), None);
        Ok(Box::new(stream))
    }

    #[cfg(not(feature = "tls"))]
    pub(crate) async fn handshake(&self, _: TcpStream, _: Option<&str>) -> io::Result<Stream> {
        Err(io::Error::other(crate::missing_feature("[tls]", "tls")))
    }
}
