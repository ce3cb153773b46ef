//! TCP for the code on a [host](crate::World::host), with the names and signatures of `tokio::net`. Requires the feature `tokio`.
//!
//! One line switches a program between the two:
//!
//! ```
//! #[cfg(test)]
//! use quorate_sim::net;
//! #[cfg(not(test))]
//! use tokio::net;
//! ```
//!
//! The connections have the world's names, latency, bandwidth, partitions and kills, and [`explore`](crate::World::explore) aims its faults
//! at them. Across a partition, a call waits until that has healed. After a power cut, the other end hears nothing more, so give your calls
//! timeouts. A read sometimes returns only a part of what has arrived.
//!
//! UDP, Unix sockets, socket options other than `nodelay`, and the calls for readiness such as `try_read` are missing. Outside a host, each
//! call fails with an error that says so.
//!
//! ```
//! use quorate_sim::net::{TcpListener, TcpStream};
//! use quorate_sim::{World, WorldConfig, check_with};
//! use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
//!
//! check_with(0..2, &WorldConfig::without_servers(), async |world: World| {
//!     world.host("server", async |_| {
//!         let (mut stream, _from) = TcpListener::bind("0.0.0.0:80").await?.accept().await?;
//!         stream.write_u32(7).await
//!     });
//!     let client = world.host("client", async |_| {
//!         assert_eq!(TcpStream::connect("server:80").await?.read_u32().await?, 7);
//!         std::io::Result::Ok(())
//!     });
//!     client.exited().await;
//! });
//! ```

mod address;
mod duplex;
mod listener;
mod stream;

pub use address::{ToSocketAddrs, lookup_host};
pub use duplex::{Listener, connect, listen};
pub use listener::TcpListener;
pub use stream::TcpStream;

/// The halves of a [`TcpStream`].
pub mod tcp {
    pub use super::stream::{OwnedReadHalf, OwnedWriteHalf, ReadHalf, WriteHalf};
}
