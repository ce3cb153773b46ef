use bytes::Bytes;
use quorate::types::{Acl, SessionId, WallTime, Zxid};

use super::digest::TreeDigest;
use crate::record::{DecodeError, Decoder, OpCode, Record};

/// A ZooKeeper transaction, as found in log files and in a leader's proposals.
#[derive(Debug)]
pub(super) struct Transaction {
    pub(super) zxid: Zxid,
    /// The session that requested the transaction.
    pub(super) session: SessionId,
    pub(super) time: WallTime,
    pub(super) change: Change,
    /// The digest of the tree after the transaction. ZooKeeper writes it since version 3.6.
    pub(super) digest: Option<TreeDigest>,
}

/// What a transaction changes. The fields hold the new values, not differences from the old ones.
#[derive(Debug)]
pub(super) enum Change {
    /// Nothing: the request was refused.
    None,
    Create {
        path: Box<str>,
        data: Option<Bytes>,
        acl: Acl,
        /// ZooKeeper's `ephemeralOwner`: the owning session, or a special value for a container or TTL node.
        owner: SessionId,
        /// How many children were ever created under the parent, including this node.
        created: i32,
    },
    Delete {
        path: Box<str>,
    },
    SetData {
        path: Box<str>,
        data: Option<Bytes>,
        version: i32,
    },
    SetAcl {
        path: Box<str>,
        acl: Acl,
        version: i32,
    },
    Multi(Vec<Change>),
    CreateSession {
        timeout_millis: i32,
    },
    CloseSession {
        /// The ephemeral nodes of the session. Empty before version 3.6.
        ephemerals: Vec<Box<str>>,
    },
}

/// The `ephemeralOwner` of a container.
const CONTAINER: u64 = 1 << 63;
/// The highest byte of `ephemeralOwner` for a TTL node. The low bits hold the TTL itself.
const TTL: u64 = 0xff << 56;

impl Transaction {
    /// Decodes a transaction.
    pub(super) fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut input = Decoder::new(bytes);
        let session = Record::decode(&mut input)?;
        let _request_number = input.int()?;
        let zxid = Record::decode(&mut input)?;
        let time = Record::decode(&mut input)?;
        let change = Change::decode(Record::decode(&mut input)?, session, &mut input)?;
        let digest = TreeDigest::decode(zxid, &mut input);
        Ok(Self { zxid, session, time, change, digest })
    }
}

impl Change {
    fn decode(op: OpCode, session: SessionId, input: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(match op {
            OpCode::CREATE | OpCode::CREATE2 | OpCode::CREATE_CONTAINER | OpCode::CREATE_TTL => {
                Self::decode_create(op, session, input)?
            }
            OpCode::DELETE | OpCode::DELETE_CONTAINER => Self::Delete { path: Record::decode(input)? },
            OpCode::SET_DATA | OpCode::RECONFIG => {
                Self::SetData { path: Record::decode(input)?, data: input.buffer()?, version: input.int()? }
            }
            OpCode::SET_ACL => Self::SetAcl {
                path: Record::decode(input)?,
                acl: Record::decode(input)?,
                version: input.int()?,
            },
            OpCode::MULTI => Self::decode_multi(session, input)?,
            OpCode::CREATE_SESSION => Self::CreateSession { timeout_millis: input.int()? },
            // The list of ephemeral nodes is optional. Without it, the transaction ends here, or only its digest follows.
            OpCode::CLOSE_SESSION if input.remaining() == 0 || TreeDigest::is_next(input) => {
                Self::CloseSession { ephemerals: Vec::new() }
            }
            OpCode::CLOSE_SESSION => Self::CloseSession { ephemerals: Record::decode(input)? },
            OpCode::ERROR => input.int().map(|_| Self::None)?,
            other => return Err(DecodeError::Misplaced(other.number())),
        })
    }

    fn decode_create(op: OpCode, session: SessionId, input: &mut Decoder) -> Result<Self, DecodeError> {
        let path = Record::decode(input)?;
        let data = input.buffer()?;
        let acl = Record::decode(input)?;
        let (owner, created) = match op {
            OpCode::CREATE_CONTAINER => (SessionId::from_u64(CONTAINER), input.int()?),
            OpCode::CREATE_TTL => {
                let created = input.int()?;
                (SessionId::from_u64(TTL | input.long()?.cast_unsigned()), created)
            }
            _ => (if input.boolean()? { session } else { SessionId::NONE }, input.int()?),
        };
        Ok(Self::Create { path, data, acl, owner, created })
    }

    /// Decodes a multi. If one of its operations failed, none has an effect.
    fn decode_multi(session: SessionId, input: &mut Decoder) -> Result<Self, DecodeError> {
        let mut changes = Vec::new();
        let mut failed = false;
        for _ in 0..input.int()? {
            let op = OpCode::decode(input)?;
            let mut change = Decoder::new(input.buffer()?.unwrap_or_default());
            failed |= op == OpCode::ERROR;
            match op {
                OpCode::CHECK | OpCode::ERROR => {}
                OpCode::MULTI => return Err(DecodeError::Misplaced(op.number())),
                op => changes.push(Self::decode(op, session, &mut change)?),
            }
        }
        Ok(if failed { Self::None } else { Self::Multi(changes) })
    }
}
