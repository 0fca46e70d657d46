//! The screen of `driftwood tui`, without IO.
//!
//! `model` holds the state, `keys` maps keys to actions, `update` applies actions and returns effects, and `view`
//! draws.

mod draft;
mod graphemes;
mod keys;
mod line_endings;
mod model;
mod open_note;
mod people;
mod todos;
mod update;
mod view;

pub(crate) use self::keys::{Action, action, after_escape, letter};
pub(crate) use self::model::{Listed, Model, SaveState};
pub(crate) use self::open_note::OpenNote;
pub(crate) use self::people::{Identity, tidy};
pub(crate) use self::update::Effect;
pub(crate) use self::view::draw;
