//! Parses the `name=value` lists that configure the generators.

/// A mistake in a list of settings. Each `String` is the text that the user gave.
#[derive(Debug, thiserror::Error)]
pub(super) enum SettingError {
    #[error("{0:?} is not of the form name=value")]
    NoValue(String),
    #[error("{0:?} is not a number")]
    NotNumber(String),
    #[error("{value:?} is neither {first} nor {second}")]
    Neither { value: String, first: &'static str, second: &'static str },
    #[error("expected at least 1 key and 1 client, but found 0")]
    Zero,
    #[error("{value} is more than the limit of {most}")]
    TooLarge { value: String, most: u64 },
    #[error("{0} is more than 100 percent")]
    NotPercentage(u64),
    #[error("clients must be from 1 to 10000, not {0}")]
    Clients(u64),
    #[error("{0:?} is not an amount or a range of amounts, such as 1 or -4..4")]
    NotAmounts(String),
    #[error("amounts and replies apply only to model=counter")]
    OnlyForCounters,
    #[error("cannot plant {0:?}; expected nothing, stale-read or lost-write")]
    UnknownPlant(String),
    #[error(
        "unknown setting {0:?}; expected operations, keys, clients, values (0 for unique values), \
         info or cas (percentages), cas-tells, appends, plant or seed"
    )]
    UnknownForRegisters(String),
    #[error(
        "unknown setting {name}={value}; expected model (counter or set), operations, clients, \
         amounts (such as 0..4), replies, info or applied (percentages), plant or seed"
    )]
    UnknownForAccumulating { name: String, value: String },
    #[error(
        "unknown setting {0:?} for transactions; expected model, keys, clients, info (a \
         percentage), lag, stale or seed"
    )]
    UnknownForTransactions(String),
}

/// Splits a list of settings into names and values.
pub(super) fn split(text: &str) -> impl Iterator<Item = Result<(&str, &str), SettingError>> {
    let parts = text.split(',').filter(|part| !part.is_empty());
    parts.map(|part| part.split_once('=').ok_or_else(|| SettingError::NoValue(part.to_owned())))
}

pub(super) fn number(value: &str) -> Result<u64, SettingError> {
    value.parse().map_err(|_| SettingError::NotNumber(value.to_owned()))
}

pub(super) fn boolean(value: &str) -> Result<bool, SettingError> {
    Ok(!is_second(value, ["true", "false"])?)
}

pub(super) fn is_second(
    value: &str,
    [first, second]: [&'static str; 2],
) -> Result<bool, SettingError> {
    match value == first || value == second {
        true => Ok(value == second),
        false => Err(SettingError::Neither { value: value.to_owned(), first, second }),
    }
}

pub(super) fn count(value: &str, most: u64) -> Result<u64, SettingError> {
    match number(value)? {
        0 => Err(SettingError::Zero),
        count if count > most => Err(SettingError::TooLarge { value: value.to_owned(), most }),
        count => Ok(count),
    }
}

pub(super) fn percent(value: &str) -> Result<u32, SettingError> {
    match number(value)? {
        percent @ 0..=100 => Ok(percent as u32),
        more => Err(SettingError::NotPercentage(more)),
    }
}
