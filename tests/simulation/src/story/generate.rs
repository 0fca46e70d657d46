//! Generates a story from a seed.
//!
//! Each seed enables only a few kinds of fault (Groce et al., "Swarm Testing", 2012). A run with all of them would mostly
//! show the effects of the worst one.

use driftwood_sync::Right;

use super::{
    DAY_MS, DeviceEvent, DeviceSetup, DiskFault, NOTES, Op, Profile, Quota, RelayEvent, Setup,
    Step, Story, Use, User, ageing, apps, history,
};
use crate::rng::Rng;

/// The size of a large write. A byte quota has room for one or two.
const LARGE_BYTES: usize = 1_500;

/// The number of bytes that a small file counts towards a quota.
const FILE_BYTES: u64 = 4_096;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Links,
    DevicePower,
    DeviceDisk,
    Clocks,
    Tokens,
    Rights,
    Quotas,
    Accounts,
    FirstRelease,
    Hibernation,
    RelayPower,
    RelayDisk,
    Backups,
    Wipes,
}

const FAULTS: [Fault; 14] = [
    Fault::Links,
    Fault::DevicePower,
    Fault::DeviceDisk,
    Fault::Clocks,
    Fault::Tokens,
    Fault::Rights,
    Fault::Quotas,
    Fault::Accounts,
    Fault::FirstRelease,
    Fault::Hibernation,
    Fault::RelayPower,
    Fault::RelayDisk,
    Fault::Backups,
    Fault::Wipes,
];

/// Combinations that get more stories than chance would give them, because their rare interleavings are the dangerous ones.
const THEMES: [&[Fault]; 6] = [
    &[Fault::DeviceDisk],
    &[Fault::DeviceDisk, Fault::Links],
    &[Fault::DeviceDisk, Fault::DevicePower],
    &[Fault::Tokens],
    &[Fault::Quotas],
    &[Fault::Wipes, Fault::Accounts],
];

impl Story {
    /// Generates the story of a seed.
    pub fn generate(seed: u64) -> Self {
        let rng = Rng::new(seed).fork();
        let is_enabled = |fault: &Fault| match fault {
            Fault::Links | Fault::DevicePower => rng.one_in(2),
            Fault::DeviceDisk | Fault::Quotas | Fault::Accounts => rng.one_in(4),
            _ => rng.one_in(7),
        };
        let has_theme = rng.one_in(3);
        let faults = if has_theme {
            rng.pick(&THEMES).to_vec()
        } else {
            FAULTS.into_iter().filter(is_enabled).collect()
        };
        let mut setup = setup(&rng, &faults);
        if has_theme && faults.contains(&Fault::Accounts) {
            setup.is_shared = true;
            setup.devices[1].user = setup.devices[0].user.other();
        }
        let active = setup.devices.len();
        if active == 2 && rng.one_in(2) {
            setup.devices.push(DeviceSetup {
                profile: rng.pick(&[Profile::Browser, Profile::Native]),
                has_workspace: rng.one_in(2),
                has_journal: false,
                ..setup.devices[1]
            });
        }
        let generator = Generator {
            setup,
            active,
            is_focused: faults.contains(&Fault::DeviceDisk) && (has_theme || rng.one_in(2)),
            notes: rng.pick(&[1, 2, NOTES, NOTES]),
            faults,
            rng,
        };
        let count = generator.rng.within(8..=32) as usize;
        let mut steps: Vec<_> = (0..count).map(|_| generator.step()).collect();
        if has_theme && generator.rng.one_in(2) {
            let (start, motif) = (generator.rng.below(count), generator.motif());
            // A motif that ends the story is not followed by a step that happens to repair its effect.
            if generator.rng.one_in(2) && !motif.is_empty() {
                steps.truncate(start);
            }
            let motif = motif.into_iter().map(|(op, pause_ms)| Step {
                number: 0,
                op,
                pause_ms: generator.rng.within(pause_ms / 2..=pause_ms),
            });
            steps.splice(start..start, motif);
        }
        // A user who has hit a quota typically makes room.
        if generator.setup.quota.is_some() && generator.rng.one_in(2) {
            steps.last_mut().expect("a story has steps").pause_ms += 1_000;
            steps.extend([(); 2].map(|()| Step {
                op: generator.note(Use::Discard),
                ..generator.step()
            }));
        }
        for (number, step) in steps.iter_mut().enumerate() {
            step.number = number;
        }
        let mut setup = generator.setup;
        if generator.rng.one_in(4) {
            add_files(&generator.rng, &mut setup, &mut steps);
        }
        ageing::add(&generator.rng, &mut setup, &mut steps, generator.notes);
        setup.has_history = seed % 5 == 4;
        if setup.has_history {
            history::add(&generator.rng, &mut setup, &mut steps, generator.notes);
        }
        apps::add(&generator.rng, &mut setup, &mut steps, generator.notes);
        super::bursts::add(&generator.rng, &setup, &mut steps, generator.notes);
        let story = Self { seed, setup, steps };
        match seed % 5 {
            1 if seed % 20 == 1 => story.partial().with_rules(),
            1 => story.with_rules(),
            3 => story.partial(),
            2 => story.encrypted(),
            _ => story,
        }
    }
}

