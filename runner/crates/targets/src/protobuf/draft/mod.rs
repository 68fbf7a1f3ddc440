//! Drafts a target file from `.proto` files. Only names are known, so each guess has a comment that says so.
//!
//! Of two possible guesses, the draft takes the one whose failure shows in `whitewater try` or gives an unknown outcome.

mod client;
mod codes;
mod errors;
mod fields;
mod operation;
mod request;
mod response;
mod status;
mod words;

use std::path::{Path, PathBuf};

use serde_json::json;

use super::files::{self, ProtoError};
use super::names::{is_unary, methods};

const HEAD: &str = r#"# Whitewater target file, drafted from .proto files.
# Edit the lines marked CHANGE, check those marked GUESS, then run: whitewater try FILE.toml

# Names for the ports that a node listens on. Clients use the first. Whitewater assigns the numbers.
# GUESS: the nodes may talk to each other on a second port. If they do not, leave {raft} unused.
ports = ["grpc", "raft"]

# CHANGE: the command that starts a node. It must stay in the foreground and store its data in {dir}.
command = "./my-server --id {id} --listen {host}:{grpc} --peers {others.grpc} --data {dir}"
"#;

/// The text of a target file for the API in `protos`, whose paths are absolute or start at `folder`.
///
/// # Errors
/// Fails if a file cannot be read or is invalid.
pub fn draft_target_file(protos: &[PathBuf], folder: &Path) -> Result<String, ProtoError> {
    let pool = files::read(&Vec::from_iter(protos.iter().map(|it| folder.join(it))), &[])?;
    let all = Vec::from_iter(methods(&pool).into_iter().filter(is_unary));
    let paths = Vec::from_iter(protos.iter().map(|it| json!(it.to_string_lossy()).to_string()));
    let (client, status) = (client::draft(&all), status::draft(&all));
    Ok(format!("{HEAD}\n[grpc]\nproto = [{}]\n{client}{status}", paths.join(", ")))
}

#[cfg(test)]
mod tests;
