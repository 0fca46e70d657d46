//! Regression stories about a relay's memory limits and quotas.

use super::check;

/// A relay compacts a large log after a large delta from a linked relay. Otherwise the log outgrows the memory for its checkpoint.
#[test]
fn linked_relay_removes_erased_content_from_a_document_near_its_limit() {
    check(
        "seed 7069: a shared workspace, tokens for 40 s, history, little memory, 2 linked relays
        device 0: Browser, ann, relay 1, workspace, narrow window
        device 1: Browser, bob, relay 1, workspace, narrow window
        device 2: Browser, bob, relay 1, workspace, narrow window
        device 3: Browser, bob, relay 1, workspace, narrow window, tab of device 1
        19. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        21. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        23. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        25. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        27. device 0 writes secret 0 with 60000 bytes in note 0; wait 600 ms
        28. device 0 erases secret 2 in note 0; wait 12000 ms",
    );
}

/// Without that compaction, the relay cannot build the document for the size check of a write either.
#[test]
fn linked_relay_accepts_a_write_to_a_document_near_its_limit() {
    check(
        "seed 7589: a shared workspace, tokens for 40 s, history, little memory, 2 linked relays
        device 0: Browser, bob, relay 0, workspace, narrow window
        device 1: Browser, bob, relay 1, narrow window
        device 2: Native, bob, relay 0, workspace
        21. device 0 writes secret 1 with 60000 bytes in note 0; wait 0 ms
        22. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        24. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        26. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        28. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        12. device 1 writes secret 2 with 0 bytes in note 0; wait 2000 ms",
    );
}

/// The check of refusals gives the client the time for a retry after the relay has freed a file.
#[test]
fn refused_upload_is_retried_after_expiry_makes_room() {
    check(
        "seed 78717: a shared workspace, tokens for 3600 s, quota Bytes(3784), expiry, 2 linked relays
        device 0: Browser, bob, relay 1, workspace, narrow window
        device 1: Native, ann, relay 1, workspace, narrow window
        12. the relays restart with quota Some(Bytes(6000)); wait 2000 ms
        13. device 0 writes 9000 bytes in note 1; wait 0 ms
        14. device 0 attaches a file to note 1; wait 50801 ms
        15. the relays restart with quota Some(Bytes(3784)); wait 0 ms
        8. device 1 writes in note 1; wait 1000 ms
        19. device 0 updates note 3; wait 187 ms",
    );
}

/// A new connection need not get the same quota error if the relay has just freed a file.
#[test]
fn refusal_is_not_stale_if_expiry_makes_room_during_the_reconnection() {
    check(
        "seed 33091: a shared workspace, tokens for 3600 s, quota Bytes(3011), expiry
        device 0: Native, ann, relay 0, workspace, narrow window
        device 1: Browser, bob, relay 0, workspace, narrow window
        device 2: Native, ann, relay 0, workspace
        3. device 2 writes 1500 bytes in note 0; wait 1885 ms
        9. device 2 closes note 0; wait 2427 ms
        18. the relays restart with quota Some(Bytes(6000)); wait 2000 ms
        19. device 0 writes 9000 bytes in note 0; wait 0 ms
        20. device 0 attaches a file to note 0; wait 54109 ms
        21. the relays restart with quota Some(Bytes(3011)); wait 0 ms
        10. device 1 opens note 0; wait 153 ms
        14. device 1 writes in note 0; wait 1000 ms
        15. device 1 is offline for 25677 ms; wait 0 ms
        17. device 1 writes in note 0; wait 3975 ms
        12. device 0 deletes note 0; wait 202 ms",
    );
}

/// The relay only acknowledges what another device uploads, so no delta tells the client that its deletion is needed again.
#[test]
fn abandoned_upload_resumes_when_another_device_refills_the_relay() {
    check(
        "seed 11146: a shared workspace, tokens for 3600 s, quota Bytes(2950)
        device 0: Native, ann, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace
        0. device 1 writes in note 1; wait 1000 ms
        1. device 0 opens note 1; wait 1000 ms
        2. device 0 is offline for 5000 ms; wait 0 ms
        3. device 1 is offline for 30000 ms; wait 0 ms
        4. relay 0 is wiped; wait 0 ms
        5. the relays restart with quota Some(Bytes(40)); wait 0 ms
        6. device 0 discards note 1; wait 60000 ms",
    );
}

