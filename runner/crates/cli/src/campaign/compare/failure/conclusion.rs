//! Prints and stores the answer about one failure.

use std::fs;
use std::path::PathBuf;

use anyhow::Context;
use serde::Serialize;
use serde_json::{Value, json};
use whitewater_checker::store::run_folder::{REPORT, write_json};
use whitewater_engine::run::relative_to_cwd;

use super::inquiry::Inquiry;
use crate::campaign::executor::End;
use crate::console::ci::Github;
use crate::console::exit::Exit;
use crate::console::invocation::current_command;
use crate::console::progress::{print, print_error, print_json};

const ANSWER: &str = "answer.json";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Outcome {
    Fixed,
    NotFixed,
    /// A bisection has its commit.
    Found,
    CannotTell,
}

pub(super) struct Conclusion {
    pub(super) outcome: Outcome,
    /// Follows the outcome in the headline, if the failure's signature would mislead there.
    pub(super) subject: Option<&'static str>,
    reason: String,
    lines: Vec<String>,
    /// The run whose report explains it.
    pub(super) run: Option<PathBuf>,
    /// Further fields of its JSON.
    pub(super) details: Value,
}

impl Conclusion {
    pub(super) fn new(outcome: Outcome, reason: String) -> Self {
        Self { outcome, subject: None, reason, lines: Vec::new(), run: None, details: json!({}) }
    }

    pub(super) fn line(&mut self, label: &str, text: impl std::fmt::Display) {
        self.lines.push(format!("  {label:8}{text}"));
    }

    pub(super) fn report(mut self, mut inquiry: Inquiry<'_>) -> anyhow::Result<Exit> {
        let (word, exit) = match self.outcome {
            Outcome::Fixed => ("FIXED", Exit::Pass),
            Outcome::NotFixed => ("NOT FIXED", Exit::Violation),
            Outcome::Found => ("FOUND", Exit::Pass),
            Outcome::CannotTell => ("UNDECIDED", Exit::Undecided),
        };
        let (folder, file) = (inquiry.folder(), inquiry.reproducer.as_ref().map(|_| &inquiry.file));
        self.run
            .clone()
            .iter()
            .for_each(|it| self.line("report", relative_to_cwd(&it.join(REPORT)).display()));
        self.line("runs", relative_to_cwd(&folder).display());
        match inquiry.end {
            End::Budget | End::Signal(_) => {
                self.line(
                    "go on",
                    current_command() + if inquiry.arguments.resume { "" } else { " --resume" },
                );
            }
            End::Done | End::Errors(_) => inquiry.executor.finish(),
        }
        let mut answer = json!({
            "answer": self.outcome, "reason": self.reason, "signature": inquiry.signature, "reproducer": file,
            "run": self.run, "folder": folder, "seed": inquiry.origin.seed,
        });
        self.details
            .as_object()
            .into_iter()
            .flatten()
            .for_each(|(key, it)| answer[key] = it.clone());
        let written =
            fs::create_dir_all(&folder).and_then(|()| write_json(&folder.join(ANSWER), &answer));
        written.with_context(|| format!("write into {}", folder.display()))?;
        let (first, rest) = self.reason.split_at_checked(1).unwrap_or(("", &self.reason));
        let head = [
            format!("{word}  {}", self.subject.unwrap_or(&inquiry.signature)),
            format!("  {}{}.", first.to_uppercase(), rest.trim_end_matches('.')),
        ];
        // A server's errors and a commit's subject must not move the cursor.
        let lines = Vec::from_iter(
            head.iter().chain(&self.lines).map(|it| it.replace(char::is_control, " ") + "\n"),
        );
        if inquiry.arguments.json {
            print_json(&answer)
        } else {
            print(&format!("\n{}", lines.concat()))
        }
        if let Err(error) = Github::from_environment().add(&format!("\n    {}", lines.join("    ")))
        {
            print_error(&format!("warning: could not write the step summary: {error}"));
        }
        Ok(inquiry.end.signal().unwrap_or(exit))
    }
}
