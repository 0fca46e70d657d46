//! Adds what apps and operators do besides editing: bulk edits, reloads, tabs, guests, removals, shares, purges and new addresses.

use driftwood_sync::Right;

use super::runs::insert_runs;
use super::{DeviceEvent, DeviceSetup, NOTES, Op, Profile, RelayEvent, Setup, Step, Use};
use crate::rng::Rng;

type Run = Vec<(Op, u64)>;

struct Additions<'a> {
    rng: &'a Rng,
    setup: &'a mut Setup,
    steps: &'a mut Vec<Step>,
    /// The number of documents in use.
    notes: usize,
    runs: Vec<Run>,
}

/// Gives a story some of these features. `notes` is the number of documents in use.
pub(super) fn add(rng: &Rng, setup: &mut Setup, steps: &mut Vec<Step>, notes: usize) {
    let has_files = steps
        .iter()
        .any(|it| matches!(it.op, Op::Note(_, _, Use::Attach)));
    let is_ageing = setup.expires || setup.has_history;
    let mut story = Additions {
        rng,
        setup,
        steps,
        notes,
        runs: Vec::new(),
    };
    let mut has_purge = false;
    if !has_files {
        match rng.below(8) {
            0 | 1 if !story.setup.has_little_memory => story.add_tab(),
            2 => story.add_guest(),
            _ => {}
        }
        if rng.one_in(5) {
            story.add_removals();
        }
        if rng.one_in(8) {
            story.add_shares();
        }
        has_purge = rng.one_in(5) && !is_ageing;
        if has_purge {
            story.add_purge();
        }
    }
    if rng.one_in(3) {
        story.add_updates();
    }
    if rng.one_in(5) {
        story.add_calls();
    }
    if rng.one_in(5) {
        story.add_navigation();
    }
    if !has_files && rng.one_in(5) && !has_purge {
        story.add_idle_time();
    }
    if !has_files && !is_ageing && rng.one_in(4) {
        story.add_addresses();
    }
    insert_runs(rng, story.steps, story.runs);
}

