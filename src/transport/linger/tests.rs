use tokio::io::{AsyncReadExt as _, DuplexStream, duplex};
use tokio::time::sleep;
use tokio_util::compat::TokioAsyncReadCompatExt as _;

use super::super::streams::lingering;
use super::*;

/// Returns a stream as quorate holds it, and its other side.
fn pair() -> (Box<dyn Stream>, DuplexStream) {
    let (near, far) = duplex(100);
    (lingering(near.compat()), far)
}

/// Returns whether the other side of `far` still exists after this time.
async fn is_kept_after(time: Duration, far: &mut DuplexStream) -> bool {
    sleep(time).await;
    far.write_all(b"?").await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn dropped_stream_is_closed_at_once_and_kept_for_a_limited_time() {
    let (mut near, mut far) = pair();
    near.write_all(b"last words").await.unwrap();
    near.flush().await.unwrap();
    drop(near);
    let mut heard = String::new();
    far.read_to_string(&mut heard).await.unwrap();
    assert_eq!(heard, "last words");
    assert!(is_kept_after(LINGER / 2, &mut far).await);
    assert!(!is_kept_after(LINGER, &mut far).await);
}

#[tokio::test(start_paused = true)]
async fn stream_is_kept_only_until_the_other_side_closes_it() {
    let tasks = || Handle::current().metrics().num_alive_tasks();
    let (mut near, far) = pair();
    near.write_u8(1).await.unwrap();
    drop(near);
    sleep(LINGER / 4).await;
    assert_eq!(tasks(), 1);
    drop(far);
    sleep(LINGER / 4).await;
    assert_eq!(tasks(), 0);

    let (mut near, far) = pair();
    near.write_u8(1).await.unwrap();
    drop(far);
    assert!(near.read_u8().await.is_err());
    drop(near);
    assert_eq!(tasks(), 0);
}

#[tokio::test(start_paused = true)]
async fn stream_that_has_sent_nothing_is_not_kept() {
    let (near, mut far) = pair();
    drop(near);
    assert!(!is_kept_after(Duration::ZERO, &mut far).await);
}
