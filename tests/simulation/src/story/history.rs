//! Adds the steps to a story that put a history to the test: names, erasures, reused names and live backups.

use super::runs::insert_runs;
use super::{DeviceEvent, Op, RelayEvent, Setup, Step, Use};
use crate::rng::Rng;
use crate::secrets::PLACES;

/// The size of a large secret in a story with little memory. A history has room for about four, and a document for five.
const LARGE_SECRET_BYTES: usize = 60_000;

/// Inserts runs of steps at random places. `notes` is the number of documents in use.
pub(super) fn add(rng: &Rng, setup: &mut Setup, steps: &mut Vec<Step>, notes: usize) {
    setup.has_little_memory = setup.quota.is_none() && rng.one_in(4);
    let (note, devices) = (rng.below(notes), &setup.devices);
    let main = devices.iter().position(|it| it.has_workspace).unwrap_or(0);
    let on = |usage| Op::Note(main, note, usage);
    let relay = |event| Op::Relay(devices[main].relay, event);
    let bytes = LARGE_SECRET_BYTES * usize::from(setup.has_little_memory);
    let (write, name) = (on(Use::Write(0)), on(Use::NameVersion));
    let secret = |place| on(Use::WriteSecret(place, bytes));
    let pause = || rng.pick(&[0, 60, 600, 600, 2_000]);
    let mut runs = Vec::new();
    for _ in 0..rng.within(4..=12) {
        let place = rng.below(PLACES);
        let usage = rng.pick(&[
            Use::WriteSecret(place, 0),
            Use::WriteSecret(place, 0),
            Use::EraseSecret(place),
            Use::NameVersion,
            Use::NameVersion,
            Use::ReadVersions,
        ]);
        let usage = if rng.one_in(20) {
            Use::ForgetVersions
        } else {
            usage
        };
        runs.push(vec![(
            Op::Note(rng.below(devices.len()), note, usage),
            pause(),
        )]);
    }
    // Named versions hold secrets, of which one is erased.
    if setup.has_little_memory || rng.one_in(2) {
        let (place, mut run) = (rng.below(PLACES), vec![(secret(rng.below(PLACES)), 0)]);
        for _ in 0..rng.within(1..=if setup.has_little_memory { 4 } else { 2 }) {
            run.extend([(secret(place), 600), (name, 0)]);
        }
        run.extend([
            (secret(rng.below(PLACES)), pause()),
            (on(Use::EraseSecret(place)), rng.pick(&[600, 12_000])),
            (
                rng.pick(&[on(Use::ReadVersions), relay(RelayEvent::LiveBackup(0))]),
                pause(),
            ),
        ]);
        runs.push(run);
    }
    // A discard and the first edit under the reused name arrive together.
    if rng.one_in(4) {
        runs.push(vec![
            (write, 600),
            (name, 0),
            (
                Op::Device(main, DeviceEvent::Offline(rng.pick(&[0, 1_000]))),
                0,
            ),
            (on(Use::Discard), pause()),
            (write, 4_000),
            (on(Use::ReadVersions), 0),
        ]);
    }
    // Versions end while a backup is being written, and the backup is restored.
    if rng.one_in(3) {
        let backup = relay(RelayEvent::LiveBackup(rng.within(50..=400)));
        let mut run = vec![(write, 600), (name, 0), (backup, pause())];
        run.extend([(write, 400), (name, 0)].repeat(3));
        let restore = rng.pick(&[
            RelayEvent::Restore,
            RelayEvent::Restore,
            RelayEvent::RestoreDocuments,
        ]);
        run.extend([(write, 20_000), (relay(restore), pause()), (name, 0)]);
        runs.push(run);
    }
    // Two devices bring back a removed letter, while a third edit is on its way.
    if rng.one_in(2) {
        let other = |usage| Op::Note((main + 1) % devices.len(), note, usage);
        let mut run = vec![(on(Use::Open), 0), (other(Use::Open), 0)];
        for _ in 0..rng.within(1..=3) {
            run.extend([
                (write, 600),
                (name, 0),
                (on(Use::Erase), 600),
                (other(rng.pick(&[Use::Write(0), Use::Erase])), pause()),
                (on(Use::RestoreVersion), pause()),
            ]);
        }
        runs.push(run);
    }
    insert_runs(rng, steps, runs);
    super::copies::add(rng, devices.len(), note, steps);
}
