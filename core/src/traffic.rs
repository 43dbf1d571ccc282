//! The classes of traffic, which keep small messages from waiting behind the bulk data of other channels.

use crate::identity::Channel;

/// A set of channels whose broadcasts and reliable messages share their order and their backpressure.
///
/// Assign a channel to a class with [`Node::set_traffic_class`](crate::Node::set_traffic_class). Only the sender needs to
/// know the class. All classes share the node's memory limits, and a leave drains all of them.
///
/// Reliable messages to one member keep their order within a class, and do not queue behind other classes. Broadcasts on
/// the relay route behave as each variant says. On the other routes, all broadcasts share one queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
#[doc(alias("priority", "qos"))]
pub enum TrafficClass {
    /// The default for the application's channels and for requests. Such a broadcast also stays behind earlier `Writes`,
    /// because it may announce one of them.
    #[default]
    Ordinary,
    /// The writes of maps and stores. Their broadcasts pass a long backlog of other classes.
    Writes,
    /// Groups, elections and similar protocols. Their broadcasts pass a long backlog of other classes too.
    Coordination,
    /// Data that the application has set apart. It has no order with other classes, and none of them queues behind it.
    Bulk,
}

impl TrafficClass {
    pub(crate) const COUNT: usize = 4;
    /// All classes, for runtimes that watch the backlog of each.
    pub const ALL: [Self; Self::COUNT] =
        [Self::Ordinary, Self::Writes, Self::Coordination, Self::Bulk];

    /// Returns the fixed class of a reserved channel, or `None` for a channel of the application.
    pub(crate) const fn of_reserved(channel: Channel) -> Option<Self> {
        match channel.0 {
            ..0xfff0 => None,
            0xfff0 | 0xfff1 => Some(Self::Coordination),
            0xfff2 => Some(Self::Writes),
            _ => Some(Self::Ordinary),
        }
    }
}

/// One value for each class of traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PerClass<T>(pub(crate) [T; TrafficClass::COUNT]);

impl<T> core::ops::Index<TrafficClass> for PerClass<T> {
    type Output = T;

    fn index(&self, class: TrafficClass) -> &T {
        &self.0[class as usize]
    }
}

impl<T> core::ops::IndexMut<TrafficClass> for PerClass<T> {
    fn index_mut(&mut self, class: TrafficClass) -> &mut T {
        &mut self.0[class as usize]
    }
}
