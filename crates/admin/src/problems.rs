//! The health problems, as the page may show them.

use quorate::ZnodePath;
use quorate::node::{Node, NodeStopped};
use quorate::peer::EnsembleProblem;

use crate::audience::Audience;
use crate::work::nodes::{self, Access};

/// Returns the texts of the problems, without the paths that `audience` may not see, and without causes, which can quote the
/// application's data. Such a text says where the log has the cause.
pub(crate) async fn public_texts(
    node: &Node,
    problems: &[EnsembleProblem],
    audience: Audience,
) -> Result<Vec<String>, NodeStopped> {
    use EnsembleProblem::{DeletedConfig, InvalidConfig, MachineNotSaved, VersionFails};
    let mut texts = Vec::new();
    for mut problem in problems.iter().cloned() {
        let logged = match &mut problem {
            InvalidConfig { cause, .. } => Some((cause, "cannot be decoded")),
            MachineNotSaved { cause, .. } => Some((cause, "cannot be saved")),
            VersionFails { cause, .. } => Some((cause, "cannot be activated")),
            _ => None,
        };
        let mut pointer = String::new();
        if let Some((cause, words)) = logged {
            cause.clear();
            pointer =
                format!(" (the log of server {} has the cause; search it for `{words}`)", node.server());
        }
        if let InvalidConfig { path, .. } | DeletedConfig { path, .. } = &mut problem
            && (audience == Audience::Anyone || !is_public(node, path).await?)
        {
            "(protected)".clone_into(path);
        }
        let text = problem.to_string();
        texts.push(if pointer.is_empty() { text } else { text.replace(r#": """#, &pointer) });
    }
    Ok(texts)
}

async fn is_public(node: &Node, path: &str) -> Result<bool, NodeStopped> {
    let Ok(path) = ZnodePath::parse(path) else { return Ok(false) };
    Ok(nodes::read(node, &path, Access::Anyone, |_| Ok(())).await?.is_some())
}
