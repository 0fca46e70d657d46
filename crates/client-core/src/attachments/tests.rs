use super::FileState::{Settled, Unreplicated, Unsent};
use super::*;
use driftwood_crdt::{Doc, ReplicaId};
use driftwood_sync::{Level, Time};

type Commands = Vec<Command<&'static str>>;

/// A queue with a reachable relay, and a clock. The document is `note`, and each file has 100 bytes.
struct Shell {
    queue: Queue<&'static str>,
    now: Time,
}

fn note() -> DocumentName {
    DocumentName::new("note").expect("a name")
}

fn file(sha256: &str) -> FileId {
    FileId {
        document: note(),
        sha256: sha256.into(),
    }
}

fn failure(code: &'static str, retry: Retry) -> Failure<&'static str> {
    Failure {
        code: code.into(),
        retry,
        error: code,
    }
}

fn started(sha256: &str) -> Commands {
    vec![Command::Queued(file(sha256)), Command::Upload(file(sha256))]
}

impl Shell {
    fn new() -> Self {
        let mut queue = Queue::default();
        queue.set_reachable(true);
        Self {
            queue,
            now: Time::from_millis(1_000),
        }
    }

    fn commands(&mut self) -> Commands {
        std::iter::from_fn(|| self.queue.poll(self.now)).collect()
    }

    fn files(&mut self, files: &[(&str, FileState)]) -> Commands {
        let stored = |&(sha256, state): &(&str, _)| StoredFile {
            sha256: sha256.into(),
            size: 100,
            state,
            is_wanted: false,
            reference: Reference::Unseen,
        };
        self.queue
            .set_files(&note(), files.iter().map(stored).collect());
        self.commands()
    }

    fn outbox(&mut self, files: &[&str], has_other_grants: bool) -> Commands {
        let entry = |sha256: &&str| OutboxEntry {
            file: file(sha256),
            has_other_grants,
        };
        self.queue.outbox_read(files.iter().map(entry).collect());
        self.commands()
    }

    fn attempted(&mut self, sha256: &str, attempt: Attempt<&'static str>) -> Commands {
        self.queue.attempted(self.now, &file(sha256), attempt);
        self.commands()
    }

    fn fail(&mut self, sha256: &str, code: &'static str, retry: Retry) -> Commands {
        self.attempted(sha256, Attempt::Failed(failure(code, retry)))
    }

    fn checked(&mut self, sha256: &str, is_stored: bool, is_replicated: bool) -> Commands {
        self.queue.checked(
            self.now,
            &file(sha256),
            Ok(RemoteState {
                is_stored,
                is_replicated,
            }),
        );
        self.commands()
    }

    fn wait(&mut self, level: Level) -> u32 {
        self.queue.wait(&note(), level).expect("a file is pending")
    }

    /// Moves to the next deadline. Returns the milliseconds that have passed, and the commands that are then due.
    fn sleep(&mut self) -> (u128, Commands) {
        let due = self.queue.next_deadline().expect("a deadline");
        assert_eq!(
            self.queue.poll(Time::from_millis(due.as_millis() - 1)),
            None
        );
        let passed = due - std::mem::replace(&mut self.now, due);
        (passed.as_millis(), self.commands())
    }
}

#[test]
fn http_statuses_are_classified_by_whether_a_retry_can_help() {
    for status in [401, 408, 409, 500, 502, 503] {
        assert_eq!(
            Retry::of_response(status, 9),
            Retry::WithBackoff,
            "{status}"
        );
    }
    for status in [301, 400, 403, 404, 410, 413, 416, 422, 501, 507] {
        assert_eq!(Retry::of_response(status, 9), Retry::Never, "{status}");
    }
    for (header, seconds) in [(0, 1), (9, 9)] {
        assert_eq!(
            Retry::of_response(429, header).delay(1_000),
            Some(Duration::from_secs(seconds))
        );
    }
}

#[test]
fn two_uploads_run_at_a_time_in_the_order_of_their_requests() {
    let mut shell = Shell::new();
    let commands = shell.outbox(&["d", "c", "b", "a"], false);
    assert_eq!(
        commands[4..],
        [Command::Upload(file("d")), Command::Upload(file("c"))]
    );
    assert_eq!(shell.outbox(&["d", "c", "b", "a"], false), []);
    assert_eq!(
        shell.attempted("c", Attempt::Done),
        [
            Command::Ended(file("c"), Ending::Done),
            Command::Upload(file("b"))
        ]
    );
    assert_eq!(
        shell.fail("d", "UNAVAILABLE", Retry::WithBackoff),
        [Command::Upload(file("a"))],
        "a pause frees its slot"
    );
}

#[test]
fn transient_failures_back_off_five_times_and_then_leave_the_wait_pending() {
    let mut shell = Shell::new();
    shell.files(&[("a", Unsent)]);
    shell.wait(Level::Relay);
    for delay in [200, 400, 800, 1_600, 3_200] {
        assert_eq!(shell.fail("a", "TRANSFER_FAILED", Retry::WithBackoff), []);
        assert_eq!(shell.sleep(), (delay, vec![Command::Upload(file("a"))]));
    }
    assert_eq!(
        shell.fail("a", "TRANSFER_FAILED", Retry::WithBackoff),
        [
            Command::Report(file("a"), "TRANSFER_FAILED"),
            Command::Ended(file("a"), Ending::Failed)
        ]
    );
    assert_eq!(
        (shell.queue.next_deadline(), shell.queue.is_synced("")),
        (None, Ok(false))
    );
}

#[test]
fn only_new_progress_resets_the_backoff() {
    let mut shell = Shell::new();
    shell.outbox(&["a"], false);
    for (sent, delay) in [(0, 200), (0, 400), (10, 200), (10, 400)] {
        shell.queue.progressed(&file("a"), sent);
        shell.fail("a", "UNAVAILABLE", Retry::WithBackoff);
        assert_eq!(shell.sleep().0, delay);
    }
}

#[test]
fn a_throttled_upload_waits_as_asked_and_never_gives_up() {
    let mut shell = Shell::new();
    shell.outbox(&["a"], false);
    for _ in 0..20 {
        shell.fail("a", "RATE_LIMITED", Retry::of_response(429, 7));
        assert_eq!(shell.sleep(), (7_000, vec![Command::Upload(file("a"))]));
    }
}

#[test]
fn a_new_token_ends_a_pause_and_repeats_an_attempt_that_used_the_old_one() {
    let mut shell = Shell::new();
    shell.outbox(&["a", "b"], false);
    shell.fail("a", "UNAUTHENTICATED", Retry::WithBackoff);
    shell.queue.retry_all();
    assert_eq!(
        shell.commands(),
        [Command::ReadOutbox, Command::Upload(file("a"))]
    );
    assert_eq!(
        shell.fail("b", "FORBIDDEN", Retry::Never).last(),
        Some(&Command::ReadOutbox)
    );
    assert_eq!(shell.outbox(&["a", "b"], false), started("b"));
    assert_eq!(
        shell.fail("b", "FORBIDDEN", Retry::Never),
        [Command::Ended(file("b"), Ending::Failed)]
    );
}

#[test]
fn uploads_end_without_a_report_when_the_relay_becomes_unreachable() {
    let mut shell = Shell::new();
    shell.outbox(&["a", "b", "c"], false);
    shell.queue.set_reachable(false);
    let interrupted = |sha256| Command::Ended(file(sha256), Ending::Interrupted);
    assert_eq!(
        shell.fail("a", "TRANSFER_FAILED", Retry::WithBackoff),
        [interrupted("a"), interrupted("c")]
    );
    assert_eq!(
        shell.attempted("b", Attempt::Interrupted),
        [interrupted("b")]
    );
    assert_eq!(shell.outbox(&["a"], false), []);
    assert_eq!(shell.queue.unsent(&note()).count(), 1);
    shell.queue.set_reachable(true);
    assert_eq!(shell.outbox(&["a"], false), started("a"));
}

#[test]
fn a_refusal_fails_every_wait_but_is_reported_once_per_code() {
    let mut shell = Shell::new();
    shell.files(&[("a", Unsent)]);
    for (code, is_reported) in [
        ("FORBIDDEN", true),
        ("FORBIDDEN", false),
        ("QUOTA_BYTES", true),
    ] {
        let wait = shell.wait(Level::Relay);
        shell.commands();
        let commands = shell.fail("a", code, Retry::Never);
        assert_eq!(
            commands.contains(&Command::Report(file("a"), code)),
            is_reported
        );
        assert_eq!(
            commands.last(),
            Some(&Command::Resolve(wait, Verdict::Refused(code)))
        );
    }
}

#[test]
fn a_token_for_another_document_is_refused_silently_unless_the_document_is_open() {
    let mut shell = Shell::new();
    shell.outbox(&["a"], true);
    assert_eq!(
        shell.fail("a", "FORBIDDEN", Retry::Never),
        [Command::Ended(file("a"), Ending::Failed)]
    );
    shell.outbox(&["a"], true);
    shell.files(&[("a", Unsent)]);
    assert_eq!(
        shell.fail("a", "FORBIDDEN", Retry::Never)[0],
        Command::Report(file("a"), "FORBIDDEN")
    );
}

#[test]
fn a_wait_covers_only_the_files_that_were_pending_when_it_began() {
    let mut shell = Shell::new();
    shell.files(&[("a", Unsent)]);
    assert_eq!(shell.queue.wait(&note(), Level::Local), None);
    let (relay, replicated) = (shell.wait(Level::Relay), shell.wait(Level::Replicated));
    shell.files(&[("a", Unsent), ("b", Unsent)]);
    assert_eq!(
        shell.fail("b", "QUOTA_BYTES", Retry::Never).len(),
        2,
        "no wait ends"
    );
    shell.attempted("a", Attempt::Done);
    assert_eq!(
        shell.files(&[("a", Unreplicated)]),
        [Command::Resolve(relay, Verdict::Saved)]
    );
    assert_eq!(shell.queue.wait(&note(), Level::Relay), None);
    assert_eq!(
        shell.files(&[("a", Settled)]),
        [Command::Resolve(replicated, Verdict::Saved)]
    );
}

#[test]
fn discarding_or_closing_ends_a_wait() {
    let mut shell = Shell::new();
    shell.files(&[("a", Unsent), ("b", Unsent)]);
    let wait = shell.wait(Level::Relay);
    assert_eq!(
        shell.files(&[("b", Unsent)]),
        [Command::Resolve(wait, Verdict::Discarded)]
    );
    let wait = shell.wait(Level::Relay);
    shell.queue.close(&note());
    assert_eq!(shell.commands(), [Command::Resolve(wait, Verdict::Closed)]);
    assert_eq!(
        shell.queue.unsent(&note()).collect::<Vec<_>>(),
        [(&file("b"), None)]
    );
}

#[test]
fn the_summary_counts_files_and_the_bytes_of_the_unsent_ones() {
    let mut shell = Shell::new();
    assert_eq!(shell.queue.summary(&note()), None);
    shell.files(&[
        ("a", Unsent),
        ("b", Unsent),
        ("c", Unreplicated),
        ("d", Settled),
    ]);
    shell.queue.progressed(&file("b"), 30);
    // The file counts until the shell lists its new state.
    shell.attempted("b", Attempt::Done);
    assert_eq!(
        shell.queue.summary(&note()),
        Some(Summary {
            unsent: 2,
            unreplicated: 1,
            sent_bytes: 30,
            total_bytes: 200
        })
    );
}

#[test]
fn replication_is_polled_only_while_online_and_awaited_or_expected() {
    let mut shell = Shell::new();
    shell.files(&[("a", Unreplicated)]);
    shell.queue.set_changes(&note(), true, false);
    assert_eq!(shell.commands(), []);
    let wait = shell.wait(Level::Replicated);
    assert_eq!(shell.commands(), [Command::Check(file("a"))]);
    assert_eq!(shell.checked("a", true, false), []);
    assert_eq!(shell.sleep(), (3_000, vec![Command::Check(file("a"))]));
    shell.checked("a", true, false);
    shell.queue.cancel(wait);
    assert_eq!(shell.queue.next_deadline(), None);
    shell.queue.set_changes(&note(), false, true);
    assert_eq!(shell.commands(), []);
    shell.queue.set_changes(&note(), true, true);
    assert_eq!(shell.commands(), [Command::Check(file("a"))]);
}

#[test]
fn a_replicated_file_settles_and_a_lost_one_is_uploaded_again() {
    let mut shell = Shell::new();
    shell.files(&[("a", Unreplicated), ("b", Unreplicated)]);
    shell.queue.set_changes(&note(), true, true);
    shell.commands();
    assert_eq!(
        shell.checked("a", true, true),
        [Command::SetState(file("a"), Settled)]
    );
    assert_eq!(
        shell.files(&[("a", Settled), ("b", Unreplicated)]),
        [Command::Check(file("b"))]
    );
    assert_eq!(
        shell.checked("b", false, false),
        [Command::SetState(file("b"), Unsent)]
    );
    assert_eq!(shell.files(&[("a", Settled), ("b", Unsent)]), started("b"));
}

#[test]
fn only_a_refused_check_ends_the_wait_for_replication() {
    let mut shell = Shell::new();
    shell.files(&[("a", Unreplicated)]);
    shell.queue.set_changes(&note(), true, false);
    let wait = shell.wait(Level::Replicated);
    shell.commands();
    shell.queue.checked(
        shell.now,
        &file("a"),
        Err(failure("UNAVAILABLE", Retry::WithBackoff)),
    );
    assert_eq!(shell.sleep(), (3_000, vec![Command::Check(file("a"))]));
    shell
        .queue
        .checked(shell.now, &file("a"), Err(failure("PURGED", Retry::Never)));
    assert_eq!(
        shell.commands(),
        [Command::Resolve(wait, Verdict::Refused("PURGED"))]
    );
}

#[test]
fn a_prefix_is_sent_once_each_file_is_uploaded_discarded_or_purged() {
    let mut shell = Shell::new();
    shell.outbox(&["a", "b"], false);
    shell.fail("a", "QUOTA_BYTES", Retry::Never);
    assert_eq!(
        (shell.queue.is_synced("no"), shell.queue.is_synced("other")),
        (Ok(false), Ok(true))
    );
    shell.attempted("b", Attempt::Done);
    assert_eq!(shell.queue.is_synced("no"), Err(&"QUOTA_BYTES"));
    shell.queue.retry_all();
    assert_eq!(shell.queue.is_synced("no"), Ok(false));
    shell.outbox(&["c"], false);
    shell.fail("c", "PURGED", Retry::Never);
    assert_eq!(shell.queue.is_synced("no"), Ok(true));
}

/// Changes the only reference of a document, and reviews the document. Returns the sizes of the added files, and the commands.
fn refer(shell: &mut Shell, doc: &mut Doc, sha256: Option<&str>) -> (Vec<u64>, Commands) {
    let (mut edit, mut written) = (doc.edit(0), Written::default());
    let url = sha256.map_or(String::new(), |it| format!("attachment:{it}?size=100"));
    edit.map("page").set("picture", url.as_str()).unwrap();
    written.note(&edit.commit().encode());
    let added = shell.queue.review(&note(), doc, &written);
    (added.iter().map(|it| it.1).collect(), shell.commands())
}

#[test]
fn a_file_counts_as_removed_only_after_the_document_has_referred_to_it() {
    let (mut shell, mut doc, hash) = (Shell::new(), Doc::new(ReplicaId::new(1)), "a".repeat(64));
    let set = |reference| vec![Command::SetReference(file(&hash), reference)];
    shell.files(&[(&hash, Unsent)]);
    assert_eq!(refer(&mut shell, &mut doc, None), (vec![], vec![]));
    for _ in 0..2 {
        assert_eq!(
            refer(&mut shell, &mut doc, Some(&hash)),
            (vec![100], set(Reference::Present))
        );
        assert_eq!(
            refer(&mut shell, &mut doc, None),
            (vec![], set(Reference::Removed))
        );
    }
}

#[test]
fn only_references_that_a_local_change_has_written_are_carried() {
    let (mut shell, mut doc) = (Shell::new(), Doc::new(ReplicaId::new(1)));
    assert_eq!(
        refer(&mut shell, &mut doc, Some(&"b".repeat(64))),
        (vec![100], vec![])
    );
    assert_eq!(shell.queue.review(&note(), &doc, &Written::default()), []);
}

#[test]
fn observing_the_outbox_queues_new_files_and_keeps_refusals() {
    let mut shell = Shell::new();
    shell.outbox(&["a"], false);
    shell.fail("a", "QUOTA_BYTES", Retry::Never);
    let entries = ["a", "b"].map(|sha256| OutboxEntry {
        file: file(sha256),
        has_other_grants: false,
    });
    shell.queue.outbox_observed(entries.to_vec());
    assert_eq!(shell.commands(), started("b"));
    shell.attempted("b", Attempt::Done);
    assert_eq!(shell.queue.is_synced(""), Err(&"QUOTA_BYTES"));
    shell.queue.outbox_observed(Vec::new());
    assert_eq!(shell.queue.is_synced(""), Ok(true));
}

#[test]
fn a_failed_prefetch_is_retried_and_only_a_missing_file_counts_as_synced() {
    let mut shell = Shell::new();
    shell.queue.prefetch(note());
    for (code, retry, result) in [
        ("TRANSFER_FAILED", Retry::WithBackoff, Ok(false)),
        ("STORAGE_FULL", Retry::Never, Err(&"STORAGE_FULL")),
        ("ATTACHMENT_MISSING", Retry::Never, Ok(true)),
    ] {
        assert_eq!(shell.commands(), [Command::Prefetch(note())]);
        assert_eq!(shell.queue.is_synced(""), Ok(false));
        shell.queue.prefetched(&note(), Some(failure(code, retry)));
        assert_eq!(
            (shell.commands(), shell.queue.is_synced("")),
            (vec![], result)
        );
        shell.queue.retry_prefetches();
    }
}

#[test]
fn a_document_that_changes_during_its_prefetch_is_prefetched_again_afterwards() {
    let mut shell = Shell::new();
    shell.queue.prefetch(note());
    shell.commands();
    shell.queue.prefetch(note());
    assert_eq!(shell.commands(), []);
    shell.queue.prefetched(&note(), None);
    assert_eq!(shell.commands(), [Command::Prefetch(note())]);
}
