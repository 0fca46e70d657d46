//! Token-bucket rate limits per connection, principal and address.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;

use crate::base::limits::{Limits, Rate, RateLimit};
use crate::base::time::Time;

/// The rate-limit cost of verifying an authentication token, as an equivalent number of document changes.
pub(crate) const LOGIN_CHANGES: u64 = 100;

/// A token bucket. `level` counts thousandths of a token.
#[derive(Debug)]
pub(crate) struct TokenBucket {
    level: i64,
    filled: Time,
}

/// A bucket's state after a withdrawal, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Balance {
    /// At least half full.
    Plenty,
    Enough,
    /// The bucket is below zero, so the peer must be warned to slow down.
    Short {
        wait_ms: u64,
    },
    /// The bucket's level is below zero by a whole burst size: the peer has ignored the rate-limit warning.
    Exhausted {
        wait_ms: u64,
    },
}

impl TokenBucket {
    pub(crate) fn new(now: Time, pace: Rate) -> Self {
        Self {
            level: thousandths(pace.burst),
            filled: now,
        }
    }

    pub(crate) fn take(&mut self, now: Time, amount: u64, pace: Rate) -> Balance {
        self.fill(now, pace);
        self.level = self.level.saturating_sub(thousandths(amount));
        let (burst, rate) = (thousandths(pace.burst), rate(pace));
        let wait_ms = (burst / 2).saturating_sub(self.level) / rate;
        let wait_ms = wait_ms.max(1).unsigned_abs();
        if self.level < -burst {
            Balance::Exhausted { wait_ms }
        } else if self.level < 0 {
            Balance::Short { wait_ms }
        } else if self.level < burst / 2 {
            Balance::Enough
        } else {
            Balance::Plenty
        }
    }

    fn fill(&mut self, now: Time, pace: Rate) {
        let elapsed = i64::try_from(now.since(self.filled).as_millis()).unwrap_or(i64::MAX);
        self.filled = now;
        let more = elapsed.saturating_mul(rate(pace));
        self.level = self.level.saturating_add(more).min(thousandths(pace.burst));
    }

    fn is_full(&mut self, now: Time, pace: Rate) -> bool {
        self.fill(now, pace);
        self.level >= thousandths(pace.burst)
    }
}

fn thousandths(amount: u64) -> i64 {
    i64::try_from(amount)
        .unwrap_or(i64::MAX)
        .saturating_mul(1_000)
}

/// The refill rate in thousandths per millisecond, which equals units per second.
fn rate(pace: Rate) -> i64 {
    i64::try_from(pace.per_second).unwrap_or(i64::MAX).max(1)
}

/// The key of a limit that several connections share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RateScope {
    Address(IpAddr),
    Principal(Arc<str>),
    /// The login attempts from one address. `Some` counts the accepted logins of that user, and `None` counts all
    /// refused logins.
    Logins(IpAddr, Option<Arc<str>>),
}

impl RateScope {
    /// Groups IPv6 addresses by /64, because one host may control the whole subnet.
    pub(crate) fn address(address: IpAddr) -> Self {
        Self::Address(match address.to_canonical() {
            IpAddr::V6(v6) => IpAddr::V6((v6.to_bits() >> 64 << 64).into()),
            v4 @ IpAddr::V4(_) => v4,
        })
    }

    fn allowance<'a>(&self, limits: &'a Limits) -> &'a RateLimit {
        match self {
            Self::Address(_) | Self::Logins(..) => &limits.address,
            Self::Principal(_) => &limits.principal,
        }
    }
}

/// Rate limits per principal and address, for traffic that does not pass through a
/// [`Node`](crate::Node), such as HTTP requests.
///
/// Only full buckets are evicted, so eviction never resets a limit.
#[derive(Debug, Default)]
pub struct RateLimiter {
    meters: BTreeMap<RateScope, Meter>,
    sweep_at: usize,
}

#[derive(Debug)]
struct Meter {
    changes: TokenBucket,
    bytes: TokenBucket,
}

/// The number of entries at which eviction starts.
const SWEEP_MIN: usize = 64;

impl RateLimiter {
    /// Charges `(changes, bytes)` to an address and a principal. O(log recent senders).
    ///
    /// # Errors
    /// The time to wait, if either limit is exhausted. Nothing is charged then.
    pub fn admit(
        &mut self,
        (address, principal): (IpAddr, Option<&Arc<str>>),
        amount: (u64, u64),
        now: Time,
        limits: &Limits,
    ) -> Result<(), Duration> {
        let principal = principal.map(|name| RateScope::Principal(name.clone()));
        let sources = [Some(RateScope::address(address)), principal];
        for source in sources.iter().flatten() {
            let balance = self.take(source, now, (0, 0), limits);
            if let Balance::Short { wait_ms } | Balance::Exhausted { wait_ms } = balance {
                return Err(Duration::from_millis(wait_ms));
            }
        }
        for source in sources.iter().flatten() {
            self.take(source, now, amount, limits);
        }
        Ok(())
    }

