//! Generates a plan from a user's options and a target's features, or adapts a stored plan to a
//! target.

use std::fmt::Display;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use whitewater_checker::internal::{FaultCoverage, StartedBy};
use whitewater_checker::recording::bounds::LivenessBounds;
use whitewater_checker::recording::target::TargetOutline;
use whitewater_checker::run::ranking::KnownFinding;
use whitewater_checker::store::objectives::Objective;
use whitewater_processes::SetupError;
use whitewater_target::choices::{
    COLD_KEYS, Chosen, NODES, SNAPSHOT_ENTRIES, VALUE_BYTES, built_in_range, least_chunk_bytes,
    number, split_node,
};
use whitewater_target::{Level, Target};

use super::choices;
use super::generator::FULL_RUN_MS;
use super::latency::Latency;
use super::pools::ClusterTraits;
use super::{
    Plan, PlanError, PlanSettings, ProgramFile, ServerSettings, TargetFeatures, WorkloadPlan,
};
use crate::cluster::tier::Tier;
use crate::nemesis::{self, DISK, Family, FaultSupport, LINK, MEMBERSHIP, family};
use crate::rng::stratified;
use crate::timing::Timing;
use crate::workload;

/// The name that selects no fault family.
pub const NO_FAULTS: &str = "none";

/// The choices that shape a plan. Each corresponds to a flag of `run`.
#[derive(Clone, Debug)]
pub struct PlanOptions {
    /// The size of the cluster, unless the target lists several and `fixed` has none.
    pub nodes: u32,
    /// Whether the seed also chooses the size if the target lists none.
    pub tries_sizes: bool,
    pub is_lean: bool,
    /// The choices that are not left to the seed.
    pub fixed: Chosen,
    pub time: Duration,
    /// One workload, or several separated by commas. `None` selects the target's default.
    pub workload: Option<String>,
    /// The isolation level for transactions, or `None` for the one that the target guarantees.
    pub consistency: Option<Level>,
    /// The fault families, or nothing for the target's default.
    pub faults: Vec<String>,
    /// The faults to inject instead of a generated schedule. `time` is then only the shortest length.
    pub program: Option<ProgramFile>,
    pub clients: u32,
    pub keys: u32,
    pub rate: u32,
    pub snapshot_entries: Option<u64>,
    pub operation_deadline: Duration,
    pub tier: Tier,
    pub has_server_arguments: bool,
    pub objectives: Vec<Objective>,
    /// The signatures of known violations.
    pub known: Vec<String>,
    /// What earlier runs of the target have covered.
    pub covered: FaultCoverage,
    /// Decides how errors name these options.
    pub started_by: StartedBy,
}

/// Completes a generated or stored plan: adapts it to the target, and adds the objectives and the
/// known violations.
pub fn complete_plan(
    plan: Plan,
    options: &PlanOptions,
    target: &dyn Target,
) -> Result<Plan, SetupError> {
    let plan = adapt_to_target(plan, options, target)?.with_objectives(&options.objectives);
    let today = jiff::Timestamp::now().strftime("%Y-%m-%d").to_string();
    Ok(plan.with_known(known_on(&today, target.known_entries(), &options.known)))
}

/// The known findings of a run on a day such as `2027-01-31`: the entries of its target, and the
/// values of `--known`, each of which is `SIGNATURE` or `SIGNATURE=REASON`.
fn known_on(
    day: &str,
    mut entries: Vec<KnownFinding>,
    given: &[String],
) -> impl Iterator<Item = KnownFinding> {
    for entry in &mut entries {
        entry.has_expired = entry.expires.as_deref().is_some_and(|last| last < day);
    }
    let given = given.iter().map(|text| text.split_once('=').unwrap_or((text, "")));
    entries.into_iter().chain(given.map(|(signature, reason)| KnownFinding::new(signature, reason)))
}

