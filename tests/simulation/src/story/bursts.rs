//! Adds the steps to a story in which a user types, and a fault strikes between sending and storing.

use super::runs::insert_runs;
use super::{DeviceEvent, DiskFault, Op, RelayEvent, Setup, Step, Use};
use crate::rng::Rng;

pub(super) fn add(rng: &Rng, setup: &Setup, steps: &mut Vec<Step>, notes: usize) {
    if !rng.one_in(3) {
        return;
    }
    let (device, note) = (rng.below(setup.devices.len()), rng.below(notes));
    let mut others = setup.devices.iter();
    let sibling = others
        .position(|it| it.tab_of == Some(device))
        .or(setup.devices[device].tab_of);
    let next = sibling.filter(|_| rng.one_in(2)).unwrap_or(device);
    let keystroke = |device| (Op::Note(device, note, Use::Write(0)), rng.within(0..=300));
    let ms = rng.within(0..=3_000);
    let fault = |event| Op::Device(device, event);
    let faults = [
        fault(DeviceEvent::PowerCut(ms)),
        fault(DeviceEvent::PowerCut(0)),
        fault(DeviceEvent::SilentlyOffline(ms)),
        fault(DeviceEvent::Offline(ms)),
        fault(DeviceEvent::Reload),
        fault(DeviceEvent::Cached(ms)),
        fault(DeviceEvent::Disk(DiskFault::Full, ms)),
        Op::Relay(setup.devices[device].relay, RelayEvent::PowerCut(ms)),
    ];
    let mut run = vec![(Op::Note(device, note, Use::Open), 600)];
    for _ in 0..rng.within(1..=2) {
        run.extend((0..rng.within(3..=7)).map(|_| keystroke(device)));
        run.push((rng.pick(&faults), rng.pick(&[0, 100, 1_500])));
    }
    run.push(keystroke(next));
    insert_runs(rng, steps, vec![run]);
}