    pub(crate) fn take(
        &mut self,
        source: &RateScope,
        now: Time,
        (changes, bytes): (u64, u64),
        limits: &Limits,
    ) -> Balance {
        let allowance = source.allowance(limits);
        if !self.meters.contains_key(source) {
            self.sweep(now, limits);
            let meter = Meter {
                changes: TokenBucket::new(now, allowance.changes),
                bytes: TokenBucket::new(now, allowance.bytes),
            };
            self.meters.insert(source.clone(), meter);
        }
        let Some(meter) = self.meters.get_mut(source) else {
            return Balance::Plenty;
        };
        let changes = meter.changes.take(now, changes, allowance.changes);
        changes.max(meter.bytes.take(now, bytes, allowance.bytes))
    }

    /// Takes an amount from a rate limit's buckets, but charges nothing if it is refused. Retries therefore do not
    /// lengthen the wait.
    pub(crate) fn take_unless_exhausted(
        &mut self,
        source: &RateScope,
        now: Time,
        amount: (u64, u64),
        limits: &Limits,
    ) -> Balance {
        let balance = self.take(source, now, amount, limits);
        if let Balance::Exhausted { .. } = balance
            && let Some(meter) = self.meters.get_mut(source)
        {
            meter.changes.level += thousandths(amount.0);
            meter.bytes.level += thousandths(amount.1);
        }
        balance
    }

    fn sweep(&mut self, now: Time, limits: &Limits) {
        if self.meters.len() < self.sweep_at.max(SWEEP_MIN) {
            return;
        }
        self.meters.retain(|source, meter| {
            let allowance = source.allowance(limits);
            !(meter.changes.is_full(now, allowance.changes)
                && meter.bytes.is_full(now, allowance.bytes))
        });
        self.sweep_at = self.meters.len() * 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    const AT: Time = Time::from_millis(5_000);

    #[test]
    fn token_bucket_warns_above_burst_size_and_is_exhausted_above_twice_that() {
        let pace = Rate {
            per_second: 10,
            burst: 100,
        };
        let mut bucket = TokenBucket::new(AT, pace);
        assert_eq!(bucket.take(AT, 50, pace), Balance::Plenty);
        assert_eq!(bucket.take(AT, 50, pace), Balance::Enough);
        let wait_ms = 5_100;
        assert_eq!(bucket.take(AT, 1, pace), Balance::Short { wait_ms });
        let wait_ms = 15_100;
        assert_eq!(bucket.take(AT, 100, pace), Balance::Exhausted { wait_ms });
        let later = Time::from_millis(5_000 + wait_ms);
        assert_eq!(bucket.take(later, 0, pace), Balance::Plenty);
    }

    #[test]
    fn rate_limit_applies_per_ipv4_address_and_per_ipv6_subnet() {
        let source = |text: &str| RateScope::address(text.parse().unwrap());
        assert_eq!(source("2001:db8::1"), source("2001:db8::2:3"));
        assert_ne!(source("2001:db8::1"), source("2001:db8:0:1::1"));
        assert_eq!(source("::ffff:10.0.0.1"), source("10.0.0.1"));
        assert_ne!(source("10.0.0.1"), source("10.0.0.2"));
    }

    #[test]
    fn only_fully_refilled_token_buckets_are_evicted() {
        let limits = Limits::default();
        let mut meters = RateLimiter::default();
        let busy = RateScope::Principal("busy".into());
        meters.take(&busy, AT, (100, 0), &limits);
        for number in 0..10_000_u32 {
            let source = RateScope::address(IpAddr::V4(number.into()));
            meters.take(&source, AT, (0, 0), &limits);
        }
        assert!(meters.meters.len() <= 2 * SWEEP_MIN);
        assert!(meters.meters.contains_key(&busy));
    }

    #[test]
    fn exhausted_limit_blocks_only_the_same_user_or_address() {
        let allowance = RateLimit {
            changes: Rate::of(1),
            bytes: Rate::of(1_000),
        };
        let limits = Limits {
            address: allowance,
            principal: allowance,
            ..Limits::default()
        };
        let mut meters = RateLimiter::default();
        let mut admit = |second: u64, address: u8, name: &str, bytes| {
            let who = (IpAddr::from([10, 0, 0, address]), Some(&name.into()));
            let now = Time::from_millis(5_000 + second * 1_000);
            let wait = meters.admit(who, (1, bytes), now, &limits).err();
            wait.map(|wait| wait.as_secs())
        };
        for _ in 0..6 {
            assert_eq!(admit(0, 1, "ann", 1), None);
        }
        assert_eq!(admit(0, 1, "ann", 1), Some(3));
        assert_eq!(
            admit(0, 2, "ann", 1),
            Some(3),
            "same principal, other address"
        );
        assert_eq!(
            admit(0, 1, "bob", 1),
            Some(3),
            "same address, other principal"
        );
        // A request larger than the burst size is admitted once, and leaves the bucket below zero.
        assert_eq!(admit(0, 3, "eve", 20_000), None);
        assert_eq!(
            admit(2, 1, "ann", 1),
            None,
            "refused requests are not charged"
        );
        assert_eq!(admit(2, 3, "eve", 1), Some(15));
        assert_eq!(admit(18, 3, "eve", 1), None);
    }
}
