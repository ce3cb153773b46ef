/// Who may call a route.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Audience {
    /// The route shows no data of a node, and no path except in the label `path` of the work metrics.
    #[default]
    Anyone,
    /// The route shows paths or data, so its callers must have authenticated.
    Operators,
}
