//! Stand-ins for the hardware, so that a firmware links. The firmware is measured, and never run.

use core::alloc::{GlobalAlloc, Layout};
use core::hint::black_box;
use core::panic::PanicInfo;

/// An allocator without memory. The optimiser cannot see that, so it keeps all code that allocates.
struct NoHeap;

// SAFETY: An allocator may always return null.
unsafe impl GlobalAlloc for NoHeap {
    unsafe fn alloc(&self, _: Layout) -> *mut u8 {
        black_box(core::ptr::null_mut())
    }

    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        black_box(block);
    }
}

#[global_allocator]
static ALLOCATOR: NoHeap = NoHeap;

#[panic_handler]
fn halt(_: &PanicInfo<'_>) -> ! {
    loop {
        core::hint::spin_loop();
    }
}

/// Returns an input of which the optimiser knows nothing, so that it keeps the code for every value.
pub fn read_input<T>() -> T {
    loop {
        if let Some(input) = black_box(None) {
            return input;
        }
    }
}
