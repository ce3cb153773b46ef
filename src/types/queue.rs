use std::collections::VecDeque;

/// Removes and returns the first item if it satisfies `condition`. `VecDeque::pop_front_if` needs a newer Rust.
pub(crate) fn pop_front_if<T>(queue: &mut VecDeque<T>, condition: impl FnOnce(&T) -> bool) -> Option<T> {
    if condition(queue.front()?) { queue.pop_front() } else { None }
}
