//! The boundary between the broker's code and the model that drives it.

/// Runs the broker's code. `perf gate` counts instructions only inside functions of this name.
#[inline(never)]
pub fn call_engine<T>(call: impl FnOnce() -> T) -> T {
    call()
}
