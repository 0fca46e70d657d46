//! Adds the steps to a story in which one device brings secrets back while another one erases them.

use super::runs::insert_runs;
use super::{DeviceEvent, Op, Step, Use};
use crate::rng::Rng;
use crate::secrets::PLACES;

pub(super) fn add(rng: &Rng, devices: usize, note: usize, steps: &mut Vec<Step>) {
    let pause = || rng.pick(&[0, 60, 600, 3_000]);
    let on = |device, usage| (Op::Note(device, note, usage), pause());
    let mut runs = Vec::new();
    for _ in 0..rng.within(0..=2) {
        let (one, other, place) = (rng.below(devices), rng.below(devices), rng.below(PLACES));
        let (write, delete) = (Use::WriteSecret(place, 0), Use::DeleteSecret(place));
        let offline = DeviceEvent::Offline(rng.within(0..=20_000));
        let mut run = vec![
            on(one, Use::Open),
            on(other, Use::Open),
            (on(other, write).0, 600),
            (Op::Device(rng.pick(&[one, other]), offline), 0),
            on(one, rng.pick(&[delete, delete, write])),
        ];
        let mut rest = vec![on(one, rng.pick(&[Use::Undo, Use::Undo, Use::Revert]))];
        for _ in 0..rng.within(0..=3) {
            let usage = rng.pick(&[Use::Undo, Use::Redo, Use::Revert, delete, Use::Close]);
            rest.push(on(rng.pick(&[one, one, other]), usage));
        }
        rest.insert(
            rng.below(rest.len() + 1),
            on(other, Use::EraseSecret(place)),
        );
        run.extend(rest);
        runs.push(run);
    }
    insert_runs(rng, steps, runs);
}
