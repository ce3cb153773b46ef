use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// How many file descriptors are reserved for everything except clients: the files of the storage, two connections in each
/// direction with every other server, 128 handshakes at the quorum port, and 64 connections each at the ports for the admin
/// page and for metrics.
const RESERVED: usize = 350;

/// Raises the process's limit of open files and sockets as far as the system allows. The initial limit is often 1024, and each client needs
/// one socket.
pub(super) fn raise() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current == maximum {
        return;
    }
    let raise_to = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    // macOS reports no maximum, but refuses more than its `OPEN_MAX`.
    match raise_to(maximum).or_else(|_| raise_to(current.map(|current| current.max(10_240)))) {
        Ok(()) => tracing::debug!(?current, ?maximum, "raised the open file limit"),
        Err(error) => {
            tracing::warn!(
                "cannot raise the open file limit above {current:?}, which also limits the number of client connections: {error}"
            )
        }
    }
}

/// Returns how many client connections to accept at most, so that the process never runs out of file descriptors.
/// `configured` is the value of `maxCnxns`. In both `configured` and the result, 0 means no limit.
pub(super) fn connections(configured: usize) -> usize {
    let descriptors =
        getrlimit(Resource::Nofile).current.map(|limit| usize::try_from(limit).unwrap_or(usize::MAX));
    let allowed = allowed_connections(configured, descriptors);
    if allowed < configured {
        tracing::warn!(
            "maxCnxns is {configured}, but the limit of open files allows only {allowed} clients; raise that limit (ulimit -n)"
        );
    } else if configured == 0 && allowed > 0 {
        tracing::info!(
            "up to {allowed} clients can connect; to allow more, raise the limit of open files (ulimit -n)"
        );
    }
    allowed
}

fn allowed_connections(configured: usize, descriptors: Option<usize>) -> usize {
    let Some(descriptors) = descriptors else { return configured };
    let free = descriptors - RESERVED.min(descriptors / 2);
    if configured == 0 { free } else { configured.min(free) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptors_are_reserved_for_everything_but_clients() {
        for (configured, descriptors, allowed) in [
            (0, None, 0),
            (7, None, 7),
            (0, Some(1_024), 674),
            (600, Some(1_024), 600),
            (10_000, Some(1_024), 674),
            (0, Some(200), 100),
        ] {
            assert_eq!(
                allowed_connections(configured, descriptors),
                allowed,
                "{configured} of {descriptors:?}"
            );
        }
    }
}
