//! Handles a client's attempts to log in, and keeps out a client that must log in first.

use std::sync::Arc;

use bytes::Bytes;
use quorate::peer::Request;
use quorate::types::{Credentials, ErrorCode, Identity, Time};
use subtle::ConstantTimeEq as _;

use super::ConnectionOptions;
use super::node_request::{NodeRequest, Translation, node_requests};
use super::reply::ReplyKind;
use crate::access::{Access, Login, Step};
use crate::record::{AuthPacket, RequestBody};

/// ZooKeeper's `SESSIONCLOSEDREQUIRESASLAUTH`, which it uses for every required scheme.
const LOGIN_REQUIRED: i32 = -124;

/// Who a client is.
pub(super) struct Auth {
    /// `None` for the default rules.
    access: Option<Arc<Access>>,
    /// The identities from the client's IP address and its certificate.
    pub(super) identities: Vec<Identity>,
    login: Option<Box<Login>>,
    pub(super) is_admitted: bool,
}

impl Auth {
    pub(super) fn new(identities: Vec<Identity>) -> Self {
        Self { access: None, identities, login: None, is_admitted: true }
    }

    pub(super) fn set_access(&mut self, access: Arc<Access>, login: Login) {
        self.is_admitted = access.admits(&self.identities);
        self.identities.extend(access.common_identity());
        self.login = access.has_sasl().then(|| Box::new(login));
        self.access = Some(access);
    }

    /// Handles a log-in, and lets other requests pass if the client is admitted.
    pub(super) fn translate(
        &mut self,
        now: Time,
        body: RequestBody,
        options: &ConnectionOptions,
    ) -> Translation {
        match body {
            RequestBody::Auth(packet) => self.handle_packet(&packet, options.super_digest.as_deref()),
            RequestBody::Sasl(request) => self.handle_token(now, &request.token.unwrap_or_default()),
            _ if self.is_admitted || matches!(body, RequestBody::CloseSession) => {
                node_requests(body, options)
            }
            _ => self.keep_out(),
        }
    }

    fn keep_out(&self) -> Translation {
        tracing::warn!(
            client = self.address(),
            "a client was disconnected, because it has not logged in and this server requires authentication; configure the client's \
             credentials"
        );
        (vec![answer(ReplyKind::AuthRefusal { err: LOGIN_REQUIRED, has_token: false })], true)
    }

    fn handle_packet(&mut self, packet: &AuthPacket, super_digest: Option<&str>) -> Translation {
        let default = Access::default();
        let shared = self.access.clone();
        let access = shared.as_deref().unwrap_or(&default);
        let credentials = packet.auth.as_deref().unwrap_or_default();
        let is_accepted = match &*packet.scheme {
            "digest" if credentials.len() <= Credentials::MAX_LEN => {
                let digest = access.digest_identity(&String::from_utf8_lossy(credentials));
                let is_super = super_digest
                    .is_some_and(|expected| expected.as_bytes().ct_eq(digest.id.as_bytes()).into());
                return (self.add(digest, is_super, ReplyKind::Auth), false);
            }
            // There is nothing to add for these schemes: the client got these identities when it connected.
            "ip" => true,
            "x509" => self.identities.iter().any(|identity| &*identity.scheme == "x509"),
            "ensemble" if access.is_ensemble(&String::from_utf8_lossy(credentials)) => true,
            // A refusal would end the client for good.
            "ensemble" => {
                tracing::warn!(
                    client = self.address(),
                    "a client was disconnected, because it expects an ensemble name that is not in ensembleAuthName; check the \
                     client's connection string"
                );
                return (Vec::new(), true);
            }
            _ => false,
        };
        if is_accepted {
            return (vec![answer(ReplyKind::Auth)], false);
        }
        let scheme: String = packet.scheme.chars().take(40).collect();
        tracing::warn!(
            client = self.address(),
            "a client's credentials for the scheme {scheme:?} were rejected"
        );
        (vec![NodeRequest::refuse(ErrorCode::AuthFailed)], true)
    }

    fn handle_token(&mut self, now: Time, token: &[u8]) -> Translation {
        let step = match self.login.as_mut().zip(self.access.as_ref()) {
            Some((login, access)) => login.step(access, now, token),
            None => Err("SASL is not configured on this server; configure it, or disable SASL in the client"
                .to_owned()),
        };
        let reason = match step {
            Ok(Step { token, user }) => {
                let reply = ReplyKind::Token(token.map(Bytes::from));
                let Some(user) = user else { return (vec![answer(reply)], false) };
                let is_super = self.access.as_ref().is_some_and(|access| access.is_superuser(&user));
                return (self.add(Identity::new("sasl", &user), is_super, reply), false);
            }
            Err(reason) => reason,
        };
        tracing::warn!(client = self.address(), "a client's SASL log-in has failed: {reason}");
        if self.is_admitted && self.access.as_ref().is_some_and(|access| access.keeps_failed_clients) {
            return (vec![answer(ReplyKind::Token(None))], false);
        }
        let err = if self.is_admitted { ErrorCode::AuthFailed.number() } else { LOGIN_REQUIRED };
        (vec![answer(ReplyKind::AuthRefusal { err, has_token: true })], true)
    }

    fn add(&mut self, identity: Identity, is_super: bool, reply_kind: ReplyKind) -> Vec<NodeRequest> {
        self.is_admitted |=
            self.access.as_ref().is_some_and(|access| access.admits(std::slice::from_ref(&identity)));
        let add = |identity, reply_kind| NodeRequest { request: Request::AddIdentity(identity), reply_kind };
        let superuser = is_super.then(|| add(Identity::new("super", ""), ReplyKind::SilentAuth));
        superuser.into_iter().chain([add(identity, reply_kind)]).collect()
    }

    fn address(&self) -> Option<&str> {
        self.identities.iter().find(|identity| &*identity.scheme == "ip").map(|identity| &*identity.id)
    }
}

fn answer(reply_kind: ReplyKind) -> NodeRequest {
    NodeRequest { request: Request::Ping, reply_kind }
}
