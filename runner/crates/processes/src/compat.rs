//! The former names of released items. They keep working, but are hidden from the documentation.

use crate::{Child, ClockChange, ClockReading, Clocks, Skew};

#[doc(hidden)]
#[deprecated(note = "renamed to `ClockChange`")]
pub use crate::ClockChange as Warp;

#[doc(hidden)]
#[deprecated(note = "renamed to `ClockReading`")]
pub type Told = ClockReading;

#[doc(hidden)]
#[deprecated(note = "renamed to `group_cpu_ticks`")]
pub use crate::group_cpu_ticks as worked;

#[doc(hidden)]
#[deprecated(note = "renamed to `process_cpu_ticks`")]
pub use crate::process_cpu_ticks as worked_by;

#[doc(hidden)]
#[deprecated(note = "renamed to `ensure_namespace_rights`")]
pub use crate::ensure_namespace_rights as claim;

#[doc(hidden)]
#[deprecated(note = "renamed to `enter_user_namespace`")]
pub use crate::enter_user_namespace as own_users;

#[doc(hidden)]
#[deprecated(note = "renamed to `enter_new_network`")]
pub use crate::enter_new_network as leave;

#[doc(hidden)]
#[deprecated(note = "renamed to `create_networks`")]
pub use crate::create_networks as wire;

#[doc(hidden)]
#[deprecated(note = "renamed to `SetupError`")]
pub use crate::SetupError as Refusal;

impl Clocks {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `affected_by`")]
    pub fn of(self, change: ClockChange) -> Skew {
        self.affected_by(change)
    }
}

impl Child {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `change_clocks`")]
    pub fn warp(&self, change: ClockChange) -> Result<Option<ClockReading>, String> {
        self.change_clocks(change)
    }
}
