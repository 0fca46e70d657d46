//! What two sequences have in common.

/// What is between the common start and the common end is compared as a whole where it has no more pairs of elements.
const COMPARISONS_MAX: usize = 1 << 14;

/// Else, how far to look in the old and in the new sequence for how they go on: past a few that came and went, or many in a row.
/// To compare two elements may mean to read much, so these are small.
const WINDOWS: [(usize, usize); 3] = [(32, 32), (4, 256), (256, 4)];

/// The places, in order, of elements that an old and a new sequence share: their common start and end, and between them a longest
/// common subsequence, or where much is between, one after the other. Where they do not go on soon, the
/// rest up to the end counts as replaced. O(n).
pub(crate) fn common(
    (old, new): (usize, usize),
    same: impl Fn(usize, usize) -> bool,
) -> Vec<(usize, usize)> {
    let shorter = old.min(new);
    let start = (0..shorter).take_while(|&at| same(at, at)).count();
    let ends = 1..=shorter - start;
    let end = ends.take_while(|at| same(old - at, new - at)).count();
    let mut pairs: Vec<(usize, usize)> = (0..start).map(|at| (at, at)).collect();
    let (mut row, mut column) = (start, start);
    loop {
        let (rows, columns) = (old - end - row, new - end - column);
        let is_all = rows.saturating_mul(columns) <= COMPARISONS_MAX;
        let windows = if is_all {
            &[(rows, columns)]
        } else {
            &WINDOWS[..]
        };
        let found = windows.iter().find_map(|&(most, widest)| {
            let window = (most.min(rows), widest.min(columns));
            let found = longest(window, |a, b| same(row + a, column + b));
            (!found.is_empty()).then_some(found)
        });
        let found = found.unwrap_or_default().into_iter();
        let before = pairs.len();
        pairs.extend(found.map(|(a, b)| (row + a, column + b)));
        if is_all || pairs.len() == before {
            break;
        }
        let (a, b) = pairs[pairs.len() - 1];
        let rest = (old - end - a).min(new - end - b);
        let more = (1..rest).take_while(|at| same(a + at, b + at)).count();
        pairs.extend((1..=more).map(|at| (a + at, b + at)));
        (row, column) = (a + more + 1, b + more + 1);
    }
    pairs.extend((0..end).map(|at| (old - end + at, new - end + at)));
    pairs
}

/// A longest common subsequence, by the table of how long it is from each pair on (Wagner and
/// Fischer 1974).
fn longest(
    (rows, columns): (usize, usize),
    same: impl Fn(usize, usize) -> bool,
) -> Vec<(usize, usize)> {
    let mut table = vec![vec![0usize; columns + 1]; rows + 1];
    for row in (0..rows).rev() {
        for column in (0..columns).rev() {
            table[row][column] = if same(row, column) {
                table[row + 1][column + 1] + 1
            } else {
                table[row + 1][column].max(table[row][column + 1])
            };
        }
    }
    let (mut row, mut column) = (0, 0);
    let mut pairs = Vec::with_capacity(table[0][0]);
    while row < rows && column < columns {
        if same(row, column) {
            pairs.push((row, column));
            (row, column) = (row + 1, column + 1);
        } else if table[row + 1][column] >= table[row][column + 1] {
            row += 1;
        } else {
            column += 1;
        }
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// How long the longest common subsequence is, by trying everything.
    fn model(old: &[u8], new: &[u8]) -> usize {
        match (old, new) {
            ([a, old_rest @ ..], [b, new_rest @ ..]) => {
                let skipped = model(old_rest, new).max(model(old, new_rest));
                if a == b {
                    skipped.max(1 + model(old_rest, new_rest))
                } else {
                    skipped
                }
            }
            _ => 0,
        }
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn is_as_long_as_can_be(
            old in prop::collection::vec(0..4u8, 0..8),
            new in prop::collection::vec(0..4u8, 0..8),
        ) {
            let pairs = common((old.len(), new.len()), |a, b| old[a] == new[b]);
            prop_assert!(pairs.iter().all(|&(a, b)| old[a] == new[b]));
            prop_assert!(pairs.windows(2).all(|w| w[0].0 < w[1].0 && w[0].1 < w[1].1));
            prop_assert_eq!(pairs.len(), model(&old, &new));
        }
    }

    /// Some come, some go, and two hundred at once do, anywhere in a long sequence.
    #[test]
    fn few_differences_are_found_wherever_they_are() {
        let old: Vec<usize> = (0..10_000).collect();
        let mut new = old.clone();
        new.retain(|at| at % 1_000 != 5 && !(3_000..3_200).contains(at));
        new.splice(7_000..7_000, 20_000..20_200);
        new.insert(1, 30_000);
        let pairs = common((old.len(), new.len()), |a, b| old[a] == new[b]);
        assert!(pairs.iter().all(|&(a, b)| old[a] == new[b]));
        assert!(pairs.windows(2).all(|w| w[0].0 < w[1].0 && w[0].1 < w[1].1));
        assert_eq!(pairs.len(), new.len() - 201);
    }

    #[test]
    fn of_what_is_too_long_only_the_ends_are_kept() {
        let (old, new) = (10 + 200 + 10, 10 + 300 + 10);
        // Both are alike at the ends, and at one place between.
        let same = |a: usize, b: usize| {
            (a < 10 && a == b) || (a >= 210 && a + 100 == b) || (a, b) == (190, 290)
        };
        let pairs = common((old, new), same);
        assert_eq!(pairs.len(), 20);
        assert!(!pairs.contains(&(190, 290)));
        assert!(common((100, 100), |a, b| (a, b) == (50, 60)).contains(&(50, 60)));
    }
}
