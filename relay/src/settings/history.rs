//! Parses the `--history` flags, and applies the schedule by which versions are thinned.

use std::sync::Arc;
use std::time::Duration;

use driftwood_net::dialer::Address;
use driftwood_sync::{DocumentName, Right};

use super::Options;
use super::encryption::EncryptedNames;
use crate::util::duration;

const IDLE: Duration = Duration::from_secs(60);
const IDLE_MAX: Duration = Duration::from_hours(24);
const SCHEDULE: &str = "all=1d,1h=7d,1d=90d,7d=365d,30d=forever";

#[derive(Debug)]
pub(crate) struct HistorySettings {
    pub(crate) prefixes: Vec<Arc<str>>,
    /// These documents get no versions. A history from before their names were reserved stays stored.
    encrypted: EncryptedNames,
    /// The pause in editing that ends a version.
    pub(crate) idle: Duration,
    pub(crate) schedule: Schedule,
    /// The right that reading needs.
    pub(crate) access: Right,
    /// The relay that keeps the history, if it is not this one.
    pub(crate) keeper: Option<Address>,
    /// Whether to delete the histories that no prefix covers.
    pub(crate) drops: bool,
}

impl HistorySettings {
    /// An error names the flag and the problem.
    pub(crate) fn parse(
        options: &Options,
        encrypted: EncryptedNames,
    ) -> Result<Self, (&'static str, String)> {
        let prefixes = options.history.iter().map(|prefix| match prefix.as_str() {
            "*" => Ok("".into()),
            _ if prefix.contains(['*', '{']) => Err((
                "--history",
                format!(
                    "`{prefix}`: write a plain prefix, such as `notes/`, or `*` for all documents"
                ),
            )),
            _ => Ok(prefix.as_str().into()),
        });
        let prefixes = prefixes.collect::<Result<Vec<_>, _>>()?;
        for (flag, value) in [
            ("--history-idle", &options.history_idle),
            ("--history-keep", &options.history_keep),
            ("--history-access", &options.history_access),
            ("--history-at", &options.history_at),
        ] {
            if value.is_some() && prefixes.is_empty() {
                return Err((flag, "has no effect without --history PREFIX".into()));
            }
        }
        let idle = options
            .history_idle
            .as_deref()
            .map_or(Some(IDLE), duration::parse);
        let idle = idle.filter(|it| !it.is_zero() && *it <= IDLE_MAX);
        let schedule = Schedule::parse(options.history_keep.as_deref().unwrap_or(SCHEDULE));
        if options.history_at.is_some() && options.database_url.is_some() {
            return Err((
                "--history-at",
                "is for a mesh; on PostgreSQL, every relay keeps the history".into(),
            ));
        }
        let keeper = options
            .history_at
            .as_deref()
            .map(Address::parse)
            .transpose();
        Ok(Self {
            prefixes,
            encrypted,
            idle: idle.ok_or((
                "--history-idle",
                "write a period such as 30s or 5m, from 1s to 1d".into(),
            ))?,
            schedule: schedule.map_err(|problem| ("--history-keep", problem))?,
            access: match options.history_access.as_deref() {
                Some("read") => Right::Read,
                Some("write") | None => Right::Write,
                Some("admin") => Right::Admin,
                Some(other) => {
                    return Err((
                        "--history-access",
                        format!("`{other}` is not read, write or admin"),
                    ));
                }
            },
            keeper: keeper.map_err(|error| ("--history-at", error.to_string()))?,
            drops: options.history_drop == Some(true),
        })
    }

    pub(crate) fn covers(&self, name: &DocumentName) -> bool {
        let name = name.as_str();
        self.prefixes.iter().any(|it| name.starts_with(&**it)) && !self.encrypted.contains(name)
    }

    /// The prefixes whose versions this relay stores.
    pub(crate) fn kept_prefixes(&self) -> Vec<&str> {
        let kept = self.prefixes.iter().filter(|_| self.keeper.is_none());
        kept.map(|it| &**it).collect()
    }
}

/// Up to the age `until_ms`, one version stays in each interval of `step_ms`. A step of 0 keeps all.
#[derive(Clone, Copy, Debug)]
struct Tier {
    step_ms: u64,
    until_ms: u64,
}

#[derive(Debug)]
pub(crate) struct Schedule(Vec<Tier>);

