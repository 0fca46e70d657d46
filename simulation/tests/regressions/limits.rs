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