/// Generates the plan for a seed.
pub fn generate_plan(
    options: &PlanOptions,
    target: &dyn Target,
    seed: u64,
) -> Result<Plan, SetupError> {
    if let Some(program) = &options.program {
        return program_plan(program, options, target, seed);
    }
    let (options, chosen) = &choose(options, target, seed)?;
    let with = |workload| generate_with_workload(options, target, seed, workload);
    let mut plan = match &options.workload {
        Some(workload) => with(workload)?,
        None if !target.capabilities().has_client => with(workload::catalogue::ELECTIONS)?,
        // The keys or the rate may be too few for two workloads.
        None => {
            let names = workload::catalogue::default_for(&target.profile().offers);
            with(names).or_else(|error| with(names.split_once(',').ok_or(error)?.0))?
        }
    };
    plan.choices = chosen.clone();
    // Only registers have cold keys and large values.
    plan.choices.retain(|name, _| {
        plan.workload.has_registers() || name != COLD_KEYS && name != VALUE_BYTES
    });
    let entries = choices::least_snapshot_entries(number(&plan.choices, VALUE_BYTES).unwrap_or(0));
    plan.server_settings =
        plan.server_settings.map(|it| it.for_data(entries, least_chunk_bytes(&plan.choices)));
    // Objectives are about the server's own speed.
    if !options.objectives.is_empty() {
        plan.keep_load_steady();
    } else if options.faults.is_empty() {
        let has = |name: &str| plan.extras.iter().any(|extra| extra == name);
        let Latency { sync_ms, link_ms } = Latency::from_seed(seed);
        plan.latency = Latency {
            sync_ms: if has(DISK.name) { sync_ms } else { 0 },
            link_ms: if has(LINK.name) { link_ms } else { 0 },
        };
        // It slows a server down. The bundled one does not use the C library's allocator.
        plan.poisons_memory =
            !target.profile().traces && stratified(seed, "poison", &[false, false, false, true]);
    }
    Ok(plan)
}

/// Makes the seed's choices. Those for which there is an option are returned as that option.
fn choose(
    options: &PlanOptions,
    target: &dyn Target,
    seed: u64,
) -> Result<(PlanOptions, Chosen), SetupError> {
    let (mut options, mut capabilities) = (options.clone(), target.capabilities());
    choices::validate(&options.fixed, &capabilities.choices).map_err(usage_error)?;
    options.snapshot_entries =
        options.snapshot_entries.or(number(&options.fixed, SNAPSHOT_ENTRIES));
    options
        .fixed
        .extend(options.snapshot_entries.map(|it| (SNAPSHOT_ENTRIES.into(), it.to_string())));
    if options.tries_sizes && capabilities.hosts.is_none() {
        capabilities
            .choices
            .entry(NODES.into())
            .or_insert(["5", "5", "3", "3", "4"].map(Into::into).into());
    }
    let listed = if options.is_lean {
        let named = options.faults.clone();
        let families = if named.is_empty() { default_families(&options, target) } else { named };
        let has_changes = families.iter().any(|it| it == MEMBERSHIP.name);
        let is_large = has_changes && stratified(seed, "size", &[false, false, true]);
        choices::lean(&capabilities.choices, is_large)
    } else {
        capabilities.choices.clone()
    };
    let is_short = options.time < Duration::from_millis(FULL_RUN_MS);
    let run = choices::RunSize { is_short, is_lean: options.is_lean };
    let is_plain = options.faults == [NO_FAULTS] || !options.objectives.is_empty();
    let mut chosen = match is_plain {
        true => choices::plain(&capabilities.choices, &options.fixed),
        false => choices::draw(seed, &listed, &options.fixed, run),
    };
    options.nodes = chosen.remove(NODES).and_then(|it| it.parse().ok()).unwrap_or(options.nodes);
    if !options.fixed.contains_key(NODES) {
        options.nodes = supported_size(options.nodes, target);
    }
    for name in
        capabilities.per_node.iter().filter(|it| !is_plain && !options.fixed.contains_key(*it))
    {
        choices::draw_per_node(seed, name, &listed[name], options.nodes, &mut chosen);
    }
    let is_used =
        number(&chosen, SNAPSHOT_ENTRIES).is_some_and(|it| target.set_snapshot_entries(it));
    if !is_used || options.snapshot_entries.is_some() {
        chosen.remove(SNAPSHOT_ENTRIES);
    }
    Ok((options, chosen))
}

