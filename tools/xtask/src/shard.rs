//! Divides a step's seeds, tests or mutants among independent runs.

use anyhow::{Context, Result};
use std::ops::Range;
use std::{env, fmt};

/// The environment variable that tells a step's process its shard, such as `2/4`.
pub(crate) const VARIABLE: &str = "DRIFTWOOD_SHARD";

/// One of several equal shares of a step's work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shard {
    /// Counts from 1.
    pub(crate) number: u64,
    pub(crate) count: u64,
}

impl Shard {
    /// All of the work.
    pub(crate) const WHOLE: Self = Self {
        number: 1,
        count: 1,
    };

    /// Returns the `count` shards that together cover the work.
    pub(crate) fn all(count: u64) -> impl Iterator<Item = Self> {
        (1..=count).map(move |number| Self { number, count })
    }

    /// Returns the shard that [`VARIABLE`] selects, or all of the work.
    pub(crate) fn current() -> Result<Self> {
        let Ok(text) = env::var(VARIABLE) else {
            return Ok(Self::WHOLE);
        };
        Self::parse(&text)
            .with_context(|| format!("{VARIABLE} is \"{text}\"; expected a share such as 2/4"))
    }

    fn parse(text: &str) -> Option<Self> {
        let (number, count) = text.split_once('/')?;
        let (number, count) = (number.parse().ok()?, count.parse().ok()?);
        (1..=count)
            .contains(&number)
            .then_some(Self { number, count })
    }

    /// Returns this shard's share of `0..total`.
    pub(crate) fn range(self, total: u64) -> Range<u64> {
        total * (self.number - 1) / self.count..total * self.number / self.count
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_cover_each_item_once() {
        for (count, total) in [(1, 5), (3, 100), (4, 116), (7, 3)] {
            let items: Vec<_> = Shard::all(count).flat_map(|it| it.range(total)).collect();
            assert_eq!(items, (0..total).collect::<Vec<_>>());
        }
    }

    #[test]
    fn only_an_existing_shard_is_parsed() {
        for shard in Shard::all(3) {
            assert_eq!(Shard::parse(&shard.to_string()), Some(shard));
        }
        for text in ["", "2", "0/4", "5/4", "1/0", "a/b"] {
            assert_eq!(Shard::parse(text), None, "{text}");
        }
    }
}
