// The modules `fs` and `net` are those of tokio, or those of the simulator.

use std::fmt::Debug;
use std::io::{self, SeekFrom};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _};

#[derive(Default)]
struct Results(Vec<String>);

impl Results {
    fn add(&mut self, case: &str, result: io::Result<impl Debug>) {
        self.0.push(format!("{case}: {:?}", result.map_err(|error| error.kind())));
    }
}

async fn names(dir: &Path) -> io::Result<Vec<(String, bool)>> {
    let (mut entries, mut names) = (fs::read_dir(dir).await?, Vec::new());
    while let Some(entry) = entries.next_entry().await? {
        assert_eq!(entry.path(), dir.join(entry.file_name()));
        names.push((entry.file_name().into_string().unwrap(), entry.metadata().await?.is_dir()));
    }
    names.sort();
    Ok(names)
}

async fn write_and_flush(file: &mut fs::File, bytes: &[u8]) -> io::Result<()> {
    file.write_all(bytes).await?;
    file.flush().await
}

pub(super) async fn files(dir: PathBuf) -> io::Result<Vec<String>> {
    let mut all = Results::default();
    let (log, other) = (dir.join("log"), dir.join("other"));
    all.add("create without a directory", fs::File::create(&log).await.map(drop));
    all.add("list a missing directory", names(&dir).await);
    all.add("create a directory without its parent", fs::create_dir(dir.join("a/b")).await);
    all.add("create directories", fs::create_dir_all(dir.join("a/b")).await);
    all.add("create them again", fs::create_dir_all(dir.join("a/b")).await);
    all.add("create an existing directory", fs::create_dir(&dir).await);
    all.add("open a missing file", fs::File::open(&log).await.map(drop));
    all.add("open the empty path", fs::File::open("").await.map(drop));

    let mut file = fs::OpenOptions::new().read(true).append(true).create(true).open(&log).await?;
    all.add("append", write_and_flush(&mut file, b"one two").await);
    all.add("seek", file.seek(SeekFrom::Start(0)).await);
    all.add("append after a seek", write_and_flush(&mut file, b" three").await);
    all.add("position after that", file.stream_position().await);
    all.add("seek from the end", file.seek(SeekFrom::End(-5)).await);
    all.add("read", file.read_u8().await);
    all.add("read beyond the end", file.read_u64().await);
    all.add("seek before the start", file.seek(SeekFrom::Current(-100)).await);
    all.add("truncate", file.set_len(3).await);
    all.add("append after a truncation", write_and_flush(&mut file, b"!").await);
    all.add("extend", file.set_len(6).await);
    all.add("sync", file.sync_data().await);
    all.add("contents", fs::read(&log).await);
    all.add("contents by a detour", fs::read(dir.join("./a/../log")).await);
    all.add("length", file.metadata().await.map(|it| (it.len(), it.is_file())));

    let mut writer = fs::File::create_new(&other).await?;
    writer.seek(SeekFrom::Start(2)).await?;
    all.add("write behind a hole", write_and_flush(&mut writer, b"\xff").await);
    all.add("contents with a hole", fs::read(&other).await);
    all.add("text that is no UTF-8", fs::read_to_string(&other).await);
    all.add("create an existing file", fs::File::create_new(&other).await.map(drop));
    all.add("write a read-only handle", write_and_flush(&mut fs::File::open(&other).await?, b"x").await);
    all.add("truncate a read-only handle", fs::File::open(&other).await?.set_len(0).await);
    all.add("read a write-only handle", fs::File::create(&other).await?.read_u8().await);
    all.add("create empties", fs::metadata(&other).await.map(|it| it.len()));
    for flags in 0..64 {
        let is_on = |bit: u8| flags >> bit & 1 == 1;
        let mut options = fs::OpenOptions::new();
        options.read(is_on(0)).write(is_on(1)).append(is_on(2)).truncate(is_on(3)).create(is_on(4)).create_new(is_on(5));
        for (what, path) in [("a file", &other), ("a directory", &dir.join("a")), ("nothing", &dir.join(format!("a/b/{flags}")))] {
            all.add(&format!("open {what} with {flags:06b}"), options.open(path).await.map(drop));
        }
    }

    all.add("sync a directory", fs::File::open(&dir).await?.sync_all().await);
    all.add("read a directory", fs::read(&dir).await);
    all.add("list a file", names(&log).await);
    all.add("a path below a file", fs::File::create(log.join("x")).await.map(drop));
    all.add("whether that exists", fs::try_exists(log.join("x")).await);
    all.add("a directory in place of a file", fs::create_dir_all(&log).await);
    all.add("a directory below a file", fs::create_dir_all(log.join("x")).await);
    all.add("list", names(&dir).await);

    all.add("rename over a file", fs::rename(&log, &other).await);
    all.add("the old name", fs::try_exists(&log).await);
    all.add("a handle follows its file", write_and_flush(&mut file, b"?").await);
    all.add("the new name", fs::read(&other).await);
    all.add("rename to the same name", fs::rename(&other, &other).await);
    all.add("rename a missing file", fs::rename(&log, &other).await);
    all.add("rename over a directory", fs::rename(&other, dir.join("a")).await);
    all.add("remove", fs::remove_file(&other).await);
    all.add("remove again", fs::remove_file(&other).await);
    file.rewind().await?;
    all.add("read a removed file", file.read_u16().await);
    all.add("remove a directory as a file", fs::remove_file(dir.join("a")).await);
    all.add("remove a full directory", fs::remove_dir(dir.join("a")).await);
    all.add("remove it with its contents", fs::remove_dir_all(dir.join("a")).await);
    all.add("write", fs::write(&log, "text").await);
    all.add("read text", fs::read_to_string(&log).await);
    all.add("list at the end", names(&dir).await);
    Ok(all.0)
}

