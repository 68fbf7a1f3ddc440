//! Keeps the variables of a git hook from the programs that we start.
//!
//! Git tells a hook where its repository and its index are. Those variables take precedence over the working directory, so a
//! build or a server that calls git would act on the commit that the user is making.

use std::process::Command;

/// The list of `git rev-parse --local-env-vars`, and two that only a receiving hook gets. As for git's submodules, the
/// settings in `GIT_CONFIG_COUNT` and `GIT_CONFIG_PARAMETERS` stay: CI systems pass `safe.directory` in them.
const VARIABLES: [&str; 16] = [
    "GIT_ALTERNATE_OBJECT_DIRECTORIES",
    "GIT_COMMON_DIR",
    "GIT_CONFIG",
    "GIT_DIR",
    "GIT_GRAFT_FILE",
    "GIT_IMPLICIT_WORK_TREE",
    "GIT_INDEX_FILE",
    "GIT_INTERNAL_SUPER_PREFIX",
    "GIT_NAMESPACE",
    "GIT_NO_REPLACE_OBJECTS",
    "GIT_OBJECT_DIRECTORY",
    "GIT_PREFIX",
    "GIT_QUARANTINE_PATH",
    "GIT_REPLACE_REF_BASE",
    "GIT_SHALLOW_FILE",
    "GIT_WORK_TREE",
];

/// Makes git, if the command calls it, find its repository by the working directory.
pub fn remove_git_variables(command: &mut Command) {
    for name in VARIABLES {
        command.env_remove(name);
    }
}
