//! Smoke-tests the operations of the workloads other than `register`.

use serde_json::Value;
use tokio::time::sleep;
use whitewater_schedule::workload::catalogue::{self, WorkloadSpec};
use whitewater_target::{Answered, Request, SupportedOperations};
use whitewater_workload::clients::trial::{Expected, script};

use super::SmokeTest;
use super::requests::{AGAIN, put};
use super::responses::{RequestResult, describe};
use super::waiting::Wait;

fn native(supported: &SupportedOperations) -> impl Iterator<Item = &'static WorkloadSpec> {
    catalogue::WORKLOADS.into_iter().filter(|it| it.is_native_to(supported))
}

fn is_met(expected: &Expected, result: &RequestResult, spec: &WorkloadSpec) -> bool {
    match (expected, result.as_ref().map(|answer| &answer.result)) {
        (Expected::Done, Ok(Answered::Written))
        | (Expected::Refused, Ok(Answered::Mismatch(_))) => true,
        (Expected::Refused, Err(error)) => !error.is_indefinite,
        (Expected::Value(value), Ok(Answered::Value(stored))) => {
            (spec.to_history)(stored.as_ref()) == *value
        }
        _ => false,
    }
}

fn wording(expected: &Expected) -> String {
    match expected {
        Expected::Done => "succeed".into(),
        Expected::Refused => "definitely fail".into(),
        Expected::Value(Value::Null) => "find nothing".into(),
        Expected::Value(value) => format!("return {value}"),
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
                && !is_met(&expected, &result, spec)
                && !wait.is_over()
            {
                sleep(AGAIN).await;
                result = self.send_once(node, request.clone()).await;
            }
            if !is_met(&expected, &result, spec) {
                return Some((
                    name,
                    format!(
                        "{earlier}`{name}` should {}, but the result was: {}",
                        wording(&expected),
                        describe(&result)
                    ),
                ));
            }
            earlier += &format!("{}`{name}`, ", if earlier.is_empty() { "after " } else { "" });
        }
        None
    }
}