/// The size of a cluster for which no user has asked. A server may work only with those that its target lists.
fn supported_size(nodes: u32, target: &dyn Target) -> u32 {
    let listed = target.capabilities().choices.remove(NODES).unwrap_or_default();
    let other = listed.first().filter(|_| !listed.contains(&nodes.to_string()));
    fitting_hosts(other.and_then(|it| it.parse().ok()).unwrap_or(nodes), target)
}

/// Limits a number of nodes to the number of the target's hosts.
fn fitting_hosts(nodes: u32, target: &dyn Target) -> u32 {
    target.capabilities().hosts.map_or(nodes, |hosts| nodes.min(hosts.list.len() as u32))
}

/// The plan with a program's faults. The seed chooses everything else as it does without one.
fn program_plan(
    program: &ProgramFile,
    options: &PlanOptions,
    target: &dyn Target,
    seed: u64,
) -> Result<Plan, SetupError> {
    let mut usual = PlanOptions { program: None, time: Duration::from_mins(1), ..options.clone() };
    // A program is written for one size of cluster.
    usual.fixed.entry(NODES.into()).or_insert(supported_size(options.nodes, target).to_string());
    // The usual faults may need more nodes or time than the program does.
    let calm = PlanOptions { faults: vec![NO_FAULTS.into()], ..usual.clone() };
    let mut plan =
        generate_plan(&usual, target, seed).or_else(|_| generate_plan(&calm, target, seed))?;
    plan.time_ms = options.time.as_millis() as u64;
    let timing = Timing::for_target(target);
    let cluster = ClusterTraits {
        reports_leader: target.profile().tells.leads,
        admin: FaultSupport::for_target(target),
        timing: plan.server_settings.map_or(timing, |own| own.adjust_timing(timing)),
        ..plan.cluster()
    };
    let lacking_reason = |family: &Family| {
        let unsupported = nemesis::unsupported_reason(family.name, target, options.tier);
        let is_requested = options.faults.iter().any(|name| name == family.name);
        let omitted = family.omitted_reason(target, options.started_by).filter(|_| !is_requested);
        let reason = unsupported.map(|why| format!("`{}` {why}", target.name())).or(omitted)?;
        Some(format!("the fault family `{}`: {reason}", family.name))
    };
    let custom: Vec<String> = target.custom_faults().into_iter().map(|fault| fault.name).collect();
    match plan.with_program(&program.text, cluster, &custom, lacking_reason) {
        Err(error) => Err(usage_error(error.describe(&program.name, &program.text))),
        Ok(plan) if plan.faults.is_empty() => Err(usage_error(format!(
            "{} has no statements; add one, such as `kill leader for 1s`",
            program.name
        ))),
        Ok(plan) => Ok(plan),
    }
}

/// Generates the complete plan of a run whose faults a script injects.
pub fn script_plan(
    options: &PlanOptions,
    target: &dyn Target,
    seed: u64,
) -> Result<Plan, SetupError> {
    if options.program.is_some() {
        return Err(usage_error("a script injects its own faults; remove the call to `program`"));
    }
    // With several workloads, the name of a key would select its model.
    let first = workload::catalogue::default_for(&target.profile().offers).split(',').next();
    let workload = options.workload.clone().or(first.map(Into::into));
    // The script's time limit says nothing about the size of the workload.
    let calm = PlanOptions {
        workload,
        faults: vec![NO_FAULTS.into()],
        time: Duration::from_mins(10),
        ..options.clone()
    };
    let mut plan = complete_plan(generate_plan(&calm, target, seed)?, &calm, target)?;
    let families = match options.faults.is_empty() {
        true => nemesis::families_by_default(target, options.tier),
        false => options.faults.clone(),
    };
    check_fits(&Plan { families: families.clone(), ..plan.clone() }, target, options.tier)?;
    // There are no bursts, so the script's calls can have that client's process numbers.
    (plan.workload.probing.burst_clients, plan.workload.probing.flood_clients) = (1, 0);
    Ok(Plan {
        extras: families,
        time_ms: options.time.as_millis() as u64,
        is_scripted: true,
        ..plan
    })
}

