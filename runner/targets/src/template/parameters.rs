//! Turns the placeholders of an SQL statement into parameters, so that values never become SQL.

use super::{Part, Prefix, Template};

impl Template {
    /// Returns the text with `$1`, `$2` and so on for its placeholders, and a template for the value
    /// of each. Environment variables stay part of the text.
    ///
    /// A placeholder that is used twice becomes two parameters, because the server may infer a
    /// different type for each.
    pub(crate) fn to_parameters(&self) -> (String, Vec<Template>) {
        let (mut text, mut parameters) = (String::new(), Vec::new());
        for part in &self.parts {
            match part {
                Part::Text(plain) => text.push_str(plain),
                Part::Placeholder(variable) if variable.prefix == Prefix::Environment => {
                    text.push_str(&variable.filtered(variable.fixed.clone().unwrap_or_default()));
                }
                Part::Placeholder(_) => {
                    parameters.push(Template { parts: vec![part.clone()] });
                    text.push_str(&format!("${}", parameters.len()));
                }
            }
        }
        (text, parameters)
    }
}
