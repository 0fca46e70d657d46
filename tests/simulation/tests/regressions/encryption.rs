//! Stories with encrypted documents.

use super::check;

/// A `Gap` request for earlier changes makes the relay repeat a running storage read.
#[test]
fn key_check_crosses_a_read_of_the_relay() {
    check(
        "seed 1003: a shared workspace, tokens for 40 s, encrypted
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, workspace, guest at first
        device 2: Native, ann, relay 0, workspace
        1. eight days pass; wait 49 ms
        4. device 0 writes in note 3; wait 13089 ms
        6. eight days pass; wait 7 ms
        31. device 1 switches to the other user; wait 9 ms
        10. eight days pass; wait 296 ms
        11. eight days pass; wait 1999 ms
        13. eight days pass; wait 8 ms
        14. device 0 opens note 1; wait 8316 ms
        15. device 0 writes in note 0; wait 235 ms
        16. device 1 writes in note 3; wait 29 ms
        17. eight days pass; wait 10 ms
        41. device 1 reloads the page; wait 290 ms
        18. eight days pass; wait 82 ms
        19. device 0 writes in note 1; wait 274 ms
        32. ann's right becomes Some(Read); wait 0 ms
        33. ann's share of note 0 becomes Some(Read); wait 40000 ms
        47. device 2 imports copy 0 into note 0; wait 600 ms
        48. device 2 writes secret 2 with 0 bytes in note 0; wait 600 ms
        49. device 2 reseals note 0; wait 0 ms
        36. device 0 closes note 1; wait 27 ms
        50. device 0 writes secret 2 with 0 bytes in note 0; wait 60 ms
        52. device 0 is offline for 4108 ms; wait 3000 ms
        43. device 1 writes in note 1; wait 866 ms",
    );
}

/// A device without the key has acknowledgements, but none of their changes.
#[test]
fn empty_copy_forgets_the_acknowledgements_of_a_wiped_relay() {
    check(
        "seed 5635: a shared workspace, tokens for 3600 s, encrypted
        device 0: Native, ann, relay 0, workspace
        device 1: Browser, bob, relay 0
        device 2: Browser, ann, relay 0, workspace
        30. device 0 rotates the key; wait 60 ms
        31. device 0 writes in note 0; wait 60 ms
        21. device 1 opens note 0; wait 1682 ms
        23. relay 0 has a full disk for 1500 ms; wait 0 ms
        24. relay 0 is wiped; wait 620 ms",
    );
}

/// The tab with the old key cannot upload, so only its outbox entry shows the loss.
#[test]
fn withdrawal_renews_an_outbox_entry_that_a_sibling_has_deleted() {
    check(
        "seed 3665: a workspace for each user, tokens for 40 s, encrypted
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Native, ann, relay 0, workspace
        device 2: Native, ann, relay 0
        device 3: Browser, ann, relay 0, workspace, narrow window, tab of device 0
        0. device 1 writes in note 0; wait 6653 ms
        1. device 3 opens note 1; wait 20 ms
        3. device 0 erases a letter in note 0; wait 2 ms
        55. device 0 imports copy 2 into note 0; wait 3000 ms
        56. device 3 writes secret 2 with 0 bytes in note 0; wait 0 ms
        39. device 0 rotates the key; wait 3000 ms
        40. device 0 writes in note 0; wait 0 ms
        18. device 3 writes in note 1; wait 300 ms
        23. device 0 deletes note 1; wait 300 ms
        26. device 3 restores note 1; wait 300 ms
        28. device 0 restores note 1; wait 300 ms
        29. device 0 deletes note 1; wait 300 ms
        31. device 0 deletes note 1; wait 300 ms
        33. device 0 deletes note 1; wait 300 ms
        34. device 3 restores note 1; wait 300 ms
        6. device 2 is offline without notice for 16134 ms; wait 23 ms
        7. relay 0 is restored from its last backup; wait 646 ms
        9. relay 0 is restored from its last backup; wait 1021 ms
        11. device 1 is offline for 76 ms; wait 9345 ms",
    );
}

