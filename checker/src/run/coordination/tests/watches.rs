//! The oracle tries every revision for every write, and replays each watch against that sequence of changes.

use rayon::prelude::*;

use super::*;
use crate::recording::coordination::KeyChange;

const KEYS: [&str; 2] = ["a", "ab"];
const REVISION_MAX: u64 = 6;

struct Write {
    change: KeyChange,
    sent: u64,
    ended: u64,
    outcome: Entry,
}

struct Watch {
    prefix: bool,
    from: u64,
    is_resumed: bool,
    received: Vec<Entry>,
}

fn writes(random: &mut Random) -> Vec<Write> {
    let write = |number: u64| {
        let value = (random.below(3) > 0).then(|| number.to_string());
        let change = KeyChange {
            key: KEYS[random.below(2) as usize].into(),
            value,
            revision: number + random.below(8) / 7,
        };
        let outcome = match random.below(20) {
            0 => Entry::Fail { error: String::new() },
            1..5 => Entry::Unknown { error: String::new() },
            5..10 if change.value.is_none() => Entry::ok(None),
            _ => Entry::ok(Some(change.revision)),
        };
        Write { change, sent: 2 * number, ended: 2 * number + 1 + 2 * random.below(2), outcome }
    };
    (1..=4).map(write).collect()
}

fn state_at(log: &[KeyChange], revision: u64) -> Vec<KeyChange> {
    let latest = |key: &&str| {
        log.iter()
            .filter(|it| it.key == *key && it.revision <= revision)
            .max_by_key(|it| it.revision)
    };
    KEYS.iter().filter_map(latest).filter(|it| it.value.is_some()).cloned().collect()
}

/// A correct watch of these writes, often with one mistake.
fn watch(random: &mut Random, writes: &[Write], has_states: bool) -> Watch {
    let (prefix, from) = (random.below(3) > 0, 1 + random.below(3));
    let log: Vec<_> =
        writes.iter().map(|it| it.change.clone()).filter(|it| prefix || it.key == "a").collect();
    let mut received = Vec::new();
    for revision in from..REVISION_MAX {
        received.extend(
            log.iter()
                .filter(|it| !has_states && it.revision == revision)
                .cloned()
                .map(Entry::Event),
        );
        if random.below(3) == 0 {
            received.push(if has_states {
                Entry::State { revision, keys: state_at(&log, revision) }
            } else {
                Entry::Progress { revision }
            });
        }
    }
    let [one, other] = [(); 2].map(|()| random.below(received.len().max(1) as u64) as usize);
    match (random.below(14), received.get_mut(one)) {
        (0, Some(_)) => drop(received.remove(one)),
        (1, Some(_)) => received.swap(one, other),
        (2, Some(_)) => received.insert(other, received[one].clone()),
        (3, Some(Entry::Event(it))) => *it = writes[other % 4].change.clone(),
        (3, Some(Entry::State { keys, .. })) => *keys = state_at(&log, random.below(REVISION_MAX)),
        (
            4,
            Some(
                Entry::Event(KeyChange { revision, .. })
                | Entry::State { revision, .. }
                | Entry::Progress { revision },
            ),
        ) => *revision = 1 + random.below(REVISION_MAX - 1),
        (5, Some(Entry::Event(it))) => it.value = (other > 0).then(|| other.to_string()),
        _ => {}
    }
    Watch { prefix, from, is_resumed: random.below(2) == 0, received }
}

/// Whether a correct server with this log can have sent the notifications. They must reach each revision in `awaited`.
fn can_deliver(log: &[KeyChange], watch: &Watch, awaited: &[&KeyChange]) -> bool {
    let is_watched = |it: &&KeyChange| watch.prefix || it.key == "a";
    let log: Vec<_> = log.iter().filter(is_watched).cloned().collect();
    let mut unsent: Vec<_> = log.iter().filter(|it| it.revision >= watch.from).collect();
    let mut seen = if watch.is_resumed { watch.from - 1 } else { 0 };
    let goes_back = watch.received.iter().enumerate().any(|(at, entry)| {
        let is_ahead =
            |it: &Entry| it.position() > entry.position() && it.position() >= Some(watch.from);
        matches!(entry, Entry::Progress { .. }) && watch.received[..at].iter().any(is_ahead)
    });
    let is_safe = !goes_back
        && watch.received.iter().all(|entry| match entry {
            Entry::Event(event) => {
                unsent.extract_if(.., |it| *it == event).count() == 1
                    && unsent.iter().all(|it| it.revision >= event.revision)
            }
            Entry::State { revision, keys } => {
                std::mem::replace(&mut seen, *revision) <= *revision
                    && *keys == state_at(&log, *revision)
            }
            progress => unsent.iter().all(|it| Some(it.revision) > progress.position()),
        });
    let mut awaited =
        awaited.iter().copied().filter(is_watched).filter(|it| it.revision >= watch.from);
    is_safe
        && awaited
            .all(|change| watch.received.iter().any(|it| it.position() >= Some(change.revision)))
}

