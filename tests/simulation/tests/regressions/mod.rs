//! Short stories for rare bugs. Each one breaks a promise without the fix that its comment describes.
//!
//! To add one, paste the story that a failing seed prints. Its steps do not depend on the generator, and its seed only
//! chooses the latencies and replica IDs. A change to the protocol shifts those, so each story runs with several seeds.
//! Adjust the pauses until most seeds fail without the fix.

mod encryption;
mod files;
mod limits;
mod listings;
mod removals;
mod storage;

use driftwood_simulation::{Story, run};

/// The number of seeds with which each story runs.
const TIMINGS: usize = 4;

#[track_caller]
fn check(text: &str) {
    check_timings(TIMINGS, text);
}

#[track_caller]
fn check_timings(timings: usize, text: &str) {
    let story: Story = text.parse().unwrap();
    for story in story.timings().take(timings) {
        let violations = run(&story, super::prints_trace()).violations;
        assert!(violations.is_empty(), "{story}\n{}", violations[0]);
    }
}

/// A refusal can end without any message about it, so the core checks its refused documents again.
#[test]
fn quota_error_ends_when_another_device_uploads_the_same_changes() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s, quota Bytes(3427)
        device 0: Browser, bob, relay 0, workspace
        device 1: Native, ann, relay 0, narrow window
        0. device 1 writes 1500 bytes in note 1; wait 500 ms
        1. device 0 writes 1500 bytes in note 1; wait 500 ms
        2. device 1 writes 1500 bytes in note 0; wait 2000 ms
        3. device 0 is offline for 1000 ms; wait 0 ms
        4. relay 0 is wiped; wait 5000 ms
        5. device 0 discards note 0; wait 500 ms",
    );
}

/// An edit clears a quota's refusal, but not a missing right. The last edit must come before the retry that the quota scheduled.
#[test]
fn local_edit_keeps_the_refusal_of_a_read_only_document() {
    check(
        "seed 1: a shared workspace, tokens for 40 s, quota Documents(1)
        device 0: Browser, ann, relay 0
        0. device 0 writes in note 0; wait 1000 ms
        1. device 0 opens note 1; wait 0 ms
        2. device 0 writes in note 1; wait 1000 ms
        3. ann's right becomes Some(Read); wait 29000 ms
        4. device 0 writes in note 1; wait 0 ms",
    );
}

/// Abandoning an upload hides its refusal. The node does not retry without the right to write, so the core restores the error.
#[test]
fn missing_right_shows_again_when_a_discarded_document_changes() {
    check(
        "seed 1: a shared workspace, tokens for 40 s
        device 0: Native, ann, relay 0, workspace
        0. device 0 opens note 0; wait 0 ms
        1. device 0 writes in note 0; wait 1000 ms
        2. ann's right becomes Some(Read); wait 0 ms
        3. relay 0 is wiped; wait 0 ms
        4. device 0 discards note 0; wait 10000 ms
        5. device 0 writes in note 0; wait 0 ms",
    );
}

/// Once the relay has content from another device, the deletion is unsent again. The relay's full disk delays its acknowledgement.
#[test]
fn abandoned_deletion_returns_to_the_outbox_when_the_relay_gets_content() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s, quota Documents(1)
        device 0: Native, ann, relay 0
        device 1: Browser, ann, relay 0, workspace
        0. device 0 writes in note 0; wait 1000 ms
        1. device 0 writes in note 1; wait 1000 ms
        2. device 1 opens note 1; wait 1000 ms
        3. device 1 writes in note 1; wait 1000 ms
        4. device 1 discards note 1; wait 3000 ms
        5. device 1 is offline for 10000 ms; wait 0 ms
        6. the relays restart with quota None; wait 5000 ms
        7. relay 0 has a full disk for 40000 ms; wait 40000 ms",
    );
}

/// Until the discard is stored, the stored copy has content that no relay has, and must stay in `unsent()`.
#[test]
fn upload_is_not_abandoned_before_the_discard_is_stored() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s, quota Documents(1)
        device 0: Browser, ann, relay 0, workspace, narrow window
        0. device 0 writes in note 0; wait 1000 ms
        1. device 0 writes in note 1; wait 5000 ms
        2. device 0 has a full disk for 60000 ms; wait 0 ms
        3. device 0 discards note 1; wait 200 ms
        4. device 0 discards note 1; wait 200 ms",
    );
}

