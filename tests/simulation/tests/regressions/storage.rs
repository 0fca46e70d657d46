//! Regression stories about storage that fails, answers late or is shared with another tab.

use super::check;

/// The driver sets the replica ID of the background document that continues an upload.
#[test]
fn discard_during_a_continued_upload_uses_the_documents_replica_id() {
    check(
        "seed 17141: a shared workspace, tokens for 3600 s, quota Bytes(3032)
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace, narrow window
        device 2: Native, ann, relay 0, narrow window
        0. device 1 discards note 0; wait 6 ms
        1. device 1 writes 1500 bytes in note 0; wait 17007 ms
        2. device 1 switches to the other user; wait 213 ms
        3. device 1 writes 1500 bytes in note 0; wait 3 ms
        4. device 0 writes 1500 bytes in note 0; wait 11 ms
        5. device 1 discards note 0; wait 36 ms",
    );
}

/// The second download has tombstones that the first one left out, and that a later delta needs.
#[test]
fn log_with_a_lean_and_a_full_download_loads() {
    check(
        "seed 23669: a shared workspace, tokens for 3600 s, history
        device 0: Browser, ann, relay 0
        device 1: Browser, ann, relay 0, workspace
        device 2: Browser, ann, relay 0, workspace
        28. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 327 } like device 1; wait 600 ms
        34. device 1 writes in note 0; wait 300 ms
        57. device 2 reads the versions of note 0; wait 600 ms
        35. device 1 writes in note 0; wait 300 ms
        36. device 1 writes in note 0; wait 300 ms
        37. device 1 writes in note 0; wait 300 ms
        58. device 2 writes secret 1 with 0 bytes in note 0; wait 2000 ms
        38. device 2 opens note 0; wait 1000 ms
        39. device 2 is offline for 777600000 ms; wait 0 ms
        40. device 1 erases a letter in note 0; wait 300 ms
        41. device 1 erases a letter in note 0; wait 300 ms
        42. device 1 erases a letter in note 0; wait 300 ms
        43. device 1 writes in note 0; wait 1000 ms
        44. eight days pass; wait 0 ms
        45. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 2450 } like device 1; wait 100 ms
        46. device 2 writes in note 0; wait 600 ms
        47. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 199 } like device 0; wait 100 ms
        48. device 2 is offline for 0 ms; wait 1000 ms
        29. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 452 } like device 2; wait 600 ms
        30. note 0 gets a Visit { is_hasty: false, is_killed: true, lifetime_ms: 1087 } like device 2; wait 600 ms
        0. device 0 attaches a file to note 0; wait 39 ms
        56. device 1 names the present of note 0; wait 60 ms
        4. device 0 has a full disk for 1570 ms; wait 2041 ms
        6. device 0 opens note 0; wait 249 ms",
    );
}

/// The storage can become readable before the comparison is due again.
#[test]
fn workspace_is_not_synced_until_its_failed_comparison_is_repeated() {
    check(
        "seed 87348: a shared workspace, tokens for 3600 s, quota Bytes(7501)
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Native, bob, relay 0, workspace, narrow window
        device 2: Browser, bob, relay 0, narrow window
        4. device 0 writes 1500 bytes in note 0; wait 10669 ms
        13. device 0 has a failing disk for 60000 ms; wait 39 ms
        14. device 1 discards note 0; wait 47 ms
        17. device 1 writes 1500 bytes in note 0; wait 725 ms
        20. device 1 discards note 0; wait 7121 ms
        21. device 0 erases a letter in note 0; wait 3 ms
        24. device 2 sleeps for 42786 ms; wait 786 ms
        26. device 1 has a full disk for 60000 ms; wait 66 ms
        27. relay 0 is wiped; wait 117 ms
        28. device 1 restores note 0; wait 12575 ms",
    );
}

/// The relay stated its version before the copy could be read.
#[test]
fn late_copy_does_not_bring_back_the_acknowledgements_of_a_wiped_relay() {
    check(
        "seed 50297: a workspace for each user, tokens for 3600 s
        device 0: Browser, bob, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, workspace, narrow window
        device 2: Browser, ann, relay 0, workspace, narrow window, tab of device 1
        9. device 0 writes in note 0; wait 2837 ms
        14. device 0 has a failing disk for 25343 ms; wait 30 ms
        22. relay 0 is wiped; wait 26 ms
        23. device 0 opens note 0; wait 3550 ms
        26. device 0 writes in note 0; wait 0 ms",
    );
}

