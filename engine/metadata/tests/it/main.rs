//! Checks the generated reference page of the settings.

mod settings_page;
