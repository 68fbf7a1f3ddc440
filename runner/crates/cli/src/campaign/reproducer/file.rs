//! Reads a reproducer's file, and finds the target file that it names.

use std::path::Path;

pub(crate) use whitewater_checker::internal::REPRODUCER as SHRUNK_REPRODUCER;
use whitewater_checker::internal::text_of;
use whitewater_engine::error::failed;
use whitewater_engine::reproducer::Reproducer;
use whitewater_engine::run::relative_to_cwd;

use crate::console::exit::SetupError;
use crate::console::invocation::quoted;
use crate::console::run_options::absolute_path;

/// The folder beside a campaign's configuration into which users commit them.
pub(crate) const COMMITTED: &str = "reproducers";

pub(crate) fn read(file: &Path) -> Result<Reproducer, SetupError> {
    let name = file.display().to_string();
    // A device or a pipe may never end.
    if file.metadata().is_ok_and(|it| !it.is_file()) {
        return Err(SetupError::Usage(format!(
            "{name} is not a file; pass a reproducer, such as a run's {SHRUNK_REPRODUCER}"
        )));
    }
    let text =
        text_of(file).map_err(|it| SetupError::Usage(failed(&format!("read {name}"), &it)))?;
    let mut own = Reproducer::parse(&name, &text)?;
    // The file is copied from its run folder into the repository, and must work in both.
    let path = absolute_path(file);
    let mut near = path.ancestors().skip(1).map(|it| it.join(&own.target));
    if let Some(found) = near.find(|it| it.extension().is_some() && it.is_file() && *it != path) {
        own.target = found.display().to_string();
    }
    Ok(own)
}

/// The shell command that puts a reproducer among the committed ones.
pub(crate) fn keep_command(file: &Path, signature: &str) -> String {
    let words = signature
        .split_once('/')
        .unwrap_or_default()
        .1
        .split(|it: char| !it.is_ascii_alphanumeric());
    let name = Vec::from_iter(words.filter(|it| !it.is_empty()).take(8)).join("-");
    // Two bugs can have one signature.
    let mut names = (1..).map(|it| {
        if it == 1 {
            format!("{COMMITTED}/{name}.toml")
        } else {
            format!("{COMMITTED}/{name}-{it}.toml")
        }
    });
    let free = names.find(|it| !Path::new(it).exists()).unwrap_or_default();
    format!(
        "mkdir -p {COMMITTED} && cp {} {free}",
        quoted(&relative_to_cwd(file).to_string_lossy())
    )
}
