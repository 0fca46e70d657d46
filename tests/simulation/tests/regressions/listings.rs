//! Stories in which a workspace's listing must show a purge, a revocation or a deletion.

use super::check;

/// The disk becomes readable after the listing is complete, so the workspace must open the unlisted copy.
#[test]
fn revoked_copy_that_a_late_scan_finds_leaves_the_listing() {
    check(
        "seed 47667: a shared workspace, tokens for 40 s
        device 0: Browser, ann, relay 0, workspace
        device 1: Native, ann, relay 0, workspace, narrow window
        1. device 0 writes in note 0; wait 26 ms
        2. device 0 loses power for 0 ms; wait 202 ms
        10. device 0 has a failing disk for 39678 ms; wait 162 ms
        14. device 0 loses power for 321 ms; wait 168 ms
        20. ann's right becomes None; wait 0 ms
        22. ann's share of note 1 becomes Some(Write); wait 3000 ms",
    );
}

/// The relay reports the purge while the full disk has no copy, so the workspace must ask again.
#[test]
fn purged_copy_that_is_stored_late_leaves_the_listing() {
    check(
        "seed 38581: a shared workspace, tokens for 3600 s
        device 0: Browser, bob, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, workspace
        device 2: Browser, ann, relay 0, workspace
        1. device 0 loses power for 29 ms; wait 213 ms
        2. device 0 writes in note 0; wait 18 ms
        4. device 0 has a full disk for 60000 ms; wait 2143 ms
        5. device 0 writes in note 0; wait 356 ms
        32. device 1 has its relay purge note 0; wait 24 ms
        30. device 0 writes in note 1; wait 1451 ms",
    );
}

/// The relay refuses an open document before its first write succeeds, and does not repeat the refusal.
#[test]
fn revocation_applies_to_a_copy_that_is_stored_afterwards() {
    check(
        "seed 29923: a shared workspace, tokens for 40 s
        device 0: Browser, ann, relay 0, workspace
        device 1: Native, ann, relay 0, workspace
        device 2: Native, ann, relay 0, workspace, narrow window
        8. device 1 has a full disk for 60000 ms; wait 17 ms
        10. device 0 updates note 3; wait 497 ms
        44. device 2 updates note 1; wait 0 ms
        36. ann's right becomes None; wait 0 ms
        37. ann's share of note 1 becomes Some(Read); wait 3000 ms
        26. device 0 has a full disk for 60000 ms; wait 16620 ms",
    );
}

/// A `Forbidden` error must not replace the stored purge, or the client refills the wiped relay after a restart.
#[test]
fn denied_access_keeps_a_known_purge() {
    check(
        "seed 59785: a shared workspace, tokens for 40 s
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, workspace
        device 2: Native, ann, relay 0, workspace
        50. device 0 opens note 1; wait 59 ms
        51. device 0 writes in note 1; wait 139 ms
        48. device 1 has its relay purge note 1; wait 13398 ms
        49. relay 0 is wiped; wait 25 ms
        43. ann's right becomes None; wait 0 ms
        44. ann's share of note 0 becomes Some(Read); wait 40000 ms
        17. device 0 loses power for 0 ms; wait 4006 ms",
    );
}

/// The relay's `Shut` message for the closed instance arrives before its refusal of the new one.
#[test]
fn document_that_is_reopened_during_its_purge_is_refused() {
    check(
        "seed 14028: a workspace for each user, tokens for 3600 s, quota Documents(1)
        device 0: Native, bob, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, workspace, narrow window
        device 2: Browser, ann, relay 0, workspace, narrow window, tab of device 1
        2. device 2 loses power for 0 ms; wait 0 ms
        3. device 1 opens note 1; wait 32 ms
        5. device 0 writes 1500 bytes in note 0; wait 2 ms
        7. device 1 loses power for 0 ms; wait 38 ms
        12. device 0 deletes note 0; wait 1717 ms
        17. device 1 opens note 1; wait 8 ms
        19. device 2 writes in note 1; wait 33 ms
        20. device 2 has its relay purge note 1; wait 28 ms
        18. device 2 opens note 1; wait 233 ms",
    );
}

