//! Parses `[[known]]`, which is the same in a target file and in `whitewater.toml`.

use toml::de::{DeTable, DeValue};
use whitewater_checker::run::ranking::KnownFinding;

use super::error::FileError;
use super::keys::{Known, Top};
use super::reader::{Reader, Value, optional};

/// Parses the `[[known]]` entries of a TOML file, and ignores its other keys.
///
/// # Errors
/// Fails if the file is not TOML, or if an entry is invalid.
pub fn known_entries(file: &str, text: &str) -> Result<Vec<KnownFinding>, FileError> {
    let whole = DeTable::parse(text).map_err(|error| FileError::from_toml(file, text, &error))?;
    Reader::new(file, text, &|_| None).known(whole.get_ref())
}

impl Reader<'_> {
    pub(super) fn known(&self, top: &DeTable<'_>) -> Result<Vec<KnownFinding>, FileError> {
        let entries = optional(top, &Top::KNOWN, |all| self.list(all, |it| self.known_entry(it)))?;
        Ok(entries.unwrap_or_default())
    }

    fn known_entry(&self, value: &Value<'_>) -> Result<KnownFinding, FileError> {
        let table = self.table(value, Known::SECTION)?;
        let signature = self.required(table, &Known::SIGNATURE, value.span())?;
        let text = self.string(signature, "a string")?;
        if text.is_empty() || text.contains(char::is_whitespace) {
            let error = self.error(signature.span(), "this is not the signature of a finding");
            return Err(error.with_help("copy it from the report: \"linearizability/stale-read\""));
        }
        let reason = optional(table, &Known::REASON, |reason| self.reason(reason))?;
        let missing = ["owner", "link", "expires"].into_iter().find(|it| !table.contains_key(*it));
        if let Some(key) = missing.filter(|_| reason.is_none()) {
            let key = if table.len() == 1 { "reason" } else { key };
            let error = self.error(value.span(), format!("the key `{key}` is missing"));
            return Err(error.with_help("give a `reason`, or all of `owner`, `link` and `expires`"));
        }
        let mut entry = KnownFinding::new(text, reason.unwrap_or_default());
        (entry.owner, entry.link) =
            (self.get(table, &Known::OWNER)?, self.get(table, &Known::LINK)?);
        entry.expires = optional(table, &Known::EXPIRES, |day| self.day(day))?;
        Ok(entry)
    }

    /// Parses a date, either quoted or as a TOML date.
    fn day(&self, value: &Value<'_>) -> Result<String, FileError> {
        let day = match value.get_ref() {
            DeValue::Datetime(day) => day.to_string(),
            _ => self.string(value, "a date such as 2027-01-31")?.to_owned(),
        };
        // Dates are compared as strings, so reject other valid forms such as `20270131`.
        if !day.parse::<jiff::civil::Date>().is_ok_and(|date| date.to_string() == day) {
            let error = self.error(value.span(), format!("`{day}` is not a valid date"));
            return Err(error.with_help("use the form 2027-01-31"));
        }
        Ok(day)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(keys: &str) -> Result<KnownFinding, FileError> {
        let entries = known_entries("a.toml", &format!("[[known]]\nsignature = 'a/b'\n{keys}"));
        entries.map(|mut all| all.remove(0))
    }

    #[test]
    fn an_entry_has_a_reason_or_an_owner_a_link_and_a_date() {
        assert_eq!(entry("reason = 'old'"), Ok(KnownFinding::new("a/b", "old")));
        let tracked = "owner = 'ada'\nlink = 'l'\nexpires = 2027-01-31";
        assert_eq!(entry(tracked).unwrap().details(), "owner ada, until 2027-01-31, l");
        let all = entry(&format!("reason = 'old'\n{tracked}")).unwrap();
        assert_eq!(all.details(), "old, owner ada, until 2027-01-31, l");
        for (keys, error) in [
            ("", "the key `reason` is missing"),
            ("owner = 'ada'\nlink = 'l'", "the key `expires` is missing"),
            ("reason = 'old'\nexpires = '20270131'", "`20270131` is not a valid date"),
            ("reason = 'old'\nexpires = 2027-01-31T10:00:00", "is not a valid date"),
            ("reason = 'old'\nexpires = 7", "a date such as 2027-01-31"),
            ("reason = 'old'\nexpire = 7", "expires"),
        ] {
            assert!(
                entry(keys).unwrap_err().to_string().contains(error),
                "{keys}: {:?}",
                entry(keys)
            );
        }
    }
}
