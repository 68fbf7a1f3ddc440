//! Determines this process's shard and the campaign's name, from flags or from the CI system or job
//! scheduler.
//!
//! Schedulers count from 0, from 1 or from an arbitrary number; shards here are 1 to n. Sources
//! that disagree are an error, because if one shard runs twice, another does not run at all.

use whitewater_checker::store::run_folder::night::Shard;

pub(crate) type Variable<'a> = &'a dyn Fn(&str) -> Option<String>;

#[derive(Debug, thiserror::Error)]
#[error("expected a shard such as 2/4, from 1/4 to 4/4")]
pub(crate) struct InvalidShard;

pub(crate) fn parse_shard(text: &str) -> Result<Shard, InvalidShard> {
    let (index, of) = text.split_once('/').ok_or(InvalidShard)?;
    let shard = Shard {
        index: index.parse().map_err(|_| InvalidShard)?,
        of: of.parse().map_err(|_| InvalidShard)?,
    };
    if (1..=shard.of).contains(&shard.index) { Ok(shard) } else { Err(InvalidShard) }
}

type ShardSource = (&'static str, Shard);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ShardError {
    #[error(
        "--shards {of} gives the number of shards, but not which one this is; use \
                 --shard, as in --shard 1/{of}"
    )]
    NoIndex { of: u32 },
    #[error("conflicting shards: {origin} says {shard}, but {other} says {theirs}")]
    Conflict { origin: &'static str, shard: Shard, other: &'static str, theirs: Shard },
    #[error("conflicting shards: --shards is {of}, but {origin} says {shard}")]
    ConflictingTotal { of: u32, origin: &'static str, shard: Shard },
    #[error("environment variable {name} is `{text}`; expected a whole number")]
    NotANumber { name: &'static str, text: String },
    #[error("{scheduler} provides the shard index but not the total; add --shards N")]
    NoTotal { scheduler: &'static str },
    #[error("{scheduler} sets {index} but not {count}; use --shard")]
    NoCount { scheduler: &'static str, index: &'static str, count: &'static str },
    #[error(
        "the job index from {scheduler} is not one of {of} consecutive indexes; use \
                 --shard, as in --shard 2/{of}"
    )]
    IndexOutOfRange { scheduler: &'static str, of: u32 },
}

/// This process's shard. `given` is `--shard`, and `shards` is `--shards`, for schedulers that do
/// not provide the total.
pub(crate) fn current_shard(
    given: Option<Shard>,
    shards: Option<u32>,
    variable: Variable<'_>,
) -> Result<Shard, ShardError> {
    let schedulers = from_schedulers(shards.or(given.map(|shard| shard.of)), variable)?;
    let flag = given.map(|shard| ("--shard", shard));
    let sources: Vec<ShardSource> = flag.into_iter().chain(schedulers).collect();
    let Some((source, shard)) = sources.first().copied() else {
        return match shards {
            None | Some(1) => Ok(Shard::default()),
            Some(of) => Err(ShardError::NoIndex { of }),
        };
    };
    if let Some((other, theirs)) = sources.iter().find(|(_, theirs)| *theirs != shard) {
        return Err(ShardError::Conflict { origin: source, shard, other, theirs: *theirs });
    }
    match shards {
        Some(of) if of != shard.of => {
            Err(ShardError::ConflictingTotal { of, origin: source, shard })
        }
        _ => Ok(shard),
    }
}

/// The shard according to each scheduler's variables. `total` is used for a scheduler that does not
/// provide it.
fn from_schedulers(
    total: Option<u32>,
    variable: Variable<'_>,
) -> Result<Vec<ShardSource>, ShardError> {
    let number = |name: &'static str| {
        let text = variable(name).filter(|text| !text.is_empty());
        let wrong = |text| ShardError::NotANumber { name, text };
        text.map(|text| text.parse::<u32>().map_err(|_| wrong(text))).transpose()
    };
    // For each scheduler: its index variable, the first index and the step, and its count variable.
    let schedulers = [
        // <https://docs.gitlab.com/ci/variables/predefined_variables/>
        ("GitLab", "CI_NODE_INDEX", (Some(1), None), "CI_NODE_TOTAL"),
        // <https://buildkite.com/docs/pipelines/configure/environment-variables>
        ("Buildkite", "BUILDKITE_PARALLEL_JOB", (None, None), "BUILDKITE_PARALLEL_JOB_COUNT"),
        // <https://slurm.schedmd.com/job_array.html>
        (
            "Slurm",
            "SLURM_ARRAY_TASK_ID",
            (number("SLURM_ARRAY_TASK_MIN")?, number("SLURM_ARRAY_TASK_STEP")?),
            "SLURM_ARRAY_TASK_COUNT",
        ),
        // <https://kubernetes.io/docs/concepts/workloads/controllers/job/>
        ("Kubernetes", "JOB_COMPLETION_INDEX", (None, None), ""),
    ];
    let mut sources = Vec::new();
    for (scheduler, index, (first, step), count) in schedulers {
        let Some(at) = number(index)? else { continue };
        let of = if count.is_empty() { total } else { number(count)? };
        let of = of.ok_or(match count {
            "" => ShardError::NoTotal { scheduler },
            _ => ShardError::NoCount { scheduler, index, count },
        })?;
        let beyond = at.checked_sub(first.unwrap_or(0));
        let step = step.unwrap_or(1).max(1);
        let before = beyond.filter(|it| it % step == 0 && it / step < of).map(|it| it / step);
        let before = before.ok_or(ShardError::IndexOutOfRange { scheduler, of })?;
        sources.push((scheduler, Shard { index: before + 1, of }));
    }
    Ok(sources)
}

/// A campaign name from the scheduler's id for the whole job, which all shards share. `None` if
/// there is no scheduler.
pub(crate) fn campaign_name_from_scheduler(variable: Variable<'_>) -> Option<String> {
    const NAMES: [(&str, &str); 4] = [
        ("github", "GITHUB_RUN_ID"),
        ("gitlab", "CI_PIPELINE_ID"),
        ("buildkite", "BUILDKITE_BUILD_NUMBER"),
        ("slurm", "SLURM_ARRAY_JOB_ID"),
    ];
    let named = |(scheduler, name): (&str, &str)| {
        let id = variable(name).filter(|id| !id.is_empty())?;
        parse_campaign_name(&format!("{scheduler}-{id}")).ok()
    };
    NAMES.into_iter().find_map(named)
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected letters, digits, `-`, `_` and `.`, such as 2026-12-17")]
pub(crate) struct InvalidCampaignName;

pub(crate) fn parse_campaign_name(text: &str) -> Result<String, InvalidCampaignName> {
    const LETTERS_MAX: usize = 80;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let is_name = text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(is_plain)
        && text.len() <= LETTERS_MAX;
    match is_name {
        true => Ok(text.to_owned()),
        false => Err(InvalidCampaignName),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `--shard` and `--shards`.
    type Flags<'a> = (Option<&'a str>, Option<u32>);
    /// Flags, environment variables and the expected error.
    type Case<'a> = (Flags<'a>, &'a [(&'a str, &'a str)], &'a str);

    fn of(flags: Flags<'_>, variables: &[(&str, &str)]) -> Result<String, ShardError> {
        let variable = |name: &str| {
            variables.iter().find(|(it, _)| *it == name).map(|(_, text)| (*text).to_owned())
        };
        let given = flags.0.map(|text| parse_shard(text).unwrap());
        current_shard(given, flags.1, &variable).map(|shard| shard.to_string())
    }

    const GITLAB: [&str; 2] = ["CI_NODE_INDEX", "CI_NODE_TOTAL"];
    const BUILDKITE: [&str; 2] = ["BUILDKITE_PARALLEL_JOB", "BUILDKITE_PARALLEL_JOB_COUNT"];
    const SLURM: [&str; 4] = [
        "SLURM_ARRAY_TASK_ID",
        "SLURM_ARRAY_TASK_COUNT",
        "SLURM_ARRAY_TASK_MIN",
        "SLURM_ARRAY_TASK_STEP",
    ];

    #[test]
    fn each_schedulers_numbering_is_understood() {
        let cases: [(&[&str], &[&str], &str); 12] = [
            (&GITLAB, &["1", "3"], "1/3"),
            (&GITLAB, &["3", "3"], "3/3"),
            (&BUILDKITE, &["0", "3"], "1/3"),
            (&BUILDKITE, &["2", "3"], "3/3"),
            // --array=0-3, 1-4, 5-8 and 10-40:10
            (&SLURM, &["0", "4", "0", "1"], "1/4"),
            (&SLURM, &["3", "4", "0", "1"], "4/4"),
            (&SLURM, &["1", "4", "1", "1"], "1/4"),
            (&SLURM, &["4", "4", "1", "1"], "4/4"),
            (&SLURM, &["5", "4", "5", "1"], "1/4"),
            (&SLURM, &["8", "4", "5", "1"], "4/4"),
            (&SLURM, &["10", "4", "10", "10"], "1/4"),
            (&SLURM, &["40", "4", "10", "10"], "4/4"),
        ];
        for (names, values, expected) in cases {
            let variables: Vec<_> = names.iter().copied().zip(values.iter().copied()).collect();
            assert_eq!(of((None, None), &variables).as_deref(), Ok(expected), "{variables:?}");
        }
        let kubernetes = |index| of((None, Some(3)), &[("JOB_COMPLETION_INDEX", index)]);
        assert_eq!((kubernetes("0"), kubernetes("2")), (Ok("1/3".into()), Ok("3/3".into())));
        assert_eq!(
            of((None, None), &[("CI_NODE_TOTAL", "1")]).as_deref(),
            Ok("1/1"),
            "GitLab without `parallel`"
        );
        assert_eq!(of((Some("2/3"), None), &[]).as_deref(), Ok("2/3"));
        assert_eq!(
            of((Some("2/3"), Some(3)), &[("JOB_COMPLETION_INDEX", "1")]).as_deref(),
            Ok("2/3")
        );
    }

    #[test]
    fn invalid_or_conflicting_shards_are_rejected() {
        let index = "JOB_COMPLETION_INDEX";
        let cases: [Case<'_>; 11] = [
            (
                (None, None),
                &[(GITLAB[0], "0"), (GITLAB[1], "3")],
                "the job index from GitLab is not one of",
            ),
            (
                (None, None),
                &[(GITLAB[0], "4"), (GITLAB[1], "3")],
                "the job index from GitLab is not one of",
            ),
            (
                (None, None),
                &[(BUILDKITE[0], "3"), (BUILDKITE[1], "3")],
                "the job index from Buildkite",
            ),
            // --array=1,5,9 is not consecutive.
            (
                (None, None),
                &[(SLURM[0], "5"), (SLURM[1], "3"), (SLURM[2], "1"), (SLURM[3], "1")],
                "use --shard",
            ),
            ((None, None), &[(index, "0")], "add --shards N"),
            ((None, Some(3)), &[(index, "3")], "the job index from Kubernetes is not one of 3"),
            ((None, Some(3)), &[], "not which one this is; use --shard, as in --shard 1/3"),
            (
                (Some("1/3"), None),
                &[(GITLAB[0], "2"), (GITLAB[1], "3")],
                "--shard says 1/3, but GitLab says 2/3",
            ),
            ((Some("1/3"), None), &[(index, "1")], "but Kubernetes says 2/3"),
            (
                (None, Some(4)),
                &[(GITLAB[0], "2"), (GITLAB[1], "3")],
                "--shards is 4, but GitLab says 2/3",
            ),
            ((None, None), &[(GITLAB[0], "two")], "CI_NODE_INDEX is `two`"),
        ];
        for (flags, variables, fragment) in cases {
            let error = of(flags, variables).unwrap_err().to_string();
            assert!(error.contains(fragment), "{error}");
        }
        for wrong in ["0/3", "4/3", "1", "1/0", "a/b", ""] {
            assert!(parse_shard(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn all_shards_derive_the_same_campaign_name() {
        let name = |name: &'static str, id: &'static str| {
            campaign_name_from_scheduler(&move |it| (it == name).then(|| id.to_owned()))
        };
        assert_eq!(name("GITHUB_RUN_ID", "71").as_deref(), Some("github-71"));
        assert_eq!(name("SLURM_ARRAY_JOB_ID", "12").as_deref(), Some("slurm-12"));
        assert_eq!(name("HOME", "x"), None);
        for wrong in ["", "../x", "a/b", ".x", "a b"] {
            assert!(parse_campaign_name(wrong).is_err(), "{wrong}");
        }
        assert_eq!(parse_campaign_name("2026-12-17").as_deref(), Ok("2026-12-17"));
    }
}
