//! The Rust client's token callback, its wait after `RATE_LIMITED`, and many documents on one socket.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use driftwood_client::driver::{LinkState, Notice};
use driftwood_relay::config::{Config, Rates};
use driftwood_store::MemoryStore;
use driftwood_sync::{ErrorCode, Level};

use crate::login::Office;
use crate::support::{Guest, Relay, name, until};

fn outages(guest: &Guest) -> Vec<(&str, Duration)> {
    let notices = guest.client.host().notices.iter();
    notices
        .filter_map(|notice| match notice {
            Notice::Link {
                state:
                    LinkState::Offline {
                        reason, retry_in, ..
                    },
                ..
            } => Some((reason.as_str(), (*retry_in)?)),
            _ => None,
        })
        .collect()
}

#[tokio::test]
async fn a_failed_token_callback_is_retried_and_token_renewal_keeps_the_connection() {
    let office = Office::new("eddsa");
    let relay = Relay::start_with(&office.config(), Arc::new(MemoryStore::new())).await;
    let calls = AtomicUsize::new(0);
    let mut ada = Guest::new(1);
    ada.client.set_token_callback(move || {
        std::future::ready(match calls.fetch_add(1, Ordering::Relaxed) {
            0 => Err("signed out"),
            1 => Ok(office.token("ada", &["--doc", "plan:read", "--expires", "12s"])),
            _ => Ok(office.token("ada", &["--doc", "plan:write"])),
        })
    });
    ada.open("plan");
    ada.write("plan", "needs the renewed token");
    ada.dial(relay.address);
    until("saved", [&mut ada], |[it]| it.saved("plan", Level::Relay)).await;
    assert!(
        matches!(
            outages(&ada)[..],
            [("the token callback failed: signed out", _)]
        ),
        "{:?}",
        outages(&ada)
    );
}

#[tokio::test]
async fn a_client_waits_as_long_as_the_relay_asked_before_it_redials() {
    let rates = Rates {
        address_changes: 1,
        ..Rates::default()
    };
    let config = Config {
        listen: "127.0.0.1:0".into(),
        rates,
        ..Config::default()
    };
    let relay = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
    let mut ada = Guest::at(relay.address, 1, "plan");
    until("synced", [&mut ada], |[it]| {
        it.client.node().is_synced(&name("plan"))
    })
    .await;
    for _ in 0..1_020 {
        ada.write("plan", "x");
    }
    until("disconnected", [&mut ada], |[it]| {
        !outages(it).is_empty() && it.client.node().links().count() == 0
    })
    .await;
    let error = ada.errors().last().expect("an error");
    assert_eq!(error.code, ErrorCode::RateLimited);
    assert!(error.value > 1_000);
    assert!(outages(&ada)[0].1 >= Duration::from_millis(error.value.min(60_000)));
}

#[tokio::test]
async fn two_thousand_documents_share_one_connection() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let names: Vec<String> = (0..2_000).map(|number| format!("notes/{number}")).collect();
    let (mut ada, mut bob) = (Guest::new(1), Guest::new(2));
    for document in &names {
        ada.open(document);
        ada.write(document, document);
        bob.open(document);
    }
    ada.dial(relay.address);
    bob.dial(relay.address);
    until("all have arrived", [&mut ada, &mut bob], |[_, bob]| {
        names.iter().rev().all(|it| bob.body(it) == *it)
    })
    .await;
    assert_eq!([ada.problems(), bob.problems()], [[], []]);
}