fn setup(rng: &Rng, faults: &[Fault]) -> Setup {
    let relays = if rng.one_in(5) { 2 } else { 1 };
    let device = |_| {
        let profile = rng.pick(&[Profile::Browser, Profile::Browser, Profile::Native]);
        DeviceSetup {
            profile,
            user: rng.pick(&[User::Ann, User::Ann, User::Bob]),
            relay: rng.below(relays),
            has_workspace: !rng.one_in(4),
            has_journal: profile == Profile::Browser && rng.one_in(5),
            has_narrow_window: rng.one_in(2),
            is_guest: false,
            tab_of: None,
        }
    };
    // A changed right takes effect with the next token.
    let has_short_tokens = faults.contains(&Fault::Tokens) || faults.contains(&Fault::Rights);
    Setup {
        devices: (0..rng.pick(&[2, 2, 3])).map(device).collect(),
        relays,
        is_shared: !rng.one_in(4),
        token_lifetime_ms: if has_short_tokens { 40_000 } else { 3_600_000 },
        quota: faults.contains(&Fault::Quotas).then(|| quota(rng)),
        expires: false,
        has_history: false,
        has_little_memory: false,
        is_encrypted: false,
        has_rules: false,
        is_partial: false,
    }
}

/// Turns some of a story's small writes and erasures into uses of attachments. A byte quota gets room for up to two files.
fn add_files(rng: &Rng, setup: &mut Setup, steps: &mut [Step]) {
    if let Some(Quota::Bytes(bytes)) = &mut setup.quota {
        *bytes += FILE_BYTES * rng.within(0..=2);
    }
    for step in steps {
        let Op::Note(_, _, usage) = &mut step.op else {
            continue;
        };
        *usage = match *usage {
            Use::Write(0) => rng.pick(&[*usage, Use::Attach, Use::Attach, Use::CopyReference]),
            Use::Erase => rng.pick(&[*usage, Use::Detach]),
            other => other,
        };
    }
}

fn quota(rng: &Rng) -> Quota {
    if rng.one_in(3) {
        Quota::Documents(rng.within(1..=2))
    } else {
        Quota::Bytes(rng.within(2_000..=4_000))
    }
}

struct Generator {
    rng: Rng,
    setup: Setup,
    /// The number of devices that users work on. A further one is left running.
    active: usize,
    /// Whether nearly everything happens on the first device.
    is_focused: bool,
    faults: Vec<Fault>,
    /// The number of documents in use. Fewer documents cause more conflicts.
    notes: usize,
}

impl Generator {
    fn step(&self) -> Step {
        let rng = &self.rng;
        let op = if !self.faults.is_empty() && rng.one_in(3) {
            self.fault(rng.pick(&self.faults))
        } else {
            self.note(self.usage())
        };
        // Most pauses are shorter than a round trip, so that the next step interrupts something.
        let pause_ms = rng.within(0..=rng.pick(&[0, 10, 60, 60, 300, 300, 3_000, 3_000, 20_000]));
        // A token that is not renewed takes a while to expire.
        let pause_ms = match op {
            Op::Device(_, DeviceEvent::StaleTokens(ms)) if rng.one_in(3) => ms,
            _ => pause_ms,
        };
        Step {
            number: 0,
            op,
            pause_ms,
        }
    }

