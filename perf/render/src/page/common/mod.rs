//! The parts of every page.
//!
//! | File | Purpose |
//! |---|---|
//! | `shell` | The enclosing HTML document, its first screen, folds and size limit |
//! | `html` | Common markup, such as the `<data>` elements that carry a value's JSON key |
//! | `table`, `listing` | Tables with their layout for narrow screens, and lists |
//! | `controls.js`, `zoom.js`, `export.js` | Unfolding, reloading, zoom, and CSV and SVG export |

pub(super) mod html;
pub(super) mod listing;
pub(super) mod shell;
pub(super) mod table;
