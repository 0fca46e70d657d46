//! Compressed workspace messages.

use driftwood_sync::{
    ErrorCode, Frame, Input, Keep, Message, Reporter, WorkspaceMessage, compress, decompress,
};
use miniz_oxide::deflate::compress_to_vec;
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use crate::random::Random;
use crate::world::{World, name};

const RELAY: usize = 0;
const ADA: usize = 1;

fn wrap(plain: &[u8], length_min: usize) -> Vec<u8> {
    let mut frame = [vec![0x29], compress_to_vec(plain, 6)].concat();
    frame.resize(frame.len().max(length_min), 0);
    frame
}

fn fetch() -> Frame {
    let names = vec![name(&"notes/".repeat(40)); 512];
    WorkspaceMessage::Fetch { request: 1, names }.encode()
}

#[test]
fn very_regular_message_is_padded_to_the_expansion_limit() {
    let (plain, frame) = (fetch(), compress(fetch()));
    assert_eq!(frame.len(), plain.len().div_ceil(64));
    assert_eq!(decompress(&frame), Ok(Some(plain.to_vec())));
    assert!(decompress(&frame[..frame.len() - 1]).is_err());
}

#[test]
fn short_long_and_random_messages_stay_plain() {
    let mut random = Random::new(1);
    let noise = (0..4_096).map(|_| random.below(256) as u8).collect();
    for plain in [vec![0; 1_023], vec![0; (256 << 10) + 1], noise] {
        assert_eq!(*compress(plain.clone().into()), *plain);
    }
}

#[test]
fn relay_closes_the_link_for_a_bad_compressed_message() {
    let ping = Message::Ping { number: 0 }.encode();
    let valid = wrap(&fetch(), 4_096);
    let frames = [
        (valid.clone(), true),
        (valid[..40].to_vec(), false),
        (wrap(&fetch(), 0), false),
        (wrap(&vec![0; (256 << 10) + 1], 8_192), false),
        (wrap(&valid, 4_096), false),
        (wrap(&ping, 0), false),
        (wrap(&[], 0), false),
    ];
    for (bytes, is_valid) in frames {
        let mut world = World::new(1);
        world.relay();
        world.device(&[RELAY], "ada", Keep::All);
        world.sync_all();
        let link = world.link_between(ADA, RELAY).unwrap();
        world.input(RELAY, Input::Received { link, bytes });
        let expected = (!is_valid).then_some((ErrorCode::BadFrame, Reporter::Here));
        assert_eq!(world.hosts[RELAY].problems.first().copied(), expected);
    }
}

#[test]
fn compressed_message_matches_the_test_vector() {
    let lines = include_str!("../../../../tests/vectors/messages-v9.txt").lines();
    let mut found = lines.filter_map(|it| it.strip_prefix("Compressed "));
    let hex = found.next().unwrap();
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let bytes: Vec<_> = (0..hex.len()).step_by(2).map(byte).collect();
    let names = vec![name("n"); 8];
    let plain = WorkspaceMessage::Fetch { request: 1, names }.encode();
    assert_eq!(decompress(&bytes), Ok(Some(plain.to_vec())));
}