/// The state keeps the erased text's tombstones, because a live edit comes without its anchors.
#[test]
fn live_edit_follows_the_state_of_an_erasure() {
    check(
        "seed 2096: a workspace for each user, tokens for 3600 s, expiry, encrypted
        device 0: Native, ann, relay 0
        device 1: Browser, ann, relay 0, workspace, narrow window
        device 2: Browser, ann, relay 0, workspace
        2. device 0 has a full disk for 60000 ms; wait 243 ms
        4. device 0 writes in note 0; wait 0 ms
        40. device 2 writes secret 2 with 0 bytes in note 0; wait 3000 ms
        43. device 0 writes secret 2 with 0 bytes in note 0; wait 600 ms
        44. device 2 erases secret 2 in note 0; wait 600 ms",
    );
}

#[test]
fn request_for_an_acknowledgement_does_not_cancel_a_key_check() {
    check(
        "seed 39472: a shared workspace, tokens for 3600 s, encrypted
        device 0: Browser, ann, relay 0, workspace, narrow window
        device 1: Native, ann, relay 0, workspace, narrow window
        device 2: Browser, ann, relay 0, workspace
        30. device 1 writes secret 2 with 0 bytes in note 0; wait 0 ms
        9. device 1 has a full disk for 15678 ms; wait 2 ms
        32. device 0 reseals note 0; wait 60 ms
        33. device 1 reseals note 0; wait 600 ms
        18. device 0 is offline for 1668 ms; wait 2707 ms
        19. device 0 erases a letter in note 0; wait 2640 ms
        21. device 1 has a full disk for 30 ms; wait 32 ms
        22. device 0 has a failing disk for 17510 ms; wait 1889 ms
        23. device 0 rotates the key; wait 0 ms
        24. device 0 reseals note 0; wait 0 ms
        25. device 0 writes in note 0; wait 60 ms",
    );
}

#[test]
fn live_edit_of_an_import_crosses_a_later_import() {
    check(
        "seed 40562: a shared workspace, tokens for 3600 s, expiry, encrypted, 2 linked relays
        device 0: Browser, bob, relay 1, workspace, narrow window
        device 1: Native, bob, relay 1, workspace, narrow window
        device 2: Browser, ann, relay 0, workspace, journal
        55. device 0 reseals note 0; wait 0 ms
        50. device 0 imports copy 0 into note 0; wait 60 ms
        51. device 2 imports copy 1 into note 0; wait 60 ms
        52. device 0 writes secret 2 with 0 bytes in note 0; wait 600 ms",
    );
}

#[test]
fn live_edit_of_an_import_into_an_existing_note_crosses_a_later_import() {
    check(
        "seed 44357: a shared workspace, tokens for 40 s, encrypted
        device 0: Browser, ann, relay 0, workspace
        device 1: Browser, bob, relay 0, workspace, journal, narrow window
        device 2: Browser, ann, relay 0, workspace, journal
        12. device 1 updates note 0; wait 0 ms
        6. device 0 gets no new token for 31015 ms; wait 31015 ms
        17. device 1 reseals note 0; wait 600 ms
        25. device 0 imports copy 1 into note 0; wait 0 ms
        26. device 1 imports copy 0 into note 0; wait 60 ms
        27. device 1 writes secret 2 with 0 bytes in note 0; wait 3000 ms",
    );
}

