//! Links to sibling tabs over a `BroadcastChannel`.
//!
//! A message is `[version, kind, from, to, content]`, where `to` is a tab or null for all tabs. A new tab sends
//! `HELLO`. Each receiver creates a link and answers `WELCOME`, upon which the new tab creates its end. `BYE` ends a
//! link. A tab that timed out is sent a `HELLO`, so that both ends restart when it wakes. `DATA` from an unlinked tab
//! belongs to an earlier link and is ignored.
//!
//! Every message wakes every tab, so one `DATA` carries the frames for all of them: `[tab, bytes, tab, bytes, …]`.
//! `STORED` needs no link. A closing tab sends it for each document with changes that it has stored but not sent.
//!
//! Each namespace has its own channel. The tabs of a signed-in user send `"3@user"` as the version, so that they link only
//! with each other. A [`Notice`] is `["notice", tab, content]` and is for all users.

use std::cell::RefCell;
use std::rc::Rc;

use js_sys::{Array, Uint8Array};
use wasm_bindgen::prelude::*;
use web_sys::{BroadcastChannel, MessageEvent};

use crate::platform::convert;
use crate::platform::fields::{FromJs, field};
use crate::platform::host::{self, Listener};
use crate::util::sorted_map::SortedMap;

const VERSION: f64 = 3.0;
const HELLO: f64 = 0.0;
const WELCOME: f64 = 1.0;
const DATA: f64 = 2.0;
const BYE: f64 = 3.0;
const STORED: f64 = 4.0;
const NOTICE: &str = "notice";

thread_local! {
    /// A random ID of this tab. It is sent with each notice, so that the tab can ignore its own notices.
    static TAB: String = host::random_u64().to_string();
}

/// A message to all tabs of a namespace.
#[derive(serde::Serialize)]
pub(crate) enum Notice {
    /// Stored copies were removed. The text is an encoded entry of the removal log, with an empty plan if it has one.
    Removed(String),
    /// The refused work of the named document has changed.
    Refused(String),
    /// The stored copies of the named documents have changed.
    Written(Vec<String>),
    /// A tab leaves before its last writes have ended, so no [`Self::Written`] will name them.
    StillWriting(bool),
    /// A tab has changed a journal. Each tab stores its whole journal, so all must repeat the change.
    Journal(JournalChange),
    /// `Replacement(document, owner, state)`: the relay's state of a copy whose unsent changes are about to be discarded.
    Replacement(
        String,
        Option<String>,
        #[serde(with = "serde_wasm_bindgen::preserve")] JsValue,
    ),
    /// As [`Self::Replacement`], for an encrypted document. Releases without encryption ignore it.
    EncryptedReplacement(
        String,
        Option<String>,
        #[serde(with = "serde_wasm_bindgen::preserve")] JsValue,
    ),
    /// A tab has the named document open as an encrypted one.
    Encrypted(String),
    /// One key has superseded another; see `ts/encryption/rotations.ts`.
    Rotation(String),
    /// An entry of the key history.
    KeyUse(String),
    /// `Offline(key, is_off)`: the app has switched the connections off or on.
    Offline(String, bool),
}

/// A version that was named, or before which the history was dropped.
#[derive(serde::Serialize)]
pub(crate) struct JournalChange {
    pub(crate) document: String,
    pub(crate) owner: Option<String>,
    /// `None` drops the history.
    pub(crate) label: Option<String>,
    /// The encoded version vector, as a `Uint8Array`.
    #[serde(with = "serde_wasm_bindgen::preserve")]
    pub(crate) version: JsValue,
}

