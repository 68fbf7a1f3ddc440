//! Lists the lines of a target file that would let runs test more.

use whitewater_checker::internal::timeline::Promise;
use whitewater_checker::recording::raft_event::EventKind;
use whitewater_schedule::cluster::tier::Tier;
use whitewater_schedule::nemesis::{
    FAMILIES, FaultSupport, MEMBERSHIP, Requirement, families_by_default, unsupported_reason,
};
use whitewater_target::Target;
use whitewater_target::internal::{FIRST_START, JOINING};

use super::results::TestResults;

/// These are optional, so they are no limit of the file, and `try` does not warn of them.
pub(super) fn report(results: &mut TestResults, target: &dyn Target) {
    let lines = lines(target);
    if target.source().is_some() && !lines.is_empty() {
        results.good(
            "runs can test more",
            format!("add what is true of your server: {}", lines.join("; ")),
        );
    }
}

fn lines(target: &dyn Target) -> Vec<String> {
    let (policy, capabilities) = (target.fault_policy(), target.capabilities());
    let has_members =
        families_by_default(target, Tier::Auto).iter().any(|it| it == MEMBERSHIP.name);
    let families = FAMILIES.iter().filter(|it| {
        matches!(it.needs, Requirement::Disks | Requirement::Clocks)
            && unsupported_reason(it.name, target, Tier::Auto).is_none()
    });
    let FaultSupport { features, disturbs_joins, .. } = FaultSupport::for_target(target);
    let joining = (has_members && !disturbs_joins).then_some(JOINING);
    let survives = families
        .map(|it| it.name)
        .chain([FIRST_START])
        .chain(joining)
        .filter(|it| !policy.claims(it));
    let survives = Vec::from_iter(survives.map(|it| format!("{it:?}")));
    let survives = (!survives.is_empty()).then(|| format!("{} in `survives`", survives.join(", ")));
    let events = target.event_sources();
    let promises = Promise::ALL.iter().filter(|(key, promise)| {
        let can_be_checked = match promise {
            Promise::StopsInTime | Promise::ToleratesOneWayFaults | Promise::LeavesHungDisk => true,
            Promise::KeepsCommitted => events.provides(events.primary(), EventKind::Boot, &[]),
            _ => has_members,
        };
        // One that depends on a choice may not hold with the choices of `try`.
        let is_claimed = capabilities.promises.iter().any(|it| it.includes(*promise))
            || target.place_of(key).is_some();
        !is_claimed && can_be_checked
    });
    let promises = survives.into_iter().chain(promises.map(|(key, _)| format!("`{key} = true`")));
    let requests = [
        ("`add` and `remove`", !has_members && target.profile().tells.leads),
        ("`promote`", has_members && !features.has_learners),
        ("`demote`", has_members && features.has_learners && !features.demotes),
        ("`readdress`", has_members && !features.readdresses),
    ];
    let requests = requests.into_iter().filter(|it| it.1).map(|it| it.0.to_owned());
    let lacks_step_down = capabilities.step_down.is_none() && target.profile().tells.leads;
    let times = Vec::from_iter(lacks_step_down.then(|| "`step_down`".to_owned()));
    [("[promises]", Vec::from_iter(promises)), ("[times]", times), ("[admin]", requests.collect())]
        .into_iter()
        .filter(|it| !it.1.is_empty())
        .map(|(section, keys)| format!("under {section}, {}", keys.join(", ")))
        .collect()
}

#[cfg(test)]
mod tests {
    use whitewater_target::{TargetSource, load};

    use super::*;

    #[test]
    fn only_what_a_file_lacks_and_could_use_is_named() {
        let advice = |keys: &str| {
            let text = format!(
                "ports = ['a']\ncommand = 'x'\nstatus.http = {{ get = '/', leads = '/l' }}\n{keys}"
            );
            let source = TargetSource::Text { name: "t", text: &text };
            lines(&*load(source, &Default::default(), true).unwrap()).join("; ")
        };
        let plain = advice("promises = { survives = ['power'], stops_in_time = true }");
        assert_eq!(
            plain,
            r#"under [promises], "io", "clock", "first-start" in `survives`, `tolerates_one_way_faults = true`, `leaves_hung_disk = true`; under [times], `step_down`; under [admin], `add` and `remove`"#
        );
        let members = advice(
            "admin = { add = 'x', remove = 'x', members = { voters = '/v', committed = true } }",
        );
        assert!(
            members.contains("`durable_changes = true`")
                && members.ends_with("`promote`, `readdress`")
        );
        let empty = "admin = { add = 'x', remove = 'x', rejoin = 'start-empty-then-add', members = { voters = '/v', committed = true } }";
        let claimed = format!("{empty}\npromises.survives = ['joining']");
        assert_eq!(
            [members, advice(empty), advice(&claimed)].map(|it| it.contains(JOINING)),
            [false, true, false]
        );
    }
}
