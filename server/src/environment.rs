//! Facts about the machine and the process.

use std::ffi::CStr;

use nix::unistd::{User, getuid};
use rustix::system::uname;

/// Returns facts about the machine and the process, under the names that ZooKeeper's `envi` uses. The entries about Java are left out.
/// Environment variables are not shown, since they may hold secrets.
pub(crate) fn environment() -> Vec<(&'static str, String)> {
    let text = |text: &CStr| text.to_string_lossy().into_owned();
    let system = uname();
    let user = User::from_uid(getuid()).ok().flatten();
    let (user, home) = user.map(|user| (user.name, user.dir.display().to_string())).unwrap_or_default();
    let dir = std::env::current_dir().map(|dir| dir.display().to_string()).unwrap_or_default();
    vec![
        ("host.name", text(system.nodename())),
        ("os.version", text(system.release())),
        ("user.name", user),
        ("user.home", home),
        ("user.dir", dir),
        ("pid", std::process::id().to_string()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_scripts_look_for_have_values() {
        let lines = environment();
        for name in ["host.name", "os.version", "user.dir"] {
            let value = lines.iter().find(|(key, _)| *key == name).map(|(_, value)| value.as_str());
            assert!(value.is_some_and(|value| !value.is_empty()), "{name}: {value:?}");
        }
    }
}
