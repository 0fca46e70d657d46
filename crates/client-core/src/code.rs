//! The error codes of every client, with their causes and remedies.
//!
//! `npm run generate --prefix docs` writes the package's type `ErrorCode` and the tables of `docs/reference/errors.md` from this list. A
//! link in it is relative to that page.

macro_rules! codes {
    ($($section:ident { $($($code:ident),+ => $cause:literal $(, $remedy:literal)?;)+ })+) => {
        $($($(
            #[doc = $cause]
            pub const $code: &str = stringify!($code);
        )+)+)+

        #[cfg(test)]
        const ALL: &[&str] = &[$($($($code,)+)+)+];
    };
}

codes! {
    calls {
        INVALID_ARGUMENT, INVALID_VALUE, BAD_REQUEST =>
            "An argument is wrong, or a value cannot be stored. The message names it.";
        WRONG_PASSPHRASE =>
            "`Vault.unwrap` got another passphrase or scope, or an altered blob.";
        OUT_OF_RANGE =>
            "An index or offset is past the end.";
        WRONG_KIND =>
            "The key or element holds a value, or another kind of container. `assign` stores a nested object as a value, unless you pass [`depth`](../guides/containers.md#maps).";
        SPLIT_SURROGATE =>
            "The edit would split a UTF-16 surrogate pair.";
        CYCLE =>
            "The move would put a tree node under itself.";
        DELETED =>
            "The container's list element or tree node was deleted, or another replica has [deleted its record](../guides/deleted-records.md#handles-of-a-deleted-record).";
        CLOSED =>
            "The document is closed.";
        DESTROYED, ACCOUNT_CHANGED =>
            "`destroy`, `wipe` or another user's token closed the document.";
        DISCARDED =>
            "The change or file that `saved` was waiting for was discarded or rolled back, or the document to `restore` has expired.";
        ABORTED =>
            "The `signal` of `update` stopped it before this document.";
        CALL_BLOCKED =>
            "A workspace call has waited ten seconds for an asynchronous `update` function, and has changed nothing. `close()` closes regardless, and that update then fails with this code too. Await that update first.";
        OFFLINE =>
            "The call needs a relay, and none is reachable or answers.";
        NOT_PERSISTENT, NO_RELAY, NOT_REPLICATED =>
            "The document has no storage, no relay, or a relay with neither a peer nor a synchronous standby.";
        UNSENT_CHANGES =>
            "`wipe` or `destroy` has [deleted nothing](../guides/accounts.md#sign-out) because of unsent changes or refused work, or `close` has left changes that [exist only in memory](../guides/bundlers.md#node).";
        UPDATE_FAILED =>
            "A workspace's `update` failed for the documents in the error's `failed`.";
        SEED_CHANGED, SEED_NOT_THE_SAME =>
            "A different seed has this name, or the callback is not deterministic.";
        EDIT_CONFLICT =>
            "The content that an [editor's step](../editors/prosemirror.md) applies to has changed. Repeat the edit.";
        ROW_EXISTS, ROW_MISSING =>
            "A [collection](../frameworks/tanstack-db.md) cannot insert over a hidden record, or change a row that is gone.";
        FIELDS_UNAVAILABLE =>
            "A [`keep` function](../guides/partial-sync.md) needs a `summary` in the relay's rules file, and documents that are not encrypted.";
        SUMMARY_FAILED, VIEW_FAILED, PROGRESS_FAILED =>
            "Your `summarize`, `keep`, `view` or `onProgress` function threw. The document is not affected.";
        ATTACHMENTS_NOT_IMPORTED, ENCRYPTION_NOT_IMPORTED, SCHEMA_NOT_IMPORTED =>
            "Import `driftwood-sync/attachments`, `driftwood-sync/encryption` or `driftwood-sync/schema`.";
        INVALID_EDIT, INVALID_CONTENT =>
            "A [schema](../guides/schemas.md) refused a write, or the content violates it. `cause` lists the issues.";
        SCHEMA_TOO_NEW =>
            "A newer release of your app has edited the document, so it is read-only here.";
    }
    refusals {
        UNAUTHENTICATED =>
            "The token is missing, invalid, expired or revoked.",
            "Sign in again.";
        TOKEN_FAILED =>
            "Your token function threw or timed out. This is no refusal, and the client stays offline meanwhile. Without a namespace, `open()` and `workspace()` reject.",
            "Wait, or sign in again. To start offline, pass a namespace.";
        UNRELATED_RELAY =>
            "The stored documents belong to [another relay](../concepts/durability.md#changing-the-relay). The client does not retry.",
            "Correct the address, or pass `newRelay: true` to move them.";
        FORBIDDEN =>
            "The user may not read or write the document. Losing the right to read [closes and removes it](../concepts/deletion.md#lost-access).",
            "Grant a [right](../relay/authentication.md). A valid token alone has none.";
        ACCESS_UNAVAILABLE =>
            "The authorization endpoint is failing.",
            "Repair it.";
        ORIGIN_REFUSED =>
            "The page's origin is not allowed.",
            "Set `--allow-origin`.";
        REMOTE_REFUSED =>
            "A relay without keys is behind a proxy.",
            "Turn on authentication.";
        WRONG_ADDRESS =>
            "A server answers, but has no relay at that path.",
            "Correct the [address](../relay/hosting.md#addresses), or the proxy's routes.";
        UPGRADE_BLOCKED =>
            "A proxy does not pass the WebSocket upgrade on.",
            "[Configure it](../relay/hosting.md#behind-a-reverse-proxy).";
        TLS_FAILED =>
            "The server's certificate is not accepted, or the address has `ws://` in place of `wss://` or the reverse. Browsers hide this, and stay offline.",
            "Follow the message.";
        RULE_REFUSED =>
            "A change breaks one of the relay's [rules](../relay/rules.md). It has left the document.",
            "Show the message, and retry or drop the entry of `refused()`.";
        CONNECTION_BLOCKED =>
            "The browser blocks the address.",
            "Use `wss://`.";
        QUOTA_BYTES =>
            "A [quota](../relay/expiry.md#quotas) is used up.",
            "Delete content, or discard a document.";
        QUOTA_DOCUMENTS =>
            "A quota, or the relay's [index](../relay/memory.md#limits), has no room for another document.",
            "For a quota, discard a document. For the index, purge one or raise `--memory`.";
        LIMIT_DOCUMENT_SIZE, UNDELIVERABLE =>
            "The document is [too large](limits.md), or the relay's copy is damaged.",
            "Open it on a device that has it, and delete content if it is too large.";
        LIMIT_MEMORY, LIMIT_DOCUMENTS, LIMIT_WORKSPACES =>
            "The user has too much open.",
            "Close documents, tabs or workspaces.";
        RATE_LIMITED =>
            "The client sent too much.",
            "None";
        CLOCK_AHEAD =>
            "The device's clock is over two days fast.",
            "Correct it.";
        PURGED =>
            "The document was [purged](../relay/expiry.md#purge).",
            "Copy what you need to a new name. Then drop the entry of `refused()`, or `destroy` the local copy with `discardUnsent`.";
        DOT_CONFLICT, REPLICA_FORKED, FORGED_REPLICA =>
            "Two writers shared a [replica ID](../concepts/replica-ids.md).",
            "The client takes a new ID. If the refusal stays, give up the edits with [`discardUnsent()`](../guides/accounts.md#refusals).";
        KEY_MISSING =>
            "The vault lacks the key of a change in this document, or in [another of its scope](encryption.md#unreadable-documents). Without a `vault`, `open` and `workspace` reject with it.",
            "Call `vault.setKeys`, which retries at once.";
        DECRYPTION_FAILED =>
            "A change or file is altered, unencrypted or from another document, and is not applied. `open` rejects with it if this device has stored the name as a plain document.",
            "[Reseal or discard it](../guides/lost-keys.md). Import a plain copy under a new name.";
        ENCRYPTION_UNSUPPORTED =>
            "The client and the relay disagree on whether the document is encrypted.",
            "Make the relay's `--plain-prefix` match the client's `plain`.";
        UNSUPPORTED_VERSION =>
            "The app and the relay speak different protocol versions. The error comes once, and its message names the outdated side.",
            "Reload or upgrade the app, or upgrade the relay. The client keeps its edits, and syncs by itself once the versions match.";
        UPLOAD_FAILED, DOWNLOAD_FAILED =>
            "A closed document could not be synced.",
            "The message has the cause.";
    }
    attachments {
        ATTACHMENT_MISSING =>
            "The file is neither on this device nor on the relay.";
        FILE_UNREADABLE, HASH_MISMATCH =>
            "The file changed while it was read, or does not match its reference.";
        PICTURE_OMITTED =>
            "Pasted HTML had [pictures](../editors/prosemirror.md#pictures) that the editor could not insert, such as links to other servers that its schema refuses. The rest was pasted.";
        TRANSFER_FAILED, UNAVAILABLE =>
            "The relay's HTTP routes are unreachable or failing. Check proxies and the Content-Security-Policy. Uploads stay queued.";
        ATTACHMENTS_UNSUPPORTED, HISTORY_UNSUPPORTED =>
            "The relay or its proxy does not offer the feature for this document.";
        HISTORY_FORBIDDEN =>
            "The user lacks the [right to history](../relay/authentication.md#the-right-to-history), or the level that the call needs.";
        UNKNOWN_VERSION, NOT_RECORDED =>
            "The history or the journal does not have this version.";
        ALREADY_NAMED =>
            "The present version has another name. To rename it, pass its ID.";
        HISTORY_FULL, HISTORY_TOO_LARGE =>
            "The history has reached a [limit](../relay/history.md#limits).";
        READ_ONLY =>
            "A past version cannot be edited.";
        EDIT_HIDDEN =>
            "A warning: a concurrent deletion [hides an edit](../guides/deleted-records.md#hidden-edits) of this device. `warning.edit` has the path and the content.";
        NOTHING_ERASED =>
            "A warning: [`erase`](../concepts/deletion.md#erase) found no content. To remove deleted content from the history, call `forget`.";
    }
    import {
        BAD_BYTES =>
            "The bytes are not a valid export.";
        GAP =>
            "Earlier changes are missing. Request an export since your version.";
        NEED_SKELETON =>
            "The delta refers to dropped tombstones. Request a full export.";
        IMPORT_UNRELATED =>
            "The [Yjs document](../guides/from-yjs.md) shares no edit with the imported ones. `mergeUnrelated: true` adds all of it.";
        IMPORT_CLOSED =>
            "The document was discarded, or has lost its import records. An import would bring back deleted content.";
        IMPORT_DUPLICATE =>
            "A warning: concurrent imports wrote something twice.";
        EXPORT_INCOMPLETE =>
            "`exportYjs` cannot carry over a part.";
    }
    feed {
        CHANGES_UNSUPPORTED =>
            "The address has no [change feed](../guides/following-changes.md). Check it, the relay's version and the proxy's routes.";
        CURSOR_GONE =>
            "The relay no longer accepts the cursor. `changes()` calls `onReset`, and starts again.";
    }
    tests {
        RELAY_MISSING =>
            "[`testRelay`](../guides/testing.md) found no relay. Install `driftwood-relay`, or set `DRIFTWOOD_RELAY_BIN`.";
        RELAY_FAILED =>
            "The relay did not start, for example because of an invalid rules file. The message has its log.";
        NOT_SETTLED =>
            "The devices did not agree in time. The message names what `settled` was waiting for.";
    }
    storage {
        STORAGE_UNAVAILABLE =>
            "IndexedDB is missing or not responding. The document opens in memory, and joins its stored copy later.";
        STORAGE_FULL, STORAGE_FAILED =>
            "A write failed on the device or the relay, and is retried.";
        STORAGE_CLEARED =>
            "The browser has deleted the site's storage. Open documents are stored again.";
        STORAGE_RECOVERED =>
            "The failed writes are now stored.";
        STORE_CORRUPT =>
            "Stored data is damaged. The default stores refill a document from a relay or client.";
        FORMAT_TOO_NEW =>
            "A newer version stored this data. Upgrade to open it, or [reload the tab](../guides/starting-offline.md#after-a-deploy).";
        LOAD_FAILED, NO_WEBSOCKET =>
            "The [runtime](../guides/bundlers.md) could not load `core.wasm`, or has no `WebSocket`.";
        PANIC =>
            "The WebAssembly module has stopped, for lack of memory or because of a bug. Stored data is intact. Reload the page.";
        INTERNAL =>
            "Any other failure. See `cause`.";
    }
    limits {
        LIMIT_ATTACHMENT_SIZE, LIMIT_COUNTER, LIMIT_DELTA, LIMIT_DEPTH, LIMIT_KEY, LIMIT_NAME,
        LIMIT_PRESENCE, LIMIT_REPLICAS, LIMIT_SEQ, LIMIT_SIBLINGS, LIMIT_VALUE, LIMIT =>
            "A limit that `docs/reference/limits.md` explains.";
    }
    internal {
        BAD_FRAME, FRAME_TOO_LARGE, NODE_ID_CLASH, TIMEOUT =>
            "It ends a link, and the client dials again.";
        BAD_RANGE, FENCED, NOT_IN_SCHEMA, RESTORE_OVERTAKEN, UNSUPPORTED =>
            "The client handles it, so an app never gets it.";
    }
}

#[cfg(test)]
mod tests {
    use driftwood_sync::ErrorCode;

    #[test]
    fn every_code_of_the_protocol_is_listed() {
        for code in ErrorCode::ALL {
            assert!(super::ALL.contains(&code.as_str()), "{code:?}");
        }
    }
}
