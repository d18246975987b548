//! Lets a caller stop the compilation of regular expressions, wherever in a document they are.
//!
//! Each has a size limit, but a few bytes of text can compile to megabytes, and a document can have thousands.

use core::cell::RefCell;

type Guard = Box<dyn Fn() -> Result<(), String>>;

thread_local! {
    // Not an argument, because patterns are also compiled inside of `Deserialize`.
    static GUARD: RefCell<Option<Guard>> = const { RefCell::new(None) };
}

/// Restores the previous guard, also after a panic.
struct Restore(Option<Guard>);

impl Drop for Restore {
    fn drop(&mut self) {
        GUARD.set(self.0.take());
    }
}

/// Runs `work`, and calls `guard` before each regular expression that it compiles. The guard's error becomes that of the expression.
pub fn with_pattern_guard<T>(
    guard: impl Fn() -> Result<(), String> + 'static,
    work: impl FnOnce() -> T,
) -> T {
    let _restore = Restore(GUARD.replace(Some(Box::new(guard))));
    work()
}

/// Calls this thread's guard, if it has one.
pub(crate) fn admit_pattern() -> Result<(), String> {
    GUARD.with_borrow(|guard| guard.as_ref().map_or(Ok(()), |guard| guard()))
}