fn default_families(options: &PlanOptions, target: &dyn Target) -> Vec<String> {
    let mut names = nemesis::families_by_default(target, options.tier);
    if options.nodes < 3 {
        // Such a cluster has no minority to cut off, and the user has not asked for that.
        let (nodes, clients, reports_leader) =
            (options.nodes, options.clients, target.profile().tells.leads);
        let (admin, timing) = (FaultSupport::for_target(target), Timing::default());
        let cluster =
            ClusterTraits { nodes, clients, reports_leader, admin, timing, is_lean: false };
        names.retain(|name| {
            !matches!(cluster.usable(name), Err(PlanError::FamilyNeedsNodes { .. }))
        });
    }
    names
}

fn generate_with_workload(
    options: &PlanOptions,
    target: &dyn Target,
    seed: u64,
    workload: &str,
) -> Result<Plan, SetupError> {
    let profile = target.profile();
    let capabilities = target.capabilities();
    let mut families: Vec<String> =
        options.faults.iter().filter(|family| *family != NO_FAULTS).cloned().collect();
    let mut extras = Vec::new();
    if options.faults.is_empty() {
        extras = default_families(options, target);
        families =
            extras.extract_if(.., |name| family(name).is_some_and(|it| it.is_default)).collect();
    }
    families.sort_unstable();
    families.dedup();
    if families.len() < options.faults.len()
        && options.faults.iter().any(|name| name == NO_FAULTS)
        && !families.is_empty()
    {
        return Err(SetupError::Usage(format!(
            "`{NO_FAULTS}` cannot be combined with other fault families"
        )));
    }
    let workload = workload_plan(options, target, seed, workload);
    // Randomize the server's settings only if the user specified neither faults nor server options.
    let is_open = options.faults.is_empty() && options.snapshot_entries.is_none();
    let has_defaults = !options.has_server_arguments;
    let server_settings = (is_open && has_defaults && capabilities.takes_server_settings)
        .then(|| ServerSettings::from_seed(seed));
    let usual = Timing::for_target(target);
    let plan = Plan::new(PlanSettings {
        seed,
        nodes: options.nodes,
        time_ms: options.time.as_millis() as u64,
        workload: workload::adapt_to_target(workload, &profile.offers).map_err(usage_error)?,
        families,
        extras,
        snapshot_entries: options.snapshot_entries,
        reports_leader: profile.tells.leads,
        timing: server_settings.map_or(usual, |own| own.adjust_timing(usual)),
        features: TargetFeatures {
            admin: FaultSupport::for_target(target),
            custom_faults: target.custom_faults(),
            is_timing_estimated: !(has_defaults && capabilities.has_known_timing),
            covered: options.covered.clone(),
            is_lean: options.is_lean,
        },
    });
    let plan = plan.map_err(|error| SetupError::Usage(error.worded_for(options.started_by)))?;
    let plan = Plan { server_settings, ..plan };
    let bounds = bounds(target, options).map(|usual| plan.adjust_bounds(usual));
    Ok(plan.with_bounds(bounds))
}

