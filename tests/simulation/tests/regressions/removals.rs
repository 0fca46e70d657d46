//! Stories in which a copy or a commit leaves a device.

use super::check;

/// The read that opens a document also applies the wipe, so the wipe cannot close that document.
#[test]
fn bulk_edit_downloads_nothing_after_a_wipe() {
    check(
        "seed 2651: a shared workspace, tokens for 3600 s, rules
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Browser, bob, relay 0, workspace, journal
        device 2: Browser, ann, relay 0, workspace, narrow window
        9. device 1 writes in note 1; wait 33 ms
        14. device 1 updates all up to note 3; wait 11 ms
        15. device 1 is wiped and signed out for 3233 ms; wait 68 ms
        10. device 0 writes in note 3; wait 1835 ms",
    );
}

/// The background document closes after the announcement of the removal, and before the client reads it.
#[test]
fn destroyed_edit_does_not_return_from_memory() {
    check(
        "seed 2130: a shared workspace, tokens for 40 s, quota Bytes(3655)
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Native, ann, relay 0
        device 2: Browser, bob, relay 0
        device 3: Browser, bob, relay 0, tab of device 2
        0. device 0 writes 1500 bytes in note 0; wait 27 ms
        25. ann's share of note 1 becomes Some(Write); wait 40000 ms
        8. device 0 writes 1500 bytes in note 3; wait 15984 ms
        9. device 3 writes 1500 bytes in note 0; wait 58 ms
        21. device 3 destroys note 0; wait 626 ms",
    );
}

/// The sibling stores its open document again after each eviction.
#[test]
fn copy_is_evicted_once_a_sibling_has_closed_it() {
    check(
        "seed 1643: a workspace for each user, tokens for 3600 s, partial sync
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Native, ann, relay 0, narrow window
        device 2: Native, ann, relay 0, workspace, narrow window
        device 3: Browser, ann, relay 0, narrow window, tab of device 0
        43. device 3 writes in note 3; wait 18 ms
        14. device 0 writes in note 3; wait 2214 ms
        39. device 3 opens note 3; wait 131 ms
        40. device 3 writes in note 3; wait 16 ms
        23. device 1 writes in note 2; wait 18666 ms
        29. device 3 closes note 3; wait 2 ms",
    );
}

/// The process keeps that edit in memory, under the same name.
#[test]
fn unsent_edit_of_the_previous_user_delays_no_eviction() {
    check(
        "seed 2673: a shared workspace, tokens for 3600 s, partial sync
        device 0: Native, bob, relay 0, narrow window
        device 1: Browser, ann, relay 0, workspace
        device 2: Native, ann, relay 0
        22. note 1 gets a Visit { is_hasty: false, is_killed: true, lifetime_ms: 1150 } like device 1; wait 100 ms
        13. device 1 has a full disk for 12492 ms; wait 31 ms
        16. device 1 writes in note 2; wait 0 ms
        18. device 1 switches to the other user; wait 191 ms
        20. device 1 writes in note 2; wait 25 ms",
    );
}

/// The client needs a replica ID for the session, as it does when it starts without its storage.
#[test]
fn page_that_resumes_without_its_storage_evicts_later() {
    check(
        "seed 3353: a shared workspace, tokens for 40 s, expiry, partial sync
        device 0: Native, bob, relay 0, workspace
        device 1: Browser, bob, relay 0, workspace, narrow window
        device 2: Browser, ann, relay 0, workspace, narrow window
        71. device 2 updates note 0; wait 0 ms
        72. device 1 reloads the page; wait 4 ms
        8. device 0 restores note 0; wait 1688 ms
        10. device 1 opens note 0; wait 0 ms
        11. device 1 has a failing disk for 60000 ms; wait 50 ms
        12. device 0 discards note 1; wait 2134 ms
        43. device 1 reloads the page; wait 140 ms
        46. device 1 has its page cached for 1450 ms; wait 8 ms",
    );
}

/// A refused creation takes all unsent commits along, so each of them must be withdrawn.
#[test]
fn commit_that_a_sibling_uploads_is_not_listed_as_refused() {
    check(
        "seed 2506: a workspace for each user, tokens for 3600 s, quota Bytes(3671), rules
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, bob, relay 0, workspace, narrow window
        device 2: Browser, ann, relay 0, workspace, narrow window
        device 3: Browser, bob, relay 0, workspace, narrow window, tab of device 1
        25. device 3 opens note 0; wait 100 ms
        29. device 1 writes in note 0; wait 0 ms
        30. device 3 writes 8 bytes in note 0; wait 0 ms
        20. device 1 opens note 0; wait 551 ms",
    );
}

/// The page merges its sibling's unsent edit while it renews its lease, and must not take that edit for a download.
#[test]
fn revocation_keeps_the_edit_that_a_resumed_page_has_merged() {
    check(
        "seed 6640: a shared workspace, tokens for 40 s, quota Bytes(2388)
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Native, ann, relay 0, workspace, narrow window
        device 2: Browser, ann, relay 0, narrow window
        device 3: Browser, ann, relay 0, workspace, narrow window, tab of device 0
        49. ann's right becomes None; wait 0 ms
        8. device 1 writes 1500 bytes in note 3; wait 19 ms
        59. device 0 opens note 0; wait 50 ms
        61. device 0 has its page cached for 5789 ms; wait 0 ms
        12. device 3 writes 1500 bytes in note 0; wait 298 ms",
    );
}

