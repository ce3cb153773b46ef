//! Refuses the Java flags that ask for a protection which the server would not give.

use std::io;
use std::path::Path;

use crate::config::java::JavaRestriction;
use crate::config::java_tls::disables_algorithms;
use crate::config::{InvalidConfig, ServerSettings};
use crate::error::RunError;
use crate::input::read_properties;

pub(crate) fn check(settings: &ServerSettings) -> Result<(), RunError> {
    let applies =
        |restriction: &&JavaRestriction| restriction.security_file.as_deref().is_none_or(may_restrict);
    let restrictions = settings.tls.java_restrictions.iter().filter(applies);
    let problems: Vec<_> = restrictions.map(|restriction| restriction.problem.clone()).collect();
    if problems.is_empty() { Ok(()) } else { Err(InvalidConfig(problems).into()) }
}

/// Java ignores a security file that is missing. One that we cannot read may be readable for ZooKeeper's user.
fn may_restrict(security_file: &Path) -> bool {
    match read_properties(security_file) {
        Ok(properties) => disables_algorithms(&properties),
        Err(RunError::Unreadable { source, .. }) => source.kind() != io::ErrorKind::NotFound,
        Err(_) => true,
    }
}
