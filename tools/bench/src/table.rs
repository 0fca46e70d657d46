//! Formats results as Markdown tables, with columns for each engine, the best third-party engine, and Driftwood's ratio to it.

use crate::contender::OURS;
use std::fmt::Write;

/// The unit of a result. Lower is always better.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    /// Milliseconds of CPU.
    Ms,
    /// Bytes.
    Bytes,
    /// Bytes per edit.
    BytesEach,
}

/// The content of a table cell.
#[derive(Clone, PartialEq, Debug)]
pub enum Cell {
    /// A number.
    Number(f64),
    /// The time ran out: the limit in seconds, and the fraction completed.
    Unfinished(f64, f64),
    /// The reason why there is no number: the contender failed, or ran out of time while it prepared the row's input.
    Because(&'static str),
    /// The row does not apply to this contender.
    Empty,
}

impl Cell {
    /// Whether the contender loses the row because it exceeded a time limit or failed.
    fn is_forfeit(&self) -> bool {
        matches!(self, Self::Unfinished(..) | Self::Because(_))
    }
}

/// How Driftwood compares with the third-party engines in one row.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Outcome {
    /// The best third-party engine, and Driftwood's result divided by that engine's.
    Ratio(&'static str, f64),
    /// Driftwood finished, and no third-party engine that took part did.
    OnlyFinisher,
    /// Driftwood exceeded a time limit. That is a loss even if no other engine finished.
    OverLimit,
}

impl Outcome {
    fn is_win(self) -> bool {
        match self {
            Self::Ratio(_, ratio) => ratio < 1.0,
            Self::OnlyFinisher => true,
            Self::OverLimit => false,
        }
    }
}

/// A contender's column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Column {
    /// The contender's name.
    pub name: &'static str,
    /// Whether this is a plain data structure rather than a CRDT, and so is excluded when choosing the best competitor.
    pub is_plain: bool,
}

/// A table of one workload.
pub struct Table {
    /// The workload's name and description.
    pub title: String,
    /// The contenders.
    pub columns: Vec<Column>,
    /// Each row's name, unit and cells.
    pub rows: Vec<(&'static str, Unit, Vec<Cell>)>,
}

/// The name of the table row for encoding an unchanged document, which is a cache hit in Driftwood.
pub const CACHED_ENCODE: &str = "b2 encode full history (ms)";
/// The name of the table row for saving an unchanged document, which is a cache hit in Driftwood.
pub const CACHED_SAVE: &str = "d1 save (ms)";

impl Table {
    /// The rows that count towards Driftwood's wins and losses: all except those that measure a cache hit.
    fn counted(&self) -> impl Iterator<Item = &(&'static str, Unit, Vec<Cell>)> {
        self.rows
            .iter()
            .filter(|(name, ..)| ![CACHED_ENCODE, CACHED_SAVE].contains(name))
    }

    /// Iterates over the names and cells of the third-party engines in a table row.
    fn peers<'a>(&'a self, cells: &'a [Cell]) -> impl Iterator<Item = (&'static str, &'a Cell)> {
        let all = self.columns.iter().zip(cells);
        all.filter(|(column, _)| !column.is_plain && column.name != OURS)
            .map(|(column, cell)| (column.name, cell))
    }

    /// Returns the name and result of the best third-party engine in a table row.
    fn record(&self, cells: &[Cell]) -> Option<(&'static str, f64)> {
        let numbers = self.peers(cells).filter_map(|(name, cell)| match cell {
            Cell::Number(number) => Some((name, *number)),
            _ => None,
        });
        numbers.min_by(|a, b| a.1.total_cmp(&b.1))
    }

    /// Returns the outcome of a row, or `None` if there is nothing to compare.
    fn outcome(&self, cells: &[Cell]) -> Option<Outcome> {
        let ours = self.columns.iter().position(|column| column.name == OURS)?;
        match (&cells[ours], self.record(cells)) {
            (Cell::Number(ours), Some((holder, record))) => {
                (record > 0.0).then(|| Outcome::Ratio(holder, ours / record))
            }
            (Cell::Number(_), None) => {
                let has_forfeit = self.peers(cells).any(|(_, cell)| cell.is_forfeit());
                has_forfeit.then_some(Outcome::OnlyFinisher)
            }
            (ours, _) => ours.is_forfeit().then_some(Outcome::OverLimit),
        }
    }

    /// The names and outcomes of the rows that Driftwood loses.
    pub fn behind(&self) -> Vec<(&'static str, Outcome)> {
        let rows = self
            .counted()
            .filter_map(|(name, _, cells)| Some((*name, self.outcome(cells)?)));
        rows.filter(|(_, outcome)| !outcome.is_win()).collect()
    }

    /// The number of rows that Driftwood wins or loses.
    pub fn compared(&self) -> usize {
        self.counted()
            .filter(|(_, _, cells)| self.outcome(cells).is_some())
            .count()
    }

