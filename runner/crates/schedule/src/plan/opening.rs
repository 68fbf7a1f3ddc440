//! Plans the faults that open every run. They come one at a time, and a pass requires them.
//!
//! Each requested family hits the leader once and spares it once. A fault that takes the leader
//! away lasts until another leader has acknowledged a write, however long the target file says that
//! an election takes. These faults therefore also measure the server's speed.

use whitewater_checker::recording::fault::Scope;
use whitewater_checker::run::strength::RequiredFault;

use super::pools::{CatalogueEntry, ClusterTraits, named, with_role};
use crate::nemesis::find;
use crate::nemesis::{Block, Statement, UntilFailover};
use crate::rng::{SeededRng, Stream};

/// The range for the start of the first fault.
const FIRST_MS: (u64, u64) = (100, 400);
/// With fewer clients, all writers would be cut off together with the leader.
const CLIENTS_FOR_BOTH_SIDES: u32 = 3;
/// The faults on the leader. A pass requires a failover during each.
const LEADER_FAULTS: [&str; 3] = ["kill-leader", "pause-leader", "partition-leader-with-clients"];
const LEADER_FAULTS_FOR_FEW_CLIENTS: [&str; 3] =
    ["kill-leader", "pause-leader", "partition-isolate-leader"];
/// A pass requires the first of these that the target supports.
const MAJORITY_KILLS: [&str; 2] = ["kill-majority", "kill-random-majority"];

/// A sequence for each opening fault, and the time at which the next fault may start. `cluster` sets the expected
/// times, and `within_ms` the longest wait for a failover.
pub(super) fn faults(
    seed: u64,
    cluster: ClusterTraits,
    pools: &[Vec<CatalogueEntry>],
    within_ms: u64,
) -> (Vec<Block>, u64) {
    let mut rng = Stream::Opening.of(seed);
    let mut entries = by_role(cluster, pools, &mut rng);
    entries.extend(majority_kill(cluster, pools));
    if cluster.is_lean {
        entries = Vec::from_iter(only_fault(cluster, pools));
    }
    let mut at_ms = rng.between(FIRST_MS.0, FIRST_MS.1);
    let duration_ms = cluster.observable_ms();
    let timing = cluster.timing;
    let mut planned = Vec::new();
    for entry @ (family, fault) in entries {
        let until =
            UntilFailover { is_required: false, writes: None, after_ms: duration_ms, within_ms };
        planned.push(Statement {
            fault: fault.slug.to_owned(),
            at_ms,
            duration_ms,
            pick: rng.next_u64(),
            until_failover: cluster.may_depose(entry).then_some(until),
            ..Statement::default()
        });
        let needs_election = cluster.may_depose(entry) || !fault.victims.keeps_quorum;
        at_ms += duration_ms + cluster.gap_ms();
        at_ms += if needs_election { timing.election_ms } else { 0 };
        at_ms += if family.scope == Scope::ProcessDown { timing.boot_ms } else { 0 };
    }
    if let Some((_, fault)) = lonely_minority(cluster, pools) {
        // `within_ms` follows from the declared election time, which `timing` may be far below.
        let (fault, duration_ms) = (fault.slug.to_owned(), within_ms / 3);
        planned.push(Statement {
            fault,
            at_ms,
            duration_ms,
            pick: rng.next_u64(),
            ..Statement::default()
        });
        at_ms += duration_ms + cluster.gap_ms() + timing.election_ms;
    }
    // The failover and the restart are part of each fault, so nothing else is awaited before the next one.
    let sequence = |(at, fault): (usize, Statement)| {
        let after_ms = if at == 0 { 0 } else { cluster.gap_ms() };
        let mut block = Block::single(Statement { after_ms, ..fault });
        block.step.as_sequence_mut().into_iter().for_each(|it| it.at_once = true);
        block
    };
    (planned.into_iter().enumerate().map(sequence).collect(), at_ms)
}

