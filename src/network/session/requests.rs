//! The protocols in which the client sends a request and the server answers: join requests, roll
//! calls, cluster queries, and monitoring requests between nodes.
//!
//! The client selects the protocol by ALPN. All methods that send or receive block until they are
//! done, or until a deadline passes.

use quorate_system::poll::Deadline;
use quorate_wire::cluster_query;
use quorate_wire::codec::ConfigParser;
use quorate_wire::frame::Class;
use quorate_wire::join::{self, JoinAnswer, JoinRequest};
use quorate_wire::{peer_link, roll_call};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{FRAME_LIMIT, Session, SessionError};

impl Session {
    /// Returns whether ALPN has selected the protocol for join requests.
    pub(crate) fn is_for_joining(&self) -> bool {
        self.tls.alpn_protocol() == Some(join::PROTOCOL)
    }

    /// Sends a join request, and receives the answer.
    pub fn ask_to_join(
        &mut self,
        request: &JoinRequest,
        deadline: Deadline,
        parse_config: ConfigParser<'_>,
    ) -> Result<JoinAnswer, SessionError> {
        self.send(Class::Join, &request.encode(), deadline)?;
        let frame = self.receive_only(Class::Welcome, deadline)?;
        JoinAnswer::decode(&frame.payload, parse_config).map_err(SessionError::Message)
    }

    /// Receives a join request. A frame of any other class is rejected before it has been read in
    /// full.
    pub(crate) fn receive_join_request(
        &mut self,
        deadline: Deadline,
    ) -> Result<JoinRequest, SessionError> {
        let frame = self.receive_only(Class::Join, deadline)?;
        JoinRequest::decode(&frame.payload).map_err(SessionError::Message)
    }

    /// Sends the answer to a join request.
    pub(crate) fn answer_join_request(&mut self, answer: &JoinAnswer) -> Result<(), SessionError> {
        self.send(Class::Welcome, &answer.encode(), Deadline::after(FRAME_LIMIT))
    }

    /// Returns whether ALPN has selected the protocol for cluster queries.
    pub(crate) fn is_for_cluster_query(&self) -> bool {
        self.tls.alpn_protocol() == Some(cluster_query::PROTOCOL)
    }

    /// Returns whether ALPN has selected the protocol for roll calls.
    pub fn is_for_roll_call(&self) -> bool {
        self.tls.alpn_protocol() == Some(roll_call::PROTOCOL)
    }

    /// Sends a cluster query or a roll call, and receives the answer. Both use the same frame
    /// classes as a join request and its answer.
    ///
    /// If the other side rejects our key, the error appears here rather than in the handshake. In
    /// TLS 1.3, the client's handshake completes before the server checks the client's key.
    pub(crate) fn send_query<A: DeserializeOwned>(
        &mut self,
        query: &impl Serialize,
        deadline: Deadline,
    ) -> Result<A, SessionError> {
        self.send(Class::Join, &cluster_query::encode(query), deadline)?;
        let frame = self.receive_only(Class::Welcome, deadline)?;
        cluster_query::decode(&frame.payload).map_err(SessionError::Message)
    }

    pub(crate) fn receive_query<Q: DeserializeOwned>(
        &mut self,
        deadline: Deadline,
    ) -> Result<Q, SessionError> {
        let frame = self.receive_only(Class::Join, deadline)?;
        cluster_query::decode(&frame.payload).map_err(SessionError::Message)
    }

    pub(crate) fn answer_query(
        &mut self,
        answer: &impl Serialize,
        deadline: Deadline,
    ) -> Result<(), SessionError> {
        self.send(Class::Welcome, &cluster_query::encode(answer), deadline)
    }

    /// Returns whether ALPN has selected the protocol for monitoring requests between nodes.
    pub(crate) fn is_peer_link(&self) -> bool {
        self.tls.alpn_protocol() == Some(peer_link::PROTOCOL)
    }

    /// Sends `bytes` in one frame. The frame has the class `Document`, which allows large payloads.
    pub fn send_bytes(&mut self, bytes: &[u8]) -> Result<(), SessionError> {
        self.send(Class::Document, bytes, Deadline::after(FRAME_LIMIT))
    }

    /// Receives one frame, which must be complete by `deadline`, and returns its payload.
    pub fn receive_bytes(&mut self, deadline: Deadline) -> Result<Vec<u8>, SessionError> {
        self.receive_only(Class::Document, deadline).map(|frame| frame.payload)
    }
}