/// A new epoch drops the downloads that wait for the storage.
#[test]
fn download_from_before_a_wipe_is_not_stored_as_acknowledged() {
    check(
        "seed 47762: a workspace for each user, tokens for 40 s, quota Bytes(3524)
        device 0: Browser, ann, relay 0
        device 1: Browser, bob, relay 0, workspace
        device 2: Browser, ann, relay 0, workspace, narrow window
        36. device 2 updates note 0; wait 0 ms
        1. device 2 has a failing disk for 1492 ms; wait 0 ms
        3. device 0 writes 1500 bytes in note 1; wait 910 ms
        8. relay 0 is wiped; wait 0 ms
        32. ann's right becomes Some(Read); wait 0 ms",
    );
}

/// The document was unknown when the wait began.
#[test]
fn update_fails_if_the_connection_ends_between_listing_and_download() {
    check(
        "seed 39721: a shared workspace, tokens for 3600 s
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace
        15. device 1 updates note 1; wait 0 ms
        16. device 1 updates note 2; wait 0 ms
        17. device 1 updates note 3; wait 20 ms
        4. device 1 removes a file from note 3; wait 152 ms
        5. device 0 switches to the other user; wait 21 ms
        6. device 0 updates note 1; wait 60 ms
        7. device 0 switches to the other user; wait 0 ms",
    );
}

/// An empty open document is read again before a bulk edit.
#[test]
fn update_after_a_suspension_sees_the_other_tabs_document() {
    check(
        "seed 69778: a shared workspace, tokens for 40 s
        device 0: Native, bob, relay 0, workspace
        device 1: Native, ann, relay 0, workspace
        device 2: Browser, bob, relay 0, workspace
        device 3: Browser, bob, relay 0, workspace, tab of device 2
        9. device 3 opens note 1; wait 10 ms
        18. device 3 has its page cached for 44373 ms; wait 98 ms
        3. device 2 updates note 1; wait 272 ms
        5. device 3 updates note 1; wait 10 ms",
    );
}

/// Otherwise this tab deletes the edit's outbox entry.
#[test]
fn other_tabs_edit_ends_an_abandoned_upload() {
    check(
        "seed 51061: a shared workspace, tokens for 40 s, quota Documents(1), 2 linked relays
        device 0: Browser, bob, relay 1, workspace, narrow window
        device 1: Native, bob, relay 0, narrow window
        device 2: Browser, bob, relay 1, workspace, narrow window, tab of device 0
        1. device 0 writes 1500 bytes in note 1; wait 56 ms
        28. device 2 writes in note 0; wait 114 ms
        3. device 0 discards note 0; wait 7 ms
        19. device 2 opens note 0; wait 0 ms
        23. bob's share of note 1 becomes None; wait 40000 ms
        25. device 0 writes in note 0; wait 0 ms
        26. device 0 has its page cached for 2796 ms; wait 0 ms",
    );
}

/// The document can close again before it has merged that write.
#[test]
fn write_that_succeeds_after_a_reopening_counts_as_unsent() {
    check(
        "seed 12348: a workspace for each user, tokens for 40 s
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, ann, relay 0
        device 2: Browser, bob, relay 0, workspace, tab of device 0
        8. device 2 updates note 0; wait 33 ms
        10. device 0 reloads the page; wait 1005 ms
        47. device 2 updates note 0; wait 0 ms
        48. device 2 updates note 1; wait 0 ms
        50. device 2 updates note 3; wait 0 ms
        12. device 2 has a full disk for 1365 ms; wait 207 ms
        13. relay 0 is wiped; wait 8257 ms
        14. device 2 writes in note 1; wait 1297 ms",
    );
}

/// The client remembers the previous epoch.
#[test]
fn new_epoch_withdraws_acknowledgements_although_the_storage_is_unreadable() {
    check(
        "seed 83932: a workspace for each user, tokens for 3600 s, expiry
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace
        device 2: Native, ann, relay 0
        15. device 0 writes in note 1; wait 500 ms
        19. device 0 is offline for 36783 ms; wait 0 ms
        20. relay 0 is restored from its last backup; wait 36783 ms
        2. device 0 has a failing disk for 60000 ms; wait 2322 ms
        3. device 0 erases a letter in note 1; wait 15394 ms
        6. device 0 has a full disk for 20000 ms; wait 0 ms
        7. device 0 writes in note 1; wait 594 ms",
    );
}

