//! Whether runs are read as they were typed.

use super::build::are_joined;
use super::run::Side;
use super::table::{RunHeader, RunStructure};
use crate::DotRun;

impl RunStructure {
    /// Whether each is as long as it can be, as those of a sequence are.
    pub(crate) fn is_joined(&self) -> bool {
        are_joined(self.heads())
    }

    /// Whether its elements are read in the order of their dots, as is what was typed from the start to the end. O(n).
    pub(crate) fn is_linear(&self) -> bool {
        // Mostly each goes on where the one before ended.
        let mut end = None;
        let mut is_continuation = |head: &RunHeader| {
            let DotRun { start, len } = head.dots();
            let is_next = head.side == Side::Right && head.parent() == end;
            end = Some(start.plus(len - 1));
            is_next
        };
        if self.heads().iter().all(&mut is_continuation) {
            return true;
        }
        // What lies on the right edge of the tree, from the top: each of these hangs on the last element of the one before.
        // Only there is something last.
        let mut edge: Vec<DotRun> = Vec::new();
        self.heads().iter().all(|head| {
            let on = head.parent().map(|parent| {
                let on = edge.iter().rposition(|run| run.contains(parent));
                on.map(|on| (on, parent.seq + 1))
            });
            match on {
                None => edge.clear(),
                Some(Some((on, end))) if head.side == Side::Right => {
                    edge.truncate(on + 1);
                    edge[on].len = end - edge[on].start.seq;
                }
                Some(_) => return false,
            }
            edge.push(head.dots());
            true
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::sequence::build::build;
    use crate::sequence::content::Chars;
    use crate::sequence::run::{PieceItem, RunItem};
    use crate::sequence::RunItems;
    use crate::testing::test;
    use crate::{Dot, Minute, ReplicaId};
    use proptest::prelude::*;

    /// A gap before a run, how long it is, and on which of the elements before it it hangs, from the last one.
    type Made = (u64, u64, prop::sample::Index, bool);

    /// The runs of some replicas.
    pub(in crate::sequence) fn made() -> impl Strategy<Value = Vec<Vec<Made>>> {
        let on = any::<prop::sample::Index>();
        let run = (0..3u64, 1..4u64, on, prop::bool::weighted(0.1));
        prop::collection::vec(prop::collection::vec(run, 1..5), 1..4)
    }

    pub(in crate::sequence) fn runs(of: &[Vec<Made>]) -> Vec<RunItem<Chars>> {
        let mut runs = Vec::new();
        let mut before: Vec<Option<Dot>> = vec![None];
        for (number, made) in (1..).zip(of) {
            let mut free = 1;
            for &(gap, len, on, is_left) in made {
                let start = Dot::new(ReplicaId::new(number), free + gap);
                // Mostly on one of the last: else hardly any would be read in order.
                let far = on.index(before.len().min(4));
                let parent = before[before.len() - 1 - far];
                let is_left = is_left && parent.is_some();
                let content = Some(Chars::from("x".repeat(len as usize)));
                runs.push(RunItem {
                    start,
                    parent,
                    side: if is_left { Side::Left } else { Side::Right },
                    minute: Minute::default(),
                    pieces: PieceItem { len, content }.into(),
                });
                before.extend((0..len).map(|i| Some(start.plus(i))));
                free = start.seq + len;
            }
        }
        runs
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn linear_is_what_is_read_in_order_of_dot(of in made()) {
            let mut items = runs(&of);
            if let [one] = &items[..] {
                // Of one there is no table.
                let start = one.start.plus(one.len());
                items.push(RunItem { start, parent: Some(one.start), ..one.clone() });
            }
            let items = RunItems::from(items);
            let table = items.many().expect("there are several");
            let text = build(&table.frame().columns(table.content())).expect("all hang on something");
            let read = text.shown().flat_map(|(dot, part)| (0..part.len() as u64).map(move |i| dot.plus(i)));
            prop_assert_eq!(table.frame().is_linear(), read.is_sorted());
        }
    }
}
