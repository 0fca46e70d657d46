//! Tests races between database operations on a real PostgreSQL server, in orders that cannot be forced through running relays.

use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use driftwood_crdt::{Delta, Doc, ReplicaId, VersionVector};
use driftwood_sync::shared::{Append, Cursor, Exchange, Outcome};
use driftwood_sync::{DocumentName, Scope, Summary, Time, serial};

use super::{Database, SHORT};
use crate::checkpoint::job::Compaction;
use crate::checkpoint::{self, TAIL_RECORDS};

const SECRET: &str = "a secret of some length";
const NOBODY: u32 = 65_534;

/// A PostgreSQL server in a temporary folder.
struct Server {
    folder: tempfile::TempDir,
    url: String,
}

impl Server {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::set_permissions(folder.path(), std::fs::Permissions::from_mode(0o777)).unwrap();
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr();
        let port = address.unwrap().port();
        let url = format!("postgres://test@127.0.0.1:{port}/postgres");
        let server = Self { folder, url };
        let options = format!("-h 127.0.0.1 -p {port} -c unix_socket_directories=");
        assert!(server.run("initdb", &["--no-sync", "--auth=trust", "--username=test"]));
        assert!(server.run("pg_ctl", &["start", "--log=log", "-o", &options]));
        server
    }

    fn run(&self, program: &str, args: &[&str]) -> bool {
        let folder = std::env::var_os("DRIFTWOOD_POSTGRES_BIN").unwrap_or_default();
        let mut command = Command::new(PathBuf::from(folder).join(program));
        command
            .args(args)
            .args(["-D", "data"])
            .current_dir(&self.folder);
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        let output = command.output().unwrap();
        eprint!("{}", String::from_utf8_lossy(&output.stderr));
        output.status.success()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.run("pg_ctl", &["stop", "--mode=immediate"]);
    }
}

/// One document in a database.
struct Log<'a>(&'a Database, DocumentName);

impl Log<'_> {
    async fn exchange(&self, cursor: Option<Cursor>, append: Option<Append>) -> Outcome {
        let exchange = Exchange {
            document: self.1.clone(),
            cursor,
            append,
            quotas: Vec::new(),
        };
        let results = self.0.exchange(&[exchange]).await;
        results.unwrap().remove(0).outcome.unwrap()
    }

    async fn append(&self, cursor: Cursor, delta: &Delta) -> Outcome {
        self.exchange(Some(cursor), Some(record(delta))).await
    }

    async fn load(&self, since: &VersionVector) -> Vec<Arc<[u8]>> {
        self.0.load(&self.1, since, None, usize::MAX).await.unwrap()
    }

    async fn merged(&self) -> Doc {
        let deltas = self.load(&VersionVector::new()).await;
        checkpoint::document(deltas.iter().map(|it| &**it)).unwrap()
    }

    async fn has_secret(&self) -> bool {
        self.load(&VersionVector::new()).await.iter().any(|bytes| {
            let plain = Delta::decode(bytes).unwrap().canonical();
            plain
                .windows(SECRET.len())
                .any(|it| it == SECRET.as_bytes())
        })
    }
}

fn log<'a>(database: &'a Database, name: &str) -> Log<'a> {
    Log(database, DocumentName::new(name).unwrap())
}

fn record(delta: &Delta) -> Append {
    Append {
        stamp: getrandom::u64().unwrap(),
        deltas: vec![delta.encode().into()],
        raises: delta.to().clone(),
        owners: Vec::new(),
        erases: delta.erases(),
        exact: false,
        digest: delta.to().digest(),
        deleted: false,
    }
}

fn set(doc: &mut Doc, key: &str, value: &str) -> Delta {
    let mut edit = doc.edit(0);
    edit.map("m").set(key, value).unwrap();
    edit.commit()
}