/// The other tab would wait for that copy forever.
#[test]
fn resumed_page_announces_the_writes_that_it_has_repeated() {
    check(
        "seed 72908: a workspace for each user, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, workspace
        device 2: Browser, ann, relay 0
        device 3: Browser, ann, relay 0, workspace, narrow window, tab of device 0
        18. device 3 is offline without notice for 51013 ms; wait 1756 ms
        19. device 0 has a full disk for 60000 ms; wait 1319 ms
        33. device 0 writes in note 0; wait 244 ms
        34. device 0 has its page cached for 193 ms; wait 7 ms",
    );
}

/// A workspace that starts on a failing disk opens the unlisted copies as soon as it finds them.
#[test]
fn workspace_is_not_synced_before_a_late_copy_is_uploaded() {
    check(
        "seed 34485: a workspace for each user, tokens for 3600 s, 2 linked relays
        device 0: Browser, ann, relay 1, workspace, narrow window
        device 1: Native, ann, relay 1, workspace
        device 2: Browser, ann, relay 1
        3. device 0 writes offline with the first release in note 0; wait 0 ms
        4. device 0 has a failing disk for 60000 ms; wait 9274 ms
        8. device 0 loses power for 688 ms; wait 69 ms
        9. device 0 closes note 0; wait 14394 ms",
    );
}

/// The comparison lists the copies again before the workspace has read the new version. Few seeds have that order.
#[test]
fn change_that_is_stored_after_a_wipe_of_the_relay_stays_unsent() {
    check(
        "seed 23: a shared workspace, tokens for 3600 s
        device 0: Native, bob, relay 0
        device 1: Browser, ann, relay 0, workspace
        0. device 1 writes in note 2; wait 3000 ms
        1. device 1 has a full disk for 4000 ms; wait 75 ms
        2. device 1 writes in note 2; wait 600 ms
        3. device 1 closes note 2; wait 600 ms
        4. relay 0 is wiped; wait 20000 ms",
    );
}

#[test]
fn tab_stores_a_delta_that_needs_a_tombstone_which_its_sibling_has_collected() {
    check(
        "seed 66474: a shared workspace, tokens for 3600 s, history
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, workspace
        device 2: Native, ann, relay 0, workspace, narrow window
        device 3: Browser, ann, relay 0, narrow window, tab of device 0
        71. device 3 writes in note 0; wait 1 ms
        3. device 1 closes note 2; wait 2674 ms
        13. device 0 updates note 1; wait 300 ms
        64. device 0 opens note 2; wait 0 ms
        65. device 3 opens note 2; wait 8 ms
        18. device 3 deletes note 1; wait 300 ms
        19. device 0 restores note 1; wait 300 ms
        21. device 0 restores note 1; wait 300 ms
        43. device 3 erases secret 0 in note 0; wait 60 ms
        26. device 0 deletes note 1; wait 300 ms
        27. device 0 restores note 1; wait 300 ms
        44. device 0 writes secret 1 with 0 bytes in note 0; wait 0 ms
        45. device 0 writes secret 1 with 0 bytes in note 0; wait 600 ms
        52. device 3 writes in note 0; wait 600 ms
        55. device 0 writes in note 0; wait 400 ms
        62. relay 0 is restored from its last backup; wait 600 ms
        49. device 0 writes secret 1 with 0 bytes in note 0; wait 0 ms
        74. device 1 writes in note 0; wait 65 ms
        75. device 1 has its page cached for 704 ms; wait 85 ms
        50. device 0 erases secret 1 in note 0; wait 12000 ms
        77. device 0 writes in note 3; wait 157 ms
        78. device 0 reloads the page; wait 41 ms
        29. device 0 restores note 1; wait 300 ms
        4. device 1 erases a letter in note 2; wait 170 ms
        5. eight days pass; wait 113 ms
        67. device 1 updates note 1; wait 0 ms
        68. device 1 updates note 2; wait 0 ms
        69. device 1 updates note 3; wait 0 ms
        6. device 1 restores note 3; wait 0 ms
        7. eight days pass; wait 276 ms
        38. device 3 names the present of note 0; wait 60 ms
        8. device 1 is offline without notice for 35731 ms; wait 48 ms
        9. device 0 is offline for 29 ms; wait 130 ms
        10. device 1 writes in note 2; wait 1318 ms
        11. device 2 discards note 2; wait 284 ms
        12. eight days pass; wait 18 ms",
    );
}

