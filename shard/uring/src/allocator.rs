//! A wrapper for the global allocator that measures, on demand, how much memory the process frees.

use core::alloc::{GlobalAlloc, Layout};
use core::cell::Cell;
use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicIsize, AtomicUsize};

/// Further threads share a counter.
const STRIPES: usize = 128;

/// A value with a cache line of its own.
#[repr(align(128))]
struct Padded<T>(T);

/// The number of [`HeapMeter`]s.
static METERS: Padded<AtomicUsize> = Padded(AtomicUsize::new(0));

/// Bytes allocated minus bytes freed. Only the wrapping sum has a meaning.
static BALANCES: [Padded<AtomicIsize>; STRIPES] = [const { Padded(AtomicIsize::new(0)) }; STRIPES];

static NEXT_STRIPE: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    // Constant and without a destructor, so access neither allocates nor fails.
    static STRIPE: Cell<Option<usize>> = const { Cell::new(None) };
}

/// An allocator that counts bytes while a [`HeapMeter`] exists. Otherwise it only tests a flag.
#[derive(Debug)]
pub struct MeteredAllocator<A>(pub A);

/// Measures how the heap of a [`MeteredAllocator`] shrinks, over all threads.
#[derive(Debug)]
pub struct HeapMeter {
    balance: isize,
}

impl HeapMeter {
    /// Starts to count. Until the meter is dropped, each allocator call costs an atomic addition.
    #[must_use]
    pub fn start() -> Self {
        METERS.0.fetch_add(1, Relaxed);
        Self { balance: balance() }
    }

    /// Bytes freed minus bytes allocated since the start; zero if the heap has grown.
    #[must_use]
    pub fn freed_bytes(&self) -> u64 {
        u64::try_from(self.balance.wrapping_sub(balance())).unwrap_or(0)
    }
}

impl Drop for HeapMeter {
    fn drop(&mut self) {
        METERS.0.fetch_sub(1, Relaxed);
    }
}

// SAFETY: every call is passed on unchanged, and counting neither allocates nor panics.
unsafe impl<A: GlobalAlloc> GlobalAlloc for MeteredAllocator<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        record(0, layout.size());
        // SAFETY: the caller upholds the same contract.
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        record(0, layout.size());
        // SAFETY: the caller upholds the same contract.
        unsafe { self.0.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        record(layout.size(), 0);
        // SAFETY: the caller upholds the same contract, and the block came from `self.0`.
        unsafe { self.0.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        record(layout.size(), new_size);
        // SAFETY: the caller upholds the same contract, and the block came from `self.0`.
        unsafe { self.0.realloc(block, layout, new_size) }
    }
}

fn record(freed: usize, allocated: usize) {
    if METERS.0.load(Relaxed) != 0 {
        add(allocated.wrapping_sub(freed).cast_signed());
    }
}

fn add(bytes: isize) {
    let next = || NEXT_STRIPE.fetch_add(1, Relaxed);
    let stripe = STRIPE.get().unwrap_or_else(next);
    STRIPE.set(Some(stripe));
    BALANCES[stripe % STRIPES].0.fetch_add(bytes, Relaxed);
}

fn balance() -> isize {
    let balances = BALANCES.iter().map(|it| it.0.load(Relaxed));
    balances.fold(0, isize::wrapping_add)
}