#[test]
fn edit_of_an_import_is_stored_after_the_download_of_a_later_import() {
    check(
        "seed 73052: a shared workspace, tokens for 3600 s, encrypted
        device 0: Browser, bob, relay 0, journal
        device 1: Browser, ann, relay 0, workspace
        0. device 0 writes in note 0; wait 40 ms
        1. device 1 deletes note 0; wait 27 ms
        2. device 0 opens note 0; wait 36 ms
        3. device 0 writes in note 0; wait 76 ms
        4. device 0 switches to the other user; wait 0 ms
        5. device 1 writes in note 0; wait 13299 ms
        6. device 1 discards note 0; wait 6837 ms
        7. relay 0 is wiped; wait 128 ms
        10. device 0 writes in note 0; wait 0 ms
        11. device 0 writes in note 0; wait 0 ms
        12. relay 0 is wiped; wait 693 ms
        13. device 1 erases a letter in note 0; wait 368 ms
        14. device 1 switches to the other user; wait 0 ms
        16. device 1 erases a letter in note 0; wait 283 ms
        17. device 1 writes in note 0; wait 263 ms
        18. device 1 erases a letter in note 0; wait 39 ms
        19. device 0 erases a letter in note 0; wait 0 ms
        22. device 0 writes in note 0; wait 1236 ms
        23. device 1 writes in note 0; wait 698 ms
        32. device 0 is offline for 403 ms; wait 0 ms
        33. device 1 imports copy 1 into note 0; wait 0 ms
        34. device 0 imports copy 0 into note 0; wait 3000 ms
        35. device 0 writes secret 2 with 0 bytes in note 0; wait 600 ms",
    );
}

/// The client still doubts the keys of the previous user when it ends.
#[test]
fn hold_of_one_vault_does_not_keep_the_outbox_of_another_from_uploading() {
    check(
        "seed 53917: a workspace for each user, tokens for 3600 s, quota Documents(2), expiry, encrypted
        device 0: Native, ann, relay 0, workspace
        device 1: Browser, bob, relay 0, workspace, narrow window
        0. device 0 rotates the key; wait 0 ms
        1. device 0 imports copy 2 into note 1; wait 600 ms
        2. device 1 switches to the other user; wait 48 ms
        3. device 0 rotates the key; wait 600 ms
        4. device 1 switches to the other user; wait 446 ms",
    );
}

/// The client leaves the document before the relay has acknowledged the record that it could read.
#[test]
fn reader_of_an_unreadable_document_has_nothing_unsent() {
    check(
        "seed 1: a shared workspace, tokens for 3600 s, encrypted
        device 0: Browser, ann, relay 0, workspace
        device 1: Native, bob, relay 0, workspace
        0. device 0 opens note 0; wait 3000 ms
        1. device 1 opens note 0; wait 3000 ms
        2. device 0 writes in note 0; wait 3000 ms
        3. device 0 writes in note 0; wait 60 ms
        4. device 0 rotates the key; wait 0 ms
        5. device 0 writes in note 0; wait 3000 ms
        6. device 1 closes note 0; wait 3000 ms
        7. device 1 opens note 0; wait 3000 ms",
    );
}

/// The first record is readable, and the locks of other documents hold back every ordinary upload.
#[test]
fn reseal_reads_the_whole_log_before_a_hold_refuses_it() {
    check(
        "seed 8552: a shared workspace, tokens for 3600 s, quota Bytes(3232), encrypted
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace, journal
        device 2: Browser, ann, relay 0, workspace
        40. device 2 imports copy 2 into note 2; wait 600 ms
        53. device 0 rotates to a key that it will lose; wait 3000 ms
        54. device 0 writes in note 0; wait 60 ms
        55. device 0 writes in note 1; wait 0 ms
        2. device 0 has a failing disk for 60000 ms; wait 1581 ms
        35. device 0 imports copy 2 into note 2; wait 100 ms
        43. device 0 is offline for 5000 ms; wait 0 ms
        45. device 0 loads an app with a new relay address; wait 22 ms
        50. device 1 reseals note 0; wait 3000 ms
        9. device 0 writes in note 1; wait 7371 ms
        11. device 0 writes 1500 bytes in note 3; wait 1139 ms
        12. device 0 writes 1500 bytes in note 0; wait 117 ms
        13. device 0 deletes note 2; wait 7 ms
        15. device 0 opens note 0; wait 280 ms
        48. device 0 writes in note 0; wait 3000 ms
        20. device 0 opens note 2; wait 288 ms
        22. device 0 writes 1500 bytes in note 1; wait 266 ms
        27. the relays restart with quota None; wait 2109 ms
        28. device 0 loses power for 0 ms; wait 170 ms
        29. device 0 writes 1500 bytes in note 3; wait 1283 ms
        30. device 0 discards note 2; wait 0 ms",
    );
}
