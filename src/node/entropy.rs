use std::io;

/// Returns random bytes from the operating system, as a seed for a [`PeerConfig`](crate::peer::PeerConfig) or a client. Use a new
/// seed at every start.
///
/// # Errors
///
/// Returns an error if the operating system cannot provide random bytes.
pub fn entropy() -> io::Result<[u8; 32]> {
    #[cfg(target_os = "unknown")]
    return Err(io::Error::new(
        io::ErrorKind::Unsupported,
        "this target has no source of entropy; obtain the seed from the host environment",
    ));
    #[cfg(not(target_os = "unknown"))]
    {
        let mut seed = [0; 32];
        getrandom::fill(&mut seed).map_err(io::Error::other)?;
        Ok(seed)
    }
}