fn is_valid(writes: &[Write], watches: &[Watch], is_healed: bool) -> bool {
    // Revisions are tripled, so that a delete that no client places can lie between any two.
    let revisions = |write: &Write| match write.outcome {
        Entry::Ok { revision: Some(revision), .. } if write.change.value.is_none() => {
            vec![Some(revision * 3), None]
        }
        Entry::Ok { revision: Some(revision), .. } => vec![Some(revision * 3)],
        Entry::Fail { .. } => vec![None],
        _ if write.change.value.is_some() => {
            (0..=REVISION_MAX).map(|it| (it > 0).then_some(it * 3)).collect()
        }
        // An acknowledged delete may also have found nothing. It then has no event.
        _ => (0..=REVISION_MAX * 3).map(|it| (it > 0).then_some(it)).collect(),
    };
    let has_revision = |it: &Write| matches!(it.outcome, Entry::Ok { revision: Some(_), .. });
    let has_states =
        watches.iter().flat_map(|it| &it.received).any(|it| matches!(it, Entry::State { .. }));
    any_combination(&writes.iter().map(revisions).collect::<Vec<_>>(), &mut Vec::new(), &|chosen| {
        let mut placed: Vec<_> =
            writes.iter().zip(chosen).filter_map(|(write, it)| Some((write, (*it)?))).collect();
        placed.sort_by_key(|it| it.1);
        let is_ok = |it: &Write| matches!(it.outcome, Entry::Ok { .. });
        let is_ordered = placed.iter().all(|(a, first)| {
            placed.iter().filter(|it| it.0.sent != a.sent).all(|(b, second)| {
                (a.change.key != b.change.key || first != second)
                    && !(is_ok(a) && a.ended < b.sent && first >= second)
            })
        });
        let is_complete = if has_states {
            writes
                .iter()
                .zip(chosen)
                .all(|(write, it)| it.is_some() || !is_ok(write) || has_revision(write))
        } else {
            placed.iter().all(|it| it.1 % 3 == 0)
        };
        is_ordered && is_complete && {
            let log: Vec<_> = placed
                .iter()
                .map(|(write, it)| KeyChange { revision: it.div_ceil(3), ..write.change.clone() })
                .collect();
            // If an acknowledged delete found no key, the delete that removed the key is awaited instead.
            let acknowledged =
                writes.iter().filter(|it| is_healed && has_revision(it)).map(|it| &it.change);
            let awaited: Vec<_> = acknowledged
                .filter_map(|change| {
                    log.iter().rfind(|it| it.key == change.key && it.revision <= change.revision)
                })
                .collect();
            // A delete with a revision is left out of the log only if it found no key.
            let mut left_out =
                writes.iter().zip(chosen).filter(|it| has_revision(it.0) && it.1.is_none());
            left_out.all(|(delete, _)| {
                state_at(&log, delete.change.revision).iter().all(|it| it.key != delete.change.key)
            }) && watches.iter().all(|watch| can_deliver(&log, watch, &awaited))
        }
    })
}

/// Whether the last thing that a watch shows is a put that a delete without a revision certainly followed.
fn ends_with_a_deleted_put(writes: &[Write], watch: &Watch) -> bool {
    let shown = watch.received.iter().rfind(|it| !matches!(it, Entry::Progress { .. }));
    let shown =
        shown.filter(|it| it.position() >= Some(watch.from - 1)).map_or(&[][..], Entry::changes);
    let mut puts = writes.iter().filter(|it| {
        it.change.value.is_some()
            && matches!(it.outcome, Entry::Ok { .. })
            && shown.contains(&it.change)
    });
    puts.any(|put| {
        writes.iter().any(|it| {
            it.outcome == Entry::ok(None) && it.change.key == put.change.key && it.sent > put.ended
        })
    })
}

