//! Tells the user of settings that a cloud's own tools would follow, and Vivat does not.
//!
//! They belong to the process and not to a job, so a process tells of each one once.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use parking_lot::Mutex;

type Show = Box<dyn Fn(&SettingsRemark) + Send + Sync>;

static SHOW: OnceLock<Show> = OnceLock::new();
static TOLD: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Sets how this process shows remarks to its user. Without that, they go to the log.
pub fn show_settings_remarks(show: impl Fn(&SettingsRemark) + Send + Sync + 'static) {
    SHOW.get_or_init(|| Box::new(show));
}

/// A remark on the settings of a store.
#[derive(Debug, Clone)]
pub struct SettingsRemark {
    /// One line for people.
    pub text: String,
    /// True if the machine's role replaces credentials that Vivat cannot read. The job may then
    /// use the wrong account, so even a quiet command shows it.
    pub is_warning: bool,
}

impl SettingsRemark {
    pub(super) fn new(text: String) -> Self {
        Self {
            text,
            is_warning: false,
        }
    }

    pub(super) fn warning(text: String) -> Self {
        Self {
            text,
            is_warning: true,
        }
    }

    pub(in crate::remote) fn tell_once(&self) {
        if !TOLD.lock().insert(self.text.clone()) {
            return;
        }
        if let Some(show) = SHOW.get() {
            show(self);
        } else {
            tracing::warn!(remark = %self.text, "a setting of a store is not used");
        }
    }
}