/// A tab rereads the version of a document that it closes, even if it leads at that time.
#[test]
fn former_leader_lists_the_version_that_its_sibling_has_stored() {
    check(
        "seed 34342: a shared workspace, tokens for 40 s, quota Bytes(2102)
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, workspace
        device 2: Browser, ann, relay 0, workspace, tab of device 1
        3. device 1 writes 1500 bytes in note 3; wait 42 ms
        4. device 2 gets no new token for 30027 ms; wait 1455 ms
        6. device 2 is offline without notice for 62 ms; wait 23 ms
        12. device 2 writes 1500 bytes in note 1; wait 96 ms
        15. device 1 discards note 1; wait 2980 ms",
    );
}

/// The listing keeps the purge of a closed document whose only changes wait for a full disk.
#[test]
fn purged_document_stays_unlisted_when_its_failed_write_succeeds() {
    check(
        "seed 77992: a workspace for each user, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Native, ann, relay 0, narrow window
        device 2: Browser, ann, relay 0, workspace, journal
        device 3: Browser, ann, relay 0, workspace, narrow window, tab of device 0
        0. device 3 writes in note 0; wait 0 ms
        6. device 0 erases a letter in note 2; wait 11137 ms
        8. device 3 writes in note 2; wait 6 ms
        9. device 3 has a full disk for 60000 ms; wait 0 ms
        35. device 2 has its relay purge note 1; wait 296 ms
        17. device 0 writes in note 1; wait 873 ms
        18. device 1 erases a letter in note 3; wait 19405 ms
        23. device 3 opens note 1; wait 0 ms",
    );
}

/// Changes that are kept during a change of user carry the other user's grants, so their first refusal is not reported.
#[test]
fn refusal_is_reported_once_other_grants_no_longer_explain_it() {
    check(
        "seed 49315: a workspace for each user, tokens for 3600 s
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, bob, relay 0, workspace
        0. device 0 opens note 0; wait 1000 ms
        1. device 0 has a failing disk for 60000 ms; wait 36 ms
        2. device 1 has its relay purge note 0; wait 500 ms
        3. device 0 writes in note 0; wait 500 ms
        4. device 0 switches to the other user; wait 20 ms
        5. device 0 switches to the other user; wait 2000 ms",
    );
}

/// A tab in the back/forward cache misses the acknowledgement that its sibling stores.
#[test]
fn purged_document_is_not_unsent_if_a_sibling_tab_has_uploaded_it() {
    check(
        "seed 54950: a shared workspace, tokens for 3600 s
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace
        device 2: Browser, ann, relay 0
        device 3: Browser, ann, relay 0, tab of device 1
        16. device 3 opens note 0; wait 0 ms
        17. device 3 writes in note 0; wait 20 ms
        18. device 3 has its page cached for 2965 ms; wait 770 ms
        12. device 0 has its relay purge note 0; wait 95 ms",
    );
}

/// The sibling has finished the comparison when the tab first connects, and the relay does not state its version without access.
#[test]
fn tab_withdraws_the_acknowledgements_that_its_sibling_has_withdrawn() {
    check(
        "seed 29151: a shared workspace, tokens for 3600 s
        device 0: Browser, ann, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace, tab of device 0
        0. device 0 is offline for 10000 ms; wait 0 ms
        1. device 0 opens note 0; wait 0 ms
        2. device 1 opens note 0; wait 500 ms
        3. device 1 writes in note 0; wait 3000 ms
        4. ann's right becomes None; wait 0 ms
        5. relay 0 is wiped; wait 20000 ms",
    );
}

