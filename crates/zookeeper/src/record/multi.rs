use bytes::{BufMut as _, Bytes, BytesMut};

use quorate::types::{ChildNames, RequestPath, Stat};

use super::{
    ChildrenResponse, Create2Response, CreateRequest, CreateTtlRequest, DataResponse, DecodeError, Decoder,
    OpCode, PathResponse, ReadRequest, Record, SetDataRequest, VersionedRequest,
};

/// Length of a `MultiHeader` in bytes: type, done, err.
const HEADER_LEN: usize = 9;

/// One operation of a multi.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum MultiOp {
    /// Creates a node and returns its path.
    Create(CreateRequest),
    /// Creates a node and returns its path and stat.
    Create2(CreateRequest),
    /// Creates a container node.
    CreateContainer(CreateRequest),
    /// Creates a node with a time to live.
    CreateTtl(CreateTtlRequest),
    /// Deletes a node.
    Delete(VersionedRequest),
    /// Replaces a node's data.
    SetData(SetDataRequest),
    /// Fails unless a node has a certain version.
    Check(VersionedRequest),
}

impl MultiOp {
    /// Returns the opcode.
    #[must_use]
    pub const fn op(&self) -> OpCode {
        match self {
            Self::Create(_) => OpCode::CREATE,
            Self::Create2(_) => OpCode::CREATE2,
            Self::CreateContainer(_) => OpCode::CREATE_CONTAINER,
            Self::CreateTtl(_) => OpCode::CREATE_TTL,
            Self::Delete(_) => OpCode::DELETE,
            Self::SetData(_) => OpCode::SET_DATA,
            Self::Check(_) => OpCode::CHECK,
        }
    }

    fn decode(op: OpCode, input: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(match op {
            OpCode::CREATE => Self::Create(Record::decode(input)?),
            OpCode::CREATE2 => Self::Create2(Record::decode(input)?),
            OpCode::CREATE_CONTAINER => Self::CreateContainer(Record::decode(input)?),
            OpCode::CREATE_TTL => Self::CreateTtl(Record::decode(input)?),
            OpCode::DELETE => Self::Delete(Record::decode(input)?),
            OpCode::SET_DATA => Self::SetData(Record::decode(input)?),
            OpCode::CHECK => Self::Check(Record::decode(input)?),
            other => return Err(DecodeError::Misplaced(other.number())),
        })
    }

    fn encode(&self, output: &mut BytesMut) {
        match self {
            Self::Create(request) | Self::Create2(request) | Self::CreateContainer(request) => {
                request.encode(output);
            }
            Self::CreateTtl(request) => request.encode(output),
            Self::Delete(request) | Self::Check(request) => request.encode(output),
            Self::SetData(request) => request.encode(output),
        }
    }
}

/// The operations of a multi. Each is encoded after a header of its own; a last header marks the end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MultiRequest {
    /// The operations, in order.
    pub ops: Vec<MultiOp>,
}

impl Record for MultiRequest {
    const MIN_LEN: usize = HEADER_LEN;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        let mut ops = Vec::new();
        while let Some((op, _)) = next_header(input)? {
            ops.push(MultiOp::decode(op, input)?);
        }
        Ok(Self { ops })
    }

    fn encode(&self, output: &mut BytesMut) {
        for op in &self.ops {
            put_header(output, op.op(), -1);
            op.encode(output);
        }
        put_end(output);
    }
}

/// The operations of a multiRead. Only getData and getChildren are allowed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MultiReadRequest {
    /// The operations ([`OpCode::GET_DATA`] or [`OpCode::GET_CHILDREN`]), in order.
    pub ops: Vec<(OpCode, ReadRequest)>,
}

impl Record for MultiReadRequest {
    const MIN_LEN: usize = HEADER_LEN;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        let mut ops = Vec::new();
        while let Some((op, _)) = next_header(input)? {
            if !matches!(op, OpCode::GET_DATA | OpCode::GET_CHILDREN) {
                return Err(DecodeError::Misplaced(op.number()));
            }
            ops.push((op, ReadRequest::decode(input)?));
        }
        Ok(Self { ops })
    }

    fn encode(&self, output: &mut BytesMut) {
        for (op, request) in &self.ops {
            put_header(output, *op, -1);
            request.encode(output);
        }
        put_end(output);
    }
}