#[test]
fn journal_keeps_the_versions_of_overlapping_downloads() {
    check(
        "seed 72786: a workspace for each user, tokens for 3600 s, expiry
        device 0: Browser, ann, relay 0
        device 1: Browser, ann, relay 0, workspace, journal
        device 2: Browser, ann, relay 0, workspace
        0. device 0 closes note 3; wait 11173 ms
        1. device 1 opens note 2; wait 158 ms
        9. note 3 gets a Visit { is_hasty: true, is_killed: true, lifetime_ms: 2152 } like device 0; wait 600 ms
        10. note 3 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 359 } like device 2; wait 600 ms
        11. note 3 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 733 } like device 0; wait 600 ms
        22. device 1 attaches a file to note 3; wait 500 ms
        23. device 1 copies a reference to note 0; wait 500 ms
        24. device 1 removes a file from note 3; wait 13260 ms
        25. relay 0 has its clock a year ahead for 31037 ms; wait 6000 ms
        26. device 1 copies a reference to note 3; wait 0 ms
        2. device 1 writes in note 1; wait 29 ms
        3. device 0 writes in note 3; wait 259 ms
        4. device 1 discards note 3; wait 497 ms
        5. device 1 writes in note 1; wait 54 ms
        6. device 0 writes in note 3; wait 1074 ms
        7. device 1 writes in note 3; wait 286 ms",
    );
}

#[test]
fn declined_batch_stays_in_the_outbox_when_a_sibling_tab_deletes_its_own_entry() {
    check(
        "seed 714: a shared workspace, tokens for 3600 s, history, little memory
        device 0: Native, ann, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace
        device 2: Native, ann, relay 0
        device 3: Browser, ann, relay 0, workspace, tab of device 1
        0. relay 0 is wiped; wait 2360 ms
        1. device 3 writes in note 3; wait 81 ms
        2. device 1 updates note 3; wait 12 ms",
    );
}

/// One timer stores the acknowledgements of all documents, so a later one must not postpone it.
#[test]
fn acknowledgement_is_stored_although_others_follow() {
    check(
        "seed 10724: a workspace for each user, tokens for 40 s, encrypted
        device 0: Browser, bob, relay 0, workspace
        device 1: Native, ann, relay 0, workspace, narrow window
        device 2: Browser, ann, relay 0, workspace, narrow window
        0. device 1 writes secret 0 with 0 bytes in note 1; wait 60 ms
        1. device 2 opens note 1; wait 0 ms
        2. device 1 writes secret 0 with 0 bytes in note 0; wait 600 ms
        3. device 1 erases secret 0 in note 0; wait 600 ms",
    );
}

/// A page that has just resumed reads an empty document again, which waits for its lease. The document would download meanwhile.
#[test]
fn bulk_edit_ends_at_once_after_a_wipe() {
    check(
        "seed 18157: a shared workspace, tokens for 3600 s, encrypted
        device 0: Browser, bob, relay 0
        device 1: Browser, ann, relay 0, workspace, narrow window
        device 2: Native, ann, relay 0, workspace, narrow window
        0. device 1 deletes note 1; wait 816 ms
        1. device 1 opens note 3; wait 2301 ms
        2. device 1 writes in note 2; wait 0 ms
        3. device 1 has its page cached for 52179 ms; wait 3 ms
        4. device 0 writes in note 2; wait 431 ms
        5. device 0 opens note 1; wait 275 ms
        6. device 0 writes in note 1; wait 95 ms
        7. device 0 has its page cached for 36456 ms; wait 180 ms
        8. device 0 writes in note 1; wait 7 ms
        9. device 0 opens note 1; wait 139 ms
        10. device 1 updates all up to note 3; wait 0 ms
        11. device 1 is wiped and signed out for 3499 ms; wait 2850 ms",
    );
}