    /// The table in Markdown.
    pub fn markdown(&self) -> String {
        let mut out = format!("### {}\n\n| measure |", self.title);
        for column in &self.columns {
            let star = if column.is_plain { "*" } else { "" };
            let _ = write!(out, " {}{star} |", column.name);
        }
        out.push_str(" best peer | driftwood is |\n| :- |");
        out.push_str(&" -: |".repeat(self.columns.len()));
        out.push_str(" :- | -: |\n");
        for (name, unit, cells) in &self.rows {
            let _ = write!(out, "| {name} |");
            for cell in cells {
                let _ = write!(out, " {} |", shown(cell, *unit));
            }
            let record = self.record(cells).map_or("", |(name, _)| name);
            let outcome = self.outcome(cells).map(outcome_shown).unwrap_or_default();
            let _ = writeln!(out, " {record} | {outcome} |");
        }
        out
    }
}

fn outcome_shown(outcome: Outcome) -> String {
    let text = match outcome {
        Outcome::Ratio(_, ratio) if ratio >= 100.0 => format!("{ratio:.0}x"),
        Outcome::Ratio(_, ratio) if ratio >= 10.0 => format!("{ratio:.1}x"),
        Outcome::Ratio(_, ratio) => format!("{ratio:.2}x"),
        Outcome::OnlyFinisher => "alone in finishing".to_owned(),
        Outcome::OverLimit => "over the time limit".to_owned(),
    };
    if outcome.is_win() {
        text
    } else {
        format!("**{text}**")
    }
}

fn shown(cell: &Cell, unit: Unit) -> String {
    match cell {
        Cell::Number(number) => number_shown(*number, unit),
        Cell::Unfinished(seconds, part) => {
            format!("not finished in {seconds:.0} s ({:.0} %)", part * 100.0)
        }
        Cell::Because(why) => (*why).to_owned(),
        Cell::Empty => String::new(),
    }
}

/// Formats a number with a precision that suits its unit and magnitude.
pub fn number_shown(number: f64, unit: Unit) -> String {
    match unit {
        Unit::Bytes => thousands(number as u64),
        Unit::BytesEach => format!("{number:.1}"),
        Unit::Ms if number >= 100.0 => format!("{number:.0}"),
        Unit::Ms if number >= 10.0 => format!("{number:.1}"),
        Unit::Ms if number >= 0.1 => format!("{number:.2}"),
        Unit::Ms => format!("{number:.3}"),
    }
}

fn thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(cells: Vec<Cell>) -> Table {
        let column = |name, is_plain| Column { name, is_plain };
        Table {
            title: "text".to_owned(),
            columns: vec![
                column("rope", true),
                column(OURS, false),
                column("a", false),
                column("b", false),
            ],
            rows: vec![("row", Unit::Ms, cells)],
        }
    }

    #[test]
    fn non_crdt_baseline_is_never_ranked_as_best_competitor() {
        let cells = [1.0, 4.0, 8.0, 2.0].map(Cell::Number).to_vec();
        let table = table(cells);
        assert_eq!(table.behind(), [("row", Outcome::Ratio("b", 2.0))]);
        let line = table.markdown().lines().last().map(str::to_owned);
        assert_eq!(
            line.as_deref(),
            Some("| row | 1.00 | 4.00 | 8.00 | 2.00 | b | **2.00x** |")
        );
    }

    #[test]
    fn timed_out_engine_is_never_ranked_as_best_competitor() {
        let cells = vec![
            Cell::Empty,
            Cell::Number(3.0),
            Cell::Unfinished(10.0, 0.5),
            Cell::Number(6.0),
        ];
        let table = table(cells);
        assert_eq!((table.behind().len(), table.compared()), (0, 1));
        assert!(
            table
                .markdown()
                .contains("not finished in 10 s (50 %) | 6.00 | b | 0.50x |")
        );
    }

    #[test]
    fn driftwood_loses_a_row_in_which_it_exceeds_a_time_limit() {
        for ours in [Cell::Unfinished(12.0, 0.5), Cell::Because("too slow")] {
            for peer in [Cell::Number(6.0), Cell::Unfinished(12.0, 0.1)] {
                let table = table(vec![Cell::Empty, ours.clone(), peer, Cell::Empty]);
                assert_eq!(table.behind(), [("row", Outcome::OverLimit)]);
                assert_eq!(table.compared(), 1);
                assert!(table.markdown().ends_with("| **over the time limit** |\n"));
            }
        }
    }

    #[test]
    fn driftwood_wins_a_row_in_which_every_peer_exceeds_a_time_limit() {
        let late = Cell::Unfinished(12.0, 0.5);
        for (peer, compared) in [(late.clone(), 1), (Cell::Empty, 0)] {
            let table = table(vec![late.clone(), Cell::Number(3.0), peer, Cell::Empty]);
            assert_eq!((table.behind().len(), table.compared()), (0, compared));
        }
    }

    #[test]
    fn measurements_of_cache_hits_are_shown_but_excluded_from_the_comparison() {
        let mut table = table([1.0, 1.0, 8.0, 2.0].map(Cell::Number).to_vec());
        table.rows[0].0 = CACHED_SAVE;
        assert_eq!(table.compared(), 0);
        assert!(table.markdown().contains(CACHED_SAVE));
    }

    #[test]
    fn numbers_are_rounded_and_grouped() {
        assert_eq!(number_shown(1_234_567.0, Unit::Bytes), "1,234,567");
        assert_eq!(number_shown(999.0, Unit::Bytes), "999");
        assert_eq!(number_shown(0.01234, Unit::Ms), "0.012");
        assert_eq!(number_shown(12.345, Unit::Ms), "12.3");
    }
}