/// The result of one operation of a multi or a multiRead.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum MultiResult {
    /// A node was created.
    Created {
        /// The path of the node.
        path: RequestPath,
    },
    /// A node was created by create2, createContainer or createTTL.
    Created2 {
        /// The path of the node.
        path: RequestPath,
        /// The stat of the node.
        stat: Stat,
    },
    /// A node was deleted.
    Deleted,
    /// A node's data was replaced.
    DataSet(Stat),
    /// A node had the expected version.
    Checked,
    /// A node's data and stat.
    Data {
        /// The data.
        data: Option<Bytes>,
        /// The stat.
        stat: Stat,
    },
    /// A node's children.
    Children(ChildNames),
    /// The error code of a failed read, or of any operation in a failed multi. In a failed multi, the operations before
    /// the failing one have code 0. Those after it were not tried, and have code -2.
    Failed(i32),
}

/// The results of a multi or a multiRead, in the order of the operations.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MultiResponse {
    /// The results.
    pub results: Vec<MultiResult>,
}

impl Record for MultiResponse {
    const MIN_LEN: usize = HEADER_LEN;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        let mut results = Vec::new();
        while let Some((op, _)) = next_header(input)? {
            results.push(match op {
                OpCode::CREATE => MultiResult::Created { path: PathResponse::decode(input)?.path },
                OpCode::CREATE2 => {
                    let Create2Response { path, stat } = Record::decode(input)?;
                    MultiResult::Created2 { path, stat }
                }
                OpCode::DELETE => MultiResult::Deleted,
                OpCode::SET_DATA => MultiResult::DataSet(Record::decode(input)?),
                OpCode::CHECK => MultiResult::Checked,
                OpCode::GET_DATA => {
                    let DataResponse { data, stat } = Record::decode(input)?;
                    MultiResult::Data { data, stat }
                }
                OpCode::GET_CHILDREN => MultiResult::Children(ChildrenResponse::decode(input)?.children),
                OpCode::ERROR => MultiResult::Failed(input.int()?),
                other => return Err(DecodeError::Misplaced(other.number())),
            });
        }
        Ok(Self { results })
    }

    fn encode(&self, output: &mut BytesMut) {
        for result in &self.results {
            result.encode(output);
        }
        Self::encode_end(output);
    }
}

impl MultiResponse {
    /// Appends the header that marks the end of the results.
    pub(crate) fn encode_end(output: &mut BytesMut) {
        put_end(output);
    }
}

impl MultiResult {
    /// Appends the header for the result of an operation that succeeded.
    pub(crate) fn encode_header(output: &mut BytesMut, op: OpCode) {
        put_header(output, op, 0);
    }

    pub(crate) fn encode(&self, output: &mut BytesMut) {
        match self {
            Self::Created { path } => {
                Self::encode_header(output, OpCode::CREATE);
                path.encode(output);
            }
            Self::Created2 { path, stat } => {
                Self::encode_header(output, OpCode::CREATE2);
                path.encode(output);
                stat.encode(output);
            }
            Self::Deleted => Self::encode_header(output, OpCode::DELETE),
            Self::DataSet(stat) => {
                Self::encode_header(output, OpCode::SET_DATA);
                stat.encode(output);
            }
            Self::Checked => Self::encode_header(output, OpCode::CHECK),
            Self::Data { data, stat } => {
                Self::encode_header(output, OpCode::GET_DATA);
                data.encode(output);
                stat.encode(output);
            }
            Self::Children(names) => {
                Self::encode_header(output, OpCode::GET_CHILDREN);
                names.encode(output);
            }
            Self::Failed(err) => {
                put_header(output, OpCode::ERROR, *err);
                output.put_i32(*err);
            }
        }
    }
}

/// Decodes the header of the next operation: its opcode and error code, or `None` at the end.
fn next_header(input: &mut Decoder) -> Result<Option<(OpCode, i32)>, DecodeError> {
    let op = OpCode::decode(input)?;
    let done = input.boolean()?;
    let err = input.int()?;
    Ok(if done { None } else { Some((op, err)) })
}

fn put_header(output: &mut BytesMut, op: OpCode, err: i32) {
    op.encode(output);
    output.put_u8(0);
    output.put_i32(err);
}

fn put_end(output: &mut BytesMut) {
    output.put_i32(-1);
    output.put_u8(1);
    output.put_i32(-1);
}
