//! What a partition between hosts holds up.

/// The direction of the data, as seen from the host that is cut off.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Way {
    Both,
    Out,
    In,
}

/// A set of connections.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Traffic {
    All,
    /// Those that the user's code has opened with `net::TcpStream`. The quorum does not notice a cut of these.
    Own,
}