#[test]
fn tab_reloads_between_a_download_and_its_notice() {
    check(
        "seed 75221: a shared workspace, tokens for 40 s
        device 0: Browser, bob, relay 0, narrow window
        device 1: Browser, ann, relay 0, workspace, journal, narrow window
        device 2: Browser, ann, relay 0, workspace, narrow window
        device 3: Browser, ann, relay 0, workspace, narrow window, tab of device 2
        44. device 3 opens note 1; wait 62 ms
        4. device 1 discards note 0; wait 139 ms
        5. device 1 erases a letter in note 1; wait 5 ms
        6. device 1 writes in note 3; wait 1585 ms
        30. device 1 writes in note 2; wait 300 ms
        31. device 1 writes in note 2; wait 300 ms
        32. device 2 opens note 2; wait 1000 ms
        33. device 2 is offline for 777600000 ms; wait 0 ms
        22. device 1 writes in note 3; wait 0 ms
        25. device 0 erases a letter in note 1; wait 217 ms
        27. device 3 reloads the page; wait 36 ms",
    );
}

/// The first user's workspace is still closing, and must not share its listing with the next user's.
#[test]
fn next_user_does_not_inherit_the_listing_of_a_closing_workspace() {
    check(
        "seed 13657: a shared workspace, tokens for 3600 s, expiry, encrypted
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Native, bob, relay 0, workspace, narrow window
        device 2: Browser, bob, relay 0, narrow window
        36. device 0 writes in note 2; wait 0 ms
        31. device 0 reloads the page; wait 1283 ms
        27. device 0 deletes note 1; wait 0 ms
        28. device 0 reopens the workspace; wait 0 ms
        7. device 0 switches to the other user; wait 1402 ms",
    );
}

/// A scan finds no copy while the write waits for its retry. The listing must keep the purge meanwhile.
#[test]
fn purged_document_stays_unlisted_while_its_acknowledged_edit_is_unstored() {
    check(
        "seed 31865: a shared workspace, tokens for 3600 s
        device 0: Browser, bob, relay 0, workspace, journal
        device 1: Native, ann, relay 0, workspace, narrow window
        device 2: Browser, ann, relay 0, workspace, narrow window
        device 3: Browser, ann, relay 0, narrow window, tab of device 2
        0. device 3 opens note 0; wait 0 ms
        1. device 0 writes in note 3; wait 0 ms
        2. device 0 has a failing disk for 60000 ms; wait 292 ms
        3. device 0 closes note 3; wait 9560 ms
        4. device 0 writes in note 0; wait 1765 ms
        5. device 1 writes in note 3; wait 8 ms
        6. device 1 has its relay purge note 3; wait 28 ms",
    );
}

/// A tab shows the purge of the destroyed copy until it has read the storage again. That says nothing about the new document.
#[test]
fn purged_name_is_reused_before_a_sibling_notices_the_removal() {
    check(
        "seed 17220: a shared workspace, tokens for 40 s, quota Bytes(3577)
        device 0: Native, bob, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace, narrow window
        device 2: Native, ann, relay 0, workspace, narrow window
        device 3: Browser, ann, relay 0, workspace, narrow window, tab of device 1
        40. device 0 opens note 0; wait 600 ms
        41. device 0 writes in note 0; wait 247 ms
        42. device 0 writes in note 0; wait 161 ms
        43. device 0 writes in note 0; wait 294 ms
        44. device 0 writes in note 0; wait 75 ms
        45. device 0 writes in note 0; wait 6 ms
        46. device 0 loses power for 816 ms; wait 100 ms
        47. device 0 writes in note 0; wait 97 ms
        48. device 0 writes in note 0; wait 167 ms
        49. device 0 writes in note 0; wait 267 ms
        50. device 0 is offline for 816 ms; wait 0 ms
        51. device 0 writes in note 0; wait 280 ms
        0. device 3 gets no new token for 53277 ms; wait 53277 ms
        1. device 3 opens note 0; wait 61 ms
        2. device 0 opens note 0; wait 6 ms
        3. device 1 opens note 0; wait 248 ms
        4. device 0 writes 1500 bytes in note 0; wait 322 ms
        5. device 1 writes 1500 bytes in note 0; wait 56 ms
        6. device 3 writes 1500 bytes in note 0; wait 0 ms
        7. device 0 erases a letter in note 0; wait 1706 ms
        8. device 1 erases a letter in note 0; wait 0 ms
        29. device 1 opens note 0; wait 49 ms
        30. device 3 opens note 0; wait 51 ms
        9. device 1 writes in note 0; wait 2853 ms
        10. device 0 writes 1500 bytes in note 0; wait 2492 ms
        36. device 1 writes in note 0; wait 2 ms
        37. device 1 has its relay purge note 0; wait 2568 ms
        32. device 3 is offline for 2980 ms; wait 261 ms
        33. device 3 writes in note 0; wait 36 ms
        34. device 3 destroys note 0; wait 27 ms
        35. device 3 updates note 0; wait 96 ms",
    );
}