/// A whole state repeats the compacted log, even if it lacks a later edit. Otherwise the log counts twice, and is too large to build.
#[test]
fn document_stays_writable_after_a_whole_state_has_crossed_an_edit() {
    check(
        "seed 77154: a shared workspace, tokens for 3600 s, history, little memory
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace, journal
        0. device 0 writes in note 0; wait 16702 ms
        16. device 1 writes secret 1 with 0 bytes in note 0; wait 0 ms
        1. device 1 updates all up to note 0; wait 3 ms
        18. device 1 writes secret 2 with 0 bytes in note 0; wait 600 ms
        2. device 0 writes in note 0; wait 2830 ms
        3. device 0 erases a letter in note 0; wait 78 ms
        4. device 0 has a full disk for 61 ms; wait 38 ms
        23. device 0 writes secret 2 with 60000 bytes in note 0; wait 0 ms
        40. device 0 opens note 0; wait 151 ms
        41. device 0 writes in note 0; wait 224 ms
        42. device 0 reloads the page; wait 156 ms
        24. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        26. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        28. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        37. device 1 opens note 0; wait 20 ms
        38. device 1 writes in note 0; wait 21 ms
        39. device 1 reloads the page; wait 0 ms
        30. device 0 writes secret 1 with 60000 bytes in note 0; wait 600 ms
        34. device 0 writes in note 0; wait 296 ms",
    );
}

/// A full disk keeps a discard from the upload. The disk recovers while the refused document is closing.
#[test]
fn refused_upload_is_retried_when_its_discard_is_stored_at_last() {
    check(
        "seed 94506: a shared workspace, tokens for 3600 s, quota Documents(1), expiry
        device 0: Browser, ann, relay 0, workspace
        device 1: Browser, bob, relay 0, workspace
        device 2: Browser, bob, relay 0
        0. device 1 writes 1500 bytes in note 2; wait 8262 ms
        1. device 0 writes 1500 bytes in note 2; wait 0 ms
        3. device 0 has a full disk for 798 ms; wait 0 ms
        4. device 1 writes 1500 bytes in note 1; wait 130 ms
        5. device 1 writes 1500 bytes in note 0; wait 44 ms
        40. device 0 writes in note 3; wait 300 ms
        41. device 0 deletes note 3; wait 300 ms
        51. device 0 deletes note 3; wait 300 ms
        58. device 0 restores note 3; wait 300 ms
        7. device 0 writes 1500 bytes in note 0; wait 2918 ms
        31. device 1 writes in note 3; wait 1000 ms
        32. device 1 is offline for 12396 ms; wait 0 ms
        34. device 1 writes in note 3; wait 23723 ms
        8. device 1 opens note 1; wait 494 ms
        63. device 2 writes in note 0; wait 101 ms
        64. device 2 has its page cached for 86 ms; wait 0 ms
        10. device 0 writes in note 3; wait 42 ms
        12. device 1 opens note 3; wait 0 ms
        59. device 0 opens note 0; wait 1613 ms
        60. device 0 writes in note 0; wait 22 ms
        13. device 0 has a full disk for 60000 ms; wait 286 ms
        14. device 1 opens note 2; wait 257 ms
        36. device 0 attaches a file to note 3; wait 500 ms
        37. device 0 copies a reference to note 0; wait 500 ms
        38. device 0 removes a file from note 3; wait 2682 ms
        39. device 0 copies a reference to note 3; wait 0 ms
        16. device 1 has a full disk for 60000 ms; wait 79 ms
        18. device 1 writes 1500 bytes in note 1; wait 858 ms
        19. device 2 has a full disk for 23 ms; wait 250 ms
        20. device 0 discards note 3; wait 66 ms
        21. device 0 opens note 3; wait 5647 ms
        23. device 0 erases a letter in note 2; wait 1352 ms
        24. device 1 discards note 2; wait 12914 ms
        25. device 1 closes note 0; wait 2849 ms
        65. device 0 closes note 3; wait 38 ms
        66. device 0 writes in note 3; wait 2979 ms
        67. device 0 has its page cached for 15078 ms; wait 0 ms
        26. device 1 discards note 0; wait 11 ms
        28. device 1 writes 1500 bytes in note 2; wait 1005 ms
        29. device 1 discards note 3; wait 17 ms
        30. device 0 discards note 1; wait 43 ms",
    );
}

