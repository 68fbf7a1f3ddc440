//! Smoke-tests the operations of the workloads other than `register`.

use serde_json::Value;
use tokio::time::sleep;
use whitewater_target::{Answered, Request, SupportedOperations};

use super::SmokeTest;
use super::requests::{AGAIN, put};
use super::responses::{RequestResult, describe};
use super::waiting::Wait;
use crate::engine::workload::catalogue::{self, WorkloadSpec};
use crate::engine::workload::trial::{Expected, script};

fn native(supported: &SupportedOperations) -> impl Iterator<Item = &'static WorkloadSpec> {
    catalogue::WORKLOADS.into_iter().filter(|it| it.is_native_to(supported))
}

impl Expected {
    fn is_met(&self, result: &RequestResult, spec: &WorkloadSpec) -> bool {
        match (self, result.as_ref().map(|answer| &answer.result)) {
            (Self::Done, Ok(Answered::Written)) | (Self::Refused, Ok(Answered::Mismatch(_))) => {
                true
            }
            (Self::Refused, Err(error)) => !error.is_indefinite,
            (Self::Value(value), Ok(Answered::Value(stored))) => {
                (spec.to_history)(stored.as_ref()) == *value
            }
            _ => false,
        }
    }

    fn describe(&self) -> String {
        match self {
            Self::Done => "succeed".into(),
            Self::Refused => "definitely fail".into(),
            Self::Value(Value::Null) => "find nothing".into(),
            Self::Value(value) => format!("return {value}"),
        }
    }
}

impl SmokeTest<'_> {
    pub(super) fn has_registers(&self) -> bool {
        native(&self.context.profile.offers).any(|it| it.name == catalogue::DEFAULT)
    }

    /// A request that changes a new key, in the first workload that the target has.
    pub(super) fn any_write(&mut self) -> Request {
        let key = self.fresh_key();
        let workload = native(&self.context.profile.offers).next();
        let first = workload.and_then(|it| script(it.name, &key).into_iter().next());
        first.map_or_else(|| put(&key, "1"), |(_, request, _)| request)
    }

    pub(super) async fn other_workloads(&mut self) {
        let context = self.context;
        for spec in native(&context.profile.offers).filter(|it| it.name != catalogue::DEFAULT) {
            let what = format!("--workload {}", spec.name);
            let mut wait = Wait::new(context, format!("the operations of {what}"), self.settling());
            // Each attempt has a new key, because a failed request may have taken effect.
            loop {
                match self.first_mistake(spec, &wait).await {
                    None => break self.facts.good(what, "its operations return the right results"),
                    Some((name, seen)) if wait.is_over() => {
                        let advice = format!(
                            "{name}: check this request and the ones before it, and how their responses are read"
                        );
                        break self.facts.wrong(what, seen, advice);
                    }
                    Some((_, seen)) => wait.show(|| format!("; {seen}")),
                }
                sleep(AGAIN).await;
            }
        }
    }

    /// Runs a workload's script. Returns the name of the first operation with a wrong result, and a description.
    async fn first_mistake(
        &mut self,
        spec: &WorkloadSpec,
        wait: &Wait<'_>,
    ) -> Option<(&'static str, String)> {
        let served = self.served(tokio::time::Instant::now(), self.settling()).await;
        let node = served.map_or(self.nodes[0], |(node, _)| node);
        let mut earlier = String::new();
        for (name, request, expected) in script(spec.name, &self.fresh_key()) {
            let mut result = self.send_once(node, request.clone()).await;
            while name == "read"
                && self.is_stale()
                && !expected.is_met(&result, spec)
                && !wait.is_over()
            {
                sleep(AGAIN).await;
                result = self.send_once(node, request.clone()).await;
            }
            if !expected.is_met(&result, spec) {
                return Some((
                    name,
                    format!(
                        "{earlier}`{name}` should {}, but the result was: {}",
                        expected.describe(),
                        describe(&result)
                    ),
                ));
            }
            earlier += &format!("{}`{name}`, ", if earlier.is_empty() { "after " } else { "" });
        }
        None
    }
}
