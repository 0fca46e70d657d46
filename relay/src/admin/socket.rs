//! The Unix socket through which commands reach a running relay. Only the data folder's owner can open it.

use std::fs;
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _, Write};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::net::{SocketAddr, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use driftwood_net::random;
use driftwood_store::Store;
use driftwood_sync::DocumentName;
use tokio::net::UnixListener;

use super::revocations::RevocationStore;
use super::{Request, execute};
use crate::attachments::AttachmentStore;
use crate::builds::Builds;
use crate::builds::set_aside::Place;
use crate::history::shelf::Shelf;
use crate::pipeline::handle::Handle;
use crate::pipeline::purge_status::{Lift, warn_if_unknown};

/// Separates a response's output from its status.
const MARK: u8 = 0;

/// The status prefix of a failed request. The error message follows it.
const FAILED: &str = "failed ";

const NAME: &str = "relay.sock";

/// The read and write timeout.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Calls `act` with the socket's path. A socket address holds about 100 bytes, so a longer path goes through a
/// temporary symlink.
fn at<T>(data: &Path, act: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let path = data.join(NAME);
    if SocketAddr::from_pathname(&path).is_ok() {
        return act(&path);
    }
    let link = std::env::temp_dir().join(format!("driftwood-{:016x}", random()));
    symlink(std::path::absolute(data)?, &link)?;
    let done = act(&link.join(NAME));
    let _ = fs::remove_file(&link);
    done
}

/// The admin socket of a running relay.
pub(crate) struct AdminSocket {
    listener: UnixListener,
    data: PathBuf,
    files: AttachmentStore,
    store: Arc<dyn Store>,
    handle: Handle,
    builds: Arc<Builds>,
    stop: Arc<AtomicBool>,
}

impl AdminSocket {
    /// Binds the socket, or logs the failure. The caller holds the folder's lock, so an existing socket is stale.
    pub(crate) fn open(
        data: &Path,
        store: Arc<dyn Store>,
        files: AttachmentStore,
        handle: Handle,
        builds: Arc<Builds>,
    ) -> Option<Self> {
        let path = data.join(NAME);
        let _ = fs::remove_file(&path);
        let bound = at(data, |path| UnixListener::bind(path)).and_then(|listener| {
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
            Ok(listener)
        });
        match bound {
            Ok(listener) => Some(Self {
                listener,
                data: data.to_owned(),
                files,
                store,
                handle,
                builds,
                stop: Arc::default(),
            }),
            Err(error) => {
                let path = path.display();
                tracing::warn!(%path, %error, "cannot open the admin socket; commands will not reach this relay");
                None
            }
        }
    }

    /// Serves requests until the future is dropped.
    pub(crate) async fn serve(self) {
        loop {
            let Ok((stream, _)) = self.listener.accept().await else {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            let (store, stop) = (Arc::clone(&self.store), Arc::clone(&self.stop));
            let (handle, files) = (self.handle.clone(), self.files.clone());
            let (data, builds) = (self.data.clone(), Arc::clone(&self.builds));
            tokio::task::spawn_blocking(move || {
                let answered = stream.into_std().map_err(anyhow::Error::from);
                let answered = answered.and_then(|stream| {
                    answer(&stream, (&*store, &handle), &files, &builds, &data, &stop)
                });
                if let Err(error) = answered {
                    tracing::warn!(error = format!("{error:#}"), "admin command failed");
                }
            });
        }
    }
}

impl Drop for AdminSocket {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let _ = fs::remove_file(self.data.join(NAME));
    }
}

/// Purges a document or lifts its purge.
fn purge(
    (store, handle): (&dyn Store, &Handle),
    document: &str,
    what: Lift,
    (wait, gone): (Duration, &[String]),
    out: &mut dyn Write,
) -> anyhow::Result<bool> {
    let document = DocumentName::new(document)?;
    let ask = |what, wait| {
        let status = handle.purge(document.clone(), what, wait);
        let status = tokio::runtime::Handle::current().block_on(status);
        let status = status.context("the relay is shutting down")?;
        status.with_context(|| format!("`{document}` was not purged"))
    };
    if !what.0 {
        warn_if_unknown(store, &document, out)?;
    } else if ask(None, Duration::ZERO)?.check_lift(gone).is_err() {
        ask(None, wait)?.check_lift(gone)?;
    }
    let mut done = ask(Some(what), wait)?;
    done.exclude(gone);
    done.print(out)?;
    Ok(done.is_done())
}

fn linked_relays(handle: &Handle, out: &mut dyn Write) -> anyhow::Result<bool> {
    let links = handle.with_node(|node| node.peer_links());
    let links = tokio::runtime::Handle::current().block_on(links);
    let links = links.context("the relay is shutting down")?;
    let ids: Vec<u64> = links.iter().filter_map(|it| Some(it.relay?.0)).collect();
    Ok(serde_json::to_writer(out, &ids).map(|()| true)?)
}

fn answer(
    stream: &UnixStream,
    (store, handle): (&dyn Store, &Handle),
    files: &AttachmentStore,
    builds: &Builds,
    data: &Path,
    stop: &AtomicBool,
) -> anyhow::Result<()> {
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let mut line = String::new();
    BufReader::new(stream).take(4 << 10).read_line(&mut line)?;
    let request = serde_json::from_str(&line)?;
    let binary = matches!(request, Request::Backup);
    let mut out = std::io::BufWriter::new(stream);
    let done = match request {
        // A failed write would stop the relay.
        Request::Purge { .. } if !driftwood_store::make_room_for_purge(data)? => {
            Err(anyhow::anyhow!(
                "the disk of {} has no room for the purge record; free 1 MiB there, and try again",
                data.display()
            ))
        }
        Request::Purge {
            document,
            lift,
            wait,
            gone,
        } => {
            let wait = Duration::from_secs(wait);
            purge(
                (store, handle),
                &document,
                Lift(lift),
                (wait, &gone),
                &mut out,
            )
        }
        Request::LinkedRelays => linked_relays(handle, &mut out),
        request => execute(
            request,
            store,
            (files, &Shelf::in_folder(data)),
            (
                RevocationStore::Folder(data),
                &Place::Folder(data.to_owned()),
            ),
            builds,
            &mut out,
            stop,
        ),
    };
    if !binary {
        out.write_all(&[MARK])?;
        match &done {
            Ok(true) => out.write_all(b"ok")?,
            Ok(false) => out.write_all(b"wrong")?,
            Err(error) => write!(out, "{FAILED}{error:#}")?,
        }
        out.flush()?;
    }
    done.map(drop)
}

/// Sends a request to the relay that runs on this folder. Returns `None` if no relay is running.
pub(crate) fn ask(
    data: &Path,
    request: &Request,
    out: &mut dyn Write,
) -> anyhow::Result<Option<bool>> {
    let mut stream = match at(data, |path| UnixStream::connect(path)) {
        Ok(stream) => stream,
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::ConnectionRefused
            ) =>
        {
            return Ok(None);
        }
        Err(error) => {
            let data = data.display();
            return Err(error).with_context(|| {
                format!("cannot connect to the admin socket in {data}; run this command as the relay's user")
            });
        }
    };
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    stream.write_all(&line)?;
    let mut input = BufReader::new(stream);
    if matches!(request, Request::Backup) {
        std::io::copy(&mut input, out)?;
        return Ok(Some(true));
    }
    let mut text = Vec::new();
    input.read_until(MARK, &mut text)?;
    if text.pop_if(|last| *last == MARK).is_none() {
        anyhow::bail!("the relay exited before responding");
    }
    out.write_all(&text)?;
    let mut word = String::new();
    input.read_to_string(&mut word)?;
    match &word[..] {
        "ok" => Ok(Some(true)),
        "wrong" => Ok(Some(false)),
        word => match word.strip_prefix(FAILED) {
            Some(why) if !why.is_empty() => anyhow::bail!("{why}"),
            _ => anyhow::bail!("the command failed; see the relay's log"),
        },
    }
}
