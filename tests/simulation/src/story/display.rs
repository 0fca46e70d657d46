//! Prints a story for a person who investigates a failure. The regression tests store stories in this format.

use std::fmt::{Display, Formatter, Result};

use super::{DeviceEvent, DeviceSetup, DiskFault, Op, RelayEvent, Step, Story, Use};

impl Display for Story {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let setup = &self.setup;
        let workspaces = if setup.is_shared {
            "a shared workspace"
        } else {
            "a workspace for each user"
        };
        let lifetime = setup.token_lifetime_ms / 1_000;
        write!(
            f,
            "seed {}: {workspaces}, tokens for {lifetime} s",
            self.seed
        )?;
        if let Some(quota) = setup.quota {
            write!(f, ", quota {quota:?}")?;
        }
        if setup.expires {
            write!(f, ", expiry")?;
        }
        if setup.has_history {
            write!(f, ", history")?;
        }
        if setup.has_little_memory {
            write!(f, ", little memory")?;
        }
        if setup.is_encrypted {
            write!(f, ", encrypted")?;
        }
        if setup.has_rules {
            write!(f, ", rules")?;
        }
        if setup.is_partial {
            write!(f, ", partial sync")?;
        }
        if setup.relays > 1 {
            write!(f, ", {} linked relays", setup.relays)?;
        }
        for (index, device) in setup.devices.iter().enumerate() {
            write!(f, "\n  device {index}: {device}")?;
        }
        self.steps.iter().try_for_each(|step| write!(f, "\n{step}"))
    }
}

impl Display for DeviceSetup {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let (profile, user, relay) = (self.profile, self.user.name(), self.relay);
        write!(f, "{profile:?}, {user}, relay {relay}")?;
        let features = [
            (self.has_workspace, "workspace"),
            (self.has_journal, "journal"),
            (self.has_narrow_window, "narrow window"),
            (self.is_guest, "guest at first"),
        ];
        let mut enabled = features.into_iter().filter(|(is_on, _)| *is_on);
        enabled.try_for_each(|(_, name)| write!(f, ", {name}"))?;
        (self.tab_of.iter()).try_for_each(|first| write!(f, ", tab of device {first}"))
    }
}

impl Display for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "{:>4}. ", self.number)?;
        match self.op {
            Op::Note(device, note, usage) => write!(f, "device {device} {usage} note {note}"),
            Op::Visit(device, note, visit) => {
                write!(f, "note {note} gets a {visit:?} like device {device}")
            }
            Op::Device(device, event) => write!(f, "device {device} {event}"),
            Op::Relay(relay, event) => write!(f, "relay {relay} {event}"),
            Op::Right(user, right) => write!(f, "{}'s right becomes {right:?}", user.name()),
            Op::Share(user, note, right) => {
                write!(
                    f,
                    "{}'s share of note {note} becomes {right:?}",
                    user.name()
                )
            }
            Op::Quota(quota) => write!(f, "the relays restart with quota {quota:?}"),
            Op::Hibernate => write!(f, "eight days pass"),
        }?;
        write!(f, "; wait {} ms", self.pause_ms)
    }
}

impl Display for Use {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str(match self {
            Self::Open => "opens",
            Self::Close => "closes",
            Self::Write(0) => "writes in",
            Self::Write(bytes) => return write!(f, "writes {bytes} bytes in"),
            Self::Update => "updates",
            Self::UpdateUpTo => "updates all up to",
            Self::Destroy => "destroys",
            Self::Purge => "has its relay purge",
            Self::Attach => "attaches a file to",
            Self::Detach => "removes a file from",
            Self::CopyReference => "copies a reference to",
            Self::Erase => "erases a letter in",
            Self::Delete => "deletes",
            Self::Discard => "discards",
            Self::Restore => "restores",
            Self::WriteWithFirstRelease => "writes offline with the first release in",
            Self::WriteSecret(place, bytes) => {
                return write!(f, "writes secret {place} with {bytes} bytes in");
            }
            Self::EraseSecret(place) => return write!(f, "erases secret {place} in"),
            Self::DeleteSecret(place) => return write!(f, "deletes secret {place} in"),
            Self::Undo => "undoes in",
            Self::Redo => "redoes in",
            Self::Revert => "reverts the secrets of",
            Self::Import(copy) => return write!(f, "imports copy {copy} into"),
            Self::Reseal => "reseals",
            Self::RestoreVersion => "restores a version of",
            Self::NameVersion => "names the present of",
            Self::ReadVersions => "reads the versions of",
            Self::ForgetVersions => "forgets the older versions of",
        })
    }
}

impl Display for DeviceEvent {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let (what, ms) = match *self {
            Self::SwitchUser => return f.write_str("switches to the other user"),
            Self::ReopenWorkspace => return f.write_str("reopens the workspace"),
            Self::Reload => return f.write_str("reloads the page"),
            Self::NoRelay => return f.write_str("loads an app without a relay"),
            Self::NewAddress => return f.write_str("loads an app with a new relay address"),
            Self::Idle(ms) => ("closes everything", ms),
            Self::RotateKey => return f.write_str("rotates the key"),
            Self::ForeignKey => return f.write_str("uses a foreign key"),
            Self::UnstoredKey => return f.write_str("rotates to a key that it will lose"),
            Self::LearnKeys => return f.write_str("gets all keys"),
            Self::Wipe(ms) => ("is wiped and signed out", ms),
            Self::Cached(ms) => ("has its page cached", ms),
            Self::Clock(0) => return f.write_str("has its clock corrected"),
            Self::Clock(ms) => return write!(f, "has its clock off by {:+} s", ms / 1_000),
            Self::Offline(ms) => ("is offline", ms),
            Self::SilentlyOffline(ms) => ("is offline without notice", ms),
            Self::Sleep(ms) => ("sleeps", ms),
            Self::PowerCut(ms) => ("loses power", ms),
            Self::Disk(DiskFault::Full, ms) => ("has a full disk", ms),
            Self::Disk(DiskFault::Broken, ms) => ("has a failing disk", ms),
            Self::StaleTokens(ms) => ("gets no new token", ms),
        };
        write!(f, "{what} for {ms} ms")
    }
}

impl Display for RelayEvent {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::PowerCut(ms) => write!(f, "loses power for {ms} ms"),
            Self::DiskFull(ms) => write!(f, "has a full disk for {ms} ms"),
            Self::Partition(ms) => write!(f, "cannot reach the other relay for {ms} ms"),
            Self::ClockAhead(ms) => write!(f, "has its clock a year ahead for {ms} ms"),
            Self::ClockBehind(ms) => write!(f, "has its clock a year behind for {ms} ms"),
            Self::Backup => f.write_str("is backed up"),
            Self::Restore => f.write_str("is restored from its last backup"),
            Self::LiveBackup(ms) => write!(f, "starts a live backup at {ms} ms a frame"),
            Self::RestoreDocuments => f.write_str("is restored, except for its histories"),
            Self::Wipe => f.write_str("is wiped"),
        }
    }
}