/// A change of user closes a document whose last edit is only on the relay. Its ID must not continue from the stored copy.
#[test]
fn unstored_dots_are_not_reused_when_their_user_returns() {
    check(
        "seed 23007: a shared workspace, tokens for 40 s, encrypted
        device 0: Native, bob, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace, journal, guest at first
        0. device 1 switches to the other user; wait 0 ms
        1. device 1 writes secret 2 with 0 bytes in note 0; wait 3000 ms
        2. device 1 reseals note 0; wait 3000 ms
        3. device 1 has a full disk for 60000 ms; wait 2069 ms
        4. device 1 discards note 0; wait 19620 ms
        5. device 1 switches to the other user; wait 0 ms
        6. device 1 switches to the other user; wait 1027 ms
        7. device 1 writes in note 0; wait 36 ms",
    );
}

/// The client opens without its unreadable copy, and hears of a version that the relay then fails to store. Only that copy has it.
#[test]
fn change_that_a_relay_failed_to_store_is_requested_from_a_late_copy() {
    check(
        "seed 28076: a shared workspace, tokens for 3600 s, quota Bytes(2394), 2 linked relays
        device 0: Browser, ann, relay 1, workspace, journal, narrow window
        device 1: Browser, ann, relay 1, workspace, journal
        device 2: Native, ann, relay 1
        0. device 0 loads an app without a relay; wait 2047 ms
        1. device 0 writes in note 0; wait 41 ms
        2. device 0 writes 1500 bytes in note 0; wait 2315 ms
        3. device 0 loads an app with a new relay address; wait 199 ms
        4. device 1 writes in note 0; wait 174 ms
        5. relay 1 has a full disk for 996 ms; wait 2912 ms
        6. relay 1 has a full disk for 53921 ms; wait 24 ms
        7. relay 1 cannot reach the other relay for 53082 ms; wait 7 ms
        8. device 0 writes in note 1; wait 8 ms
        9. device 0 writes 1500 bytes in note 1; wait 14 ms
        10. device 0 erases a letter in note 0; wait 28 ms
        11. device 1 writes 1500 bytes in note 1; wait 14 ms
        12. device 1 writes 1500 bytes in note 0; wait 9 ms
        13. device 1 has a failing disk for 64 ms; wait 6780 ms
        14. device 1 discards note 0; wait 271 ms
        15. relay 1 has a full disk for 6671 ms; wait 10156 ms
        16. device 1 writes in note 1; wait 0 ms
        17. device 1 writes 1500 bytes in note 0; wait 1 ms
        18. device 0 closes note 0; wait 31 ms
        19. the relays restart with quota Some(Documents(2)); wait 172 ms
        20. relay 1 has a full disk for 82 ms; wait 10 ms
        21. device 1 writes 1500 bytes in note 0; wait 1252 ms
        22. device 0 discards note 0; wait 21 ms
        23. relay 1 has a full disk for 5861 ms; wait 0 ms
        24. device 1 deletes note 1; wait 159 ms
        25. device 0 has a failing disk for 60000 ms; wait 24 ms
        26. device 0 opens note 0; wait 1 ms
        27. device 2 has a failing disk for 60000 ms; wait 152 ms",
    );
}

/// The edit is kept in memory, because the disk and the network have both failed.
#[test]
fn destroying_a_document_drops_its_copy_in_memory() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s
        device 0: Browser, ann, relay 0
        0. device 0 is offline for 30000 ms; wait 1000 ms
        1. device 0 has a failing disk for 3000 ms; wait 0 ms
        2. device 0 writes in note 0; wait 3000 ms
        3. device 0 destroys note 0; wait 2000 ms
        4. device 0 opens note 0; wait 2000 ms",
    );
}

/// The core closes the background document while the relay is probed. That must not end the probe, or the client reconnects forever.
#[test]
fn closed_document_is_uploaded_after_the_probe_of_a_new_address() {
    check(
        "seed 233: a shared workspace, tokens for 3600 s, quota Documents(1)
        device 0: Browser, ann, relay 0
        device 1: Native, bob, relay 0, workspace
        35. device 1 is offline for 322 ms; wait 100 ms
        18. device 0 writes in note 0; wait 11 ms
        19. device 0 loads an app with a new relay address; wait 1184 ms",
    );
}

#[test]
fn probe_as_another_user_does_not_make_a_new_address_unrelated() {
    check(
        "seed 1415: a workspace for each user, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0
        5. device 0 updates all up to note 0; wait 1304 ms
        6. device 1 opens note 0; wait 863 ms
        24. device 1 loads an app with a new relay address; wait 2548 ms
        10. device 1 writes in note 0; wait 133 ms
        14. device 1 switches to the other user; wait 7807 ms",
    );
}

