//! Gives each embedded server the same allocator as its standalone binary.
//!
//! `raft-node` and `event-store` make dozens of small allocations for each request, and mimalloc serves those
//! faster than glibc. It also takes a tenth more memory, and at least a few megabytes for its huge
//! pages. That is the wrong trade for the checker and the cache, which keep the system's allocator.
#![expect(unsafe_code, reason = "an allocator")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::{CStr, c_char};
use std::sync::LazyLock;

use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: ByProgramName = ByProgramName;

/// Decided at the first allocation, so that all memory is freed by the allocator that it came from.
static USES_MIMALLOC: LazyLock<bool> = LazyLock::new(|| {
    unsafe extern "C" {
        /// The file name of the first argument. Asking the standard library for it would allocate.
        static program_invocation_short_name: *const c_char;
    }
    // SAFETY: The C library sets the variable before any code of this program runs, and nothing changes it
    // later.
    let name = unsafe { program_invocation_short_name };
    // SAFETY: Unless it is null, it points to a string that lasts as long as the process.
    !name.is_null() && matches!(unsafe { CStr::from_ptr(name) }.to_bytes(), b"raft-node" | b"event-store")
});

struct ByProgramName;

// SAFETY: Every call goes unchanged to one allocator, which is the same for the whole run of the process.
unsafe impl GlobalAlloc for ByProgramName {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller keeps the same contract.
        unsafe { if *USES_MIMALLOC { MiMalloc.alloc(layout) } else { System.alloc(layout) } }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller keeps the same contract.
        unsafe { if *USES_MIMALLOC { MiMalloc.alloc_zeroed(layout) } else { System.alloc_zeroed(layout) } }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: The caller keeps the same contract.
        unsafe {
            if *USES_MIMALLOC {
                MiMalloc.realloc(block, layout, size)
            } else {
                System.realloc(block, layout, size)
            }
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: The caller keeps the same contract.
        unsafe {
            if *USES_MIMALLOC { MiMalloc.dealloc(block, layout) } else { System.dealloc(block, layout) }
        }
    }
}
