//! Regression stories about limits.
