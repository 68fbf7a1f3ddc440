//! The plan of a run whose faults a test's script injects. It gets its faults when the script has ended.

use super::Plan;
use crate::engine::nemesis::{Statement, find};

impl Plan {
    /// Turns a plan without faults into one for a script, which may use `families` for up to `time_ms`.
    pub(crate) fn for_script(mut self, families: Vec<String>, time_ms: u64) -> Self {
        // There are no bursts, so the script's calls can have that client's process numbers.
        (self.workload.probing.burst_clients, self.workload.probing.flood_clients) = (1, 0);
        Self { extras: families, time_ms, is_scripted: true, ..self }
    }

    /// The process number of a script's call.
    pub(crate) fn script_process(&self, call: u64) -> u64 {
        (call + 1) * u64::from(self.workload.clients + self.workload.probing.extra_clients()) - 1
    }

    /// The plan of what a script did. Each of its families must have had an effect, but it need not have had any load.
    pub(crate) fn after_script(self, mut faults: Vec<Statement>, time_ms: u64) -> Self {
        faults.sort_by_key(|fault| fault.id);
        let mut families: Vec<String> =
            faults.iter().filter_map(|it| Some(find(&it.fault)?.0.name.to_owned())).collect();
        families.sort_unstable();
        families.dedup();
        let mut plan =
            Self { faults, families, time_ms, extras: Vec::new(), is_scripted: false, ..self }
                .with_attainable_requirements();
        plan.requirements.operations_ok_min.values_mut().for_each(|minimum| minimum.during = 0);
        plan
    }
}
