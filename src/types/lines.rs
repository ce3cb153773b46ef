//! Where the contenders of recipes wait in line.

/// The parent of all lines. Below or beside the contended node, a line would need further permissions, make deletes fail, and
/// appear in the user's listings and watches.
pub(crate) const LINES: &str = "/zookeeper/turns";

/// The path by which a client with a chroot reaches [`LINES`]. Its connections translate the path, so no such node exists.
pub(crate) const LINES_IN_CHROOT: &str = "/.quorate-turns";
