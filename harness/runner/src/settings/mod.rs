//! The data that a [`Plan`](crate::Plan) is made of.
//!
//! `options` holds the user's choices, and `layout` holds the system's settings. `secrets` knows which of
//! their values must not be recorded.

pub(crate) mod layout;
pub(crate) mod options;
pub(crate) mod secrets;