async fn connected(listener: &net::TcpListener) -> io::Result<(net::TcpStream, net::TcpStream)> {
    let near = net::TcpStream::connect(listener.local_addr()?).await?;
    Ok((near, listener.accept().await?.0))
}

async fn rest_of(mut stream: impl tokio::io::AsyncRead + Unpin) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await.map(|_| bytes)
}

/// Writes single bytes until that fails.
async fn keep_writing(stream: &mut net::TcpStream) -> io::Result<()> {
    for _ in 0..1_000 {
        stream.write_u8(0).await?;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

pub(super) async fn sockets() -> io::Result<Vec<String>> {
    let mut all = Results::default();
    let listener = net::TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    all.add("a port is assigned", Ok((address.ip(), address.port() > 0)));
    all.add("bind twice", net::TcpListener::bind(address).await.map(drop));
    all.add("bind without a port", net::TcpListener::bind("127.0.0.1").await.map(drop));
    all.add("connect without a port", net::TcpStream::connect("127.0.0.1").await.map(drop));
    all.add("look up an address", net::lookup_host(("127.0.0.1", 7)).await.map(Vec::from_iter));

    let mut near = net::TcpStream::connect((Ipv4Addr::LOCALHOST, address.port())).await?;
    let (mut far, from): (_, SocketAddr) = listener.accept().await?;
    all.add("addresses", Ok([near.local_addr()? == from, far.peer_addr()? == from, near.peer_addr()? == address, far.local_addr()? == address]));
    all.add("no delay", near.set_nodelay(true).and_then(|()| near.nodelay()));
    all.add("write", near.write_u32(7).await);
    all.add("read", far.read_u32().await);
    all.add("write nothing", near.write(&[]).await);
    all.add("silence", Ok(tokio::time::timeout(Duration::from_millis(20), far.read_u8()).await.is_err()));

    let large = Vec::from_iter((0..3_000_000_u32).map(|it| it as u8));
    let (_, mut writer) = near.split();
    let send = async {
        writer.write_all(&large).await?;
        writer.shutdown().await
    };
    let (sent, received) = tokio::join!(send, rest_of(&mut far));
    all.add("more than any buffer", sent.and(received).map(|received| received == large));
    all.add("write after a shutdown", near.write_u8(1).await);
    all.add("the other direction still works", far.write_u8(2).await.and(near.read_u8().await));
    drop(far);
    all.add("read after a close", near.read(&mut [0; 8]).await);
    all.add("read exactly after a close", near.read_u8().await);

    let (mut near, far) = connected(&listener).await?;
    drop(far);
    all.add("write after a close", keep_writing(&mut near).await);

    let (mut near, mut far) = connected(&listener).await?;
    near.write_u16(1).await?;
    far.read_u8().await?;
    drop(far);
    all.add("read after a close with unread data", near.read(&mut [0; 8]).await);
    all.add("read again", near.read(&mut [0; 8]).await);
    all.add("write then", keep_writing(&mut near).await);

    let (near, mut far) = connected(&listener).await?;
    let (mut reader, mut writer) = near.into_split();
    writer.write_u8(3).await?;
    drop(writer);
    all.add("dropping the writing half ends its direction", rest_of(&mut far).await);
    all.add("the reading half still works", far.write_u8(4).await.and(reader.read_u8().await));

    let accepts = async { tokio::try_join!(listener.accept(), listener.accept()).map(drop) };
    let connects = async { tokio::try_join!(net::TcpStream::connect(address), net::TcpStream::connect(address)) };
    all.add("two callers of accept", tokio::try_join!(accepts, connects).map(drop));
    // A connection keeps its own port in use, so nothing else can have begun to listen there.
    all.add("connect to a port without a listener", net::TcpStream::connect(reader.local_addr()?).await.map(drop));
    Ok(all.0)
}
