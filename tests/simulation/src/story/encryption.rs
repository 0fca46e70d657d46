//! Encrypts a story's documents, and adds what can make a sealed log unreadable: erasures, imports, rotations, odd keys and concurrent states.

use super::runs::insert_runs;
use super::{DeviceEvent, Op, Story, Use};
use crate::content::IMPORTS;
use crate::rng::Rng;
use crate::secrets::TEXT;

/// Six values of this size make a log that its writer replaces with a state.
const LARGE_SECRET_BYTES: usize = 30_000;

impl Story {
    /// Returns the story with encrypted documents.
    #[must_use]
    pub fn encrypted(mut self) -> Self {
        let (rng, setup) = (&Rng::new(self.seed).fork().fork(), &mut self.setup);
        if std::mem::replace(&mut setup.is_encrypted, true) {
            return self;
        }
        (setup.has_history, setup.has_little_memory, setup.has_rules) = (false, false, false);
        setup.is_partial = false;
        for step in &mut self.steps {
            step.op = match step.op {
                Op::Visit(device, note, _) => {
                    Op::Note(device, note, Use::Import(rng.below(IMPORTS)))
                }
                Op::Note(device, note, usage) => Op::Note(device, note, replacement(usage)),
                op => op,
            };
        }
        let device = || rng.below(setup.devices.len());
        let pause = || rng.pick(&[0, 0, 60, 600, 3_000]);
        let on = |device, usage| (Op::Note(device, 0, usage), pause());
        let event = |device, event| (Op::Device(device, event), pause());
        let mut runs = Vec::new();
        for _ in 0..rng.within(1..=4) {
            let (one, other, place) = (device(), device(), rng.pick(&[0, TEXT, TEXT]));
            let offline = event(other, DeviceEvent::Offline(rng.within(0..=5_000)));
            runs.push(match rng.below(4) {
                0 => vec![
                    on(one, Use::WriteSecret(place, 0)),
                    on(other, Use::Open),
                    offline,
                    on(other, Use::WriteSecret(place, 0)),
                    on(one, Use::EraseSecret(place)),
                    on(other, rng.pick(&[Use::EraseSecret(place), Use::Reseal])),
                ],
                1 => vec![
                    offline,
                    on(one, Use::Import(rng.below(IMPORTS))),
                    on(other, Use::Import(rng.below(IMPORTS))),
                    on(rng.pick(&[one, other]), Use::WriteSecret(TEXT, 0)),
                    on(rng.pick(&[one, other]), Use::Reseal),
                ],
                2 => vec![
                    event(one, DeviceEvent::RotateKey),
                    on(one, rng.pick(&[Use::Reseal, Use::Write(0)])),
                    on(other, Use::Write(0)),
                    event(device(), DeviceEvent::LearnKeys),
                ],
                _ if setup.quota.is_none() && rng.one_in(20) => {
                    let write = |_| on(device(), Use::WriteSecret(0, LARGE_SECRET_BYTES));
                    (0..8).map(write).collect()
                }
                _ => vec![
                    on(one, Use::Reseal),
                    on(other, Use::Reseal),
                    on(device(), Use::Delete),
                ],
            });
        }
        if rng.one_in(3) {
            let (one, other) = (device(), device());
            let last = rng.pick(&[Use::Write(0), Use::Reseal, Use::Discard]);
            runs.push(vec![
                event(
                    one,
                    rng.pick(&[DeviceEvent::ForeignKey, DeviceEvent::UnstoredKey]),
                ),
                on(one, Use::Write(0)),
                (Op::Note(one, 1, Use::Write(0)), pause()),
                on(rng.pick(&[one, other]), last),
            ]);
        }
        insert_runs(rng, &mut self.steps, runs);
        super::copies::add(rng, setup.devices.len(), 0, &mut self.steps);
        self
    }
}

/// Encrypted documents have no shared history, and released clients cannot open them.
fn replacement(usage: Use) -> Use {
    match usage {
        Use::WriteWithFirstRelease | Use::NameVersion | Use::ReadVersions => Use::Write(0),
        Use::ForgetVersions | Use::RestoreVersion => Use::Reseal,
        Use::WriteSecret(place, _) => Use::WriteSecret(place, 0),
        other => other,
    }
}
