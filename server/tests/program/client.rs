use bytes::{Bytes, BytesMut};
use quorate::client::digest_identity;
use quorate::{Acl, AclEntry, Permissions, SessionId};
use quorate_zookeeper::record::{
    ConnectRequest, ConnectResponse, CreateRequest, DataResponse, Decoder, PathRequest, ReadRequest, Record,
    ReplyHeader, RequestBody, RequestHeader, SetAclRequest, SetDataRequest, encode_frame,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::harness::wait_until;

/// The session timeout in milliseconds. It is so long that no session expires on a busy machine.
pub(crate) const SESSION_TIMEOUT: i32 = 60 * 60 * 1_000;

/// A minimal client with one connection. Its methods return `None` if the connection is broken.
pub(crate) struct Client {
    stream: TcpStream,
    xid: i32,
}

impl Client {
    /// Connects, and waits until the server accepts clients.
    pub(crate) async fn connect(port: u16) -> Self {
        wait_until("a client has a session", || Self::try_connect(port)).await
    }

    pub(crate) async fn try_connect(port: u16) -> Option<Self> {
        Self::try_resume(port, SessionId::NONE, [0; 16]).await
    }

    /// Resumes a session, or opens a new one if `session` is `NONE`.
    pub(crate) async fn try_resume(port: u16, session: SessionId, password: [u8; 16]) -> Option<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
        let mut client = Self { stream, xid: 0 };
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout: SESSION_TIMEOUT,
            session,
            password: Some(Bytes::copy_from_slice(&password)),
            read_only: Some(false),
        };
        let mut frame = BytesMut::new();
        encode_frame(&mut frame, |output| request.encode(output));
        client.stream.write_all(&frame).await.ok()?;
        let response = ConnectResponse::decode(&mut client.frame().await?).ok()?;
        (response.session != SessionId::NONE).then_some(client)
    }

    /// Sends a call. Returns the error code and the body of the reply.
    async fn call(&mut self, call: &RequestBody) -> Option<(i32, Decoder)> {
        self.xid += 1;
        let header = RequestHeader { xid: self.xid, op: call.op() };
        let mut frame = BytesMut::new();
        encode_frame(&mut frame, |output| {
            header.encode(output);
            call.encode(output);
        });
        self.stream.write_all(&frame).await.ok()?;
        let mut reply = self.frame().await?;
        let header = ReplyHeader::decode(&mut reply).ok()?;
        assert_eq!(header.xid, self.xid, "replies come in order");
        Some((header.err, reply))
    }

    pub(crate) async fn create(&mut self, path: &str, data: &'static [u8]) -> Option<i32> {
        let acl = Acl::open();
        let request =
            CreateRequest { path: path.into(), data: Some(Bytes::from_static(data)), acl, flags: 0 };
        Some(self.call(&RequestBody::Create(request)).await?.0)
    }

    /// Creates an ephemeral node, and registers a watch on it.
    pub(crate) async fn create_watched_ephemeral(&mut self, path: &str) -> Option<i32> {
        let request = CreateRequest { path: path.into(), data: None, acl: Acl::open(), flags: 1 };
        self.call(&RequestBody::Create(request)).await?;
        Some(self.call(&RequestBody::GetData(ReadRequest { path: path.into(), watch: true })).await?.0)
    }

    pub(crate) async fn set(&mut self, path: &str, data: &'static [u8]) -> Option<i32> {
        let request = SetDataRequest { path: path.into(), data: Some(Bytes::from_static(data)), version: -1 };
        Some(self.call(&RequestBody::SetData(request)).await?.0)
    }

    /// Sets an ACL that allows access only with a password.
    pub(crate) async fn restrict_access(&mut self, path: &str) -> Option<i32> {
        let entry = AclEntry { permissions: Permissions::ALL, identity: digest_identity("ann:secret") };
        let request = SetAclRequest { path: path.into(), acl: Acl::new([entry]), version: -1 };
        Some(self.call(&RequestBody::SetAcl(request)).await?.0)
    }

    pub(crate) async fn sync(&mut self) -> Option<i32> {
        Some(self.call(&RequestBody::Sync(PathRequest { path: "/".into() })).await?.0)
    }

    pub(crate) async fn get(&mut self, path: &str) -> Option<Result<Vec<u8>, i32>> {
        let request = ReadRequest { path: path.into(), watch: false };
        let (error, mut reply) = self.call(&RequestBody::GetData(request)).await?;
        if error != 0 {
            return Some(Err(error));
        }
        let data = DataResponse::decode(&mut reply).ok()?.data;
        Some(Ok(data.unwrap_or_default().to_vec()))
    }

    async fn frame(&mut self) -> Option<Decoder> {
        let len = self.stream.read_i32().await.ok()?;
        let mut frame = vec![0; usize::try_from(len).ok()?];
        self.stream.read_exact(&mut frame).await.ok()?;
        Some(Decoder::new(frame.into()))
    }
}
