//! Parses the keys that say which faults to inject.

use toml::de::DeTable;
use whitewater_checker::internal::timeline::Promise;

use super::admin::AdminSection;
use super::error::FileError;
use super::keys::{OptionalFault, Promises, Skip, Top};
use super::plain::Plain;
use super::reader::{Reader, Value, optional};
use crate::choices::Chosen;
use crate::faults::{FaultPolicy, POWER_STRICT, REPLACEMENT, Rejoin};

impl Reader<'_> {
    /// Parses `[skip]` and the claims under `[promises]`.
    pub(super) fn fault_policy(
        &self,
        top: &DeTable<'_>,
        is_persistent: bool,
        admin: &AdminSection,
    ) -> Result<FaultPolicy, FileError> {
        let mut policy = FaultPolicy::default();
        let skip = optional(top, &Top::SKIP, |skip| self.table(skip, Skip::SECTION))?;
        for (family, reason) in skip.into_iter().flatten() {
            policy.skipped.insert(family.get_ref().to_string(), self.reason(reason)?);
        }
        let claim = |value| match OptionalFault::read(self, value)? {
            claim @ ("power" | POWER_STRICT) if !is_persistent => {
                let message = "a server that is not persistent cannot survive a power loss";
                let help = format!("remove \"{claim}\", or set persistent = true");
                Err(self.error(value.span(), message).with_help(help))
            }
            family => Ok(family.to_owned()),
        };
        let promises = top.get("promises").and_then(|promises| promises.get_ref().as_table());
        let claims = optional(promises, &Promises::SURVIVES, |claims| self.list(claims, claim))?;
        policy.claimed.extend(claims.into_iter().flatten());
        for (key, promise) in Promise::ALL {
            let condition = promises
                .and_then(|it| it.get(*key))
                .map(|it| self.condition(it, top))
                .transpose()?;
            policy.promises.extend(condition.flatten().map(|it| (*promise, it)));
        }
        // A file that says how a wiped node rejoins expects nodes to be wiped.
        if admin.rejoin != Rejoin::WithData || admin.rejoin_arguments.is_some() {
            policy.claimed.insert(REPLACEMENT.to_owned());
        }
        Ok(policy)
    }

    /// Parses `true`, `false`, or the choices with which a promise holds.
    fn condition(&self, value: &Value<'_>, top: &DeTable<'_>) -> Result<Option<Chosen>, FileError> {
        let Some(table) = value.get_ref().as_table() else {
            return Ok(self.boolean(value)?.then(Chosen::new));
        };
        let (choices, mut condition) = (self.clone().declare_choices(top)?, Chosen::new());
        for (name, wanted) in table {
            let (name, text) = (name.to_string(), self.choice_value("", wanted)?);
            let is_own = crate::choices::built_in_range(&name).is_none();
            if !(is_own && choices.get(&name).is_some_and(|it| it.contains(&text))) {
                let error = self
                    .error(wanted.span(), format!("no choice of your own has `{name} = {text}`"));
                return Err(error.with_help(
                    "name a value under [choices], or write `true` for a promise that always holds",
                ));
            }
            condition.insert(name, text);
        }
        Ok(Some(condition))
    }

    pub(super) fn reason(&self, value: &Value<'_>) -> Result<String, FileError> {
        match self.string(value, "a reason, which the report shows")?.trim() {
            "" => Err(self.error(value.span(), "the reason is empty; the report shows it")),
            reason => Ok(reason.to_owned()),
        }
    }
}
