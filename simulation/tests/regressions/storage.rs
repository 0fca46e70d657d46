//! Regression stories about storage.