/// Reads serde's form of an enum: an object whose only key names the variant.
impl FromJs for Notice {
    fn from_js(notice: &JsValue) -> Option<Self> {
        let plain = host::member(notice, "Replacement");
        let (parts, variant): (_, fn(_, _, _) -> Self) = if plain.is_object() {
            (plain, Self::Replacement)
        } else {
            (
                host::member(notice, "EncryptedReplacement"),
                Self::EncryptedReplacement,
            )
        };
        if parts.is_object() {
            let state = host::member(&parts, "2");
            return Some(variant(field(&parts, "0")?, field(&parts, "1")?, state));
        }
        let switch = host::member(notice, "Offline");
        if switch.is_object() {
            return Some(Self::Offline(field(&switch, "0")?, field(&switch, "1")?));
        }
        let change = host::member(notice, "Journal");
        if change.is_object() {
            return Some(Self::Journal(JournalChange {
                document: field(&change, "document")?,
                owner: field(&change, "owner")?,
                label: field(&change, "label")?,
                version: host::member(&change, "version"),
            }));
        }
        field(notice, "Removed")
            .map(Self::Removed)
            .or_else(|| field(notice, "Refused").map(Self::Refused))
            .or_else(|| field(notice, "Encrypted").map(Self::Encrypted))
            .or_else(|| field(notice, "Rotation").map(Self::Rotation))
            .or_else(|| field(notice, "KeyUse").map(Self::KeyUse))
            .or_else(|| field(notice, "StillWriting").map(Self::StillWriting))
            .or_else(|| field(notice, "Written").map(Self::Written))
    }
}

/// An event on the channel between tabs. A first `String` field is the other tab's name, unless stated otherwise.
pub(crate) enum Event {
    /// A link to the named tab was established.
    Joined(String),
    /// The link to the named tab has ended.
    Left(String),
    /// A protocol frame arrived from the named tab.
    Message(String, Vec<u8>),
    /// A closing tab stored changes to the named document without sending them.
    Stored(String),
    /// A message to all tabs arrived.
    Notice(Notice),
}

/// This tab's links to the other tabs that use the same database.
pub(crate) struct Tabs {
    channel: BroadcastChannel,
    version: JsValue,
    me: String,
    linked: RefCell<SortedMap<String, ()>>,
    /// The queued frames and their recipients, which the next `DATA` message carries.
    unsent: RefCell<Option<Array>>,
    emit: Box<dyn Fn(Event)>,
    listener: RefCell<Option<Listener>>,
}

impl Tabs {
    /// Joins the channel under the name `me`, which must be unique among tabs. Returns `None` in a host without tabs, such as
    /// Node.
    pub(crate) fn join(
        channel: &str,
        user: Option<&str>,
        me: String,
        emit: impl Fn(Event) + 'static,
    ) -> Option<Rc<Self>> {
        // In Node an open channel keeps the process alive, and there are no tabs.
        if !host::global("indexedDB").is_object() {
            return None;
        }
        let channel = BroadcastChannel::new(channel).ok()?;
        let tabs = Rc::new(Self {
            channel,
            version: version(user),
            me,
            linked: RefCell::default(),
            unsent: RefCell::default(),
            emit: Box::new(emit),
            listener: RefCell::default(),
        });
        let weak = Rc::downgrade(&tabs);
        let listener = Listener::new(&tabs.channel, "message", move |event| {
            if let Some(tabs) = weak.upgrade() {
                tabs.receive(&event.unchecked_ref::<MessageEvent>().data());
            }
        });
        *tabs.listener.borrow_mut() = Some(listener);
        tabs.post(HELLO, None);
        Some(tabs)
    }

    /// Queues a frame for one tab. The next [`Self::flush`] sends it.
    pub(crate) fn send(&self, to: &str, frame: &[u8]) {
        let mut unsent = self.unsent.borrow_mut();
        let unsent = unsent.get_or_insert_with(Array::new);
        unsent.push(&to.into());
        unsent.push(&Uint8Array::from(frame));
    }

    pub(crate) fn has_links(&self) -> bool {
        !self.linked.borrow().is_empty()
    }

    /// Posts the queued frames as one message.
    pub(crate) fn flush(&self) {
        if let Some(unsent) = self.unsent.take() {
            post(&self.channel, &self.version, DATA, &self.me, None, &unsent);
        }
    }

    /// Drops the link to a tab that has stopped responding, and sends it a `HELLO`. If the tab was only frozen, it answers when
    /// it resumes.
    pub(crate) fn drop_link(&self, tab: &str) {
        self.linked.borrow_mut().remove(&tab.to_owned());
        self.post(HELLO, Some(tab));
    }

    /// Sends a notice to all other clients, ahead of any later message of this one.
    pub(crate) fn notify(&self, notice: &Notice) {
        post_notice(&self.channel, "", notice);
    }