#[test]
fn open_that_joins_a_download_waits_for_later_changes() {
    check(
        "seed 5395: a shared workspace, tokens for 3600 s, expiry
        device 0: Native, ann, relay 0, workspace, narrow window
        device 1: Native, ann, relay 0, workspace
        2. device 0 opens note 3; wait 8 ms
        3. device 0 writes in note 1; wait 1839 ms
        4. device 0 closes note 3; wait 18 ms
        5. device 0 updates all up to note 0; wait 20 ms
        6. device 0 updates all up to note 2; wait 163 ms
        7. device 0 discards note 3; wait 710 ms
        8. device 0 writes in note 1; wait 1328 ms
        24. device 0 updates note 0; wait 500 ms
        25. device 0 deletes note 0; wait 564 ms
        26. relay 0 is backed up; wait 0 ms
        27. device 0 restores note 0; wait 1000 ms
        30. device 1 updates all up to note 3; wait 280 ms
        28. device 0 is offline for 31070 ms; wait 0 ms
        29. relay 0 is restored from its last backup; wait 31070 ms
        10. device 1 has a failing disk for 23 ms; wait 115 ms
        11. device 0 updates all up to note 3; wait 2 ms
        12. device 1 erases a letter in note 3; wait 65 ms
        39. device 0 writes in note 3; wait 205 ms",
    );
}

#[test]
fn copy_that_becomes_readable_counts_as_loaded() {
    check(
        "seed 8010: a shared workspace, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, workspace, journal
        device 2: Native, ann, relay 0
        24. device 0 writes in note 3; wait 128 ms
        29. device 1 opens note 1; wait 100 ms
        14. device 0 is offline without notice for 15527 ms; wait 0 ms
        22. device 1 updates all up to note 3; wait 138 ms
        18. device 0 has a failing disk for 60000 ms; wait 294 ms
        21. device 0 opens note 3; wait 54 ms",
    );
}

#[test]
fn offline_edit_is_uploaded_after_the_probe_of_a_new_address() {
    check(
        "seed 233: a shared workspace, tokens for 3600 s, quota Documents(1)
        device 0: Browser, ann, relay 0
        device 1: Native, bob, relay 0, workspace
        34. device 1 writes in note 0; wait 188 ms
        17. device 0 is offline for 5000 ms; wait 57 ms
        18. device 0 writes in note 0; wait 11 ms
        19. device 0 loads an app with a new relay address; wait 1184 ms",
    );
}

#[test]
fn refused_edit_of_the_first_release_stays_unsent_on_a_full_disk() {
    check(
        "seed 9175: a workspace for each user, tokens for 40 s, quota Documents(1)
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Native, ann, relay 0, workspace, narrow window
        device 2: Browser, ann, relay 0, workspace, narrow window
        0. device 1 restores note 2; wait 48 ms
        2. device 1 writes in note 2; wait 10 ms
        3. device 2 writes 1500 bytes in note 2; wait 1424 ms
        16. device 2 writes offline with the first release in note 1; wait 106 ms
        17. device 2 has a full disk for 7529 ms; wait 2 ms
        19. device 1 opens note 3; wait 15769 ms",
    );
}

/// The deletion opens, changes and closes the document while `open` reads the known relays.
#[test]
fn open_rereads_a_copy_that_has_changed_during_its_check() {
    check(
        "seed 12670: a workspace for each user, tokens for 3600 s, expiry, 2 linked relays
        device 0: Native, ann, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 1, workspace, journal, narrow window
        0. device 0 loses power for 0 ms; wait 13 ms
        1. device 1 erases a letter in note 1; wait 84 ms
        3. device 1 restores note 0; wait 280 ms
        4. device 0 erases a letter in note 0; wait 34 ms
        6. device 1 erases a letter in note 1; wait 0 ms
        7. device 0 closes note 0; wait 58 ms
        8. device 1 writes offline with the first release in note 0; wait 0 ms
        9. device 1 deletes note 0; wait 260 ms",
    );
}

