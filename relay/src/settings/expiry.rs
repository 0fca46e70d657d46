//! Parses the retention periods of `--expire`.

use std::collections::BTreeMap;
use std::time::Duration;

use driftwood_sync::DocumentName;

use super::encryption::EncryptedNames;
use crate::util::duration;

const PERIOD_MAX: Duration = Duration::from_hours(100 * 365 * 24);

/// How long a document's unused data is kept; `None` means for ever.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Periods {
    pub(crate) deleted: Option<Duration>,
    pub(crate) attachments: Option<Duration>,
}

impl Periods {
    /// Lengthens each period that is set to the other relay's.
    pub(crate) fn at_least(self, other: Self) -> Self {
        Self {
            deleted: self.deleted.and(self.deleted.max(other.deleted)),
            attachments: self
                .attachments
                .and(self.attachments.max(other.attachments)),
        }
    }
}

/// The periods of each prefix.
#[derive(Debug, Default)]
pub(crate) struct Retention {
    rules: BTreeMap<String, Periods>,
    /// The relay can neither empty these documents nor see their references.
    pub(crate) encrypted: EncryptedNames,
}

impl Retention {
    /// Parses values of the form `PREFIX:deleted=TIME,attachments=TIME`; either period may be left out.
    pub(crate) fn parse(rules: &[String], encrypted: EncryptedNames) -> Result<Self, String> {
        let mut all = BTreeMap::new();
        for text in rules {
            let invalid =
                || format!("`{text}` is not a rule such as `notes/:deleted=30d,attachments=90d`");
            let (prefix, settings) = text.trim().rsplit_once(':').ok_or_else(invalid)?;
            if prefix.contains(['*', '{']) {
                return Err(format!("`{text}`: write a plain prefix, such as `users/`"));
            }
            let mut periods = Periods::default();
            for setting in settings.split(',') {
                let (name, value) = setting.split_once('=').ok_or_else(invalid)?;
                let period = match name.trim() {
                    "deleted" => &mut periods.deleted,
                    "attachments" => &mut periods.attachments,
                    _ => return Err(invalid()),
                };
                let value =
                    duration::parse(value.trim()).filter(|it| !it.is_zero() && *it <= PERIOD_MAX);
                let value = value.ok_or_else(|| {
                    format!("`{text}`: write a period such as 12h or 30d, from 1s to 36500d")
                })?;
                if period.replace(value).is_some() {
                    return Err(format!("`{text}` sets `{}` twice", name.trim()));
                }
            }
            if all.insert(prefix.to_owned(), periods).is_some() {
                return Err(format!("has two rules for the prefix `{prefix}`"));
            }
        }
        Ok(Self {
            rules: all,
            encrypted,
        })
    }

    /// The rule with the longest prefix of this name.
    pub(crate) fn of(&self, name: &DocumentName) -> Periods {
        let mut rules = self.rules.iter().rev();
        let rule = rules.find(|(prefix, _)| name.as_str().starts_with(*prefix));
        rule.map_or_else(Periods::default, |(_, periods)| *periods)
    }

    /// Describes each period in words.
    pub(crate) fn describe(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (prefix, periods) in &self.rules {
            for (what, period) in [
                ("deleted documents", periods.deleted),
                ("unused attachments", periods.attachments),
            ] {
                let period = period.map(duration::words);
                lines.extend(
                    period.map(|it| format!("{what} under `{prefix}` are freed after {it}")),
                );
            }
        }
        lines
    }

    pub(crate) fn shortest(&self) -> Option<Duration> {
        let periods = self
            .rules
            .values()
            .flat_map(|it| [it.deleted, it.attachments]);
        periods.flatten().min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(rules: &[&str]) -> Result<Retention, String> {
        let rules: Vec<_> = rules.iter().map(ToString::to_string).collect();
        Retention::parse(&rules, EncryptedNames::default())
    }

    #[test]
    fn the_rule_with_the_longest_prefix_applies_alone() {
        let rules = parse(&[":deleted=1h", "a/b/:attachments=2s", "a/:deleted=3d"]).unwrap();
        let seconds = |name| {
            let periods = rules.of(&DocumentName::new(name).unwrap());
            [periods.deleted, periods.attachments].map(|it| it.map(|it| it.as_secs()))
        };
        assert_eq!(seconds("z"), [Some(3_600), None]);
        assert_eq!(seconds("a/c"), [Some(259_200), None]);
        assert_eq!(seconds("a/b/c"), [None, Some(2)]);
    }

    #[test]
    fn ambiguous_rules_are_refused() {
        for rules in [
            &["a/"][..],
            &["a/:"],
            &["a/:deleted=30"],
            &["a/:deleted=0d"],
            &["a/:trash=1d"],
            &["a/*/:deleted=1d"],
            &["a/:deleted=1d,deleted=2d"],
            &["a/:deleted=1d", "a/:attachments=1d"],
        ] {
            assert!(parse(rules).is_err(), "{rules:?}");
        }
    }
}
