//! The performance goals, and whether a run meets them.

use super::{Report, shown};
use crate::contender::{ALL, Contender};
use crate::rows::{
    ACK_P99, BASE, CPU, CPU_S, EACH, EACH_OWN, JOIN, P50, P99, PER_CORE_SECOND, ROWS_WRITTEN, Row,
    TOTAL_CPU, Traffic, WHOLE,
};
use std::fmt;

/// The limit that a benchmark result must meet.
#[derive(Clone, Copy)]
enum Limit {
    /// At most this multiple of the result of `raw-log`, the baseline server with a log.
    TimesRawLog(f64),
    /// At least this multiple of the result of `raw`, the baseline server that only forwards.
    OfRaw(f64),
    /// At most this absolute value.
    AtMost(f64),
    BelowHocuspocus,
    /// At most this multiple of Driftwood's result in the same cluster scenario with only one relay.
    TimesOneRelay(f64),
}

struct Goal {
    row: Row,
    column: &'static str,
    limit: Limit,
}

const fn goal(row: Row, column: &'static str, limit: Limit) -> Goal {
    Goal { row, column, limit }
}

const CLUSTERS: [Row; 5] = [
    Row::Cluster(1, Traffic::Changes),
    Row::Cluster(2, Traffic::Changes),
    Row::Cluster(4, Traffic::Changes),
    Row::Cluster(2, Traffic::LightLoad),
    Row::Cluster(2, Traffic::Compaction),
];

const GOALS: [Goal; 20] = [
    goal(Row::FanOut(10), CPU, Limit::TimesRawLog(1.5)),
    goal(Row::FanOut(100), CPU, Limit::TimesRawLog(1.3)),
    goal(Row::FanOut(500), CPU, Limit::TimesRawLog(1.3)),
    goal(Row::Burst, PER_CORE_SECOND, Limit::OfRaw(0.3)),
    goal(Row::Documents, CPU, Limit::TimesRawLog(1.3)),
    goal(Row::Idle, EACH, Limit::AtMost(10.0)),
    goal(Row::Idle, EACH_OWN, Limit::AtMost(10.0)),
    goal(Row::Idle, BASE, Limit::AtMost(16.0)),
    goal(Row::Ingest, CPU_S, Limit::AtMost(4.0)),
    goal(Row::Ingest, JOIN, Limit::AtMost(25.0)),
    goal(Row::Rejoin, CPU_S, Limit::TimesRawLog(1.5)),
    goal(CLUSTERS[1], ACK_P99, Limit::AtMost(50.0)),
    goal(CLUSTERS[1], P99, Limit::AtMost(100.0)),
    goal(CLUSTERS[2], ACK_P99, Limit::AtMost(50.0)),
    goal(CLUSTERS[2], P99, Limit::AtMost(100.0)),
    goal(CLUSTERS[0], TOTAL_CPU, Limit::BelowHocuspocus),
    goal(CLUSTERS[1], TOTAL_CPU, Limit::BelowHocuspocus),
    goal(CLUSTERS[2], TOTAL_CPU, Limit::BelowHocuspocus),
    goal(CLUSTERS[1], ROWS_WRITTEN, Limit::TimesOneRelay(1.05)),
    goal(CLUSTERS[2], ROWS_WRITTEN, Limit::TimesOneRelay(1.05)),
];

/// The scenarios and metrics in which Driftwood should beat the third-party servers that have persistent storage.
const COMPARED: [(&[Row], &str); 9] = [
    (
        &[
            Row::FanOut(10),
            Row::FanOut(100),
            Row::FanOut(500),
            Row::Documents,
        ],
        CPU,
    ),
    (
        &[
            Row::FanOut(10),
            Row::FanOut(100),
            Row::FanOut(500),
            Row::Documents,
        ],
        P50,
    ),
    (&[Row::Idle], EACH),
    (&[Row::Idle], EACH_OWN),
    (&[Row::Ingest, Row::Rejoin], CPU_S),
    (&[Row::Ingest], JOIN),
    (&[Row::Rejoin], WHOLE),
    (&CLUSTERS, TOTAL_CPU),
    (&CLUSTERS, P50),
];

