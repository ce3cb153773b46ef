//! Lets the tasks of one session share a recipe's state for a path, although each has its own handle.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::Context;
use crate::client::Client;
use crate::types::ZnodePath;

#[derive(Default)]
pub(super) struct Shares(Mutex<ByPath>);

#[derive(Default)]
struct ByPath {
    values: BTreeMap<ZnodePath, Vec<Weak<dyn Any + Send + Sync>>>,
    /// How many paths were left by the last removal of unused ones.
    swept_len: usize,
}

impl Client {
    /// Returns the value of this type at `path` that `fits`, and that another task still has. Otherwise shares a `new` one.
    pub(in crate::recipes) fn shared_at<T: Any + Send + Sync>(
        &self,
        path: &ZnodePath,
        fits: impl Fn(&T) -> bool,
        new: impl FnOnce() -> T,
    ) -> Arc<T> {
        let ByPath { values, swept_len } = &mut *Context::of(self).shares.0.lock();
        if values.len() > 2 * *swept_len {
            values.retain(|_, here| here.iter().any(|value| value.strong_count() > 0));
            *swept_len = values.len();
        }
        let here = values.entry(path.clone()).or_default();
        here.retain(|value| value.strong_count() > 0);
        let known =
            here.iter().filter_map(|value| value.upgrade()?.downcast::<T>().ok()).find(|value| fits(value));
        known.unwrap_or_else(|| {
            let value = Arc::new(new());
            here.push(Arc::<T>::downgrade(&value));
            value
        })
    }
}
