//! The part of ZooKeeper's client protocol that the load generators need (`zookeeper.jute`).

use std::collections::VecDeque;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use bytes::{Buf as _, BufMut as _, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const CREATE: i32 = 1;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const CLOSE_SESSION: i32 = -11;
const EVENT_XID: i32 = -1;
const ALL_PERMISSIONS: i32 = 31;
const SESSION_TIMEOUT_MILLIS: i32 = 40_000;

#[derive(Clone, Copy, PartialEq)]
pub enum Operation {
    Create,
    Get,
    Set,
}

/// A connection with its own session. It allocates nothing per request.
pub struct ZooKeeperConnection {
    stream: TcpStream,
    input: BytesMut,
    output: BytesMut,
    last_xid: i32,
    pending: VecDeque<(i32, Instant)>,
}

impl ZooKeeperConnection {
    pub async fn open(stream: TcpStream) -> Result<Self> {
        let mut connection = Self {
            stream,
            input: BytesMut::new(),
            output: BytesMut::new(),
            last_xid: 0,
            pending: VecDeque::new(),
        };
        put_frame(&mut connection.output, |out| {
            out.put_i32(0); // protocol version
            out.put_i64(0); // last zxid seen
            out.put_i32(SESSION_TIMEOUT_MILLIS);
            out.put_i64(0); // session id
            put_buffer(out, &[0; 16]); // password
            out.put_u8(0); // not read-only
        });
        connection.wait_for_frame().await?;
        let mut reply = connection.input.split();
        let _length = reply.try_get_i32()?;
        let _version = reply.try_get_i32()?;
        let timeout = reply.try_get_i32()?;
        ensure!(timeout > 0, "the server refused the session");
        Ok(connection)
    }

    pub fn queue(&mut self, operation: Operation, path: &[u8], value: &[u8], due: Instant) {
        match operation {
            Operation::Create => self.request(CREATE, due, |out| {
                put_buffer(out, path);
                put_buffer(out, value);
                out.put_i32(1); // entries of the ACL
                out.put_i32(ALL_PERMISSIONS);
                put_buffer(out, b"world");
                put_buffer(out, b"anyone");
                out.put_i32(0); // persistent
            }),
            Operation::Get => self.request(GET_DATA, due, |out| {
                put_buffer(out, path);
                out.put_u8(0); // no watch
            }),
            Operation::Set => self.request(SET_DATA, due, |out| {
                put_buffer(out, path);
                put_buffer(out, value);
                out.put_i32(-1); // any version
            }),
        }
    }

    pub fn in_flight(&self) -> usize {
        self.pending.len()
    }

    pub async fn exchange(&mut self, answered: &mut Vec<Instant>) -> Result<()> {
        self.wait_for_frame().await?;
        while let Some(mut reply) = first_frame(&self.input) {
            let length = reply.len();
            let xid = reply.try_get_i32()?;
            let _zxid = reply.try_get_i64()?;
            let code = reply.try_get_i32()?;
            let (expected, due) = self.pending.pop_front().context("a reply has no request")?;
            ensure!(xid == expected, "received reply {xid} instead of {expected}");
            ensure!(code == 0, "a request failed with ZooKeeper's error code {code}");
            answered.push(due);
            self.input.advance(4 + length);
        }
        Ok(())
    }

    /// Registers a watch for the data of a node.
    pub async fn watch(&mut self, path: &[u8]) -> Result<()> {
        self.request(GET_DATA, Instant::now(), |out| {
            put_buffer(out, path);
            out.put_u8(1);
        });
        self.exchange(&mut Vec::new()).await
    }

    /// Waits for a watch event. The connection must have exactly one watch.
    pub async fn receive_event(&mut self) -> Result<()> {
        self.wait_for_frame().await?;
        let mut event = self.input.split();
        let _length = event.try_get_i32()?;
        let xid = event.try_get_i32()?;
        ensure!(xid == EVENT_XID, "received reply {xid} instead of an event");
        Ok(())
    }

    pub async fn close(mut self) -> Result<()> {
        self.request(CLOSE_SESSION, Instant::now(), |_| {});
        self.stream.write_all_buf(&mut self.output).await?;
        // The server may reply, or only close the connection.
        self.stream.read_buf(&mut self.input).await?;
        Ok(())
    }

    fn request(&mut self, opcode: i32, due: Instant, body: impl FnOnce(&mut BytesMut)) {
        self.last_xid += 1;
        self.pending.push_back((self.last_xid, due));
        put_frame(&mut self.output, |out| {
            out.put_i32(self.last_xid);
            out.put_i32(opcode);
            body(out);
        });
    }

    /// Sends the output, and reads until the input has a whole frame.
    async fn wait_for_frame(&mut self) -> Result<()> {
        self.stream.write_all_buf(&mut self.output).await?;
        while first_frame(&self.input).is_none() {
            self.input.reserve(16 * 1024);
            ensure!(self.stream.read_buf(&mut self.input).await? > 0, "the server closed the connection");
        }
        Ok(())
    }
}

/// Returns the body of the first frame, if it is complete.
fn first_frame(input: &[u8]) -> Option<&[u8]> {
    let (length, rest) = input.split_first_chunk()?;
    rest.get(..u32::from_be_bytes(*length) as usize)
}

fn put_frame(out: &mut BytesMut, body: impl FnOnce(&mut BytesMut)) {
    out.put_u32(0);
    let start = out.len();
    body(out);
    let length = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
}

fn put_buffer(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32(bytes.len() as u32);
    out.put_slice(bytes);
}
