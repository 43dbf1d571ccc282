//! Request and response between two members, on top of reliable messages.
//!
//! Member A asks member B:
//!
//! 1. A gives the request an id, notes that an answer from B is pending, and sends the request as a reliable message.
//! 2. B puts the request into the queue of its channel, from which B's application takes it. If nobody serves the
//!    channel, or the queue is full, B refuses the request at once.
//! 3. The application replies, and B sends the answer with the id as a reliable message. A reports it to its application.
//!
//! A never sends a request twice, because only the application knows whether a repetition is harmless.
//!
//! | file | job |
//! |---|---|
//! | [`message`] | the wire format |
//! | [`prepared`] | a request that is not sent yet |
//! | [`held`] | requests that wait for room in the node's queues |
//! | [`pending`] | this member's requests that wait for an answer |
//! | [`inbox`] | received requests that wait for the application |
//! | [`outbox`] | answers that wait for room in the node's queues |
//! | [`exchange`] | dispatches commands and the node's events to the modules above |

mod exchange;
mod held;
mod inbox;
mod message;
mod outbox;
mod pending;
mod prepared;

pub(crate) use exchange::Exchange;
pub use prepared::PreparedRequest;
