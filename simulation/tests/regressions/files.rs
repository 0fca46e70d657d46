//! Regression stories about files.