/// Otherwise the file takes the last place in the quota, and blocks another document. This guards the simulated browser shell.
#[test]
fn discarding_a_closed_document_cancels_its_uploads() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s, quota Documents(2)
        device 0: Browser, bob, relay 0, workspace, narrow window
        0. device 0 writes in note 2; wait 1000 ms
        1. device 0 writes in note 0; wait 1000 ms
        2. device 0 writes in note 1; wait 1000 ms
        3. device 0 attaches a file to note 3; wait 1000 ms
        4. device 0 discards note 3; wait 0 ms
        5. device 0 discards note 2; wait 0 ms",
    );
}

/// Only an acknowledgement takes such a copy out of `unsent()`, so the comparison opens it although the listing shows it.
#[test]
fn first_release_copy_that_the_relay_already_has_leaves_unsent() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s
        device 0: Browser, bob, relay 0, workspace
        0. device 0 writes in note 0; wait 400 ms
        1. device 0 writes offline with the first release in note 0; wait 0 ms
        2. device 0 has a failing disk for 20000 ms; wait 1200 ms
        3. device 0 loses power for 0 ms; wait 0 ms",
    );
}

/// A comparison that lists the copies while storage fails misses this document, whose acknowledgements are stored later.
#[test]
fn document_opened_as_storage_recovers_distrusts_lost_acknowledgements() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace, narrow window
        0. device 0 has a full disk for 10000 ms; wait 1000 ms
        1. device 0 writes in note 1; wait 1000 ms
        2. device 0 writes in note 0; wait 1000 ms
        3. relay 0 is wiped; wait 9000 ms
        4. device 0 writes in note 1; wait 0 ms
        5. device 0 opens note 0; wait 0 ms",
    );
}

/// A workspace skips a deleted document without a copy. It must catch up when the disk recovers and stores an outdated one.
#[test]
fn deleted_document_is_downloaded_once_it_has_a_local_copy() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace
        0. device 1 has a full disk for 60000 ms; wait 1000 ms
        1. device 1 writes in note 0; wait 10000 ms
        2. device 1 writes in note 1; wait 1000 ms
        3. device 1 writes in note 1; wait 1000 ms
        4. device 1 is offline for 20000 ms; wait 0 ms
        5. device 0 deletes note 1; wait 0 ms",
    );
}

/// The device still has the file stored as sent, but the relay has freed it in the meantime.
#[test]
fn freed_file_is_uploaded_again_when_its_reference_returns() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s, expiry
        device 0: Browser, ann, relay 0, workspace
        0. device 0 attaches a file to note 0; wait 1000 ms
        1. device 0 copies a reference to note 1; wait 1000 ms
        2. device 0 removes a file from note 0; wait 60000 ms
        3. device 0 copies a reference to note 0; wait 0 ms",
    );
}

/// A client that has not run for longer than the heartbeat allows checks its connection before anything counts as synced.
#[test]
fn device_that_wakes_without_its_connection_is_not_synced() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace
        device 1: Native, ann, relay 0, workspace
        0. device 0 opens note 0; wait 0 ms
        1. device 0 writes in note 0; wait 2000 ms
        2. device 0 sleeps for 30000 ms; wait 1000 ms
        3. device 1 sleeps for 30000 ms; wait 1000 ms",
    );
}

/// A backup reads a history before its document.
#[test]
fn live_backup_has_no_version_that_its_document_lacks() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s, history
        device 0: Native, ann, relay 0, workspace
        0. device 0 writes in note 0; wait 1000 ms
        1. device 0 names the present of note 0; wait 0 ms
        2. relay 0 starts a live backup at 2000 ms a frame; wait 100 ms
        3. device 0 writes in note 0; wait 1000 ms
        4. device 0 names the present of note 0; wait 30000 ms",
    );
}

/// A history that is ahead refills its document. The visitor is gone, so nothing else has its change.
#[test]
fn document_gets_the_changes_that_only_its_history_has() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s, history
        device 0: Native, ann, relay 0, workspace
        0. device 0 writes in note 0; wait 1000 ms
        1. relay 0 is backed up; wait 0 ms
        2. device 0 is offline for 600000 ms; wait 0 ms
        3. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 3000 } like device 0; wait 5000 ms
        4. device 0 names the present of note 0; wait 0 ms
        5. relay 0 is restored, except for its histories; wait 1000 ms",
    );
}