impl Schedule {
    fn parse(text: &str) -> Result<Self, String> {
        let millis = |text: &str, (word, value): (&str, u64)| match text.trim() {
            text if text == word => Some(value),
            text => u64::try_from(duration::parse(text)?.as_millis())
                .ok()
                .filter(|&it| it > 0),
        };
        let tiers = text.split(',').map(|tier| {
            let (step, until) = tier.split_once('=')?;
            Some(Tier {
                step_ms: millis(step, ("all", 0))?,
                until_ms: millis(until, ("forever", u64::MAX))?,
            })
        });
        let tiers: Option<Vec<Tier>> = tiers.collect();
        let mut tiers =
            tiers.ok_or_else(|| format!("`{text}` is not a schedule such as `{SCHEDULE}`"))?;
        if !tiers.is_sorted_by(|a, b| a.step_ms < b.step_ms && a.until_ms < b.until_ms) {
            return Err(format!(
                "`{text}`: both the intervals and the ages must increase"
            ));
        }
        // Otherwise a restore would drop the version that it replaces, if both are in one interval.
        let until_ms = tiers[0].step_ms;
        if (1..tiers[0].until_ms).contains(&until_ms) {
            let step_ms = 0;
            tiers.insert(0, Tier { step_ms, until_ms });
        } else {
            tiers[0].step_ms = 0;
        }
        Ok(Self(tiers))
    }

    /// Changes whenever the schedule does.
    pub(crate) fn checksum(&self) -> u32 {
        let numbers = self.0.iter().flat_map(|it| [it.step_ms, it.until_ms]);
        crc32fast::hash(&numbers.flat_map(u64::to_le_bytes).collect::<Vec<u8>>())
    }

    /// Decides which versions stay, given their times, oldest version first. The last one in each interval stays. A version's age
    /// counts from the time at which the next one replaced it.
    pub(crate) fn keeps(&self, times: &[u64], now_ms: u64) -> Vec<bool> {
        let is_for_ever = self.0.last().is_some_and(|it| it.until_ms == u64::MAX);
        let keeps = times.iter().enumerate().map(|(index, &time)| {
            let Some(&next) = times.get(index + 1).filter(|_| index > 0 || !is_for_ever) else {
                return true;
            };
            let age_ms = now_ms.saturating_sub(next);
            let tier = self.0.iter().find(|it| age_ms < it.until_ms);
            tier.is_some_and(|it| it.step_ms == 0 || time / it.step_ms != next / it.step_ms)
        });
        keeps.collect()
    }

    /// When the first of these versions, other than the newest, next enters another tier.
    pub(crate) fn next_change_ms(&self, times: &[u64], now_ms: u64) -> u64 {
        let replaced = times.iter().skip(1);
        let changes =
            replaced.flat_map(|time| self.0.iter().map(|it| time.saturating_add(it.until_ms)));
        changes.filter(|&it| it > now_ms).min().unwrap_or(u64::MAX)
    }

    /// Describes the schedule in words.
    pub(crate) fn describe(&self) -> String {
        let words = |ms| duration::words(Duration::from_millis(ms));
        let tiers = self.0.iter().map(|tier| {
            let which = match tier.step_ms {
                0 => "all versions".to_owned(),
                step_ms => format!("one in {}", words(step_ms)),
            };
            match tier.until_ms {
                u64::MAX => format!("{which} for ever"),
                until_ms => format!("{which} for {}", words(until_ms)),
            }
        });
        tiers.collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    #[test]
    fn a_schedule_that_ends_in_a_period_drops_all_older_versions_but_the_newest() {
        let schedule = Schedule::parse("all=1d, 1d=3d").unwrap();
        let times = [
            0,
            4 * DAY_MS,
            4 * DAY_MS + 1,
            6 * DAY_MS - 2,
            6 * DAY_MS - 1,
        ];
        assert_eq!(
            schedule.keeps(&times, 6 * DAY_MS),
            [true, false, true, true, true]
        );
        assert_eq!(
            schedule.keeps(&times, 60 * DAY_MS),
            [false, false, false, false, true]
        );
        assert_eq!(
            schedule.next_change_ms(&times[2..], 6 * DAY_MS),
            7 * DAY_MS - 2
        );
    }

    #[test]
    fn a_schedule_without_all_keeps_every_version_for_its_first_interval() {
        let (schedule, times) = (Schedule::parse("1d=30d").unwrap(), [1, 2, 3]);
        assert_eq!(schedule.keeps(&times, DAY_MS), [true; 3]);
        assert_eq!(schedule.keeps(&times, 2 * DAY_MS), [false, false, true]);
    }

    #[test]
    fn an_old_version_stays_for_the_whole_schedule_after_it_is_replaced() {
        let (schedule, times) = (Schedule::parse("all=1d,1d=3d").unwrap(), [0, 9 * DAY_MS]);
        assert_eq!(schedule.keeps(&times, 12 * DAY_MS - 1), [true, true]);
        assert_eq!(schedule.next_change_ms(&times, 10 * DAY_MS), 12 * DAY_MS);
        assert_eq!(schedule.keeps(&times, 12 * DAY_MS), [false, true]);
    }

    #[test]
    fn malformed_and_unordered_schedules_are_refused() {
        for text in [
            "",
            "all",
            "1h=7",
            "0s=1d",
            "forever=1d",
            "1d=7d,1h=30d",
            "all=forever,1d=7d",
        ] {
            assert!(Schedule::parse(text).is_err(), "{text}");
        }
    }
}