impl Additions<'_> {
    fn pause(&self) -> u64 {
        let longest = self.rng.pick(&[0, 30, 100, 300, 3_000]);
        self.rng.within(0..=longest)
    }

    /// Picks a device that passes a test.
    fn device(&self, test: impl Fn(&DeviceSetup) -> bool) -> Option<usize> {
        let devices = &self.setup.devices;
        let all: Vec<_> = (0..devices.len())
            .filter(|&it| test(&devices[it]))
            .collect();
        (!all.is_empty()).then(|| self.rng.pick(&all))
    }

    fn browser(&self) -> Option<usize> {
        self.device(|it| it.profile == Profile::Browser)
    }

    /// Returns the steps of one bulk edit.
    fn update(&self, device: usize) -> Run {
        let last = self.notes - 1;
        vec![(Op::Note(device, last, Use::UpdateUpTo), self.pause())]
    }

    /// Gives a browser a second tab, and half of its steps. Both keep their user, and neither has a journal.
    fn add_tab(&mut self) {
        let Some(first) = self.browser() else {
            return;
        };
        let (devices, rng) = (&mut self.setup.devices, self.rng);
        let second = devices.len();
        devices[first].has_journal = false;
        devices.push(DeviceSetup {
            has_workspace: devices[first].has_workspace && !rng.one_in(4),
            tab_of: Some(first),
            ..devices[first]
        });
        for step in self.steps.iter_mut() {
            let tab = rng.pick(&[first, second]);
            step.op = match step.op {
                Op::Note(it, note, Use::WriteWithFirstRelease) if it == first => {
                    Op::Note(tab, note, Use::Write(0))
                }
                Op::Note(it, note, usage) if it == first => Op::Note(tab, note, usage),
                Op::Device(it, event) if it == first => match event {
                    DeviceEvent::SwitchUser => Op::Device(tab, DeviceEvent::Reload),
                    DeviceEvent::Sleep(ms) => Op::Device(tab, DeviceEvent::Cached(ms)),
                    event => Op::Device(tab, event),
                },
                op => op,
            };
        }
        let note = rng.below(self.notes);
        let open = |tab| (Op::Note(tab, note, Use::Open), self.pause());
        let run = vec![open(first), open(second)];
        self.runs.push(run);
    }

    /// Lets a browser's app start without a login. Either user may get its copies, so both need the same documents.
    fn add_guest(&mut self) {
        let Some(guest) = self.browser() else {
            return;
        };
        self.setup.is_shared = true;
        self.setup.devices[guest].is_guest = true;
        for step in self.steps.iter_mut() {
            if let Op::Note(device, _, usage @ Use::WriteWithFirstRelease) = &mut step.op
                && *device == guest
            {
                *usage = Use::Write(0);
            }
        }
        let sign_in = (Op::Device(guest, DeviceEvent::SwitchUser), self.pause());
        self.runs.push(vec![sign_in]);
    }

    /// Destroys and wipes copies, often while they are unsent, being edited or being downloaded.
    fn add_removals(&mut self) {
        for _ in 0..self.rng.within(1..=2) {
            let Some(device) = self.browser() else {
                return;
            };
            let (rng, note) = (self.rng, self.rng.below(self.notes));
            let event = |event| (Op::Device(device, event), self.pause());
            let mut run = match rng.below(4) {
                0 => self.update(device),
                1 => vec![
                    event(DeviceEvent::Offline(rng.within(0..=5_000))),
                    (Op::Note(device, note, Use::Write(0)), self.pause()),
                ],
                2 => vec![(
                    Op::Device(device, DeviceEvent::Wipe(0)),
                    rng.within(0..=400),
                )],
                _ => Vec::new(),
            };
            if rng.one_in(2) {
                run.push(event(DeviceEvent::Wipe(rng.within(0..=5_000))));
            } else {
                run.push((Op::Note(device, note, Use::Destroy), self.pause()));
                run.push((
                    Op::Note(
                        device,
                        note,
                        rng.pick(&[Use::Update, Use::Write(0), Use::Open]),
                    ),
                    self.pause(),
                ));
            }
            self.runs.push(run);
        }
    }

    /// Limits a user's right to the workspace, and shares and revokes single documents.
    fn add_shares(&mut self) {
        let rng = self.rng;
        // A changed right takes effect with the next token.
        self.setup.token_lifetime_ms = 40_000;
        let user = rng.pick(&self.setup.devices).user;
        let share = |note, right| (Op::Share(user, note, right), rng.pick(&[0, 3_000, 40_000]));
        let (note, other) = (rng.below(self.notes), rng.below(NOTES));
        self.runs.push(vec![
            (
                Op::Right(user, rng.pick(&[None, None, Some(Right::Read)])),
                0,
            ),
            share(other, Some(Right::Read)),
            share(note, Some(Right::Write)),
        ]);
        let later = rng.pick(&[None, None, Some(Right::Read)]);
        self.runs.push(vec![share(note, later)]);
    }

    /// Purges a document. The relay may then lose its purge record.
    fn add_purge(&mut self) {
        let (rng, devices) = (self.rng, &self.setup.devices);
        let (device, note) = (rng.below(devices.len()), rng.below(self.notes));
        let mut run = vec![
            (Op::Note(device, note, Use::Write(0)), self.pause()),
            (Op::Note(device, note, Use::Purge), self.pause()),
        ];
        if rng.one_in(2) {
            run[1].1 = rng.within(0..=20_000);
            run.push((
                Op::Relay(devices[device].relay, RelayEvent::Wipe),
                self.pause(),
            ));
        }
        self.runs.push(run);
    }

    /// Turns some writes into bulk edits, and adds one that may follow a start at once.
    fn add_updates(&mut self) {
        for step in self.steps.iter_mut() {
            if let Op::Note(device, _, usage @ Use::Write(0)) = &mut step.op
                && self.setup.devices[*device].has_workspace
                && self.rng.one_in(2)
            {
                *usage = self.rng.pick(&[Use::Update, Use::UpdateUpTo]);
            }
        }
        if let Some(device) = self.device(|it| it.has_workspace) {
            let restart = (Op::Device(device, DeviceEvent::PowerCut(0)), self.pause());
            let mut run = Vec::from_iter(self.rng.one_in(2).then_some(restart));
            run.extend(self.update(device));
            self.runs.push(run);
        }
    }

    /// Makes several calls on one name without waiting for them, and may close the workspace between two.
    fn add_calls(&mut self) {
        let Some(device) = self.device(|it| it.has_workspace) else {
            return;
        };
        let (rng, note) = (self.rng, self.rng.below(self.notes));
        let calls = [Use::Update, Use::UpdateUpTo, Use::Delete, Use::Restore];
        let mut run = Run::new();
        for _ in 0..rng.within(2..=5) {
            run.push((
                Op::Note(device, note, rng.pick(&calls)),
                rng.pick(&[0, 0, 20]),
            ));
            run.extend(
                rng.one_in(3)
                    .then_some((Op::Device(device, DeviceEvent::ReopenWorkspace), 0)),
            );
        }
        self.runs.push(run);
    }

    /// Closes everything, often right after an offline edit.
    fn add_idle_time(&mut self) {
        let Some(device) = self.browser() else {
            return;
        };
        let (rng, note) = (self.rng, self.rng.below(self.notes));
        let event = |event| (Op::Device(device, event), self.pause());
        let offline = event(DeviceEvent::Offline(rng.within(0..=20_000)));
        let mut run = Vec::from_iter((!rng.one_in(3)).then_some(offline));
        let usage = rng.pick(&[Use::Write(0), Use::Update]);
        run.push((Op::Note(device, note, usage), self.pause()));
        let idle = DeviceEvent::Idle(rng.within(0..=60_000));
        run.push((Op::Device(device, idle), rng.within(0..=30_000)));
        self.runs.push(run);
    }

    /// Lets a browser's app work without a relay, or gives its relay another address. A copy is offered only to the address that it
    /// has synced with, so no relay may lose data. Nor may a user lose the right to read, because the upload depends on the listing.
    fn add_addresses(&mut self) {
        let added = self.runs.iter().flatten().map(|it| it.0);
        let has_loss = self.steps.iter().map(|it| it.op).chain(added).any(|op| {
            use RelayEvent::{Restore, RestoreDocuments, Wipe};
            matches!(
                op,
                Op::Relay(_, Restore | RestoreDocuments | Wipe)
                    | Op::Right(_, None)
                    | Op::Share(_, _, None)
            )
        });
        let has_tabs = self.setup.devices.iter().any(|it| it.tab_of.is_some());
        let Some(device) = self.browser().filter(|_| !has_loss && !has_tabs) else {
            return;
        };
        let (rng, note) = (self.rng, self.rng.below(self.notes));
        let event = |event| (Op::Device(device, event), self.pause());
        let first = rng.pick(&[DeviceEvent::NoRelay, DeviceEvent::Offline(5_000)]);
        let usage = rng.pick(&[Use::Write(0), Use::Update]);
        let before = vec![event(first), (Op::Note(device, note, usage), self.pause())];
        let after = vec![event(DeviceEvent::NewAddress)];
        if rng.one_in(2) {
            self.runs.push([before, after].concat());
        } else {
            self.runs.extend([before, after]);
        }
    }

    /// Reloads and caches pages, often right after an edit.
    fn add_navigation(&mut self) {
        for _ in 0..3 {
            let Some(device) = self.browser() else {
                return;
            };
            let (rng, note) = (self.rng, self.rng.below(self.notes));
            let cached = DeviceEvent::Cached(rng.within(0..=rng.pick(&[100, 5_000, 60_000])));
            let on = |usage| (Op::Note(device, note, usage), self.pause());
            let run = vec![
                on(rng.pick(&[Use::Open, Use::Close])),
                on(Use::Write(0)),
                (
                    Op::Device(device, rng.pick(&[DeviceEvent::Reload, cached])),
                    self.pause(),
                ),
            ];
            self.runs.push(run);
        }
    }
}