/// Device 3 reads the edit from the storage, so its node sees no delta.
#[test]
fn abandoned_upload_resumes_when_a_sibling_stores_an_edit() {
    check(
        "seed 4447: a shared workspace, tokens for 3600 s, quota Documents(1), encrypted
        device 0: Native, ann, relay 0, workspace, narrow window
        device 1: Browser, ann, relay 0, workspace
        device 2: Native, ann, relay 0, workspace
        device 3: Browser, ann, relay 0, workspace, tab of device 1
        0. device 1 writes 1500 bytes in note 0; wait 2798 ms
        1. device 0 writes 1500 bytes in note 0; wait 164 ms
        2. device 1 writes 1500 bytes in note 1; wait 0 ms
        3. device 3 writes 1500 bytes in note 0; wait 434 ms
        11. device 1 opens note 1; wait 0 ms
        12. device 3 opens note 1; wait 0 ms
        15. device 2 is offline for 960 ms; wait 3000 ms
        16. device 2 imports copy 1 into note 0; wait 60 ms
        19. device 2 reseals note 0; wait 0 ms
        24. device 3 writes secret 2 with 0 bytes in note 0; wait 0 ms
        25. device 0 opens note 0; wait 0 ms
        26. device 0 is offline for 229 ms; wait 0 ms
        27. device 0 writes secret 2 with 0 bytes in note 0; wait 600 ms
        28. device 3 erases secret 2 in note 0; wait 600 ms
        29. device 0 reseals note 0; wait 600 ms
        4. device 0 writes 1500 bytes in note 1; wait 17 ms
        5. device 0 opens note 0; wait 8828 ms
        20. device 3 rotates the key; wait 600 ms
        21. device 3 writes in note 0; wait 3000 ms
        22. device 1 writes in note 0; wait 60 ms
        23. device 1 gets all keys; wait 0 ms
        6. device 1 opens note 0; wait 0 ms
        7. device 0 writes 1500 bytes in note 0; wait 13872 ms
        9. device 1 discards note 1; wait 6 ms
        34. device 0 opens note 0; wait 3000 ms
        35. device 3 opens note 0; wait 60 ms
        36. device 3 writes secret 0 with 0 bytes in note 0; wait 600 ms
        37. device 3 is offline for 3128 ms; wait 0 ms
        38. device 0 writes secret 0 with 0 bytes in note 0; wait 3000 ms
        39. device 0 undoes in note 0; wait 3000 ms
        40. device 3 undoes in note 0; wait 3000 ms
        43. device 0 undoes in note 0; wait 3000 ms
        13. device 1 loses power for 0 ms; wait 2680 ms
        14. device 1 updates all up to note 1; wait 91 ms
        10. device 0 discards note 1; wait 31 ms
        30. device 2 rotates to a key that it will lose; wait 60 ms
        31. device 2 writes in note 0; wait 600 ms",
    );
}

#[test]
fn a_reverted_deletion_of_a_large_text_fits_the_relay() {
    check(
        "seed 4219: a shared workspace, tokens for 3600 s, history, little memory
        device 0: Browser, ann, relay 0, workspace
        0. device 0 opens note 0; wait 600 ms
        1. device 0 writes secret 2 with 60000 bytes in note 0; wait 600 ms
        2. device 0 deletes secret 2 in note 0; wait 600 ms
        3. device 0 reverts the secrets of note 0; wait 600 ms",
    );
}
