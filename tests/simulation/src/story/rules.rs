//! Gives a story's relays rules, and adds the steps that break them.

use super::runs::insert_runs;
use super::{DeviceEvent, DiskFault, Op, RelayEvent, Story, Use};
use crate::rng::Rng;

/// A write with further bytes is forbidden.
const FORBIDDEN: Use = Use::Write(8);

impl Story {
    /// Returns the story with rules. Its users only write letters, remove them, and delete or restore documents.
    pub(super) fn with_rules(mut self) -> Self {
        let (rng, setup) = (&Rng::new(self.seed).fork().fork(), &mut self.setup);
        (setup.has_rules, setup.expires) = (true, false);
        for step in &mut self.steps {
            step.op = match step.op {
                Op::Visit(device, note, _) => Op::Note(device, note, FORBIDDEN),
                Op::Note(device, note, usage) => Op::Note(device, note, replacement(rng, usage)),
                op => op,
            };
        }
        let mut runs = Vec::new();
        for _ in 0..rng.within(1..=3) {
            let device = rng.below(setup.devices.len());
            let sibling = setup
                .devices
                .iter()
                .position(|it| it.tab_of == Some(device));
            let other = sibling.or(setup.devices[device].tab_of).unwrap_or(device);
            let on = |device, usage| (Op::Note(device, 0, usage), rng.pick(&[0, 0, 10, 40, 100]));
            let event = |event| (Op::Device(device, event), rng.within(0..=100));
            let mut run = vec![
                on(device, rng.pick(&[Use::Open, Use::Close])),
                on(other, Use::Open),
            ];
            if rng.one_in(2) {
                run.push(event(DeviceEvent::Offline(rng.within(0..=500))));
            }
            for _ in 0..rng.within(3..=12) {
                let usages = [
                    FORBIDDEN,
                    Use::Write(0),
                    Use::Write(0),
                    Use::Write(0),
                    Use::Update,
                    Use::Erase,
                ];
                run.push(on(rng.pick(&[device, other]), rng.pick(&usages)));
            }
            let faults = [
                event(DeviceEvent::PowerCut(0)),
                event(DeviceEvent::Reload),
                event(DeviceEvent::Cached(1_000)),
                event(DeviceEvent::Offline(100)),
                event(DeviceEvent::Disk(DiskFault::Broken, 300)),
                (
                    Op::Relay(setup.devices[device].relay, RelayEvent::PowerCut(0)),
                    0,
                ),
                on(device, Use::Close),
                on(device, Use::Delete),
            ];
            run.insert(rng.below(run.len()) + 1, rng.pick(&faults));
            runs.push(run);
        }
        insert_runs(rng, &mut self.steps, runs);
        self
    }
}

fn replacement(rng: &Rng, usage: Use) -> Use {
    match usage {
        Use::Write(0) if rng.one_in(5) => FORBIDDEN,
        Use::Open
        | Use::Close
        | Use::Write(_)
        | Use::Update
        | Use::UpdateUpTo
        | Use::Destroy
        | Use::Erase
        | Use::Delete
        | Use::Restore => usage,
        _ => Use::Write(0),
    }
}
