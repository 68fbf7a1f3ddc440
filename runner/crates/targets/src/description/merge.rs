//! Reads a target from several TOML documents, such as the settings of a Rust test.

use toml::de::{DeTable, DeValue};

use super::document::{TargetFile, check_size, read_table, read_without_client};
use super::error::FileError;

/// The arrays that add up. Any other value is replaced by a later one.
const CUMULATIVE: [&str; 4] = ["survives", "panics", "errors", "known"];

/// Merges the documents and reads the result, which needs no client. Errors refer to their concatenation.
pub(crate) fn read_merged(
    file: &str,
    parts: &[String],
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<TargetFile, FileError> {
    let text = parts.concat();
    check_size(file, &text)?;
    // The padding gives each value its position in the whole text.
    let pad = |start: &mut usize, part: &String| {
        Some(" ".repeat(std::mem::replace(start, *start + part.len())) + part)
    };
    let padded: Vec<String> = parts.iter().scan(0, pad).collect();
    let merged = padded.iter().try_fold(DeTable::new(), |mut all, part| {
        merge(
            &mut all,
            DeTable::parse(part)
                .map_err(|error| FileError::from_toml(file, &text, &error))?
                .into_inner(),
        );
        Ok(all)
    });
    // One table may also be spread over several parts.
    merged
        .and_then(|table| read_table(file, &text, &table, environment))
        .or_else(|error| read_without_client(file, &text, environment).map_err(|_| error))
}

fn merge<'t>(all: &mut DeTable<'t>, later: DeTable<'t>) {
    for (key, value) in later {
        match (all.get_mut(&key).map(|it| it.get_mut()), value.get_ref()) {
            (Some(DeValue::Table(old)), DeValue::Table(new)) => merge(old, new.clone()),
            (Some(DeValue::Array(old)), DeValue::Array(new))
                if CUMULATIVE.contains(&&**key.get_ref()) =>
            {
                new.iter().for_each(|it| old.push(it.clone()))
            }
            _ => drop(all.insert(key, value)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(parts: &[&str]) -> Result<TargetFile, FileError> {
        let parts =
            ["ports = ['p']\ncommand = 'x'"].iter().chain(parts).map(|it| format!("{it}\n"));
        read_merged("x", &parts.collect::<Vec<_>>(), &|_| None)
    }

    #[test]
    fn each_part_starts_at_the_top_level_and_claims_add_up() {
        let file = merged(&[
            "[promises]\nsurvives = ['power']",
            "times.election = '2s'",
            "promises.survives = ['clock']",
            "[times]\nelection = '3s'",
        ])
        .unwrap();
        assert!(file.policy.claims("power") && file.policy.claims("clock"));
        assert_eq!(file.profile.manner.election.as_secs(), 3);
        assert!(merged(&["[promises]", "survives = ['power']"]).unwrap().policy.claims("power"));
        let error = merged(&["[env]\nA = 'é'", "times.electon = '2s'"]).unwrap_err().to_string();
        assert!(error.contains("times.electon = '2s'") && error.contains("line 5"), "{error}");
    }
}