fn records(writes: &[Write], watches: &[Watch], is_healed: bool) -> Vec<Record> {
    let mut all = Vec::from_iter(is_healed.then(|| at(19, 0, Entry::Healed { within_ms: 5_000 })));
    for (call, write) in (1..).zip(writes) {
        let KeyChange { key, value, .. } = write.change.clone();
        let request =
            value.map_or(Entry::Delete { key: key.clone() }, |value| Entry::Put { key, value });
        all.extend([at(write.sent, call, request), at(write.ended, call, write.outcome.clone())]);
    }
    for (call, watch) in (10..).zip(watches) {
        all.push(at(
            20,
            call,
            Entry::Watch {
                key: "a".into(),
                prefix: watch.prefix,
                from: watch.from,
                resumes: watch.is_resumed.then_some(9),
            },
        ));
        all.extend(watch.received.iter().map(|it| at(21, call, it.clone())).chain([at(
            30,
            call,
            Entry::Closed,
        )]));
    }
    sorted(all)
}

#[test]
fn the_verdict_is_that_of_brute_force() {
    let check = |seed: u64| {
        let random = &mut Random::new(seed);
        let (writes, is_healed) = (writes(random), seed.is_multiple_of(4));
        let watches = [(); 2].map(|()| watch(random, &writes, seed.is_multiple_of(3)));
        let records = records(&writes, &watches, is_healed);
        let (found, is_valid) = (
            anomalies(&records, &Circumstances::default()),
            is_valid(&writes, &watches, is_healed)
                && !(is_healed && watches.iter().any(|it| ends_with_a_deleted_put(&writes, it))),
        );
        // The checker does not search for the position of a delete that has no revision.
        let is_exact = writes.iter().all(|it| {
            it.change.value.is_some()
                || matches!(it.outcome, Entry::Ok { revision: Some(_), .. } | Entry::Fail { .. })
        });
        assert!(
            found.is_empty() == is_valid || !is_valid && !is_exact,
            "seed {seed}: {found:?}\n{}",
            shown(&records)
        );
        (u32::from(is_valid), found.first().filter(|_| found.len() == 1).cloned())
    };
    let results: Vec<_> = (0..20_000).into_par_iter().map(check).collect();
    let valid: u32 = results.iter().map(|it| it.0).sum();
    let decisive = BTreeSet::from_iter(results.into_iter().filter_map(|it| it.1));
    assert!((4_000..16_000).contains(&valid), "{valid}");
    assert_eq!(decisive.len(), 13, "each anomaly must decide some verdict alone: {decisive:?}");
}

#[test]
fn a_state_must_show_a_delete_that_completed_between_two_of_its_puts() {
    let change = |key: &str, value: Option<&str>, revision| KeyChange {
        key: key.into(),
        value: value.map(Into::into),
        revision,
    };
    let write = |change: KeyChange, sent, ended| Write {
        outcome: Entry::ok(change.value.as_ref().map(|_| change.revision)),
        change,
        sent,
        ended,
    };
    let keys = vec![change("a", Some("1"), 1), change("ab", Some("2"), 3)];
    for (ended, expected) in [(4, 1), (6, 0)] {
        let writes = [
            write(keys[0].clone(), 1, 2),
            write(change("a", None, 0), 3, ended),
            write(keys[1].clone(), 5, 7),
        ];
        let watch = Watch {
            prefix: true,
            from: 1,
            is_resumed: false,
            received: vec![Entry::State { revision: 3, keys: keys.clone() }],
        };
        assert_eq!(
            anomalies(&records(&writes, &[watch], false), &Circumstances::default()).len(),
            expected
        );
    }
}

#[test]
fn a_progress_notification_does_not_hide_a_lost_event() {
    let change =
        |revision: u64| KeyChange { key: "a".into(), value: Some(revision.to_string()), revision };
    let writes = [1, 2].map(|it| Write {
        change: change(it),
        sent: it,
        ended: 3,
        outcome: Entry::ok(Some(it)),
    });
    for (first, expected) in
        [(1, &["progress-ahead"][..]), (2, &["missing-event", "progress-ahead"])]
    {
        let received = [Entry::Progress { revision: 1 }]
            .into_iter()
            .chain((first..=2).map(change).map(Entry::Event))
            .collect();
        let records = records(
            &writes,
            &[Watch { prefix: false, from: 1, is_resumed: false, received }],
            false,
        );
        assert_eq!(Vec::from_iter(anomalies(&records, &Circumstances::default())), expected);
    }
}
