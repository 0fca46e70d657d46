//! Opens and closes documents for the core, which syncs them in the background.

use std::cell::RefCell;
use std::rc::Rc;

use driftwood_client_core::{Goal, OutboxEntry};
use driftwood_sync::{DocumentName, Input, Level};

use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::{documents, durability, opening, recovery, stashing, Client};
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::runtime::{retained, workspace};
use crate::storage::{layout, outbox_entry};

/// A larger document is closed and loaded again for its upload, because hundreds of continued uploads can be in memory.
const CONTINUED_UPLOAD_BYTES_MAX: usize = 32 << 10;

/// The second argument is whether the relay has lost data. The third is a document and the hashes of files that it may have freed.
type UploadListener = Box<dyn Fn(&Client, bool, Option<(&str, &str)>)>;

thread_local! {
    /// Starts the upload of attachments, which TypeScript does.
    pub(crate) static LISTENER: RefCell<Option<UploadListener>> = const { RefCell::new(None) };
}

pub(super) fn upload_attachments(client: &Client, has_lost_data: bool) {
    LISTENER.with_borrow(|it| {
        it.as_ref()
            .map(|listener| listener(client, has_lost_data, None))
    });
}

pub(super) fn upload_again(client: &Client, name: &DocumentName, hashes: &[std::sync::Arc<str>]) {
    let mut all = String::new();
    for hash in hashes {
        all.push_str(hash);
    }
    let files = Some((name.as_str(), &*all));
    LISTENER.with_borrow(|it| it.as_ref().map(|listener| listener(client, false, files)));
}

pub(super) fn read_outbox(client: &Client) {
    upload_attachments(client, false);
    let client = client.lifetime.retain();
    host::spawn(async move {
        let entries = outbox_entries(&client).await;
        let open: Vec<_> = entries
            .iter()
            .filter_map(|it| client.documents.get(&it.document))
            .collect();
        client.update(|core| core.outbox_read(entries));
        for document in open {
            // An open document uploads its own changes. But the outbox entry may be for changes that another tab stored before it
            // closed, so merge the stored copy.
            if !document.has_outbox_entry() {
                durability::merge_stored(&document).await;
            }
        }
        client.lifetime.release();
    });
}

/// Reads the outbox entries that this client may upload.
pub(crate) async fn outbox_entries(client: &Client) -> Vec<OutboxEntry> {
    let owner = client.setup.borrow().owner();
    let mut entries = Vec::new();
    client.storage.commit_before_reading();
    if let Some(database) = client.storage.database() {
        match layout::outbox(&database, owner.as_deref()).await {
            Ok(stored) => entries = stored,
            Err(failure) => report(client, "the outbox could not be read", &failure),
        }
    }
    // The user may have changed during the read.
    let setup = client.setup.borrow();
    entries.extend(retained::unsent_for(&setup));
    for changes in stashing::visible(client, owner.as_deref()) {
        entries.extend(outbox_entry::from_bytes(&changes.outbox).map(|it| (changes.name, it)));
    }
    let connection = setup.destination();
    let mut own = Vec::new();
    for (document, entry) in entries {
        if setup.uploads(&entry) || connection.is_local() && entry.is_local() {
            let has_other_grants = setup.has_other_grants(&entry);
            own.push(OutboxEntry {
                document,
                has_other_grants,
            });
        }
    }
    own
}

pub(super) fn load(client: &Client, name: DocumentName, goal: Goal) {
    let client = client.lifetime.retain();
    // Hold the document while it loads. Otherwise, if the app opens and closes it meanwhile, the core would forget to close the
    // copy that is loaded here.
    client.driver.core_mut().acquire(&name, goal);
    host::spawn(async move {
        match opening::load_document(&client, name.clone(), None).await {
            Err(failure) if client.documents.get(&name).is_none() => {
                fail(&client, &name, goal, &failure);
            }
            _ => {}
        }
        client.update(|core| core.release(&name));
        client.lifetime.release();
    });
}

pub(super) fn unload(client: &Client, name: &DocumentName, goal: Goal) {
    let Some(document) = client.documents.get(name) else {
        return;
    };
    if goal == Goal::Upload {
        return close(&document);
    }
    let client = client.lifetime.retain();
    host::spawn(async move {
        let result = finish_storing(&document).await;
        let name = &document.name;
        if client.documents.contains(&document) && client.driver.core().is_unloading(name) {
            if let Err(failure) = result {
                fail(&client, name, goal, &failure);
            }
            // Notify workspaces even if nothing was downloaded: another tab may have stored the changes and crashed before
            // announcing them.
            workspace::note_written(&client.workspaces, &client.siblings, &client.storage, name);
            close(&document);
        }
        client.lifetime.release();
    });
}

/// Waits until a document is stored, if there is a store.
pub(crate) async fn finish_storing(document: &Rc<Document>) -> Result<(), Failure> {
    let client = &document.client;
    let Some(store) = client.storage.store() else {
        return Ok(());
    };
    recovery::attach_storage(document).await?;
    durability::finish_storing(&store, document).await?;
    // A background document closes before its compaction timer fires.
    if document.is_background()
        && client.documents.contains(document)
        && document.needs_compaction()
    {
        document.replace_records().await;
    }
    Ok(())
}

/// Continues the upload of a stored document that the app is closing, if the core agrees. Returns whether it does.
pub(super) fn take_over(document: &Document) -> bool {
    let (client, name) = (&document.client, &document.name);
    let bytes: usize = document.stored.borrow().records.values().sum();
    if bytes > CONTINUED_UPLOAD_BYTES_MAX
        || document.compacting.get()
        || !client.driver.core_mut().continue_upload(name)
    {
        return false;
    }
    client.documents.insert(&document.split_off_background());
    client.update(|core| {
        core.handle(Input::Presence {
            document: name.clone(),
            state: None,
        });
        core.release(name);
    });
    true
}

/// Closes a background document at once. Any changes that are not stored yet are kept in memory.
pub(crate) fn close(document: &Document) {
    let client = &document.client;
    document.put_acks();
    document.clear_sent();
    retained::forget(document);
    if document.unsaved(Level::Local) > 0 {
        retained::keep(document);
    }
    if document.remembers_ids.get() && client.documents.contains(document) {
        document.remember_ids();
    }
    client.workspaces.on_closing(document);
    opening::detach(document);
    client.workspaces.wake();
}

fn fail(client: &Client, name: &DocumentName, goal: Goal, failure: &Failure) {
    client.driver.core_mut().fail(name);
    match goal {
        Goal::Upload => upload_failed(client, name, failure),
        _ => client.workspaces.download_failed(name, failure),
    }
}

pub(super) fn upload_failed(client: &Client, name: &DocumentName, cause: &Failure) {
    let what = format!("changes to the closed document \"{name}\" remain unsent");
    report(client, &what, cause);
}

fn report(client: &Client, what: &str, cause: &Failure) {
    let message = format!("{what}: {} ({})", cause.message, cause.code);
    documents::emit_all(&client.documents, &client.workspaces, &|| {
        Event::Error(Failure::new("UPLOAD_FAILED", message.clone()))
    });
}
