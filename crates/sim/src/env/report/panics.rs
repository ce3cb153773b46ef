//! Sees the panics on this thread, also those that someone else catches.

use std::cell::RefCell;
use std::sync::Once;

#[derive(Default)]
struct Listener {
    messages: Vec<String>,
    is_quiet: bool,
}

thread_local! {
    /// One for each running call of [`collect`], the innermost last.
    static LISTENERS: RefCell<Vec<Listener>> = const { RefCell::new(Vec::new()) };
}

/// Ends a listener, also if a panic unwinds.
struct Listening(usize);

impl Drop for Listening {
    fn drop(&mut self) {
        LISTENERS.with_borrow_mut(|all| all.truncate(self.0));
    }
}

/// Calls `run`, and returns the messages of the panics in it. The first line of each has its place in the code. With `is_quiet`,
/// they are not printed.
pub(crate) fn collect<T>(is_quiet: bool, run: impl FnOnce() -> T) -> (T, Vec<String>) {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let next = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            // This fails only while the thread ends.
            let is_quiet = LISTENERS.try_with(|all| {
                for listener in all.borrow_mut().iter_mut() {
                    listener.messages.push(panic.to_string());
                }
                all.borrow().iter().any(|listener| listener.is_quiet)
            });
            if is_quiet != Ok(true) {
                next(panic);
            }
        }));
    });
    let _listening = Listening(LISTENERS.with_borrow(Vec::len));
    LISTENERS.with_borrow_mut(|all| all.push(Listener { messages: Vec::new(), is_quiet }));
    let result = run();
    (result, LISTENERS.with_borrow_mut(Vec::pop).unwrap_or_default().messages)
}
