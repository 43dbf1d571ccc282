//! Former names, for programs that were written for earlier versions.

use super::{AccessStats, AccessTracker, DataHandler, Delivery, KeyVersion};

pub use super::backup::restore_key as put;
pub use super::connection::ServerCommands as Others;
pub use super::evict::EvictionPool as Crowd;
pub use super::table::handlers as does;
pub use super::waiting::{parse_wait as waits, resolve_last_ids as settled};

#[doc(hidden)]
pub use super::EvictionOrder as By;
#[doc(hidden)]
pub use super::EvictionScope as Among;
/// Former name of [`Delivery`].
#[deprecated = "renamed to `Delivery`"]
pub type Given = Delivery;
#[doc(hidden)]
pub use super::DecodeWriteError as NoWrite;
/// Former name of [`UnknownPolicy`](super::UnknownPolicy).
// A type alias could be deprecated, but does not carry the value of a unit struct.
#[doc(no_inline)]
pub use super::UnknownPolicy as NoPolicy;
/// Former name of [`KeyVersion`].
#[deprecated = "renamed to `KeyVersion`"]
pub type Place = KeyVersion;
/// Former name of [`DataHandler`].
#[deprecated = "renamed to `DataHandler`"]
pub type Run = DataHandler;
#[doc(hidden)]
pub use super::AwaitedItem as Sought;
/// Former name of [`AccessStats`].
#[deprecated = "renamed to `AccessStats`"]
pub type Used = AccessStats;
/// Former name of [`AccessTracker`].
#[deprecated = "renamed to `AccessTracker`"]
pub type Uses = AccessTracker;

#[cfg(test)]
mod tests {
    use crate::data::{NoPolicy, Policy};

    #[test]
    fn the_former_name_of_a_unit_struct_is_also_its_value() {
        assert!(matches!("nonsense".parse::<Policy>(), Err(NoPolicy)));
    }
}