/// A discard ends a history, whether it has markers or, after many deletions, is counted.
#[test]
fn reused_name_has_no_version_of_the_discarded_document() {
    for deletions in [0, 9] {
        let cycle = "1. device 0 deletes note 0; wait 400 ms
            2. device 0 restores note 0; wait 400 ms
            ";
        check(&format!(
            "seed 1: a shared workspace, tokens for 3600 s, history
            device 0: Native, ann, relay 0, workspace
            0. device 0 writes in note 0; wait 2000 ms
            {}3. device 0 is offline for 1000 ms; wait 100 ms
            4. device 0 discards note 0; wait 100 ms
            5. device 0 writes in note 0; wait 5000 ms",
            cycle.repeat(deletions)
        ));
    }
}

/// The core reports the references in changes that it sends late, and the shell queues their files again.
#[test]
fn file_is_uploaded_again_when_its_reference_arrives_after_the_period() {
    for profile in ["Browser", "Native"] {
        check(&format!(
            "seed 1: a shared workspace, tokens for 3600 s, quota Bytes(6000), expiry
            device 0: {profile}, ann, relay 0, workspace
            0. device 0 writes 9000 bytes in note 0; wait 0 ms
            1. device 0 attaches a file to note 0; wait 45000 ms
            2. the relays restart with quota None; wait 0 ms"
        ));
    }
}

/// A device whose disk has failed uploads its whole state. The relay must be able to merge every log that it has accepted.
#[test]
fn an_erasure_in_a_whole_state_reaches_a_document_near_its_limit() {
    check(
        "seed 224: a shared workspace, tokens for 3600 s, history, little memory
        device 0: Browser, ann, relay 0, journal, narrow window
        device 1: Native, bob, relay 0, narrow window
        0. device 0 has a failing disk for 60000 ms; wait 89 ms
        1. device 0 writes in note 0; wait 0 ms
        52. device 0 writes secret 0 with 60000 bytes in note 0; wait 0 ms
        53. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        55. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        57. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        58. device 0 names the present of note 0; wait 0 ms
        59. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        61. device 0 writes secret 1 with 60000 bytes in note 0; wait 60 ms
        5. device 0 has a failing disk for 60000 ms; wait 189 ms
        48. device 0 erases secret 0 in note 0; wait 600 ms",
    );
}

/// A document that worked in memory has downloaded changes that its stored copy lacks. The workspace must download them again.
#[test]
fn copy_that_was_unreadable_during_its_download_catches_up() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace
        device 1: Native, ann, relay 0
        0. device 0 writes in note 0; wait 3000 ms
        1. device 0 has a failing disk for 3000 ms; wait 0 ms
        2. device 0 opens note 0; wait 0 ms
        3. device 1 writes in note 0; wait 1000 ms
        4. device 0 closes note 0; wait 5000 ms",
    );
}

/// The outbox has an entry, but a failed read shows none.
#[test]
fn workspace_is_not_synced_while_its_outbox_is_unreadable() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace
        0. device 0 writes in note 0; wait 3000 ms
        1. device 0 is offline for 1000 ms; wait 100 ms
        2. device 0 writes in note 0; wait 500 ms
        3. device 0 has a failing disk for 3000 ms; wait 20000 ms",
    );
}

/// The listing still shows a copy, until the tab has read the removal log.
#[test]
fn update_after_a_destroy_downloads_the_document() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace
        0. device 0 writes in note 0; wait 3000 ms
        1. device 0 destroys note 0; wait 0 ms
        2. device 0 updates note 0; wait 1000 ms",
    );
}

/// The relay has the document, but its write is still queued, so the stored copy is empty.
#[test]
fn update_on_a_full_disk_sees_the_content() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace
        0. device 0 has a full disk for 60000 ms; wait 1000 ms
        1. device 0 writes in note 0; wait 3000 ms
        2. device 0 updates note 0; wait 3000 ms
        3. device 0 is offline for 5000 ms; wait 100 ms
        4. device 0 updates note 0; wait 3000 ms",
    );
}

/// The guest copy cannot be moved when the user signs in.
#[test]
fn guest_copy_is_adopted_after_a_failure() {
    for disk in ["full", "failing"] {
        check(&format!(
            "seed 1: a shared workspace, tokens for 3600 s
            device 0: Browser, ann, relay 0, workspace, guest at first
            0. device 0 opens note 0; wait 0 ms
            1. device 0 writes in note 0; wait 0 ms
            2. device 0 writes in note 1; wait 1000 ms
            3. device 0 has a {disk} disk for 5000 ms; wait 0 ms
            4. device 0 switches to the other user; wait 10000 ms"
        ));
    }
}

