//! Adds the steps to a story that make documents age: visitors, expiry, and many deletions.

use super::runs::insert_runs;
use super::{DeviceEvent, Op, Quota, RelayEvent, Setup, Step, Use, Visit};
use crate::rng::Rng;

/// Returns steps during which a relay has reason to think that a period has ended, although it has not.
fn doubtful_evidence(
    rng: &Rng,
    setup: &Setup,
    device: usize,
    note: usize,
) -> Option<Vec<(Op, u64)>> {
    let (own, on) = (setup.devices[device].relay, |usage| {
        Op::Note(device, note, usage)
    });
    let (long, short) = (rng.within(15_000..=40_000), rng.within(500..=9_000));
    let (mut run, undo) = if rng.one_in(2) {
        let run = vec![(on(Use::Write(0)), 500), (on(Use::Delete), short)];
        (run, on(Use::Restore))
    } else {
        let other = Op::Note(device, (note + 1) % super::NOTES, Use::CopyReference);
        let run = vec![
            (on(Use::Attach), 500),
            (other, 500),
            (on(Use::Detach), 2 * short),
        ];
        (run, on(Use::CopyReference))
    };
    let relay = |event| Op::Relay(own, event);
    let offline = Op::Device(device, DeviceEvent::Offline(long));
    let rest = match rng.below(7) {
        0 => vec![(relay(RelayEvent::ClockAhead(long)), 6_000), (undo, 0)],
        1 => {
            run.insert(0, (relay(RelayEvent::ClockBehind(short)), 0));
            vec![(undo, 0)]
        }
        2 | 3 if setup.relays > 1 => {
            vec![(relay(RelayEvent::Partition(long)), 0), (undo, long)]
        }
        2 | 4 => vec![
            (relay(RelayEvent::Backup), 0),
            (undo, 1_000),
            (offline, 0),
            (relay(RelayEvent::Restore), long),
        ],
        // The reference comes and goes between two passes.
        3 => vec![(undo, 300), (on(Use::Detach), long)],
        // The quota has room for the file, but not for the changes that refer to it.
        5 => {
            return Some(vec![
                (Op::Quota(Some(Quota::Bytes(6_000))), 2_000),
                (on(Use::Write(9_000)), 0),
                (on(Use::Attach), 20_000 + long),
                (Op::Quota(setup.quota), 0),
            ]);
        }
        _ => return None,
    };
    Some([run, rest].concat())
}

/// Inserts runs of steps at random places. `notes` is the number of documents in use.
pub(super) fn add(rng: &Rng, setup: &mut Setup, steps: &mut Vec<Step>, notes: usize) {
    let (note, devices) = (rng.below(notes), &setup.devices);
    let deleter = devices.iter().position(|it| it.has_workspace).unwrap_or(0);
    let other = (deleter + 1) % devices.len();
    let (on, write) = (|device, usage| Op::Note(device, note, usage), Use::Write(0));
    let visit = || {
        let visit = Visit {
            is_hasty: rng.one_in(8),
            is_killed: rng.one_in(6),
            lifetime_ms: rng.within(0..=rng.pick(&[400, 3_000, 3_000])),
        };
        let op = Op::Visit(rng.below(devices.len()), note, visit);
        (op, rng.pick(&[0, 100, 600, 600]))
    };
    let mut runs = Vec::new();
    if rng.one_in(5) {
        runs.extend([(); 3].map(|()| vec![visit(), visit(), visit()]));
    }
    // A device keeps an erased letter while it is offline, and a visitor downloads the document without it.
    if rng.one_in(12) {
        let mut run = vec![(on(deleter, write), 300); 4];
        run.extend([
            (on(other, Use::Open), 1_000),
            (
                Op::Device(other, DeviceEvent::Offline(9 * super::DAY_MS)),
                0,
            ),
        ]);
        run.extend([(on(deleter, Use::Erase), 300); 3]);
        run.extend([
            (on(deleter, write), 1_000),
            (Op::Hibernate, 0),
            visit(),
            (on(other, write), 600),
            visit(),
        ]);
        run.push((Op::Device(other, DeviceEvent::Offline(0)), 1_000));
        runs.push(run);
    }
    let expires = rng.one_in(5);
    if expires {
        let offline = Op::Device(other, DeviceEvent::Offline(rng.within(8_000..=30_000)));
        runs.push(vec![
            (on(other, write), 1_000),
            (offline, 0),
            (on(deleter, Use::Delete), 0),
            (on(other, write), rng.within(0..=30_000)),
        ]);
    }
    if expires {
        runs.extend(doubtful_evidence(rng, setup, deleter, note));
    }
    // A document's deletions are counted after the eighth.
    if rng.one_in(25) {
        let cycle = [
            (on(deleter, Use::Delete), 300),
            (on(deleter, Use::Restore), 300),
        ];
        runs.push([vec![(on(deleter, write), 300)], cycle.repeat(9)].concat());
    }
    setup.expires = expires;
    insert_runs(rng, steps, runs);
}
