//! Looking up among many numbers that are mostly as dense everywhere, as the names of what a replica does are: where one
//! would be then is looked at first, so that few lines of memory are read and not one for each halving.

/// How many of `len` items are before what is looked for; all of those come first. Looks first where `guess` says: O(log of how far
/// that is off), and right whatever it says.
pub(crate) fn count_before(len: usize, guess: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut from, mut to) = (guess.min(len), guess.min(len));
    let mut step = 1;
    // The steps away from there get longer.
    while to < len && is_before(to) {
        from = to + 1;
        to = len.min(to + step);
        step *= 2;
    }
    // Unless it went up.
    if step == 1 {
        while from > 0 && !is_before(from - 1) {
            to = from - 1;
            from = from.saturating_sub(step);
            step *= 2;
        }
    }
    while from < to {
        let middle = from + (to - from) / 2;
        if is_before(middle) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    from
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn a_guess_changes_no_result(
            mut all in prop::collection::vec(0..300_u64, 0..60),
            number in 0..300_u64,
            guess in 0..99_usize,
        ) {
            all.sort_unstable();
            let count = all.partition_point(|&other| other < number);
            let is_before = |at: usize| all[at] < number;
            prop_assert_eq!(count_before(all.len(), guess, is_before), count);
            }
    }
}
