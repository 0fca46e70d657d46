//! Stories about attachments and journals.

use super::check;

/// A storage error must not remain the app's last error for a file that a quota refuses.
#[test]
fn refusal_of_a_file_is_reported_again_after_a_full_disk() {
    check(
        "seed 87066: a shared workspace, tokens for 3600 s, quota Bytes(3886), 2 linked relays
        device 0: Native, ann, relay 0, workspace
        device 1: Native, bob, relay 0, workspace
        device 2: Browser, ann, relay 0, workspace
        0. device 0 attaches a file to note 0; wait 10 ms
        1. device 0 closes note 0; wait 78 ms
        15. device 0 has a full disk for 60000 ms; wait 29 ms
        28. device 0 discards note 0; wait 5395 ms
        29. device 0 copies a reference to note 0; wait 987 ms",
    );
}

/// A failure to record the state of a reference must not hide the file's refusal either.
#[test]
fn refusal_of_a_file_is_reported_again_after_a_failing_disk() {
    check(
        "seed 99484: a shared workspace, tokens for 40 s, quota Bytes(2591), expiry, history
        device 0: Browser, bob, relay 0, workspace, narrow window
        device 1: Native, ann, relay 0, workspace
        device 2: Native, ann, relay 0, workspace, narrow window
        1. device 0 writes 1500 bytes in note 1; wait 0 ms
        2. device 0 writes 1500 bytes in note 2; wait 0 ms
        27. device 0 attaches a file to note 2; wait 500 ms
        12. device 0 has a failing disk for 60000 ms; wait 9 ms
        56. device 0 opens note 2; wait 0 ms
        63. device 0 updates note 2; wait 600 ms
        65. device 0 erases a letter in note 2; wait 600 ms
        66. device 1 erases a letter in note 2; wait 600 ms
        18. device 1 closes note 2; wait 2270 ms
        20. device 0 has a full disk for 60000 ms; wait 2996 ms
        21. device 0 writes 1500 bytes in note 1; wait 35 ms
        36. device 2 names the present of note 2; wait 2000 ms",
    );
}

/// A short connection does not reset the backoff, so the check of the downloads waits for the next connection.
#[test]
fn download_waits_for_the_backoff_after_a_short_connection() {
    check(
        "seed 10476: a shared workspace, tokens for 40 s, expiry, 2 linked relays
        device 0: Native, bob, relay 0, workspace
        device 1: Browser, ann, relay 1, journal, narrow window
        device 2: Browser, ann, relay 1, narrow window
        19. device 0 attaches a file to note 0; wait 500 ms
        10. bob's right becomes Some(Read); wait 8 ms
        16. device 1 is offline for 27317 ms; wait 0 ms
        18. device 1 writes in note 0; wait 9199 ms",
    );
}

/// The checks require a freed file only once the relay holds the late reference to it.
#[test]
fn freed_file_is_uploaded_again_once_its_refused_reference_is_accepted() {
    check(
        "seed 27388: a shared workspace, tokens for 40 s, quota Bytes(2486), expiry
        device 0: Native, ann, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace, journal
        device 2: Native, ann, relay 0, workspace
        17. the relays restart with quota Some(Bytes(6000)); wait 2000 ms
        18. device 0 writes 9000 bytes in note 0; wait 0 ms
        19. device 0 attaches a file to note 0; wait 49700 ms
        4. ann's right becomes None; wait 5559 ms",
    );
}

/// An edit before the client applies a removal belongs to the removed copy, so the checks do not expect its version.
#[test]
fn journal_omits_an_edit_to_a_destroyed_copy() {
    check(
        "seed 43664: a shared workspace, tokens for 40 s, quota Bytes(3088), history
        device 0: Browser, bob, relay 0, workspace, journal, narrow window
        device 1: Browser, bob, relay 0, workspace, journal, narrow window
        30. device 1 opens note 1; wait 0 ms
        36. device 1 destroys note 1; wait 0 ms
        37. device 1 writes in note 1; wait 1067 ms
        34. device 1 writes in note 1; wait 600 ms",
    );
}

/// The relay has the late reference, but a full disk has kept the client from recording that its file is unsent.
#[test]
fn freed_file_is_uploaded_again_after_a_full_disk_and_a_power_cut() {
    check(
        "seed 79059: a workspace for each user, tokens for 40 s, expiry
        device 0: Browser, bob, relay 0, workspace
        device 1: Native, ann, relay 0, workspace
        0. the relays restart with quota Some(Bytes(6000)); wait 2000 ms
        1. device 0 writes 9000 bytes in note 3; wait 0 ms
        2. device 0 attaches a file to note 3; wait 5000 ms
        3. device 0 loses power for 90000 ms; wait 85000 ms
        4. the relays restart with quota None; wait 0 ms
        5. device 0 has a full disk for 60000 ms; wait 10000 ms
        6. device 0 loses power for 5 ms; wait 20000 ms",
    );
}

/// The document ran in memory and got the reference from the relay, so it claimed a file that only its unreadable disk held.
#[test]
fn a_lost_file_on_a_failing_disk_is_not_saved() {
    check(
        "seed 114: a shared workspace, tokens for 3600 s, history
        device 0: Browser, bob, relay 0, workspace
        device 1: Browser, ann, relay 0, workspace
        device 2: Browser, ann, relay 0
        8. device 1 attaches a file to note 0; wait 290 ms
        11. device 1 has a failing disk for 60000 ms; wait 0 ms
        12. device 2 has its clock off by -2592000 s; wait 100 ms
        13. relay 0 is wiped; wait 172 ms
        14. device 1 opens note 0; wait 143 ms
        40. device 0 erases secret 0 in note 1; wait 12000 ms",
    );
}
