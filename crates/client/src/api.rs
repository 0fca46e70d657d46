//! The handles that apps use. They send commands to the engine's thread.

mod attachments;
mod document;
mod history;
mod journal;
mod options;
mod refused;
mod repo;
mod undo;
mod update;
mod workspace;

pub use self::document::Document;
pub use self::history::{History, HistoryChange, Version};
pub use self::journal::{Journal, VersionRef};
pub use self::options::Options;
pub use self::refused::RefusedEntry;
pub use self::repo::Repo;
pub use self::undo::{UndoManager, UndoStep};
pub use self::update::UpdateProgress;
pub use self::workspace::Workspace;