/// A copy that cannot be read opens as an empty document in memory, which must not end the workspace's record of the purge.
#[test]
fn purged_document_stays_unlisted_while_its_copy_is_unreadable() {
    check(
        "seed 301: a shared workspace, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace
        0. device 0 writes in note 0; wait 2500 ms
        1. device 1 has its relay purge note 0; wait 3000 ms
        2. device 0 has a failing disk for 60000 ms; wait 250 ms
        3. device 0 erases a letter in note 0; wait 200 ms
        4. device 0 writes in note 0; wait 0 ms",
    );
}

/// The relay refuses the document before it has a copy, and with it an entry in the listing.
#[test]
fn purged_document_stays_unlisted_after_its_first_edit() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s
        device 0: Native, ann, relay 0, workspace
        0. device 0 has its relay purge note 0; wait 0 ms
        1. device 0 opens note 0; wait 2000 ms
        2. device 0 writes in note 0; wait 0 ms",
    );
}

/// A tab closes a document at an older version than the leading tab has stored and announced.
/// Without the reread of the stored version, the tab waits ten seconds for the leading tab, and then downloads the document itself.
#[test]
fn following_tab_syncs_at_once_after_closing_an_outdated_document() {
    let story = "seed 1: a shared workspace, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace
        device 1: Native, bob, relay 0
        device 2: Browser, ann, relay 0, workspace, tab of device 0
        0. device 1 writes in note 0; wait 2000 ms
        1. device 2 opens note 0; wait 500 ms
        2. device 2 is offline for 1000 ms; wait 100 ms
        3. device 1 writes in note 0; wait 700 ms
        4. device 2 closes note 0; wait 0 ms";
    for story in story.parse::<Story>().unwrap().timings().take(TIMINGS) {
        let result = run(&story, super::prints_trace());
        assert!(result.violations.is_empty(), "{}", result.violations[0]);
        assert!(result.settle_ms < 10_000, "{} ms", result.settle_ms);
    }
}

/// The disk fails between the listing of the copies and their opening.
#[test]
fn copy_that_is_unreadable_during_a_refill_is_compared_later() {
    check(
        "seed 2926: a shared workspace, tokens for 3600 s
        device 0: Browser, bob, relay 0
        device 1: Browser, bob, relay 0, workspace, narrow window
        1. device 0 erases a letter in note 1; wait 47 ms
        2. device 0 writes in note 1; wait 0 ms
        3. device 0 writes in note 3; wait 112 ms
        4. device 0 writes in note 3; wait 159 ms
        5. device 0 writes in note 3; wait 236 ms
        6. device 0 is offline for 66 ms; wait 1590 ms
        7. device 0 writes in note 0; wait 26 ms
        8. device 0 writes in note 2; wait 194 ms
        11. device 0 switches to the other user; wait 9 ms
        12. device 0 switches to the other user; wait 193 ms
        13. device 0 writes in note 2; wait 98 ms
        14. device 0 writes in note 3; wait 272 ms
        20. relay 0 is restored from its last backup; wait 230 ms
        21. device 1 has a failing disk for 29 ms; wait 40 ms
        22. device 0 has a failing disk for 60000 ms; wait 1 ms
        23. device 1 deletes note 1; wait 18828 ms",
    );
}

/// The relay does not list the refused document, so only the unreadable copy shows that it exists.
#[test]
fn bulk_edit_fails_while_the_only_copy_is_unreadable() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s, quota Documents(1)
        device 0: Browser, ann, relay 0, workspace
        0. device 0 writes in note 1; wait 1000 ms
        1. device 0 writes in note 0; wait 2000 ms
        2. device 0 has a failing disk for 10000 ms; wait 0 ms
        3. device 0 updates note 0; wait 2000 ms",
    );
}

/// The client connects to the emptied relay before it can open its storage.
#[test]
fn refill_starts_once_the_storage_opens() {
    check(
        "seed 4298: a workspace for each user, tokens for 3600 s
        device 0: Browser, bob, relay 0, narrow window
        device 1: Browser, bob, relay 0, workspace
        5. device 0 writes in note 2; wait 2444 ms
        12. device 0 has a failing disk for 60000 ms; wait 0 ms
        14. device 0 loses power for 496 ms; wait 17186 ms
        51. relay 0 is wiped; wait 0 ms
        47. device 1 is wiped and signed out for 0 ms; wait 303 ms",
    );
}

