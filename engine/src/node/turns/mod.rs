//! Who may go on, and who waits.
//!
//! | file | decides |
//! |---|---|
//! | `alone` | one at a time |
//! | `places` | work beside the core, a few at a time |
//! | `queue` | oldest first |
//! | `last_write` | whether anybody writes |

pub(crate) mod alone;
pub(crate) mod last_write;
pub(crate) mod places;
pub(crate) mod queue;