fn author(id: u64) -> Doc {
    Doc::new(ReplicaId::new(id))
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn racing_appends_checkpoints_and_purges_keep_logs_consistent_needs_postgres() {
    let server = Server::start();
    let database = Database::connect(&server.url).await.unwrap();
    let (first, second) = tokio::join!(database.migrate(), database.migrate());
    first.and(second).unwrap();
    for stale_first in [true, false] {
        let name = format!("checkpoints/{stale_first}");
        two_checkpoints_and_an_erasure(log(&database, &name), stale_first).await;
    }
    purge_against_append_and_checkpoint(log(&database, "purged")).await;
    Box::pin(two_claims(log(&database, "claimed\0"))).await;
    Box::pin(two_exact_appends(log(&database, "exact"))).await;
    two_writers(log(&database, "concurrent")).await;
    lost_records(log(&database, "lost")).await;
    a_serial_change_conflicts_only_with_another(&database).await;
}

async fn two_checkpoints_and_an_erasure(log: Log<'_>, stale_first: bool) {
    let (database, name, mut ann) = (log.0, &log.1, author(1));
    let secret = set(&mut ann, "name", SECRET);
    let mut cursor = log.append(Cursor::default(), &secret).await.cursor;
    for index in 0..TAIL_RECORDS + 5 {
        let delta = set(&mut ann, "count", &index.to_string());
        cursor = log.append(cursor, &delta).await.cursor;
    }
    let merge = async || {
        let merged = database.merge_log(name, Compaction::Routine).await;
        merged.unwrap().unwrap()
    };
    let stale = merge().await;
    let mut edit = ann.edit(0);
    edit.map("m").erase("name").unwrap();
    let erased = log.append(cursor, &edit.commit()).await.cursor;
    let repeated = log.append(cursor, &secret).await;
    assert!(!repeated.appended, "a late copy would undo the erasure");
    let fresh = merge().await;

    let [winner, loser] = if stale_first {
        [stale, fresh]
    } else {
        [fresh, stale]
    };
    assert!(database.replace_log(name, winner).await.unwrap());
    assert!(!database.replace_log(name, loser).await.unwrap());
    let is_due = database.with_erased_content().await.unwrap().contains(name);
    assert_eq!((is_due, log.has_secret().await), (stale_first, stale_first));
    assert_eq!(database.checkpoint(name).await.unwrap(), stale_first);
    assert!(!log.has_secret().await);
    assert_eq!(log.merged().await.version(), ann.version());

    let at_base = log.exchange(Some(erased), None).await;
    assert!(!at_base.reset);
    let stored = log.load(&VersionVector::new()).await;
    assert_eq!(at_base.bytes, stored[0].len() as u64);
    let before_base = log.exchange(Some(cursor), None).await;
    assert!(before_base.reset && before_base.version == *ann.version());
}

async fn purge_against_append_and_checkpoint(log: Log<'_>) {
    let (database, name, mut ann) = (log.0, &log.1, author(1));
    let first = set(&mut ann, "name", SECRET);
    let cursor = log.append(Cursor::default(), &first).await.cursor;
    let merged = database.merge_log(name, Compaction::Full).await.unwrap();
    let late = set(&mut ann, "late", "x");
    let now = Time::from_millis(1);

    assert!(database.purge(name, false, now).await.unwrap().existed);
    let refused = log.append(cursor, &late).await;
    assert!(!refused.appended && refused.cursor.is_purged());
    assert!(!log.append(refused.cursor, &first).await.appended);
    let scope = Scope::Name(name.as_str().into());
    let listed = database.list(&[scope]).await.unwrap();
    assert_eq!(listed, [(name.clone(), Summary::Purged)]);

    database.purge(name, true, now).await.unwrap();
    let refused = log.append(cursor, &late).await;
    assert!(!refused.appended && !refused.cursor.is_purged());
    let fresh = set(&mut author(2), "name", "new");
    assert!(log.append(refused.cursor, &fresh).await.appended);
    assert!(!database.replace_log(name, merged.unwrap()).await.unwrap());
    assert_eq!(log.merged().await.version(), fresh.to());
}

async fn two_claims(log: Log<'_>) {
    let claim = |user: &str| {
        let append = Append {
            owners: vec![(ReplicaId::new(u64::MAX), user.into())],
            ..record(&set(&mut author(u64::MAX), "by", user))
        };
        log.exchange(Some(Cursor::default()), Some(append))
    };
    let (ann, ben) = tokio::join!(claim("ann\0"), claim("ben"));
    assert_ne!(ann.appended, ben.appended);
    let (loser, winner) = if ann.appended {
        (ben, "ann\0")
    } else {
        (ann, "ben")
    };
    assert_eq!(loser.owners, [(ReplicaId::new(u64::MAX), winner.into())]);
}

async fn two_exact_appends(log: Log<'_>) {
    let write = |id| {
        let append = Append {
            exact: true,
            ..record(&set(&mut author(id), "by", "x"))
        };
        log.exchange(Some(Cursor::default()), Some(append))
    };
    let (ann, ben) = tokio::join!(write(1), write(2));
    assert_ne!(ann.appended, ben.appended);
    assert_eq!(log.merged().await.version().len(), 1);
}

async fn two_writers(log: Log<'_>) {
    let [ann, ben] = [1, 2].map(|id| set(&mut author(id), "by", "x"));
    log.append(Cursor::default(), &ann).await;
    let second = log.append(Cursor::default(), &ben).await;
    assert!(second.appended && second.cursor.seq == 2);
    assert_eq!(second.deltas, [ann.encode().into()]);
    assert_eq!(log.load(ann.to()).await, [ben.encode().into()]);
    // The second writer had not seen the first append, so it could not store a hash of the document's version vector. `list`
    // must compute that hash instead.
    let listed = log.0.list(&[Scope::Prefix("conc".into())]).await.unwrap();
    let expected = log.merged().await.version().digest();
    assert!(matches!(listed[..], [(_, Summary::Stored { digest, .. })] if digest == expected));
}

/// Simulates a failover to a lagging standby, after which a new record reuses the sequence number of a lost record.
async fn lost_records(log: Log<'_>) {
    let mut ann = author(1);
    let lost = log
        .append(Cursor::default(), &set(&mut ann, "a", "1"))
        .await;
    let sql = "with gone as (delete from driftwood.documents where name = 'lost' returning id)
        delete from driftwood.records where id in (select id from gone)";
    log.0.query(sql, &[], SHORT).await.unwrap();
    let other = set(&mut author(2), "b", "1");
    let replaced = log.append(Cursor::default(), &other).await;
    assert_eq!(replaced.cursor.seq, lost.cursor.seq);
    let dependent = log.append(lost.cursor, &set(&mut ann, "a", "2")).await;
    assert!(!dependent.appended && dependent.reset);
    assert_eq!(dependent.version, *other.to());
}

/// Appends one batch in which every record has missed an earlier one.
async fn a_serial_change_conflicts_only_with_another(database: &Database) {
    let delta = |is_serial: bool, id: u64| {
        let tagged = serial::replica_id(&VersionVector::new(), id).get();
        set(&mut author(if is_serial { tagged } else { id }), "k", "v")
    };
    let cases = [(false, false), (false, true), (true, false), (true, true)];
    let mut batch = Vec::new();
    for (first, second) in cases {
        let log = log(database, &format!("serial/{first}/{second}"));
        log.append(Cursor::default(), &delta(first, 1)).await;
        batch.push(Exchange {
            document: log.1,
            cursor: Some(Cursor::default()),
            append: Some(record(&delta(second, 2))),
            quotas: Vec::new(),
        });
    }
    let results = database.exchange(&batch).await.unwrap();
    assert_eq!(results.len(), cases.len());
    for (result, (first, second)) in results.into_iter().zip(cases) {
        let outcome = result.outcome.unwrap();
        assert_eq!(outcome.appended, !(first && second));
        assert_eq!(outcome.cursor.seq, 1 + u64::from(outcome.appended));
        assert_eq!(&outcome.version, delta(first, 1).to());
    }
}
