//! Reads a printed story, so that a test can keep it whatever its seed generates later.
//!
//! The parser picks the numbers and keywords out of each line, and accepts a value only if it prints as that line.
//! The format is therefore defined in `display.rs` alone.

use std::fmt::Display;
use std::str::FromStr;

use driftwood_sync::Right;

use super::{
    DeviceEvent, DeviceSetup, DiskFault, Op, Profile, Quota, RelayEvent, Setup, Step, Story, Use,
    User, Visit,
};

impl FromStr for Story {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut lines = text.trim().lines().map(str::trim);
        let invalid = |line| format!("invalid story line: {line:?}");
        let first = lines.next().unwrap_or_default();
        let mut story = header(first).ok_or_else(|| invalid(first))?;
        for line in lines {
            let devices = &mut story.setup.devices;
            match line.strip_prefix(&format!("device {}: ", devices.len())) {
                Some(setup) => devices.push(device(setup).ok_or_else(|| invalid(line))?),
                None => story.steps.push(step(line).ok_or_else(|| invalid(line))?),
            }
        }
        Ok(story)
    }
}

fn numbers(line: &str) -> Vec<u64> {
    let runs = line.split(|it: char| !it.is_ascii_digit());
    runs.filter_map(|it| it.parse().ok()).collect()
}

fn prints_as(value: &impl Display, line: &str) -> bool {
    value.to_string().trim() == line
}

fn quota(line: &str, limit: u64) -> Option<Quota> {
    let mut all = [Quota::Bytes(limit), Quota::Documents(limit)].into_iter();
    all.find(|it| line.contains(&format!("{it:?}")))
}

fn user(line: &str) -> Option<User> {
    User::ALL.into_iter().find(|it| line.contains(it.name()))
}

/// Returns a story without devices and steps.
fn header(line: &str) -> Option<Story> {
    let [seed, lifetime_s, ref rest @ ..] = numbers(line)[..] else {
        return None;
    };
    let relays = rest.last().filter(|_| line.contains("linked relays"));
    let setup = Setup {
        devices: Vec::new(),
        relays: relays.map_or(1, |&it| it as usize),
        is_shared: line.contains("shared"),
        token_lifetime_ms: lifetime_s * 1_000,
        quota: rest.first().and_then(|&limit| quota(line, limit)),
        expires: line.contains("expiry"),
        has_history: line.contains("history"),
        has_little_memory: line.contains("little memory"),
        is_encrypted: line.contains("encrypted"),
        has_rules: line.contains("rules"),
        is_partial: line.contains("partial sync"),
    };
    let steps = Vec::new();
    Some(Story { seed, setup, steps }).filter(|it| prints_as(it, line))
}

fn device(line: &str) -> Option<DeviceSetup> {
    let (user, relay) = (user(line)?, *numbers(line).first()? as usize);
    let all = [Profile::Browser, Profile::Native].map(|profile| DeviceSetup {
        profile,
        user,
        relay,
        has_workspace: line.contains("workspace"),
        has_journal: line.contains("journal"),
        has_narrow_window: line.contains("narrow window"),
        is_guest: line.contains("guest"),
        tab_of: numbers(line).get(1).map(|&it| it as usize),
    });
    all.into_iter().find(|it| prints_as(it, line))
}

fn step(line: &str) -> Option<Step> {
    let [number, ref arguments @ .., pause_ms] = numbers(line)[..] else {
        return None;
    };
    let mut all = candidates(line, arguments).map(|op| Step {
        number: number as usize,
        op,
        pause_ms,
    });
    all.find(|it| prints_as(it, line))
}

/// Returns one operation of each kind, with the arguments in the order in which that kind prints them.
fn candidates(line: &str, arguments: &[u64]) -> impl Iterator<Item = Op> {
    let [first, second, last] = [arguments.first(), arguments.get(1), arguments.last()]
        .map(|it| it.copied().unwrap_or_default());
    let note_events = [
        Use::Open,
        Use::Close,
        Use::Write(0),
        Use::Write(second as usize),
        Use::Update,
        Use::UpdateUpTo,
        Use::Destroy,
        Use::Purge,
        Use::Attach,
        Use::Detach,
        Use::CopyReference,
        Use::Erase,
        Use::Delete,
        Use::Discard,
        Use::Restore,
        Use::WriteWithFirstRelease,
        Use::WriteSecret(
            second as usize,
            arguments.get(2).map_or(0, |&it| it as usize),
        ),
        Use::EraseSecret(second as usize),
        Use::DeleteSecret(second as usize),
        Use::Undo,
        Use::Redo,
        Use::Revert,
        Use::NameVersion,
        Use::ReadVersions,
        Use::ForgetVersions,
        Use::RestoreVersion,
        Use::Import(second as usize),
        Use::Reseal,
    ];
    let device_events = [
        DeviceEvent::SwitchUser,
        DeviceEvent::Wipe(second),
        DeviceEvent::Idle(second),
        DeviceEvent::NoRelay,
        DeviceEvent::NewAddress,
        DeviceEvent::Reload,
        DeviceEvent::ReopenWorkspace,
        DeviceEvent::RotateKey,
        DeviceEvent::LearnKeys,
        DeviceEvent::ForeignKey,
        DeviceEvent::UnstoredKey,
        DeviceEvent::Cached(second),
        DeviceEvent::Offline(second),
        DeviceEvent::SilentlyOffline(second),
        DeviceEvent::Sleep(second),
        DeviceEvent::PowerCut(second),
        DeviceEvent::Disk(DiskFault::Full, second),
        DeviceEvent::Disk(DiskFault::Broken, second),
        DeviceEvent::StaleTokens(second),
        DeviceEvent::Clock(second.cast_signed() * 1_000),
        DeviceEvent::Clock(second.cast_signed() * -1_000),
    ];
    let relay_events = [
        RelayEvent::PowerCut(second),
        RelayEvent::DiskFull(second),
        RelayEvent::Partition(second),
        RelayEvent::ClockAhead(second),
        RelayEvent::ClockBehind(second),
        RelayEvent::Backup,
        RelayEvent::Restore,
        RelayEvent::LiveBackup(second),
        RelayEvent::RestoreDocuments,
        RelayEvent::Wipe,
    ];
    let visit = Visit {
        is_hasty: line.contains("is_hasty: true"),
        is_killed: line.contains("is_killed: true"),
        lifetime_ms: second,
    };
    let (user, quota) = (user(line).unwrap_or(User::Ann), quota(line, first));
    let rights = [None, Some(Right::Read), Some(Right::Write)];
    let (first, last) = (first as usize, last as usize);
    [
        Op::Visit(last, first, visit),
        Op::Quota(quota),
        Op::Hibernate,
    ]
    .into_iter()
    .chain(note_events.map(|it| Op::Note(first, last, it)))
    .chain(device_events.map(|it| Op::Device(first, it)))
    .chain(relay_events.map(|it| Op::Relay(first, it)))
    .chain(rights.map(|it| Op::Right(user, it)))
    .chain(rights.map(|it| Op::Share(user, first, it)))
}
