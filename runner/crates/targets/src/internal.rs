//! Items that only Whitewater's own crates use. They may change in any release.

pub use crate::capabilities::{Capabilities, TextValues};
pub use crate::catalogue::{
    SHIM_TEMPLATE, build_output, built_program, expand_variables, inputs_of, is_secret,
    variables_read,
};
pub use crate::cluster_setup::{ClusterSetup, Service, SetupAttempt, SetupRequestError};
pub use crate::description::known::known_entries;
pub use crate::faults::{AdminFeatures, ERASE_ALWAYS, FIRST_START, JOINING};
pub use crate::hosts::{CommandResult, HostCommands, HostEntry, HostsSection};
#[cfg(feature = "grpc")]
pub use crate::protobuf::draft_target_file;
pub use crate::response_note::{Failure, Previous, ResponseNote};
pub use crate::script::{replace_server, replaced_word};
pub use crate::third_party::run_command;
