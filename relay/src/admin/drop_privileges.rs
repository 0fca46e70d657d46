//! Switches to the data folder's owner while root runs a command. Otherwise the command would create files that the
//! relay cannot open.

#[cfg(target_os = "linux")]
pub(crate) use self::thread::{AsOwner, create_with_owner_of};

#[cfg(target_os = "linux")]
mod thread {
    use std::fs;
    use std::io;
    use std::marker::PhantomData;
    use std::os::unix::fs::{MetadataExt as _, chown};
    use std::path::Path;

    use rustix::process::{Gid, Uid, getegid, geteuid};
    use rustix::thread::{
        CapabilitySet, capabilities, set_capabilities, set_thread_res_gid, set_thread_res_uid,
    };

    use driftwood_store::{FORMAT_FILE, make_folder};

    /// While this guard lives, the current thread and the threads that it starts run as the store's owner.
    pub(crate) struct AsOwner {
        /// The original group ID; `None` if the user was not switched.
        before: Option<Gid>,
        /// Makes the guard `!Send`, because the IDs are set per thread.
        _here: PhantomData<*const ()>,
    }

    impl AsOwner {
        /// Switches user if the process is root and the store has another owner. Without a store, it uses the owner
        /// of the folder or its nearest existing parent.
        ///
        /// # Errors
        /// If the system refuses the switch.
        pub(crate) fn of(folder: &Path) -> io::Result<Self> {
            let mut owner = Self {
                before: None,
                _here: PhantomData,
            };
            let Some((user, group)) = non_root_owner(folder).filter(|_| geteuid().is_root()) else {
                return Ok(owner);
            };
            owner.before = Some(getegid());
            set_thread_res_gid(None, Gid::from_raw(group), None)?;
            set_thread_res_uid(None, Uid::from_raw(user), None)?;
            // Keep the capability to traverse directories: the folder's ancestors may be accessible only to root, as
            // with a container volume.
            let mut sets = capabilities(None)?;
            sets.effective |= sets.permitted & CapabilitySet::DAC_READ_SEARCH;
            set_capabilities(None, sets)?;
            Ok(owner)
        }
    }

    impl Drop for AsOwner {
        fn drop(&mut self) {
            if let Some(group) = self.before {
                // The thread had both IDs before, so restoring them cannot be refused.
                let _ = set_thread_res_uid(None, Uid::ROOT, None);
                let _ = set_thread_res_gid(None, group, None);
            }
        }
    }

    /// If the process runs as root, creates the folder `new` with the same owner as the store in `like`. An existing
    /// folder changes owner only if it is empty and owned by root.
    ///
    /// # Errors
    /// If it cannot be created or its owner cannot be changed.
    pub(crate) fn create_with_owner_of(new: &Path, like: &Path) -> io::Result<()> {
        let Some((user, group)) = non_root_owner(like).filter(|_| geteuid().is_root()) else {
            return Ok(());
        };
        let missing = new.ancestors().take_while(|it| !exists(it));
        let mut given: Vec<&Path> = missing.collect();
        make_folder(new)?;
        let is_new = fs::metadata(new)?.uid() == 0
            && fs::read_dir(new)?.all(|entry| {
                entry.is_ok_and(|it| driftwood_store::files::is_system_entry(&it.file_name()))
            });
        if given.is_empty() && is_new {
            given.push(new);
        }
        let mut given = given.into_iter();
        given.try_for_each(|folder| chown(folder, Some(user), Some(group)))
    }

    /// The user and group that own a store; `None` for root.
    fn non_root_owner(folder: &Path) -> Option<(u32, u32)> {
        // Prefer the owner of the store's format file to the folder's owner, because a relay may run as root in another
        // user's folder.
        let meta = fs::metadata(folder.join(FORMAT_FILE)).or_else(|_| {
            let mut folders = folder.ancestors();
            let there = folders.find(|it| exists(it)).unwrap_or(folder);
            fs::metadata(there.join("."))
        });
        let meta = meta.ok()?;
        (meta.uid() != 0).then_some((meta.uid(), meta.gid()))
    }

    /// Whether a folder exists. The last ancestor of a relative path is empty, and means the current directory.
    fn exists(folder: &Path) -> bool {
        folder.as_os_str().is_empty() || folder.exists()
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) use self::process::{AsOwner, create_with_owner_of};

/// The fallback for systems other than Linux, which have no per-thread user ID. Test builds on Linux include this
/// module, so that CI compiles it.
#[cfg(any(not(target_os = "linux"), test))]
#[cfg_attr(target_os = "linux", allow(dead_code))]
mod process {
    use std::io;
    use std::path::Path;

    pub(crate) struct AsOwner;

    impl AsOwner {
        #[cfg(unix)]
        pub(crate) fn of(folder: &Path) -> io::Result<Self> {
            use std::os::unix::fs::MetadataExt as _;
            let owner = std::fs::metadata(folder.join(driftwood_store::FORMAT_FILE))
                .map_or(0, |meta| meta.uid());
            if owner == 0 || !rustix::process::geteuid().is_root() {
                return Ok(Self);
            }
            Err(io::Error::other(format!(
                "the store in {} belongs to another user, whose relay could not open files that root creates; run this as the \
                 owner, with `sudo -u '#{owner}'`",
                folder.display()
            )))
        }

        #[cfg(not(unix))]
        #[allow(clippy::unnecessary_wraps)]
        pub(crate) fn of(_: &Path) -> io::Result<Self> {
            Ok(Self)
        }
    }

    #[allow(clippy::unnecessary_wraps)]
    pub(crate) fn create_with_owner_of(_: &Path, _: &Path) -> io::Result<()> {
        Ok(())
    }
}
