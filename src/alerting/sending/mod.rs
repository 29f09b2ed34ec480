//! Turns incidents into messages: decides which notices are due, which voter sends them, and when
//! they are retried.
//!
//! A *notice* tells one contact about one event of one incident: its beginning (`Down`), a reminder
//! (`StillDown`), its acknowledgement, or its end (`Up`). A *message* carries one or more notices.
//! In an *attempt*, one voter tries to send a message. A *round* is a series of attempts with the
//! same message, by one voter after another.
//!
//! | module | task |
//! |---|---|
//! | `notify` | works out which notices each contact is owed |
//! | `delivery` | puts due notices into messages |
//! | `dispatch` | assigns each message to a voter |
//! | `outcome` | records the result of an attempt, and schedules retries |
//! | `quorum` | sends the alert of voters that have no master |
//! | `cuts` | avoids duplicate alerts from the two sides of a network partition |
//!
//! # The states of a notice
//!
//! ```text
//!                         due
//!                          │
//!                          ▼      the provider confirms
//! ┌───────────────────► sending ─────────────────────────► delivered
//! │                        │
//! │                        │ the attempt fails
//! │  the round goes on     ▼
//! ├───────────────────── failed     marked "unconfirmed" if it may have arrived anyway
//! │                        │
//! │                        │ the round ends
//! │  the pause expires     ▼
//! ├──────────────────── waiting     marked "overtaken" if another message is delivered
//! │                        │
//! │                        │ no retries are left
//! │                        ▼
//! │                     given up
//! │                        │
//! │                        │ the contact works again, or the outage is still open
//! │  the pause expires     ▼
//! └──────────────────── revived
//! ```
//!
//! The state is not stored as an enum. It follows from the fields of the `Recipient`, which exists
//! once for each incident and contact:
//!
//! | state | `told` | `is_given_up` | `retry` of this notice |
//! |---|---|---|---|
//! | due | the previous notice, if any | | `None` |
//! | waiting | the previous notice, if any | | has a `pause_ms` |
//! | delivered | this notice | `false` | `None` |
//! | given up | this notice | `true` | has no `pause_ms`; `None` for a reminder |
//! | revived | this notice | `true` | has a `pause_ms` |
//!
//! A notice that is sending or failed is part of an `OpenMessage` of its contact. For an
//! acknowledgement, `knows_acknowledgement` takes the place of `told`.
//!
//! - **Given up.** A notice is given up after 24 hours of failures, after about 15 minutes if the
//!   provider rejects it (N3), or after a limited number of copies without a response (N11). It
//!   then counts as sent, so it does not block the later notices of its incident.
//! - **Revived.** A notice that was given up is tried again (N13). Only the beginning of an open
//!   incident and the end of an incident can be revived. That happens up to three times, when a
//!   message reaches the contact or the contact is edited. The beginning of an open incident does
//!   not wait for such an event, unless it was given up because its copies got no response.
//!
//! Two marks can accompany these states:
//!
//! - **Unconfirmed** (`Recipient::unconfirmed`). The notice may have arrived, but the provider did
//!   not respond or the sender was lost (N2). Further copies are labelled as repetitions. The
//!   contact gets the end of the incident even if the unconfirmed beginning is given up.
//! - **Overtaken** (`Retry::is_overtaken`). Another message has reached the contact since the
//!   notice first failed, so the fault probably lies with the notice. The notice is left out when
//!   all waiting notices are tried as one message (N17). Its failures do not count against the
//!   contact, unless it is the beginning of an incident.

pub(crate) mod notify;
pub(crate) mod reasons;
pub(crate) mod cuts;
pub mod delivery;
pub mod dispatch;
pub(crate) mod outcome;
pub mod quorum;