    /// Ends the links to all other tabs, and stops listening.
    pub(crate) fn leave(&self) {
        self.listener.borrow_mut().take();
        self.post(BYE, None);
        self.channel.close();
    }

    /// As [`broadcast_stored`], for a tab that stays.
    pub(crate) fn announce_stored(&self, document: &str) {
        post(
            &self.channel,
            &self.version,
            STORED,
            "",
            None,
            &document.into(),
        );
    }

    fn post(&self, kind: f64, to: Option<&str>) {
        self.flush();
        post(
            &self.channel,
            &self.version,
            kind,
            &self.me,
            to,
            &JsValue::NULL,
        );
    }

    fn receive(&self, data: &JsValue) {
        let Some(message) = data.dyn_ref::<Array>() else {
            return;
        };
        if message.get(0) == NOTICE
            && TAB.with(|tab| message.get(1) != *tab)
            && let Some(notice) = Notice::from_js(&message.get(2))
        {
            (self.emit)(Event::Notice(notice));
        }
        let (Some(kind), Some(from)) = (message.get(1).as_f64(), message.get(2).as_string()) else {
            return;
        };
        let to = message.get(3);
        if message.get(0) != self.version
            || !(to.is_null() || to.as_string().as_ref() == Some(&self.me))
        {
            return;
        }
        let mut events = Vec::new();
        {
            let mut linked = self.linked.borrow_mut();
            if kind == HELLO {
                if !linked.insert(from.clone(), ()) {
                    // A second `HELLO` means that the sender has lost its end of the link, so the link restarts.
                    events.push(Event::Left(from.clone()));
                }
                // Send `WELCOME` first: the new tab must create its end of the link before any data arrives on it.
                self.post(WELCOME, Some(&from));
                events.push(Event::Joined(from));
            } else if kind == WELCOME {
                if linked.insert(from.clone(), ()) {
                    events.push(Event::Joined(from));
                }
            } else if kind == DATA && linked.contains(&from) {
                let content: Array = message.get(4).dyn_into().unwrap_or_default();
                for at in (0..content.length()).step_by(2) {
                    let is_mine = content.get(at).as_string().as_ref() == Some(&self.me);
                    if let Some(bytes) = content
                        .get(at + 1)
                        .dyn_ref::<Uint8Array>()
                        .filter(|_| is_mine)
                    {
                        events.push(Event::Message(from.clone(), bytes.to_vec()));
                    }
                }
            } else if kind == STORED {
                events.extend(message.get(4).as_string().map(Event::Stored));
            } else if kind == BYE && linked.remove(&from).is_some() {
                events.push(Event::Left(from));
            }
        }
        for event in events {
            (self.emit)(event);
        }
    }
}

/// Asks all tabs to reread a document from storage. Leaves no channel open.
pub(crate) fn broadcast_stored(channel: &str, user: Option<&str>, document: &str) {
    if let Ok(channel) = BroadcastChannel::new(channel) {
        post(&channel, &version(user), STORED, "", None, &document.into());
        channel.close();
    }
}

/// Sends a notice to all other tabs.
pub(crate) fn broadcast(channel: &str, notice: &Notice) {
    if let Ok(channel) = BroadcastChannel::new(channel) {
        TAB.with(|tab| post_notice(&channel, tab, notice));
        channel.close();
    }
}

fn post_notice(channel: &BroadcastChannel, except: &str, notice: &Notice) {
    let message = Array::of3(&NOTICE.into(), &except.into(), &convert::serialize(notice));
    // This fails only if the channel is closed.
    let _ = channel.post_message(&message);
}

fn version(user: Option<&str>) -> JsValue {
    user.map_or(VERSION.into(), |user| format!("3@{user}").into())
}

fn post(
    channel: &BroadcastChannel,
    version: &JsValue,
    kind: f64,
    from: &str,
    to: Option<&str>,
    content: &JsValue,
) {
    let to = to.map_or(JsValue::NULL, JsValue::from_str);
    let message = Array::of5(version, &kind.into(), &from.into(), &to, content);
    // This fails only if the channel is closed.
    let _ = channel.post_message(&message);
}
