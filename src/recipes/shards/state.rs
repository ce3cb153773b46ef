//! The application's state for one period in which a process owns a shard.
//!
//! A state may contain a [`Shard`](super::Shard), and each `Shard` leads to the state, so counting all references would leak it. Only the
//! period itself and the values that a router has returned keep the state alive. Their clones do not.

use std::any::Any;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

/// At most one value of each type.
type Values = Mutex<Vec<Arc<dyn Any + Send + Sync>>>;

/// A reference to the values of one period. A clone is always weak.
#[derive(Debug)]
pub(super) enum States {
    Strong(Arc<Values>),
    /// With the values that this reference uses once those of the period have been freed.
    Weak(Weak<Values>, OnceLock<Arc<Values>>),
}

impl States {
    pub(super) fn new() -> Self {
        Self::Strong(Arc::default())
    }

    /// Returns a reference that keeps the values alive.
    pub(super) fn keep(&self) -> Self {
        Self::Strong(self.values())
    }

    /// Returns the value of this type, and creates it at the first call.
    pub(super) fn get<S: Default + Send + Sync + 'static>(&self) -> Arc<S> {
        let find = |values: &[Arc<dyn Any + Send + Sync>]| {
            values.iter().find_map(|value| Arc::clone(value).downcast().ok())
        };
        let values = self.values();
        if let Some(found) = find(&values.lock()) {
            return found;
        }
        // The application's constructor and destructor run outside the lock. If two threads race, the first value wins.
        let new = Arc::<S>::default();
        let mut values = values.lock();
        find(&values).unwrap_or_else(|| {
            values.push(Arc::<S>::clone(&new));
            Arc::clone(&new)
        })
    }

    fn values(&self) -> Arc<Values> {
        match self {
            Self::Strong(values) => Arc::clone(values),
            Self::Weak(values, own) => {
                values.upgrade().unwrap_or_else(|| Arc::clone(own.get_or_init(Arc::default)))
            }
        }
    }
}

impl Clone for States {
    fn clone(&self) -> Self {
        let values = match self {
            Self::Strong(values) => Arc::downgrade(values),
            Self::Weak(values, _) => Weak::clone(values),
        };
        Self::Weak(values, OnceLock::new())
    }
}
