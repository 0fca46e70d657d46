//! Integration tests of the relay: its stores, and real servers and clients over loopback.

#[cfg(target_os = "linux")]
mod abuse;
mod api;
mod attachments;
mod bad_input;
mod capacity;
mod checkpoints;
mod crash;
#[cfg(target_os = "linux")]
mod crowd;
mod full_disk;
#[cfg(target_os = "linux")]
mod full_house;
mod heal;
mod hostile;
mod login;
mod loopback;
#[cfg(unix)]
mod lost_folder;
#[cfg(target_os = "linux")]
mod memory_cap;
mod mesh;
mod operation;
mod otlp;
#[cfg(target_os = "linux")]
mod owner;
mod page_reads;
mod peering;
mod proxy;
mod purge;
mod quic;
mod quic_hostile;
#[cfg(target_os = "linux")]
mod read_memory;
mod reconnect;
#[cfg(unix)]
mod rollback;
mod rules;
#[cfg(target_os = "linux")]
mod set_aside;
mod settings;
mod slow_reader;
mod staged;
mod store_contract;
mod store_folder;
mod store_log;
mod store_sealed;
mod storm;
mod stranger;
mod support;
mod tls;
#[cfg(target_os = "linux")]
mod transports;
mod webhook;
