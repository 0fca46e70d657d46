//! Makes a story's browsers hold only a part of their workspace, and adds steps around the moment of an eviction.

use super::runs::insert_runs;
use super::{DeviceEvent, DiskFault, Op, Profile, RelayEvent, Story, Use};
use crate::rng::Rng;

/// An eviction follows about this long after the last use.
const EVICTION_MS: u64 = 3_000;

impl Story {
    /// Returns the story with partial sync. It has no attachments, which the simulation keeps outside the drive.
    pub(super) fn partial(mut self) -> Self {
        let (rng, setup) = (&Rng::new(self.seed).fork().fork().fork(), &mut self.setup);
        setup.is_partial = true;
        let device = (setup.devices.iter()).position(|it| it.profile == Profile::Browser);
        let device = device.unwrap_or(0);
        let first = &mut setup.devices[device];
        (first.profile, first.has_workspace) = (Profile::Browser, true);
        first.has_journal &= rng.one_in(2);
        for step in &mut self.steps {
            if let Op::Note(_, _, usage @ (Use::Attach | Use::Detach | Use::CopyReference)) =
                &mut step.op
            {
                *usage = Use::Write(0);
            }
        }
        let sibling = setup
            .devices
            .iter()
            .position(|it| it.tab_of == Some(device));
        let (tab, mut runs) = (sibling.unwrap_or(device), Vec::new());
        for _ in 0..rng.within(1..=3) {
            let note = rng.below(2);
            let on = |device, usage| (Op::Note(device, note, usage), rng.pick(&[0, 0, 5, 20, 100]));
            let event = |device, event| (Op::Device(device, event), rng.within(0..=20));
            let wait = EVICTION_MS * rng.within(1..=2) - 60 + rng.within(0..=120);
            let mut run = vec![on(device, Use::Write(0))];
            if sibling.is_some() && rng.one_in(2) {
                // The leading tab cannot know that this one has the document open.
                let hidden = rng.pick(&[tab, device]);
                run.push(on(hidden, Use::Open));
                run.push(event(hidden, DeviceEvent::Cached(3 * EVICTION_MS)));
            }
            run.push((Op::Note(device, note, Use::Close), wait));
            for _ in 0..rng.within(1..=5) {
                let usages = [
                    Use::Open,
                    Use::Write(0),
                    Use::Write(0),
                    Use::Update,
                    Use::Close,
                ];
                let writer = rng.pick(&[device, tab, (device + 1) % setup.devices.len()]);
                run.push(on(writer, rng.pick(&usages)));
            }
            let faults = [
                event(device, DeviceEvent::PowerCut(0)),
                event(tab, DeviceEvent::Reload),
                event(tab, DeviceEvent::Offline(2 * EVICTION_MS)),
                event(device, DeviceEvent::Disk(DiskFault::Broken, 300)),
                (
                    Op::Relay(setup.devices[device].relay, RelayEvent::PowerCut(0)),
                    0,
                ),
                on(device, Use::Open),
            ];
            run.insert(rng.below(run.len()) + 1, rng.pick(&faults));
            runs.push(run);
        }
        insert_runs(rng, &mut self.steps, runs);
        self
    }
}