fn workload_plan(
    options: &PlanOptions,
    target: &dyn Target,
    seed: u64,
    workload: &str,
) -> WorkloadPlan {
    if workload == workload::catalogue::ELECTIONS {
        return WorkloadPlan { clients: 0, keys: 1, rate: 0, ..WorkloadPlan::named(workload) };
    }
    let (profile, capabilities) = (target.profile(), target.capabilities());
    let mut workload = WorkloadPlan {
        clients: options.clients,
        keys: options.keys,
        rate: options.rate,
        operation_deadline_ms: options.operation_deadline.as_millis() as u64,
        // Traces already show every entry on every node.
        reads_at_every_node: !profile.traces,
        probing: workload::Probing {
            impatient: !capabilities.restarts_client_on_timeout,
            ..workload::Probing::from_seed(seed, options.clients)
        },
        // The level is set when the plan is adapted to its target.
        consistency: None,
        ..WorkloadPlan::named(workload)
    };
    // A flood from fewer clients would take a third of the run.
    if options.is_lean {
        workload.probing.flood_clients = workload::Probing::from_seed(seed, u32::MAX).flood_clients;
    }
    // Each client of a shim is a process. Other models than registers may be too slow to check with so many writers.
    if capabilities.restarts_client_on_timeout || !workload.has_registers() {
        workload.probing.flood_clients = 0;
    }
    workload
}

fn usage_error(error: impl Display) -> SetupError {
    SetupError::Usage(error.to_string())
}

/// The target's timing guarantees. Returns `None` if there are server arguments, which may change
/// them.
fn bounds(target: &dyn Target, options: &PlanOptions) -> Option<LivenessBounds> {
    let promises = target.capabilities().liveness_bounds.map(|bounds| bounds(options.nodes));
    promises.filter(|_| !options.has_server_arguments)
}

/// Adapts a plan to a target's features and guarantees. The plan may have been written for another
/// target.
pub fn adapt_to_target(
    plan: Plan,
    options: &PlanOptions,
    target: &dyn Target,
) -> Result<Plan, SetupError> {
    let profile = target.profile();
    let name = target.name().to_owned();
    let is_implied = target.capabilities().is_implied_by_plans;
    // A plan must not bring in a fault that the target never claimed to survive, unless the user asks for it.
    let is_lacking = |name: &str| {
        nemesis::unsupported_reason(name, target, options.tier).is_some()
            || family(name)
                .filter(|_| !options.faults.iter().any(|it| it == name))
                .is_some_and(|it| it.omitted_reason(target, options.started_by).is_some())
    };
    let is_for_this_target = plan.target.as_ref().map_or(is_implied, |it| it.name == name);
    let level = options.consistency.or(plan.workload.consistency.filter(|_| is_for_this_target));
    if options.consistency.is_some() && !plan.workload.is_transactional() {
        let text = "--consistency is the isolation level of transactions; add --workload txn";
        return Err(SetupError::Usage(text.into()));
    }
    let mut plan = restrict_workload(plan, target)?.without_extras(is_lacking);
    let listed = target.capabilities().choices;
    // Another target's options mean nothing to this one.
    plan.choices.retain(|name, _| {
        is_for_this_target
            || listed.contains_key(split_node(name).0)
            || built_in_range(name).is_some()
    });
    choices::validate(&plan.choices, &listed).map_err(usage_error)?;
    if nemesis::replacement_omitted_reason(target).is_some() {
        nemesis::without_replacements(&mut plan.faults);
    }
    if FaultSupport::for_target(target).first_start_crash.is_none() {
        plan.remove_first_start();
    }
    plan.workload.consistency = plan.workload.consistency.map(|own| level.unwrap_or(own));
    if is_implied {
        let is_for_other_target = plan.target.take().is_some();
        return Ok(match is_for_other_target || options.has_server_arguments {
            true => {
                let options = PlanOptions { nodes: plan.nodes, ..options.clone() };
                plan.with_bounds(bounds(target, &options))
            }
            // The plan already has the bundled server's bounds.
            false => plan,
        });
    }
    plan.server_settings = None;
    plan.workload.reads_at_every_node |= !profile.traces;
    let without = &plan.workload.without;
    plan.requirements.operations_ok_min.retain(|kind, _| !without.contains(kind));
    // A plan that was completed for this target already has bounds from its measured speed.
    let own = plan.bounds.filter(|_| plan.target.as_ref().is_some_and(|it| it.name == name));
    let own = own.filter(|_| target.liveness_limit().is_none());
    let bounds = own.unwrap_or(Timing::for_target(target).liveness_bounds(target.liveness_limit()));
    Ok(plan.with_bounds(Some(bounds)).with_target(TargetOutline {
        name,
        promises: profile.promised,
        tells_leader: profile.tells.leads,
        tells_term: profile.tells.term || profile.tells.groups,
        logs_term: profile.tells.in_log,
    }))
}