    /// Returns a run of operations and pauses that leads to a state which single random steps rarely reach.
    fn motif(&self) -> Vec<(Op, u64)> {
        let (note, devices) = (
            self.rng.below(self.notes),
            &self.setup.devices[..self.active],
        );
        let find = |test: &dyn Fn(&DeviceSetup) -> bool| devices.iter().position(test).unwrap_or(0);
        let (on, write) = (|device, usage| Op::Note(device, note, usage), Use::Write(0));
        let fill_disk = |device| Op::Device(device, DeviceEvent::Disk(DiskFault::Full, 20_000));
        match self.faults[..] {
            // One document waits for its upload while another cannot be stored.
            [Fault::DeviceDisk, Fault::Links] => {
                let device = find(&|it| it.profile == Profile::Native);
                vec![
                    (
                        Op::Device(device, DeviceEvent::Disk(DiskFault::Full, 0)),
                        3_000,
                    ),
                    (Op::Device(device, DeviceEvent::Offline(3_000)), 100),
                    (on(device, write), 300),
                    (fill_disk(device), 0),
                    (Op::Note(device, (note + 1) % NOTES, write), 20_000),
                ]
            }
            // A document is reopened several times before its last change can be stored.
            [Fault::DeviceDisk, ..] => {
                let device = find(&|it| it.profile == Profile::Browser);
                vec![
                    (on(device, write), 1_000),
                    (fill_disk(device), 0),
                    (on(device, write), 1_000),
                    (on(device, Use::Open), 10),
                    (on(device, Use::Close), 10),
                    (on(device, write), 1_000),
                ]
            }
            // A relay is wiped, and the author of a change signs out after a failed upload. Another user has the change too.
            [Fault::Wipes, ..] => {
                let (other, relay) = (find(&|it| it.user != devices[0].user), devices[0].relay);
                vec![
                    (on(0, write), 0),
                    (on(0, Use::Open), 0),
                    (on(other, Use::Open), 3_000),
                    (Op::Device(other, DeviceEvent::Offline(2_000)), 100),
                    (Op::Relay(relay, RelayEvent::DiskFull(1_500)), 0),
                    (Op::Relay(relay, RelayEvent::Wipe), 1_000),
                    (Op::Device(0, DeviceEvent::SwitchUser), 3_000),
                ]
            }
            _ => Vec::new(),
        }
    }

    /// Picks one of the first `count` devices.
    fn device(&self, count: usize) -> usize {
        if self.is_focused && !self.rng.one_in(4) {
            0
        } else {
            self.rng.below(count)
        }
    }

    fn note(&self, usage: Use) -> Op {
        let devices = &self.setup.devices[..self.active];
        let mut device = self.device(devices.len());
        if matches!(usage, Use::Delete | Use::Discard | Use::Restore)
            && !devices[device].has_workspace
        {
            device = devices
                .iter()
                .position(|it| it.has_workspace)
                .unwrap_or(device);
        }
        Op::Note(device, self.rng.below(self.notes), usage)
    }

    fn usage(&self) -> Use {
        let has_quota = self.setup.quota.is_some();
        match self.rng.below(20) {
            0..=2 => Use::Open,
            3..=4 => Use::Close,
            5..=7 => Use::Erase,
            8 => Use::Delete,
            9 => Use::Restore,
            10 => Use::Discard,
            11..=12 if has_quota => Use::Discard,
            13..=17 if has_quota => Use::Write(LARGE_BYTES),
            _ => Use::Write(0),
        }
    }

    fn fault(&self, fault: Fault) -> Op {
        let rng = &self.rng;
        let time = rng.within(0..=rng.pick(&[100, 2_000, 20_000, 60_000]));
        let device = |event| Op::Device(self.device(self.setup.devices.len()), event);
        let relay = |event| Op::Relay(rng.below(self.setup.relays), event);
        match fault {
            Fault::Links if self.setup.relays > 1 && rng.one_in(3) => {
                relay(RelayEvent::Partition(time))
            }
            Fault::Links if rng.one_in(3) => device(DeviceEvent::SilentlyOffline(time)),
            Fault::Links if time > 10_000 && time.is_multiple_of(2) => {
                device(DeviceEvent::Sleep(time))
            }
            Fault::Links => device(DeviceEvent::Offline(time)),
            Fault::DevicePower => device(DeviceEvent::PowerCut(rng.pick(&[0, 0, time]))),
            Fault::DeviceDisk => {
                let fault = rng.pick(&[DiskFault::Full, DiskFault::Broken]);
                device(DeviceEvent::Disk(fault, rng.pick(&[time, 60_000])))
            }
            Fault::Clocks => {
                let day = DAY_MS.cast_signed();
                let (month, decade) = (30 * day, 3_650 * day);
                let skew = rng.pick(&[0, 0, 5_000, -5_000, day, -day, month, -month, decade]);
                device(DeviceEvent::Clock(skew))
            }
            Fault::Tokens => device(DeviceEvent::StaleTokens(30_000 + time)),
            Fault::Rights => {
                let right = rng.pick(&[Some(Right::Write), Some(Right::Read), None]);
                Op::Right(rng.pick(&User::ALL), right)
            }
            Fault::Quotas if rng.one_in(4) => Op::Quota((!rng.one_in(3)).then(|| quota(rng))),
            Fault::Quotas => self.note(Use::Write(LARGE_BYTES)),
            Fault::Accounts => device(DeviceEvent::SwitchUser),
            Fault::FirstRelease => self.note(Use::WriteWithFirstRelease),
            Fault::Hibernation => Op::Hibernate,
            Fault::RelayPower => relay(RelayEvent::PowerCut(time)),
            Fault::RelayDisk => relay(RelayEvent::DiskFull(time)),
            Fault::Backups => relay(rng.pick(&[RelayEvent::Backup, RelayEvent::Restore])),
            Fault::Wipes => relay(RelayEvent::Wipe),
        }
    }
}
