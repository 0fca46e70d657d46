//! Describes the machine and the date of a run. Host names and paths are left out, because they mean nothing to
//! readers.

use crate::Site;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

pub(super) const NOTES: &str = "\
Versions: @y/websocket-server 0.1.1 with y-leveldb, @hocuspocus/server 4.11.0 with its SQLite, y-sweet 0.9.1, tokio-tungstenite 0.30.

The server runs on core 0 and the load generator on core 1, over loopback. Servers alternate within a round, and each scenario
starts a new process. Figures are medians. CPU is the user and system time of all server threads. Latency is measured from an
update's scheduled send time. A delivery is one update reaching one reader. Every reader must receive all updates, and one
reader's text is verified in each scenario.

`raw` and `raw-log` are baseline servers built on tokio-tungstenite that forward opaque bytes. Like Driftwood, `raw-log` appends
to a log and acknowledges after a group commit (`fdatasync`). Hocuspocus acknowledges before storing, and the others do not
acknowledge. y-sweet writes its documents ten seconds later. Compare ratios within one run only, because p99 latency and
throughput depend on the machine's other load.
";

pub(super) const CLUSTER_NOTES: &str = "\
The relays, PostgreSQL, Redis and the load generator share all cores, over loopback, without TLS or authentication. Each measurement
starts a new PostgreSQL with default settings, including `fsync` and `synchronous_commit`. Hocuspocus runs with its Redis and Database
extensions at their defaults, also as a single instance. With several relays, a document's first reader uses another relay than its writer.
A change inserts eight characters. Latency is measured from the scheduled send time. Figures are medians of the rounds.

**The two stacks promise different things.** Driftwood commits each change before it acknowledges it or passes it to another relay.
Hocuspocus does both from memory, and stores the whole document 2 s after its last change, or every 10 s while changes continue.
A crash can therefore lose changes that Hocuspocus has acknowledged. It writes fewer rows, but their size grows with the document,
and the documents stay small here. Hocuspocus also merges each change into a document in memory, while Driftwood stores and forwards it.

| Column | Meaning |
|---|---|
| CPU µs per delivery | User and system time of the relays, PostgreSQL and Redis, for one message reaching one reader. A saturated server batches more, which lowers this figure and raises its latency |
| relays, PostgreSQL, Redis, generator µs | Each program's CPU time per message sent |
| rows per change | Rows inserted, updated or deleted (`pg_stat_user_tables`), including the creation of the documents |
| WAL bytes per change | The run is too short for a PostgreSQL checkpoint, so this omits the full-page writes that follow one |
| KiB per connection | Growth of the relays' RSS while the clients join, including the open documents |
| delivered % | A server may skip superseded presence updates, but must deliver the last one |

Driftwood compacts a document after about 1,000 changes. Only the compaction row reaches that number, so only it includes the cost of
merging and deleting the stored changes. No row runs long enough to include the steady cost of autovacuum.
";

/// The start time of a run, and the load average at that time.
pub(super) struct Moment {
    at: Instant,
    load: String,
}

impl Moment {
    pub(super) fn now() -> Self {
        let at = Instant::now();
        Self { at, load: load() }
    }
}

pub(super) fn about(began: &Moment, rounds: usize) -> String {
    let cores = thread::available_parallelism().map_or(0, usize::from);
    let model = field("/proc/cpuinfo", "model name", ':');
    let cores = fs::read_to_string("/proc/cpuinfo").map_or(cores, |text| {
        text.lines()
            .filter(|line| line.starts_with("processor"))
            .count()
    });
    let system = field("/etc/os-release", "PRETTY_NAME", '=');
    let node = Command::new("node").arg("--version").output();
    let node = node.map(|said| String::from_utf8_lossy(&said.stdout).trim().to_owned());
    format!(
        "{}, {cores} cores ({model}), {}, {system}, node {}. Load average {} before, {} after; {rounds} {} took {} s.",
        today(),
        std::env::consts::ARCH,
        node.unwrap_or_default(),
        began.load,
        load(),
        if rounds == 1 { "round" } else { "rounds" },
        began.at.elapsed().as_secs(),
    )
}

pub(super) fn cluster_versions(site: &Site) -> String {
    let version = |program: Option<PathBuf>| {
        let output = Command::new(program?).arg("--version").output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let number = text.split([' ', '=']).find(|word| word.contains('.'))?;
        Some(number.trim().to_owned())
    };
    let postgres = site.postgres.as_ref().map(|bin| bin.join("postgres"));
    let [postgres, redis] = [postgres, site.redis.clone()]
        .map(|program| version(program).unwrap_or_else(|| "unknown".to_owned()));
    format!("Versions: PostgreSQL {postgres}, Redis {redis}, @hocuspocus/server 4.11.0.")
}

fn field(file: &str, name: &str, separator: char) -> String {
    let find = || {
        let text = fs::read_to_string(file).ok()?;
        let line = text.lines().find(|line| line.starts_with(name))?;
        let (_, value) = line.split_once(separator)?;
        Some(value.trim().trim_matches('"').to_owned())
    };
    find().unwrap_or_else(|| "unknown".to_owned())
}

fn load() -> String {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let first = text.split_whitespace().next();
    first.unwrap_or("unknown").to_owned()
}

/// The date, as YYYY-MM-DD in UTC (Howard Hinnant's `civil_from_days`).
fn today() -> String {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let days = since.as_secs() / 86_400 + 719_468;
    let era = days / 146_097;
    let day_of_era = days % 146_097;
    let year_of_era =
        (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * from_march + 2) / 5 + 1;
    let month = if from_march < 10 {
        from_march + 3
    } else {
        from_march - 9
    };
    let year = year_of_era + era * 400 + u64::from(month <= 2);
    format!("{year:04}-{month:02}-{day:02}")
}
