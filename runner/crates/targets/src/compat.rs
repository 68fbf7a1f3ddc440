//! The former names of released items. They keep working, but are hidden from the documentation.

use std::net::SocketAddr;

use whitewater_processes::Reservation;

use crate::description::FileError;
use crate::{LeaderHint, NodeAddress, NodeSetup, Profile, Readiness, StatusFields};

/// The aliases in the crate's root.
pub(crate) mod root {
    use crate::{
        BoxFuture, Lifecycle, NoResponse, NodeAddress, ServerBuild, StateHash, StatusFields,
    };

    #[doc(hidden)]
    #[deprecated(note = "renamed to `run_build`")]
    pub use crate::run_build as built_by;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `template_for`")]
    pub use crate::template_for as beginning;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `build_in_folder`")]
    pub use crate::build_in_folder as built_in;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `BoxFuture`")]
    pub type Pending<'a, T> = BoxFuture<'a, T>;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `LeaderHint`")]
    pub use crate::LeaderHint as LeaderSeen;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `StateHash`")]
    pub type StateSeen = StateHash;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `NoResponse`")]
    pub type Unanswered = NoResponse;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `AdminClient`")]
    pub use crate::AdminClient as Operator;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `MessageObserver`")]
    pub use crate::MessageObserver as Listener;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `MessageChannel`")]
    pub use crate::MessageChannel as Wire;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `ServerBuild`")]
    pub type Build = ServerBuild;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `NodeAddress`")]
    pub type Place = NodeAddress;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `SetupStep`")]
    pub use crate::SetupStep as Step;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `OperationKind`")]
    pub use crate::OperationKind as Offer;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `SupportedOperations`")]
    pub use crate::SupportedOperations as Offers;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `StatusFields`")]
    pub type Tells = StatusFields;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `Lifecycle`")]
    pub type Manner = Lifecycle;
}

/// The aliases in [`crate::description`].
pub(crate) mod description {
    use crate::description::{FileError, TargetFile};

    #[doc(hidden)]
    #[deprecated(note = "renamed to `TargetFile`")]
    pub type Description = TargetFile;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `from_toml`")]
    pub use crate::description::from_toml as tables;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `FileError`")]
    pub type Flaw = FileError;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `suggest_names`")]
    pub use crate::description::suggest_names as those_there_are;
}

impl FileError {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `with_help`")]
    pub fn helped(self, help: impl Into<String>) -> Self {
        self.with_help(help)
    }
}

impl LeaderHint {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `set`")]
    pub fn note(&self, node: u32) {
        self.set(node)
    }
}

impl NodeAddress {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `client_address`")]
    pub fn clients(&self) -> SocketAddr {
        self.client_address()
    }
}

impl NodeSetup {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `address`")]
    pub fn place(&self) -> &NodeAddress {
        self.address()
    }
}

impl Profile {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `node_address`")]
    pub fn place(&self, reservation: &Reservation, node: u32) -> NodeAddress {
        self.node_address(reservation, node)
    }
}

impl Readiness {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `check`")]
    pub async fn look(&self, node: &NodeSetup) -> Result<(), String> {
        self.check(node).await
    }
}

impl StatusFields {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `any`")]
    pub fn anything(self) -> bool {
        self.any()
    }
}
