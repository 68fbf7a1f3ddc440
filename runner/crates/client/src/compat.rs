//! The former names of released items. They keep working, but are hidden from the documentation.

#[cfg(feature = "grpc")]
use std::time::Duration;

use crate::ClientError;
use crate::legacy::is_held_back;
#[cfg(feature = "grpc")]
use crate::{AdminRequest, CallError, ClusterClient, Node, Transport};

#[doc(hidden)]
#[deprecated(note = "renamed to `ClientError`")]
pub type Setback = ClientError;

#[doc(hidden)]
#[deprecated(note = "renamed to `AdminRequest`")]
pub use crate::AdminRequest as Wish;

#[cfg(feature = "grpc")]
#[doc(hidden)]
#[deprecated(note = "renamed to `ClusterClient`")]
pub type Caller = ClusterClient;

impl ClientError {
    /// Whether this error came from [`Self::held_back`], and so says nothing about the node.
    #[doc(hidden)]
    #[deprecated(note = "use `whitewater_target::Client::was_held_back`")]
    pub fn is_held_back(&self) -> bool {
        is_held_back(&self.reason)
    }
}

#[cfg(feature = "grpc")]
impl ClusterClient {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `send_admin`")]
    pub async fn wish(&mut self, request: AdminRequest, address: &str) -> Result<(), CallError> {
        self.send_admin(request, address).await
    }
}

#[cfg(feature = "grpc")]
impl<T: Transport> Node<T> {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `send_admin`")]
    pub async fn wish(
        &mut self,
        request: AdminRequest,
        address: &str,
        time: Option<Duration>,
    ) -> Result<(), ClientError> {
        self.send_admin(request, address, time).await
    }
}