/// An unreadable copy was synced in memory, so the listing counts it as current until the stored one opens.
#[test]
fn copy_that_opens_behind_its_listed_version_is_downloaded() {
    check(
        "seed 3958: a workspace for each user, tokens for 3600 s, expiry
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Native, ann, relay 0, workspace
        26. note 2 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 2740 } like device 0; wait 600 ms
        0. device 0 has a failing disk for 46610 ms; wait 1810 ms
        8. device 0 copies a reference to note 1; wait 1138 ms
        9. device 0 has a full disk for 60000 ms; wait 2440 ms
        10. device 0 discards note 2; wait 158 ms
        31. note 2 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 306 } like device 0; wait 600 ms
        33. note 2 gets a Visit { is_hasty: false, is_killed: true, lifetime_ms: 1329 } like device 1; wait 100 ms
        46. device 0 has its page cached for 49 ms; wait 0 ms
        29. note 2 gets a Visit { is_hasty: false, is_killed: true, lifetime_ms: 1884 } like device 1; wait 0 ms
        42. device 0 writes in note 3; wait 0 ms
        43. device 0 has its page cached for 17264 ms; wait 295 ms
        18. device 0 restores note 3; wait 114 ms
        19. device 0 has a failing disk for 323 ms; wait 15 ms
        39. device 0 writes in note 2; wait 440 ms
        40. device 0 reloads the page; wait 28 ms
        21. device 0 has a failing disk for 60000 ms; wait 124 ms",
    );
}

/// A background job begins to read its document just before the sibling's wipe.
#[test]
fn load_that_crosses_a_wipe_downloads_nothing() {
    check(
        "seed 4863: a shared workspace, tokens for 3600 s
        device 0: Native, ann, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace
        device 2: Browser, ann, relay 0, workspace, tab of device 1
        25. device 1 opens note 1; wait 1025 ms
        26. device 2 opens note 1; wait 2425 ms
        0. device 2 deletes note 3; wait 311 ms
        1. device 0 loses power for 0 ms; wait 0 ms
        2. eight days pass; wait 44 ms
        3. device 1 opens note 1; wait 12 ms
        4. device 1 opens note 2; wait 105 ms
        5. device 2 writes in note 1; wait 296 ms
        6. device 2 writes in note 2; wait 1254 ms
        7. device 2 erases a letter in note 2; wait 47 ms
        32. device 2 destroys note 0; wait 24 ms
        33. device 2 writes in note 0; wait 0 ms
        8. device 0 discards note 0; wait 290 ms
        9. device 2 updates note 3; wait 7703 ms
        34. device 0 updates note 0; wait 0 ms
        10. eight days pass; wait 11 ms
        11. device 0 opens note 2; wait 4 ms
        27. device 2 updates note 0; wait 0 ms
        28. device 2 updates note 1; wait 0 ms
        29. device 2 updates note 2; wait 0 ms
        30. device 2 updates note 3; wait 1314 ms
        31. device 2 is wiped and signed out for 2101 ms; wait 169 ms",
    );
}

/// The guest copy is uploaded from memory, before it can be adopted.
#[test]
fn outbox_entry_is_deleted_when_an_uploaded_document_gets_its_storage() {
    check(
        "seed 5844: a shared workspace, tokens for 3600 s, history, little memory
        device 0: Browser, ann, relay 0, workspace, guest at first
        device 1: Browser, ann, relay 0, workspace, narrow window
        device 2: Browser, ann, relay 0, workspace, narrow window
        5. device 0 writes in note 0; wait 354 ms
        9. device 0 has a full disk for 60000 ms; wait 39 ms
        57. device 0 switches to the other user; wait 99 ms
        40. device 0 opens note 0; wait 0 ms",
    );
}

/// The relay refuses the document while the listing has no copy of it.
#[test]
fn copy_that_is_revoked_while_unreadable_leaves_the_listing() {
    check(
        "seed 5331: a shared workspace, tokens for 40 s, expiry
        device 0: Browser, bob, relay 0, workspace, journal
        device 1: Browser, bob, relay 0, workspace, journal
        11. device 0 writes in note 3; wait 90 ms
        26. device 0 deletes note 0; wait 2064 ms
        12. device 0 has a failing disk for 60000 ms; wait 847 ms
        23. device 1 writes in note 0; wait 10471 ms
        28. bob's right becomes None; wait 0 ms
        29. bob's share of note 0 becomes Some(Read); wait 0 ms
        30. bob's share of note 2 becomes Some(Write); wait 40000 ms",
    );
}