/// Formats a report's performance goals, and whether each is met, as Markdown.
pub(super) struct Goals<'a>(pub(super) &'a Report);

impl fmt::Display for Goals<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "## Goals\n")?;
        writeln!(
            f,
            "| row | number | driftwood | baseline | result | limit | |"
        )?;
        writeln!(f, "|---|---|---:|---:|---:|---:|---|")?;
        for goal in &GOALS {
            self.line(f, goal)?;
        }
        let behind = self.behind();
        if !behind.is_empty() {
            writeln!(f, "\nBehind a peer with persistent storage:\n")?;
        }
        behind.iter().try_for_each(|line| writeln!(f, "- {line}"))
    }
}

impl Goals<'_> {
    fn line(&self, f: &mut fmt::Formatter<'_>, goal: &Goal) -> fmt::Result {
        let value = |contender| self.0.value(goal.row, contender, goal.column);
        let Some(ours) = value(Contender::Driftwood) else {
            return Ok(());
        };
        let baseline = match goal.limit {
            Limit::TimesRawLog(_) => value(Contender::RawLog),
            Limit::OfRaw(_) => value(Contender::Raw),
            Limit::BelowHocuspocus => value(Contender::Hocuspocus),
            Limit::TimesOneRelay(_) => self.0.value(CLUSTERS[0], Contender::Driftwood, goal.column),
            Limit::AtMost(_) => Some(1.0),
        };
        let Some(baseline) = baseline else {
            return Ok(());
        };
        let ratio = ours / baseline;
        let (limit, met) = match goal.limit {
            Limit::TimesRawLog(limit) => (format!("≤ {limit} × raw-log"), ratio <= limit),
            Limit::OfRaw(limit) => (format!("≥ {limit} × raw"), ratio >= limit),
            Limit::BelowHocuspocus => ("< hocuspocus".to_owned(), ratio < 1.0),
            Limit::TimesOneRelay(limit) => (format!("≤ {limit} × one relay"), ratio <= limit),
            Limit::AtMost(limit) => (format!("≤ {limit}"), ours <= limit),
        };
        let (other, is) = match goal.limit {
            Limit::AtMost(_) => ("–".to_owned(), shown(ours)),
            _ => (shown(baseline), format!("{ratio:.2} ×")),
        };
        writeln!(
            f,
            "| {} | {} | {} | {other} | {is} | {limit} | {} |",
            goal.row.name(),
            goal.column,
            shown(ours),
            if met { "met" } else { "**missed**" },
        )
    }

    fn behind(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let both = COMPARED
            .iter()
            .flat_map(|(rows, column)| rows.iter().map(move |row| (*row, *column)));
        for (row, column) in both {
            let Some(ours) = self.0.value(row, Contender::Driftwood, column) else {
                continue;
            };
            for peer in ALL.into_iter().filter(|one| one.is_peer()) {
                let theirs = self.0.value(row, peer, column);
                if let Some(theirs) = theirs.filter(|theirs| *theirs < ours) {
                    lines.push(format!(
                        "{}, {column}: {}, {} has {}",
                        row.name(),
                        shown(ours),
                        peer.name(),
                        shown(theirs)
                    ));
                }
            }
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_goals_use_hocuspocus_and_a_single_relay_as_baselines() {
        let (ours, peer) = (Contender::Driftwood, Contender::Hocuspocus);
        let mut report = Report::new(&[ours, peer]);
        report.add(CLUSTERS[0], ours, Ok(vec![(ROWS_WRITTEN, 2.0)]));
        let two_relays = vec![(ROWS_WRITTEN, 4.0), (TOTAL_CPU, 100.0)];
        report.add(CLUSTERS[1], ours, Ok(two_relays));
        report.add(CLUSTERS[1], peer, Ok(vec![(TOTAL_CPU, 400.0)]));
        let text = Goals(&report).to_string();
        for line in [
            "| 100 | 400 | 0.25 × | < hocuspocus | met |",
            "| 4.00 | 2.00 | 2.00 × | ≤ 1.05 × one relay | **missed** |",
        ] {
            assert!(text.contains(line), "{text}");
        }
    }
}