#[test]
fn download_ends_when_a_full_relay_takes_back_its_changes() {
    check(
        "seed 15270: a shared workspace, tokens for 3600 s
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace, narrow window
        device 2: Native, bob, relay 0
        0. device 0 writes in note 0; wait 194 ms
        1. device 2 attaches a file to note 0; wait 0 ms
        2. device 0 removes a file from note 0; wait 531 ms
        20. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 547 } like device 0; wait 100 ms
        21. note 0 gets a Visit { is_hasty: true, is_killed: true, lifetime_ms: 99 } like device 2; wait 600 ms
        3. device 2 writes in note 1; wait 6866 ms
        4. device 0 opens note 3; wait 0 ms
        5. device 0 restores note 0; wait 47 ms
        26. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 942 } like device 1; wait 600 ms
        28. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 2900 } like device 0; wait 600 ms
        9. device 2 opens note 3; wait 20 ms
        10. device 1 copies a reference to note 2; wait 36 ms
        12. device 1 attaches a file to note 1; wait 58 ms
        13. device 0 writes in note 1; wait 0 ms
        14. device 0 opens note 1; wait 0 ms
        23. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 1473 } like device 1; wait 600 ms
        24. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 147 } like device 1; wait 600 ms
        25. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 284 } like device 2; wait 0 ms
        30. device 0 updates note 3; wait 20 ms
        17. relay 0 has a full disk for 1500 ms; wait 0 ms
        18. relay 0 is wiped; wait 896 ms
        19. device 0 switches to the other user; wait 1991 ms",
    );
}

/// The relay answers the instance that was closed a moment ago.
#[test]
fn reopened_document_does_not_load_from_an_earlier_answer() {
    check(
        "seed 2015: a workspace for each user, tokens for 3600 s, expiry
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Browser, bob, relay 0, journal, narrow window
        device 2: Browser, bob, relay 0, narrow window
        31. note 0 gets a Visit { is_hasty: false, is_killed: true, lifetime_ms: 2651 } like device 1; wait 0 ms
        32. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 1307 } like device 2; wait 0 ms
        33. note 0 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 1995 } like device 1; wait 100 ms
        0. device 1 erases a letter in note 0; wait 53 ms
        1. device 1 writes in note 0; wait 0 ms",
    );
}

/// That write succeeds while the next user's document of the same name is still in memory.
#[test]
fn write_of_the_previous_user_saves_nothing_for_the_next() {
    check(
        "seed 7987: a shared workspace, tokens for 3600 s, encrypted
        device 0: Native, ann, relay 0, workspace
        device 1: Browser, bob, relay 0, workspace, journal, narrow window
        22. device 1 opens note 0; wait 0 ms
        4. device 1 has a failing disk for 60000 ms; wait 8 ms
        19. device 0 writes in note 0; wait 0 ms
        8. device 0 discards note 1; wait 197 ms
        9. device 1 switches to the other user; wait 19 ms
        32. device 1 opens note 0; wait 60 ms
        33. device 1 writes secret 2 with 0 bytes in note 0; wait 600 ms",
    );
}

/// The note is written before its download while the disk fails, so the page keeps it in memory to reuse its replica ID.
#[test]
fn copy_that_is_also_kept_in_memory_is_evicted() {
    check(
        "seed 383: a shared workspace, tokens for 3600 s, partial sync, 2 linked relays
        device 0: Browser, bob, relay 0, workspace
        device 1: Native, ann, relay 1, narrow window
        9. device 0 has a failing disk for 60000 ms; wait 92 ms
        36. device 0 loses power for 0 ms; wait 2 ms
        23. device 0 updates all up to note 1; wait 201 ms
        16. device 0 updates all up to note 1; wait 6 ms
        21. device 0 writes in note 0; wait 9 ms
        22. device 0 has a full disk for 60000 ms; wait 41 ms
        26. device 0 closes note 1; wait 3010 ms",
    );
}

/// The journal began with an empty document, and the download was stored as a snapshot.
#[test]
fn journal_keeps_the_versions_after_a_first_download() {
    check(
        "seed 8839: a shared workspace, tokens for 3600 s, quota Bytes(2067), expiry, history
        device 0: Native, ann, relay 0, workspace, narrow window
        device 1: Browser, bob, relay 0, workspace, journal
        device 2: Native, bob, relay 0, narrow window
        3. device 1 copies a reference to note 2; wait 2949 ms
        4. device 0 writes 1500 bytes in note 2; wait 234 ms
        35. device 0 writes in note 2; wait 500 ms
        36. device 0 deletes note 2; wait 749 ms
        23. device 1 writes 1500 bytes in note 2; wait 530 ms",
    );
}