/// The relay's state lacks the first commit's anchor, which the second commit needs to find its place.
#[test]
fn refused_work_beside_a_dropped_tombstone_is_listed_whole() {
    check(
        "seed 5871: a workspace for each user, tokens for 3600 s, rules
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, journal
        device 2: Native, ann, relay 0
        device 3: Browser, ann, relay 0, narrow window, tab of device 0
        8. device 3 writes in note 0; wait 300 ms
        9. device 0 writes in note 0; wait 300 ms
        10. device 1 opens note 0; wait 1000 ms
        11. device 1 is offline for 777600000 ms; wait 0 ms
        12. device 3 erases a letter in note 0; wait 300 ms
        13. device 3 erases a letter in note 0; wait 300 ms
        21. device 1 writes in note 0; wait 1000 ms
        57. device 3 writes in note 0; wait 0 ms
        58. device 3 writes in note 0; wait 40 ms
        59. device 0 writes in note 0; wait 0 ms
        16. eight days pass; wait 0 ms
        17. device 1 writes 8 bytes in note 0; wait 0 ms",
    );
}

/// The page reads its documents in turn, and the second read applies the replacement of the first copy.
#[test]
fn resumed_page_does_not_merge_a_copy_that_was_replaced() {
    check(
        "seed 8896: a workspace for each user, tokens for 3600 s, rules
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, workspace, narrow window
        device 2: Native, ann, relay 0, workspace, narrow window
        device 3: Browser, ann, relay 0, workspace, narrow window, tab of device 0
        35. device 3 writes 8 bytes in note 0; wait 100 ms
        36. device 0 writes in note 0; wait 10 ms
        38. device 0 writes in note 0; wait 10 ms
        11. device 3 opens note 1; wait 0 ms
        13. device 1 writes 8 bytes in note 0; wait 217 ms
        14. device 1 writes in note 0; wait 171 ms
        18. device 1 writes in note 0; wait 163 ms
        23. device 1 writes in note 0; wait 158 ms
        24. device 1 writes in note 0; wait 54 ms
        25. device 1 writes 8 bytes in note 0; wait 114 ms
        26. device 1 is offline for 372 ms; wait 100 ms
        27. device 1 writes in note 0; wait 279 ms
        0. device 2 writes in note 1; wait 47 ms
        49. device 3 opens note 0; wait 40 ms
        50. device 0 opens note 0; wait 10 ms
        51. device 3 is offline for 84 ms; wait 19 ms
        52. device 3 writes in note 0; wait 100 ms
        53. device 3 writes in note 0; wait 100 ms
        54. device 0 writes 8 bytes in note 0; wait 10 ms
        55. device 3 writes 8 bytes in note 0; wait 100 ms
        56. device 3 writes in note 0; wait 0 ms
        57. device 3 has its page cached for 1000 ms; wait 98 ms
        58. device 3 writes 8 bytes in note 0; wait 100 ms",
    );
}

/// A rule refused the refill of a wiped relay, and another device then uploaded the same change.
#[test]
fn lost_change_is_not_set_aside_after_its_document_has_closed() {
    check(
        "seed 7266: a shared workspace, tokens for 3600 s, rules
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Browser, bob, relay 0, workspace
        device 2: Native, bob, relay 0, workspace
        22. device 1 updates all up to note 1; wait 0 ms
        5. device 1 opens note 0; wait 1760 ms
        11. device 1 writes 8 bytes in note 1; wait 100 ms
        7. relay 0 has a full disk for 1500 ms; wait 0 ms
        8. relay 0 is wiped; wait 890 ms
        9. device 0 switches to the other user; wait 2083 ms
        16. device 2 writes 8 bytes in note 1; wait 600 ms
        20. device 2 writes in note 1; wait 4462 ms",
    );
}

/// The same for a document that a reload has closed.
#[test]
fn lost_change_is_not_set_aside_after_a_reload() {
    check(
        "seed 5386: a shared workspace, tokens for 3600 s, rules
        device 0: Browser, bob, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, narrow window
        device 2: Browser, ann, relay 0, workspace, narrow window
        17. device 2 updates all up to note 1; wait 80 ms
        7. device 1 is offline for 2000 ms; wait 53 ms
        36. device 2 writes 8 bytes in note 0; wait 10 ms
        38. device 2 writes in note 0; wait 100 ms
        39. device 2 writes in note 0; wait 40 ms
        40. device 2 writes in note 0; wait 40 ms
        41. device 2 reloads the page; wait 76 ms
        8. relay 0 has a full disk for 1500 ms; wait 0 ms
        9. relay 0 is wiped; wait 610 ms
        10. device 0 switches to the other user; wait 2286 ms",
    );
}

/// The destroy has removed the edit, so the edit is not late.
#[test]
fn deletion_that_a_destroy_overtakes_is_never_stored() {
    check(
        "seed 6057: a shared workspace, tokens for 3600 s, encrypted
        device 0: Native, bob, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace, journal, narrow window
        device 2: Native, ann, relay 0, workspace, narrow window
        4. device 1 writes in note 0; wait 31 ms
        6. relay 0 is wiped; wait 12752 ms
        7. device 1 deletes note 0; wait 0 ms
        20. device 1 destroys note 0; wait 10 ms
        21. device 1 writes in note 0; wait 0 ms",
    );
}