/// The sibling's open document already has a channel here, which the relay would ignore after the higher one of an `Upload` message.
#[test]
fn bulk_edit_of_a_document_that_a_sibling_has_open_syncs() {
    check(
        "seed 19579: a workspace for each user, tokens for 3600 s, history
        device 0: Browser, bob, relay 0, workspace, narrow window
        device 1: Browser, bob, relay 0, workspace
        device 2: Browser, bob, relay 0, workspace
        device 3: Browser, bob, relay 0, tab of device 2
        49. device 0 erases a letter in note 0; wait 600 ms
        1. device 3 reloads the page; wait 2328 ms
        3. device 1 switches to the other user; wait 0 ms
        12. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 2526 } like device 2; wait 600 ms
        25. device 0 writes secret 2 with 0 bytes in note 0; wait 0 ms
        26. device 0 writes secret 2 with 0 bytes in note 0; wait 600 ms
        28. device 0 writes secret 2 with 0 bytes in note 0; wait 600 ms
        53. device 3 opens note 0; wait 2055 ms
        8. device 2 reloads the page; wait 853 ms
        10. device 1 writes offline with the first release in note 0; wait 0 ms
        11. device 0 writes in note 0; wait 4 ms
        54. device 2 updates all up to note 0; wait 387 ms",
    );
}

/// The app closes everything while its token is refused. The token function has a new one later.
#[test]
fn outbox_outlasts_a_client_whose_token_had_expired() {
    check(
        "seed 18118: a shared workspace, tokens for 40 s
        device 0: Native, ann, relay 0, workspace, narrow window
        device 1: Native, bob, relay 0, workspace
        device 2: Browser, bob, relay 0
        10. device 2 gets no new token for 45885 ms; wait 45885 ms",
    );
}

/// The tab that downloads passes the stored copy to a sibling that is offline.
#[test]
fn download_of_a_sibling_tab_is_not_unsent() {
    check(
        "seed 946: a shared workspace, tokens for 3600 s, 2 linked relays
        device 0: Browser, ann, relay 0, workspace, journal
        device 1: Browser, bob, relay 0, workspace
        device 2: Native, bob, relay 0
        device 3: Browser, bob, relay 0, workspace, tab of device 1
        0. device 0 writes in note 0; wait 0 ms
        1. device 0 opens note 0; wait 0 ms
        2. device 3 opens note 0; wait 2425 ms
        3. device 3 is offline for 2000 ms; wait 70 ms
        7. note 0 gets a Visit { is_hasty: false, is_killed: true, lifetime_ms: 476 } like device 0; wait 100 ms
        10. note 0 gets a Visit { is_hasty: false, is_killed: true, lifetime_ms: 878 } like device 0; wait 0 ms
        12. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 1882 } like device 0; wait 100 ms",
    );
}

/// Only one timing in eight ends with an app that has closed everything.
#[test]
fn client_without_open_documents_probes_a_new_address_and_uploads() {
    check_timings(
        32,
        "seed 19293: a workspace for each user, tokens for 40 s, quota Documents(2), 2 linked relays
        device 0: Native, bob, relay 1, workspace
        device 1: Browser, ann, relay 0
        7. device 1 writes in note 0; wait 738 ms
        19. device 1 loads an app with a new relay address; wait 21 ms",
    );
}

#[test]
fn bulk_download_that_reaches_an_offline_sibling_is_not_unsent() {
    check(
        "seed 11760: a workspace for each user, tokens for 40 s, expiry, 2 linked relays
        device 0: Browser, ann, relay 0, workspace
        device 1: Native, ann, relay 0, workspace, narrow window
        device 2: Browser, ann, relay 1, workspace, journal
        device 3: Browser, ann, relay 0, workspace, tab of device 0
        0. device 3 opens note 0; wait 4 ms
        1. device 3 is offline without notice for 68 ms; wait 0 ms
        39. device 1 updates all up to note 0; wait 2569 ms
        33. device 0 opens note 0; wait 547 ms",
    );
}
