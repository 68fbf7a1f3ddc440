//! Turns the placeholders of an SQL statement into parameters, so that values never become SQL.

use super::{Part, Prefix, Template};

/// A parameter inside quotes, where it cannot be sent.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{{{name}}} is sent as a parameter, so it cannot be quoted")]
pub(crate) struct QuotedParameter<'a> {
    pub(crate) name: &'a str,
}

/// A piece of an SQL statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Token {
    Code,
    /// A string or a quoted name.
    Quoted,
    Comment,
}

/// The kind and the length of the token at the start of `rest` (PostgreSQL's manual, section 4.1).
fn next_token(rest: &str) -> (Token, usize) {
    let until = |from: usize, end: &str| {
        rest[from..].find(end).map_or(rest.len(), |at| from + at + end.len())
    };
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let dollar_tag = rest.strip_prefix('$').and_then(|tag| {
        let length = tag.find(|c| !is_word(c))?;
        tag[length..].starts_with('$').then(|| &rest[..length + 2])
    });
    match (rest.as_bytes(), dollar_tag) {
        (_, Some(tag)) => (Token::Quoted, until(tag.len(), tag)),
        ([b'\'' | b'"', ..], _) => (Token::Quoted, until(1, &rest[..1])),
        ([b'-', b'-', ..], _) => (Token::Comment, until(2, "\n")),
        ([b'/', b'*', ..], _) => (Token::Comment, until(2, "*/")),
        ([b'e' | b'E', b'\'', ..], _) => (Token::Quoted, escape_string_length(rest.as_bytes())),
        // The default of an environment variable may contain quotes.
        _ if rest.starts_with("{env.") => (Token::Code, until(0, "}")),
        _ if rest.starts_with(is_word) => {
            (Token::Code, rest.find(|c| !is_word(c) && c != '$').unwrap_or(rest.len()))
        }
        _ => (Token::Code, rest.chars().next().map_or(0, char::len_utf8)),
    }
}

/// The length of a string such as `E'it\'s'`.
fn escape_string_length(text: &[u8]) -> usize {
    let mut at = 2;
    while at < text.len() {
        match text[at..] {
            [b'\\', ..] | [b'\'', b'\'', ..] => at += 2,
            [b'\'', ..] => return at + 1,
            _ => at += 1,
        }
    }
    text.len()
}

/// Splits a statement into runs of code, quoted text and comments.
fn tokens(sql: &str) -> Vec<(Token, String)> {
    let mut rest = sql;
    let mut tokens = Vec::<(Token, String)>::new();
    while !rest.is_empty() {
        let (token, length) = next_token(rest);
        match tokens.last_mut() {
            Some((last, text)) if *last == token => text.push_str(&rest[..length]),
            _ => tokens.push((token, rest[..length].to_owned())),
        }
        rest = &rest[length..];
    }
    tokens
}

impl Template {
    /// Parses an SQL statement. In its strings, quoted names and comments, only environment
    /// variables are placeholders, because SQL writes arrays and JSON paths in braces.
    ///
    /// # Errors
    /// Returns the first of `parameters` that is inside quotes, where it cannot be sent.
    pub(crate) fn parse_sql<'a>(
        sql: &str,
        parameters: &[&'a str],
    ) -> Result<Self, QuotedParameter<'a>> {
        let mut parts = Vec::new();
        for (token, text) in tokens(sql) {
            let piece = Self::parse(&text);
            let parameter = parameters.iter().find(|word| piece.uses(word));
            if let (Token::Quoted, Some(word)) = (token, parameter) {
                return Err(QuotedParameter { name: word });
            }
            parts.extend(piece.parts.into_iter().map(|part| match part {
                part if token == Token::Code => part,
                Part::Placeholder(it) if it.prefix != Prefix::Environment => {
                    Part::Literal(it.source)
                }
                Part::Text(text) => Part::Literal(text),
                part => part,
            }));
        }
        Ok(Self { parts, is_pattern: false })
    }

    /// Returns the text with `$1`, `$2` and so on for its placeholders, and a template for the value
    /// of each. Environment variables stay part of the text.
    ///
    /// A placeholder that is used twice becomes two parameters, because the server may infer a
    /// different type for each.
    pub(crate) fn to_parameters(&self) -> (String, Vec<Template>) {
        let mut text = String::new();
        let mut parameters = Vec::new();
        for part in &self.parts {
            match part {
                Part::Text(plain) | Part::Literal(plain) => text.push_str(plain),
                Part::Placeholder(variable) if variable.prefix == Prefix::Environment => {
                    text.push_str(&variable.filtered(variable.fixed.clone().unwrap_or_default()));
                }
                Part::Placeholder(_) => {
                    parameters.push(Template { parts: vec![part.clone()], is_pattern: false });
                    text.push_str(&format!("${}", parameters.len()));
                }
            }
        }
        (text, parameters)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::template::{AllowedNames, PlaceholderError};

    fn prepared(sql: &str) -> Result<String, PlaceholderError> {
        let mut template = Template::parse_sql(sql, &["key"]).unwrap();
        let known = AllowedNames { words: &["key"], ..AllowedNames::NONE };
        template.check(&known, &|_| None)?;
        Ok(template.to_parameters().0)
    }

    #[test]
    fn braces_in_quotes_and_comments_are_text() {
        for text in [
            "'{text}'",
            "'{{a},{b}}' '{a.b}' '{id}' '{key*2}'",
            "'it''s {text}'",
            r"'\' || '{text}'",
            r"E'it\'s ''{text}\'é'",
            r"LIKE'\'",
            r#""{name}" '"' "'""#,
            "$$it's {text}$$ $f$ $$ {text} $f$",
            "a$b$c",
            "-- it's {key}\n",
            "/* it's {text} */",
        ] {
            let sql = prepared(&format!("{{key}} {text} {{key}}"));
            assert_eq!(sql, Ok(format!("$1 {text} $2")));
        }
    }

    #[test]
    fn variables_are_expanded_everywhere_and_parameters_cannot_be_quoted() {
        assert_eq!(prepared("'{env.A:-x}' {env.B:-it's} {key}").unwrap(), "'x' it's $1");
        for sql in ["'{key}'", "'kv/{key}'", "$$ {key} $$", "\"{key}\"", "'{key}"] {
            assert_eq!(
                Template::parse_sql(sql, &["key"]),
                Err(QuotedParameter { name: "key" }),
                "{sql}"
            );
        }
        assert_eq!(prepared("'a' {kye}").unwrap_err().message, "unknown placeholder `{kye}`");
    }
}