/// Adapts a plan's workload to the operations and the isolation level of a target.
pub fn restrict_workload(mut plan: Plan, target: &dyn Target) -> Result<Plan, SetupError> {
    let name = target.name();
    match plan.workload.has_clients() {
        true if !target.capabilities().has_client => {
            return Err(usage_error(format!(
                "the workload `{}` needs a client, but `{name}` has none; add a [client.*] section to its target file",
                plan.workload.name
            )));
        }
        false if !target.profile().tells.leads => {
            return Err(usage_error(format!(
                "the workload `elections` needs a status that reports the leader, but `{name}` has none; add a \
                 [status.*] section with `leads` to its target file"
            )));
        }
        _ => {}
    }
    plan.workload.consistency = target.consistency().filter(|_| plan.workload.is_transactional());
    if plan.workload.is_transactional() && plan.workload.consistency.is_none() {
        return Err(SetupError::Usage(format!(
            "the workload `txn` needs a target with transactions, but `{}` has none; define them in \
             its target file (see docs/transactions.md), or use the workload `register`",
            target.name()
        )));
    }
    plan.workload.coordinate_with(target.capabilities().coordination).map_err(usage_error)?;
    let workload = workload::adapt_to_target(plan.workload.clone(), &target.profile().offers);
    Ok(Plan { workload: workload.map_err(usage_error)?, ..plan })
}

/// Rejects a plan that needs something which the target does not have.
pub fn check_fits(plan: &Plan, target: &dyn Target, tier: Tier) -> Result<(), SetupError> {
    let name = target.name();
    let (nodes, hosts) = (plan.nodes, fitting_hosts(plan.nodes, target));
    if hosts < nodes {
        return Err(usage_error(format!(
            "{nodes} nodes need {nodes} hosts, but `{name}` lists {hosts}; add hosts, or use fewer nodes"
        )));
    }
    if tier != Tier::Auto && target.capabilities().hosts.is_some() {
        return Err(usage_error(format!(
            "`{name}` runs on other hosts, which use nftables; remove --tier"
        )));
    }
    let cannot = plan
        .families
        .iter()
        .find_map(|it| Some((it, nemesis::unsupported_reason(it, target, tier)?)));
    if let Some((family, why)) = cannot {
        return Err(SetupError::Usage(format!("the fault family `{family}`: `{name}` {why}")));
    }
    let defined = target.custom_faults();
    let mut named = plan.faults.iter().filter_map(|fault| fault.name.as_ref());
    if let Some(unknown) = named.find(|it| defined.iter().all(|fault| fault.name != **it)) {
        return Err(SetupError::Usage(format!(
            "the plan has the fault `{unknown}`, which `{name}` does not define; add [faults.{unknown}] \
             to the target file, or remove the fault from the plan"
        )));
    }
    let is_settable = |entries| {
        target.snapshot_arguments(entries).is_some() || target.set_snapshot_entries(entries)
    };
    if plan.snapshot_entries.is_some_and(|entries| !is_settable(entries)) {
        let text = format!("`{name}` has no setting for the entries between snapshots");
        return Err(SetupError::Usage(text));
    }
    Ok(())
}

