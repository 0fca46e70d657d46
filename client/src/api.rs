//! The handles that apps use. They send commands to the engine's thread.

mod document;
mod options;
mod repo;
mod workspace;

pub use self::document::Document;
pub use self::options::Options;
pub use self::repo::Repo;
pub use self::workspace::Workspace;
