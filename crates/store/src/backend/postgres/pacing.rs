//! Decides how long a relay collects requests before it sends the next statement.

use std::time::Duration;

const PAUSE_PER_ITEM: Duration = Duration::from_millis(3);
const PAUSE_MAX: Duration = Duration::from_millis(10);

/// The minimum time between a batch of `items` changes, reads or notifications and the next batch of that kind.
///
/// A lone item causes no pause, so a lightly loaded relay adds no delay. Above about 330 items a second, each pause
/// collects enough items to lengthen the next one, until the relay sends 100 batches a second.
#[must_use]
pub fn pause_after_batch(items: usize) -> Duration {
    let further = u32::try_from(items.saturating_sub(1)).unwrap_or(u32::MAX);
    PAUSE_PER_ITEM.saturating_mul(further).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pause after 20 batches, if the first has `items` and further ones arrive at a steady rate.
    fn settled_pause(mut items: usize, per_second: u128) -> Duration {
        for _ in 0..20 {
            let arrived = (pause_after_batch(items).as_millis() * per_second).div_ceil(1_000);
            items = usize::try_from(arrived).unwrap();
        }
        pause_after_batch(items)
    }

    #[test]
    fn pauses_end_after_a_burst_and_grow_under_load() {
        assert_eq!(settled_pause(usize::MAX, 200), Duration::ZERO);
        assert_eq!(settled_pause(2, 1_000), PAUSE_MAX);
    }
}
