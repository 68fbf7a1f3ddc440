//! Parses `[client.postgres]`, which describes a server in SQL.
//!
//! Only the server can validate the SQL itself, so each statement keeps its location for errors.

use std::collections::BTreeMap;

use toml::de::DeTable;

use super::error::FileError;
use super::keys::{KeySpec, Operations, PostgresClient};
use super::reader::{Reader, Value, optional};
use crate::template::{AllowedNames, Template};

/// A parsed `[client.postgres]`.
#[derive(Clone, Debug)]
pub(crate) struct PostgresSection {
    /// The file and line of its header.
    pub(crate) location: String,
    pub(crate) user: String,
    pub(crate) password: Option<String>,
    pub(crate) database: String,
    /// Creates the schema.
    pub(crate) setup: Vec<Statement>,
    /// Runs at the start of each connection.
    pub(crate) session: Vec<Statement>,
    /// Starts a transaction. Without it, there are only single-key operations.
    pub(crate) begin: Option<Statement>,
    pub(crate) operations: BTreeMap<&'static str, Statement>,
}

/// An SQL statement of the target file.
#[derive(Clone, Debug)]
pub(crate) struct Statement {
    /// Its key in the file.
    pub(crate) name: &'static str,
    /// The file and line, such as `store.toml, line 9`.
    pub(crate) location: String,
    /// The text, with `$1`, `$2` and so on for the placeholders.
    pub(crate) sql: String,
    pub(crate) parameters: Vec<Template>,
}

impl Reader<'_> {
    /// `operations` lists each operation that may be defined, with its placeholders.
    pub(super) fn postgres(
        &self,
        value: &Value<'_>,
        operations: &[(&'static str, &[&str])],
    ) -> Result<PostgresSection, FileError> {
        let table = self.table(value, PostgresClient::SECTION)?;
        let mut statements = BTreeMap::new();
        for (name, placeholders) in operations {
            // The server cannot use the target file's folder.
            let words: Vec<&str> =
                placeholders.iter().copied().filter(|it| *it != "here").collect();
            let statement =
                table.get(*name).map(|sql| self.statement(name, sql, &words)).transpose()?;
            statements.extend(statement.map(|statement| (*name, statement)));
        }
        let (setup, session) = (
            self.statements(table, &PostgresClient::SETUP)?,
            self.statements(table, &PostgresClient::SESSION)?,
        );
        let begin =
            optional(table, &PostgresClient::BEGIN, |sql| self.statement("begin", sql, &[]))?;
        let text = |key| {
            optional(table, key, |it| Ok(self.sql_text(it, self.text(it, &AllowedNames::NONE)?)?.0))
        };
        let user = text(&PostgresClient::USER)?.unwrap_or_else(|| "postgres".to_owned());
        let (password, database) =
            (text(&PostgresClient::PASSWORD)?, text(&PostgresClient::DATABASE)?);
        if table.contains_key("begin") {
            self.required(table, &Operations::READ, value.span())
                .map_err(|it| it.with_help("add the statement that reads {key}"))?;
        }
        if let Some(begin) = table.get("begin").filter(|_| !table.contains_key("append")) {
            let error = self.error(begin.span(), "transactions need an `append` statement");
            return Err(error.with_help("add `append`, or remove `begin`"));
        }
        let database = database.unwrap_or_else(|| user.clone());
        Ok(PostgresSection {
            location: self.location(value),
            user,
            password,
            database,
            setup,
            session,
            begin,
            operations: statements,
        })
    }

    /// Parses an optional array of statements without placeholders.
    fn statements(&self, table: &DeTable<'_>, key: &KeySpec) -> Result<Vec<Statement>, FileError> {
        let all =
            optional(table, key, |all| self.list(all, |sql| self.statement(key.name, sql, &[])))?;
        Ok(all.unwrap_or_default())
    }

    fn statement(
        &self,
        name: &'static str,
        value: &Value<'_>,
        placeholders: &[&str],
    ) -> Result<Statement, FileError> {
        let source = self.string(value, "a string with an SQL statement")?;
        let template = Template::parse_sql(source, placeholders).map_err(|error| {
 let word = error.name;
 let message = error.to_string();
            let help = format!(
                "remove the quotes around it; for a literal array or JSON path, write '{{\"{word}\"}}'"
            );
            self.error(value.span(), message).with_help(help)
        })?;
        let known = AllowedNames { words: placeholders, ..AllowedNames::NONE };
        let (sql, parameters) =
            self.sql_text(value, self.validated(template, value.span(), &known)?)?;
        if sql.trim().is_empty() {
            return Err(self.error(value.span(), "the statement is empty"));
        }
        for word in placeholders {
            // Some locks do not record their holder.
            let is_optional = *word == "value" && ["acquire", "release"].contains(&name);
            if !is_optional && !parameters.iter().any(|parameter| parameter.uses(word)) {
                let message = format!("`{name}` does not use the placeholder {{{word}}}");
                let help = format!("write {{{word}}} where the statement needs it, not $1 or ?");
                return Err(self.error(value.span(), message).with_help(help));
            }
        }
        Ok(Statement { name, location: self.location(value), sql, parameters })
    }

    fn location(&self, value: &Value<'_>) -> String {
        let line = self.text[..value.span().start].matches('\n').count() + 1;
        format!("{}, line {line}", self.file)
    }

    /// The text to send to the server for the template in `value`, and its parameters.
    fn sql_text(
        &self,
        value: &Value<'_>,
        template: Template,
    ) -> Result<(String, Vec<Template>), FileError> {
        let parsed = template.to_parameters();
        match parsed.0.contains('\0') {
            true => {
                Err(self.error(value.span(), "the PostgreSQL protocol cannot send a NUL character"))
            }
            false => Ok(parsed),
        }
    }
}