/// A random seed that is short enough to type.
pub fn random_seed() -> u64 {
    RandomState::new().hash_one(std::process::id()) % 1_000_000
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use whitewater_target::{ServerBuild, TargetSource, load};

    use super::*;
    use crate::nemesis::REPLACE;

    #[test]
    fn nodes_differ_in_a_choice_only_if_the_file_allows_it() {
        use whitewater_target::{NodeAddress, NodeSetup, TargetSource, load};
        let address = NodeAddress { host: [127, 0, 0, 1].into(), ports: vec![("a".into(), 1)] };
        let addresses = std::sync::Arc::new((1..=3).map(|it| (it, address.clone())).collect());
        for (line, expected) in [("", 0..1), ("per_node = ['delay']", 4..5)] {
            let text = format!(
                "ports = ['a']\ncommand = 'x {{choice.delay}}'\nchoices.delay = [0, 9]\n{line}\n\
                 client.http = {{ read = {{ get = '/{{key}}' }}, write = {{ put = '/{{key}}', body = '{{value}}' }} }}"
            );
            let target =
                load(TargetSource::Text { name: "t", text: &text }, &Default::default(), true)
                    .unwrap();
            let differs = |seed: &u64| {
                let plan = generate_plan(&options(&[]), &*target, *seed).unwrap();
                complete_plan(plan, &options(&[]), &*target).unwrap().configure(&*target);
                let of = |node| {
                    target
                        .launch(&NodeSetup::first(node, "", &addresses, "d".into(), "l".into()))
                        .arguments
                };
                of(1) != of(2) || of(1) != of(3)
            };
            assert!(expected.contains(&(1..=8).filter(differs).count()), "{line}");
        }
    }

    #[test]
    fn every_kind_of_plan_has_a_size_that_the_target_lists() {
        let program = ProgramFile { name: "p".into(), text: "kill n1 for 1s".into() };
        for (faults, program) in [("kill", None), (NO_FAULTS, None), ("kill", Some(program))] {
            let options = PlanOptions { nodes: 5, fixed: [].into(), program, ..options(&[faults]) };
            let nodes = |it| generate_plan(&options, &*target(it), 1).unwrap().nodes;
            assert_eq!([nodes("choices.nodes = [3]"), nodes("")], [3, 5], "{faults}");
        }
    }

    #[test]
    fn an_entry_is_known_through_its_last_day() {
        let mut entry = KnownFinding::new("a/b", "old");
        entry.expires = Some("2027-01-31".to_owned());
        let on = |day| {
            known_on(day, vec![entry.clone()], &["c=why = so".to_owned()]).collect::<Vec<_>>()
        };
        assert!(on("2027-01-31")[0].matches("a/b") && !on("2027-02-01")[0].matches("a/b"));
        assert_eq!(on("2027-02-01")[1], KnownFinding::new("c", "why = so"));
    }

    fn target(promises: &str) -> Arc<dyn Target> {
        let text = format!(
            "ports = ['a']\ncommand = 'x'\nclient.shim.command = 'x'\n{promises}\n\
             status.http = {{ get = '/', leads = '/leads' }}\n[admin]\nadd = 'x'\nremove = 'x'\n\
             members = {{ voters = '/voters', committed = true }}"
        );
        load(TargetSource::Text { name: "kv", text: &text }, &ServerBuild::default(), false)
            .unwrap()
    }

    fn options(faults: &[&str]) -> PlanOptions {
        PlanOptions {
            started_by: StartedBy::Flags,
            nodes: 3,
            is_lean: false,
            tries_sizes: false,
            time: Duration::from_secs(120),
            workload: None,
            covered: FaultCoverage::default(),
            consistency: None,
            faults: faults.iter().map(ToString::to_string).collect(),
            clients: 10,
            keys: 10,
            rate: 300,
            snapshot_entries: None,
            operation_deadline: Duration::from_secs(1),
            tier: Tier::Auto,
            has_server_arguments: false,
            fixed: [(NODES.into(), "5".into())].into(),
            program: None,
            objectives: Vec::new(),
            known: Vec::new(),
        }
    }

    #[test]
    fn the_default_workload_has_an_operation_that_is_not_idempotent_if_the_target_has_one() {
        for (operation, workload) in
            [("cas", "register"), ("append", "register,append"), ("increment", "register,counter")]
        {
            let target =
                target(&format!("client.shim.operations = ['read', 'write', '{operation}']"));
            assert_eq!(
                generate_plan(&options(&["kill"]), &*target, 1).unwrap().workload.name,
                workload
            );
        }
    }

    #[test]
    fn a_skipped_family_is_left_out_with_its_reason() {
        let planned = |target: &dyn Target| {
            let plan = generate_plan(&options(&[]), target, 1).unwrap();
            [plan.families, plan.extras].concat()
        };
        let usual = planned(&*target(""));
        assert!(usual.iter().any(|it| it == MEMBERSHIP.name), "{usual:?}");
        for family in nemesis::FAMILIES {
            let skipping = target(&format!("skip.{} = 'not yet'", family.name));
            let reason = family.omitted_reason(&*skipping, StartedBy::Flags);
            assert_eq!(reason.as_deref(), Some("the target file opts out: not yet"));
            let rest: Vec<_> = usual.iter().filter(|it| *it != family.name).cloned().collect();
            assert_eq!(planned(&*skipping), rest);
        }
    }

    fn completed(keys: &str) -> Plan {
        let (target, options) = (target(keys), options(&["kill"]));
        complete_plan(generate_plan(&options, &*target, 1).unwrap(), &options, &*target).unwrap()
    }

    #[test]
    fn a_known_entry_of_the_target_file_covers_its_signature_until_it_expires() {
        let entry = |day: &str| {
            let keys = format!(
                "known = [{{ signature = 'a/b', reason = 'old', owner = 'ada', link = 'l', expires = '{day}' }}]"
            );
            completed(&keys).known.remove(0)
        };
        let valid = entry("2999-01-31");
        assert!(valid.matches("a/b") && !valid.matches("a/c"));
        assert_eq!(valid.details(), "old, owner ada, until 2999-01-31, l");
        assert!(!entry("2001-01-31").matches("a/b"));
    }

    #[test]
    fn the_times_of_the_target_file_set_the_liveness_bound() {
        let bound = |keys| completed(keys).bounds.unwrap().service_within_ms.unwrap();
        assert_eq!(bound("times.liveness = '7s'"), 7_000);
        assert!(bound("times.election = '20s'") > bound("times.election = '1s'"));
    }

    #[test]
    fn a_target_without_a_trace_gets_a_change_on_a_cut_off_leader() {
        let plan = generate_plan(&options(&[MEMBERSHIP.name]), &*target(""), 1).unwrap();
        assert!(plan.faults.iter().any(|it| it.fault == "membership-cut-off-leader"));
    }

    #[test]
    fn an_optional_statement_stays_if_its_family_is_requested() {
        let text = "kill leader\nfail-one-write leader optional".to_owned();
        let program = Some(ProgramFile { name: "it.faults".into(), text });
        let (options, target) = (PlanOptions { program, ..options(&["io"]) }, target(""));
        let plan = complete_plan(generate_plan(&options, &*target, 1).unwrap(), &options, &*target);
        assert_eq!(plan.unwrap().faults.len(), 2);
    }

    #[test]
    fn neither_a_new_nor_a_stored_plan_replaces_a_node_unless_the_target_survives_that() {
        let options = options(&[MEMBERSHIP.name]);
        let replaces = |plan: &Plan| plan.faults.iter().any(|it| it.fault == REPLACE);
        let (plain, claiming) = (target(""), target("promises.survives = ['replacement']"));
        assert!(!replaces(&generate_plan(&options, &*plain, 1).unwrap()));
        let stored = generate_plan(&options, &*claiming, 1).unwrap();
        assert!(replaces(&adapt_to_target(stored.clone(), &options, &*claiming).unwrap()));
        let adapted = adapt_to_target(stored.clone(), &options, &*plain).unwrap();
        assert!(!replaces(&adapted) && adapted.faults.len() == stored.faults.len());
    }
}
