//! Reads a plan or a program that the user has named, and explains what is wrong with it.

use std::fmt::Display;
use std::path::Path;

use whitewater_checker::internal::text_of;
use whitewater_checker::run::custom::Test;
use whitewater_checker::store::run_folder::{LATEST, PLAN};
use whitewater_engine::error::failed;
use whitewater_schedule::plan::{Plan, ProgramFile};
use whitewater_schedule::program::BYTES_MAX;
use whitewater_schedule::workload::catalogue;

use crate::console::exit::SetupError;
use crate::console::invocation;

/// Reads and validates a plan file.
pub(crate) fn read_plan(path: &Path) -> anyhow::Result<Plan> {
    let shown = path.display();
    let text = text_of(path)
        .map_err(|error| SetupError::Usage(failed(&format!("read the plan {shown}"), &error)))?;
    let wrong = |error: &dyn Display| {
        let again = invocation::command(["run", "--plan", &format!("runs/{LATEST}/{PLAN}")]);
        SetupError::Usage(format!(
            "{shown} is not a valid plan: {error}; use a run's {PLAN}, as in `{again}`"
        ))
    };
    let plan = Plan::from_json(text.as_bytes()).map_err(|error| wrong(&error))?;
    plan.validate().map_err(|error| wrong(&error))?;
    if plan.workload.name.split(',').any(|name| name == catalogue::CUSTOM) {
        let test = path.parent().and_then(|folder| Test::read(folder).ok()?);
        let command = test.map(|test| format!(": {}", test.command)).unwrap_or_default();
        let text =
            format!("{shown} has the operations of a test's own model; run that test{command}");
        return Err(SetupError::Usage(text).into());
    }
    Ok(plan.with_family_requirements().map_err(|error| wrong(&error))?)
}

pub(crate) fn read_program(path: &Path) -> Result<ProgramFile, SetupError> {
    let name = path.display().to_string();
    // A pipe could not be read again by a deterministic run, and a device may never end.
    if path.metadata().is_ok_and(|it| !it.is_file() || it.len() > BYTES_MAX as u64) {
        return Err(SetupError::Usage(format!(
            "--program {name}: expected a regular file of at most {BYTES_MAX} bytes"
        )));
    }
    match text_of(path) {
        Ok(text) => Ok(ProgramFile { name, text }),
        Err(error) => Err(SetupError::Usage(failed(&format!("read the program {name}"), &error))),
    }
}