/// For each family, a fault that hits the leader and one that spares it, alternating. If neither
/// role can be guaranteed, any one fault will do.
fn by_role(
    cluster: ClusterTraits,
    pools: &[Vec<CatalogueEntry>],
    rng: &mut SeededRng,
) -> Vec<CatalogueEntry> {
    let preferred = leader_faults(cluster, pools);
    let (mut hitting, mut sparing) = (Vec::new(), Vec::new());
    for pool in pools {
        let mut any =
            |faults: &[CatalogueEntry]| faults.get(rng.index(faults.len().max(1))).copied();
        let own = preferred.iter().copied().find(|(family, _)| family.name == pool[0].0.name);
        let (hits, spares) = (own.or(any(&with_role(pool, true))), any(&with_role(pool, false)));
        let mut mild = pool.clone();
        mild.retain(|(_, fault)| fault.victims.keeps_quorum);
        hitting.extend(hits.or(any(&mild).or(any(pool)).filter(|_| spares.is_none())));
        sparing.extend(spares);
    }
    rng.shuffle(&mut hitting);
    rng.shuffle(&mut sparing);
    let turn = |at: usize| [hitting.get(at), sparing.get(at)];
    (0..pools.len()).flat_map(turn).flatten().copied().collect()
}

/// The opening of a lean run, which is the same for every seed. A kill of the leader measures both an election and a restart.
fn only_fault(cluster: ClusterTraits, pools: &[Vec<CatalogueEntry>]) -> Option<CatalogueEntry> {
    leader_faults(cluster, pools)
        .into_iter()
        .chain(by_role(cluster, pools, &mut Stream::Opening.of(0)))
        .next()
}

/// The faults on the leader that must each lead to a failover.
fn leader_faults(cluster: ClusterTraits, pools: &[Vec<CatalogueEntry>]) -> Vec<CatalogueEntry> {
    let slugs = match cluster.clients >= CLIENTS_FOR_BOTH_SIDES {
        true => LEADER_FAULTS,
        false => LEADER_FAULTS_FOR_FEW_CLIENTS,
    };
    let usable = slugs.into_iter().filter_map(|slug| named(pools, slug));
    usable.filter(|entry| cluster.may_depose(*entry)).collect()
}

fn majority_kill(cluster: ClusterTraits, pools: &[Vec<CatalogueEntry>]) -> Option<CatalogueEntry> {
    // Without clients, only a reused term may show that a node forgets its state, and any survivor would prevent that.
    let usual = MAJORITY_KILLS.into_iter().find_map(|slug| named(pools, slug))?;
    if cluster.clients == 0 { find("kill-all") } else { Some(usual) }
}

/// Without clients, a wrong quorum shows only if a minority is alone for long enough to elect a leader.
fn lonely_minority(
    cluster: ClusterTraits,
    pools: &[Vec<CatalogueEntry>],
) -> Option<CatalogueEntry> {
    named(pools, "partition-halves").filter(|_| cluster.clients == 0)
}

/// The specific faults that a pass requires, in addition to each family's roles.
pub(super) fn required(
    cluster: ClusterTraits,
    pools: &[Vec<CatalogueEntry>],
) -> Vec<RequiredFault> {
    if let Some((_, fault)) = only_fault(cluster, pools).filter(|_| cluster.is_lean) {
        return vec![RequiredFault::new(fault.slug, !leader_faults(cluster, pools).is_empty())];
    }
    let failovers = leader_faults(cluster, pools).into_iter().map(|entry| (entry, true));
    let others = majority_kill(cluster, pools).into_iter().chain(lonely_minority(cluster, pools));
    let all = failovers.chain(others.map(|entry| (entry, false)));
    all.map(|((_, fault), failover)| RequiredFault::new(fault.slug, failover)).collect()
}

/// The shortest `--time` that is accepted: enough for each family to hit and to spare the leader,
/// with one election. If the opening needs longer, the fault phase is extended.
pub(super) fn least_ms(cluster: ClusterTraits, pools: &[Vec<CatalogueEntry>]) -> u64 {
    // The result is the same for every seed.
    let count = by_role(cluster, pools, &mut Stream::Opening.of(0)).len() as u64;
    let Some(gaps) = count.checked_sub(1) else { return 0 };
    let election_ms = match pools.iter().flatten().any(|entry| cluster.may_depose(*entry)) {
        true => cluster.timing.election_ms.saturating_sub(cluster.observable_ms()),
        false => 0,
    };
    FIRST_MS.1 + count * cluster.observable_ms() + gaps * cluster.gap_ms() + election_ms
}
