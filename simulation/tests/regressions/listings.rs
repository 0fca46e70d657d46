//! Regression stories about listings.