/// A new epoch withdraws the acknowledgements of open documents. A listed purge reinstates them, because this relay will not.
#[test]
fn purged_document_does_not_become_unsent_when_a_wiped_relay_denies_access() {
    check(
        "seed 1: a shared workspace, tokens for 40 s
        device 0: Browser, ann, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace
        0. device 0 opens note 1; wait 60 ms
        1. device 0 writes in note 1; wait 2000 ms
        2. device 1 has its relay purge note 1; wait 13000 ms
        3. relay 0 is wiped; wait 25 ms
        4. ann's right becomes None; wait 0 ms
        5. ann's share of note 0 becomes Some(Read); wait 40000 ms
        6. device 0 loses power for 0 ms; wait 4000 ms",
    );
}

/// The relay's answer to the bulk edit is older than the call of `open`.
#[test]
fn open_waits_for_news_after_a_bulk_edit_has_opened_the_document() {
    check(
        "seed 6468: a workspace for each user, tokens for 3600 s, partial sync, 2 linked relays
        device 0: Native, ann, relay 1
        device 1: Browser, ann, relay 0, workspace, narrow window
        1. device 1 deletes note 0; wait 0 ms
        4. device 1 writes in note 2; wait 30 ms
        6. device 0 erases a letter in note 3; wait 89 ms
        7. relay 0 cannot reach the other relay for 22849 ms; wait 0 ms
        43. device 1 writes in note 0; wait 100 ms
        10. device 1 writes in note 2; wait 3 ms
        11. device 0 switches to the other user; wait 54 ms
        13. device 0 opens note 2; wait 24 ms
        35. note 1 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 153 } like device 0; wait 0 ms
        36. note 1 gets a Visit { is_hasty: true, is_killed: false, lifetime_ms: 1095 } like device 1; wait 600 ms
        16. device 1 switches to the other user; wait 73 ms
        17. device 1 writes in note 1; wait 13355 ms
        19. device 1 loses power for 0 ms; wait 160 ms
        37. note 1 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 173 } like device 1; wait 100 ms
        38. note 1 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 388 } like device 0; wait 600 ms
        39. note 1 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 1876 } like device 1; wait 100 ms
        20. device 1 writes in note 0; wait 74 ms
        22. device 0 opens note 0; wait 14870 ms
        47. device 1 writes in note 1; wait 20 ms
        48. device 1 closes note 1; wait 6046 ms
        49. device 0 writes in note 1; wait 0 ms
        50. device 1 updates note 1; wait 100 ms
        51. device 1 opens note 1; wait 5 ms",
    );
}

/// The sibling's notice is still on its way.
#[test]
fn bulk_edit_sees_the_copy_that_a_sibling_has_just_created() {
    check(
        "seed 6063: a shared workspace, tokens for 3600 s, quota Documents(1), partial sync
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, ann, relay 0
        device 2: Browser, bob, relay 0, tab of device 0
        55. device 0 writes in note 0; wait 0 ms
        56. device 0 opens note 0; wait 0 ms
        3. device 0 is offline without notice for 7429 ms; wait 18939 ms
        4. device 0 erases a letter in note 2; wait 1582 ms
        39. device 2 opens note 0; wait 300 ms
        14. note 1 gets a Visit { is_hasty: false, is_killed: false, lifetime_ms: 213 } like device 0; wait 600 ms
        5. device 2 writes 1500 bytes in note 1; wait 16 ms
        6. device 2 opens note 2; wait 4 ms
        40. device 0 updates all up to note 3; wait 187 ms",
    );
}
